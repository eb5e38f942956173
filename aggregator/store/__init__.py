"""The embedded store: recent flows in one file, and the API that queries them.

    store = FlowStore(configuration.flow_store)        # sink.py: a Sink like the others
    server.register(FlowEndpoint(store))               # endpoint.py: flows.flow.antrea.io

``database.py`` maintains the file and its size limit, and ``sql.py`` turns a FlowQuery into SQL.
``resource.py`` describes the API, and serves it while the store is off.
"""
