"""``antctl ui``: a web server on loopback that shows what the user's kubeconfig may read.

    Kubernetes API ─watches─▶ cluster/ ─▶ a page of each tab ─▶ widgets/ ─websocket, guard─▶ browser

A view is defined by its page and its URL query. When the query or the cluster changes, the page renders again
and the browser applies the difference. NiceGUI provides the connection and the widgets (Quasar, CodeMirror,
ECharts).
"""
