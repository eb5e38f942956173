"""Connect directly to antrea-controller, for requests that cannot go through the Kubernetes API.

AntreaControllerInfo gives its Node and port, the Service ``antrea`` lists all replicas, and the ConfigMap
``antrea-ca`` has their CA. Requests carry the caller's own credentials.
"""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from antctl.api.lookup import fetch, in_lab, node_url, url_of
from antctl.api.session import Session
from antctl.errors import CommandError
from apis.kubernetes.services import read_endpoints

if TYPE_CHECKING:
    from client.endpoint import Endpoint

CONTROLLER_INFO = "/apis/crd.antrea.io/v1beta1/antreacontrollerinfos/antrea-controller"
GATES_PATH = "/apis/system.antrea.io/v1beta1/controllerinfos/antrea-controller/featuregates"
PORT = 10349  # where the controller does not say


def direct(session: Session, insecure: bool = False) -> Endpoint:
    """The controller's own address, with the credentials of the kubeconfig. Raises CommandError."""
    try:
        return _direct(session, insecure)
    except CommandError as error:
        text = f"failed to create rest client: error when creating controller client config: {error}"
        raise CommandError(text) from error


def one_of_several(session: Session, insecure: bool = False) -> Endpoint | None:
    """Return one replica's direct address, or None unless several are known to run. Raises CommandError.

    The Kubernetes API sends each request to any replica, but a bundle exists only on the one that collected
    it.
    """
    try:
        info = fetch(session, CONTROLLER_INFO, "error when getting AntreaControllerInfo")
        namespace = _namespace(info)
        urls = _replica_urls(session, namespace)
    except CommandError:
        return None
    return _endpoint(session, urls[0], namespace, insecure) if len(urls) > 1 else None


def for_proxy(session: Session, insecure: bool = False) -> Endpoint:
    """Like `direct`, but also find a lab's controller, which has no Node. Raises CommandError."""
    try:
        return direct(session, insecure)
    except CommandError as error:
        try:
            urls = _replica_urls(session, "kube-system") if in_lab(session) else []
        except CommandError:
            raise error from None
        if not urls:
            raise
    # Outside the lab, an address of its network may belong to another host.
    if urlsplit(session.endpoint().url).hostname == "127.0.0.1" != urlsplit(urls[0]).hostname:
        raise CommandError("the lab's controller is reached from inside: use `antrea-lab antctl proxy`")
    return _endpoint(session, urls[0], "kube-system", insecure)


def _replica_urls(session: Session, namespace: str) -> list[str]:
    path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
    query = {"labelSelector": "kubernetes.io/service-name=antrea"}
    slices = fetch(session, path, "error when listing the controllers", query).get("items") or ()
    return sorted(
        url_of(endpoint.addresses[0], (part.get("ports") or [{}])[0].get("port") or PORT)
        for part in slices
        for endpoint in read_endpoints(part)
        if endpoint.ready
    )


def _direct(session: Session, insecure: bool) -> Endpoint:
    info = fetch(session, CONTROLLER_INFO, "error when getting AntreaControllerInfo")
    node = info.get("nodeRef", {}).get("name", "")
    if not node:
        raise CommandError("AntreaControllerInfo does not say on which Node antrea-controller runs")
    url = node_url(
        session, node, info.get("apiPort") or PORT, "error when searching the Node of the controller"
    )
    return _endpoint(session, url, _namespace(info), insecure)


def _namespace(info: dict[str, Any]) -> str:
    return info.get("podRef", {}).get("namespace", "") or "kube-system"


def _endpoint(session: Session, url: str, namespace: str, insecure: bool) -> Endpoint:
    """Build an endpoint with the controllers' CA and the kubeconfig's credentials. Raises CommandError."""
    from client.endpoint import Endpoint, tls_context

    tls = tls_context(insecure=True)
    if not insecure:
        place = f"/api/v1/namespaces/{namespace}/configmaps/antrea-ca"
        ca = fetch(session, place, "error when getting cert").get("data", {}).get("ca.crt")
        if not ca:
            raise CommandError(
                f"error when getting cert: ConfigMap {namespace}/antrea-ca has no ca.crt; try --insecure"
            )
        try:
            tls = tls_context(ca_data=ca)
        except (ssl.SSLError, ValueError) as error:
            raise CommandError(f"error when getting cert: {error}; try --insecure") from error
    session.present_certificate(tls)
    own = session.endpoint()
    return Endpoint(url, tls, f"antrea.{namespace}.svc", own.headers, own.acting_as, own.proxy)
