"""Watches, from a change in a store to bytes on a connection.

history    recent changes, from which a watch resumes
watcher    one watch's event queue
snapshot   its initial state
events     event encoders
stream     sends events to one client
broadcast  sends events to many identical watches
"""
