"""``antctl ui``: a web server on loopback that shows what the user's kubeconfig may read.

    Kubernetes API ─watches─▶ cluster/ ─▶ a page of each tab ─▶ widgets/ ─websocket, guard─▶ browser

A view is a page and the query of its address, and nothing else. Whenever the query or the cluster changes,
the page describes anew what is to be seen, and the browser applies the difference. NiceGUI brings the
connection and the widgets (Quasar, CodeMirror, ECharts).
"""
