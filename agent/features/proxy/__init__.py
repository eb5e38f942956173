"""AntreaProxy: load-balance Services with OVS on the Node where a packet originates (Antrea v2.7).

    Services, EndpointSlices ─▶ each port's endpoints for this Node ─┬▶ pipeline: flows and groups
                                                                     └▶ host: NodePorts, external IPs

``model`` has the data types that the pipeline and host sides share.
"""
