"""SupportBundleCollection: logs and state of many Nodes, sent to a file server."""

from __future__ import annotations

from openapi.definitions.resource import Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    any_of,
    choice,
    integer,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import conditions, namespaced_name, selector


def _chosen(what: str, **fields: Schema) -> Schema:
    return record(
        f"{what}s to collect from: those that match `nodeNames` or `nodeSelector`, or all if neither is "
        f"set. Without this field, no {what} is selected.",
        {
            **fields,
            "nodeNames": strings(f"Names of {what}s. Unknown names are ignored."),
            "nodeSelector": selector(f"Selects {what}s by label.", typed=False),
        },
    )


def _spec() -> Schema:
    authentication = {
        "authType": choice(
            "Authentication method. Uploads succeed only with `BasicAuthentication`.",
            "BearerToken",
            "APIKey",
            "BasicAuthentication",
        ),
        "authSecret": namespaced_name(
            "Secret with the keys `username` and `password`. Set both its name and its Namespace. You and "
            "the controller need permission to get it.",
            "Secret",
            needed=False,
        ),
    }
    file_server = {
        "url": string("An existing directory, as `sftp://HOST:PORT/DIRECTORY`."),
        "hostPublicKey": string(
            "The server's SSH host key: the second word of its public key file. Without it, any server is "
            "trusted.",
            format="byte",
        ),
    }
    namespace = required(string("Namespace of the ExternalNodes."))
    return record(
        "The request. It cannot be changed once the collection has started.",
        {
            "nodes": _chosen("Node"),
            "externalNodes": _chosen("ExternalNode", namespace=namespace),
            "expirationMinutes": integer(
                "Minutes from creation after which unfinished Nodes count as failed.", default=60
            ),
            "sinceTime": string(
                "Maximum age of log files, such as `30m` or `2h`. Default: no limit.", format="duration"
            ),
            "fileServer": required(record("SFTP server that agents upload the bundles to.", file_server)),
            "authentication": required(record("Credentials for the file server.", authentication)),
        },
        **any_of("nodes", "externalNodes"),
    )


def _status() -> Schema:
    meaning = (
        "`Started`: the agents have the request; if False, the message says what is missing, and the "
        "controller retries. `BundleCollected`: at least one bundle was uploaded. `CollectionFailure`: some "
        "were not; the message lists the Nodes and reasons. `Completed`: the collection has ended."
    )
    return record(
        "Progress of the collection.",
        {
            "collectedNodes": integer("Number of Nodes that have uploaded a bundle."),
            "desiredNodes": integer("Number of selected Nodes."),
            "conditions": conditions("Started", "BundleCollected", "CollectionFailure", "Completed")
            | {"description": meaning},
        },
    )


SUPPORT_BUNDLE_COLLECTION = Definition(
    "SupportBundleCollection",
    "supportbundlecollections",
    ["sbc"],
    [
        Version(
            "v1alpha1",
            root(
                "A request to upload the logs and state of Nodes to a file server. Requires the feature "
                "gate SupportBundleCollection.",
                _spec(),
                _status(),
            ),
            status=True,
        )
    ],
    labelled=False,
)
