"""SupportBundleCollections (Antrea v2.7): upload the agent's support bundle to a file server.

antrea-controller ─watch─▶ collector ─▶ the bundle that antctl gets as well ─▶ sftp ─▶ file server
                  ◀─status─────┘
"""
