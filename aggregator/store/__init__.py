"""The embedded store: the flows of the last hours in one file, and the API that asks them.

    store = FlowStore(configuration.flow_store)        # sink.py: a Sink like the others
    server.register(FlowEndpoint(store))               # endpoint.py: flows.flow.antrea.io

``database.py`` keeps the file sound and within its bounds, ``questions.py`` turns a FlowQuery into SQL.
"""
