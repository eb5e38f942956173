"""A stand-in for the agent of Antrea v2.7.0. It runs in our image, but does not use our pipeline.

It leaves upstream's state on a Node (tests/data/flows has the recorded flows), and uses the Kubernetes API
and the controller with upstream's requests. It supports IPv4 with Geneve, ClusterIP Services, Kubernetes
NetworkPolicies, Egress, and the allocation of IPPool addresses. It ignores Antrea-native policies.

It differs from upstream where the userspace datapath requires that:

- Tunnels pass through our underlay bridge (agent.datapath.underlay).
- Packet marks do not cross the gateway. An Egress mark travels in the source MAC address, and the mark
  of kubelet's probes in the TTL. Each needs one more rule in the mangle table.
- The host must ignore the packets that it sees on the Pods' veths.
- One more flow delivers the second request of an unanswered UDP connection to a Service's local endpoint.
  The recorded flows send it through the gateway. Conntrack then takes it for another connection, and the
  replies keep the endpoint's address.
"""
