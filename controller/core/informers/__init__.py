"""Watch Kubernetes resources and feed them into the policy computation.

- watches: one shared watch per resource
- inputs: decodes a resource's objects and queues them
- sources: applies the built-in Kubernetes kinds to the graph
- tables: caches for admission rules and reconcilers
- batch_processor: runs the computation and publishes to the stores
- markers: notifies agents once all of a Pod's policies are published
"""
