"""The names of the ports for other nodes."""

from agent.features.encryption.ipsec.ports import port_name, port_names


def test_nodes_with_the_same_hash_get_a_port_each() -> None:
    nodes = ["ip-10-0-10-92.internal", "ip-10-0-11-14.internal", "other"]
    assert port_name(nodes[0]) == port_name(nodes[1])
    names = port_names(nodes)
    assert len(set(names.values())) == 3
    assert names == port_names(reversed(nodes))
    assert names["other"] == port_name("other")
