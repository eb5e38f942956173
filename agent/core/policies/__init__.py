"""Turn the controller's network policy stream into datapath rules.

watch      maintains the multiplexed watch, or upstream's separate watches
stream     decodes bytes into a snapshot and incremental events (no I/O)
wire       decodes protobuf messages
groups     stores groups, with their members still encoded
cache      indexes policies and groups, and tracks dirty rules
resolve    resolves a rule's groups, Pods and named ports
reconcile  applies dirty rules in one commit
disk       persists the state in files and a write-ahead journal
fqdn_cache caches addresses for FQDN rules; namefile persists them
isolation  denies Pods' new connections while their policies or holds are unknown
readiness  delays a new Pod until its policies are realized
report     reports realized generations to the controller
controller connects these components
"""
