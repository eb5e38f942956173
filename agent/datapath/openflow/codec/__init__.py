"""Encode and decode OpenFlow 1.5 with OVS extensions, without I/O.

    errors    CodecError, and the names of OpenFlow error codes
    fields    the number, width and names of each match field
    match     match fragments, joined in OVS's order, and match decoding
    actions   one encoder per action
    learn     the learn action
    flow      a flow: identity (table, priority, match) and body (cookie, instructions)
    text      flows as ``ovs-ofctl dump-flows`` prints them
    messages  outgoing messages
    events    decoded incoming messages
    descriptions  the switch's descriptions of flows, groups, meters, ports and tables
    stream    a buffer that turns received bytes into events

Matches and instructions are stored as wire bytes in OVS's own order. A sent flow therefore equals the dumped
flow byte for byte, and encoding 100,000 flows is mostly concatenation.
"""
