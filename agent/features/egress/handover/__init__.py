"""Transfer the NAT state of an Egress IP to its next Node before the IP moves (see ../README.md).

coordinator  detects planned moves, and delays them until the state is copied
sender       the old owner's side
receiver     the new owner's side
standby      copies the state ahead of time, for a move after a failure
copies       holds and stores those copies
protocol     messages and limits
bindings     reads and creates conntrack entries
scope        which connections a Node accepts
guard        drops packets that would reset a connection during a move
"""
