"""Writable objects, stored as JSON documents, with Kubernetes' write semantics.

    kind           per-kind behaviour: names, defaults, validation, deletion
    registry       stores the objects of all kinds and publishes changes
      ├ writes       the steps of a create, update, delete   pending    runs them asynchronously
      ├ operation    one write as admission sees it          refusals   errors for rejected writes
      ├ metadata     validation of metadata                  formats    validation of single values
      └ deletion     preconditions, propagation, grace, finalizers
    endpoint       HTTP handlers for each kind and version, including the status subresource
      ├ requests     request options and body decoding       info       a kind's ResourceInfo
      ├ patches      supported patch types                   jsonpatch, strategic (mergekeys)
      └ ownership    managedFields and server-side apply     fieldsets, shape
    record         a document as a store record
    schema         the default, schema-based decoder

A server subclasses `Kind` for each kind, adds them to a `Registry` and registers a `DocumentEndpoint` for
each. In-process code writes through the registry, and controllers observe it.
"""
