"""The OpenFlow pipeline: defines the Node's flows and installs them in OVS.

    tables             the tables by stage, and their numbering
    registers          registers, ct marks, ct labels and zones
    cookies            flow cookies: round number and feature category
    building           flows from tables, match fragments and actions
    templates          flows that differ in only a few bytes
    entry              the root classifier and table-miss flows
    pod_connectivity   forwarding between Pods, gateway and tunnel; spoof guard; connection tracking
    policy_tables      the policy tables, in evaluation order
    policy_flows       the desired policy rules, with their IDs and priorities
    rule_flows         a rule as a conjunction
    clauses            a rule's addresses and services as matches
    verdicts           the actions for a packet that matches a rule
    packet_in_flows    flows that send packet-ins, and their metadata
    rule_info          lookup of the rule that caused a packet-in
    priorities         the order of Antrea-native policies as OpenFlow priorities
    port_ranges        a port range as value/mask pairs
    sctp               SCTP without connection tracking (userspace datapath)
    ids                persistent conjunction and group IDs
    journal            on-disk storage for IDs and priorities
    desired            each owner's desired flows, merged (no I/O)
    group_meter_state  desired and installed groups and meters
    installer          sends the difference between desired and installed flows
    programmer         the API for flow owners; the connection, commits and resyncs
    drift              detects changes by other programs
    results            commit results
    restoration        the recovery sequence after an ovs-vswitchd restart
    conntrack          conntrack snapshots and their restoration (userspace datapath)
    snapshot_file      the latest conntrack snapshot, stored for the next agent
    undo_dnat          actions that restore a request as it was before NAT
    unixctl            ovs-vswitchd's control socket

The rest of the agent imports from agent.datapath.pipeline.client.
"""
