"""``antctl explain``: from two words to a ConnectionReview, and from its answer to lines.

words ─▶ ends (Pods, Services, Deployments, Nodes, addresses, names) ─▶ the controller's answer
                                                                          │ who enforces it, by which rule?
                                             printing ◀── flows of the Nodes' agents, with their packets

With --from: words ─▶ resolving (objects of manifests) ─▶ offline (paths) ─▶ local (verdicts) ─▶ printing
"""
