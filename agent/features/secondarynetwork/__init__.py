"""Secondary networks: additional Pod interfaces on VLANs or SR-IOV virtual functions.

    CNI ADD and DEL ─┬▶ controller ─▶ attacher ─▶ store ─▶ bridge ◀─ nodeconfig
    Pod annotations ─┘                   └▶ IPPools, links, sriov

An interface is recorded in the store before anything is created for it, and deleted from there last. A
restarted agent can therefore undo any interrupted operation. A reboot erases the store, so the IPPools
decide which addresses a sandbox has.
"""
