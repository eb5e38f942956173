"""Send antctl's API requests, using only the standard library so that antctl starts quickly."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO
from urllib.parse import quote

from antctl.api.mode import Mode
from antctl.errors import CommandError

if TYPE_CHECKING:
    import ssl

    from antctl.api.transport import Answer
    from client.endpoint import Endpoint

NOT_FOUND = "404 page not found"  # the body for an unknown path


@dataclass(slots=True)
class Session:
    """The connection settings of one antctl invocation. ``timeout`` is in seconds; 0 means none."""

    mode: Mode
    kubeconfig: str = ""
    server: str = ""
    timeout: float = 0.0
    timeout_text: str = ""  # as given: it is passed on as a query parameter
    verbose: bool = False
    _endpoint: Endpoint | None = field(default=None, repr=False)
    context: str | None = None  # None: the kubeconfig's current context

    def endpoint(self) -> Endpoint:
        """Return the server to use: the local process in an Antrea Pod, or else the Kubernetes API.

        Raises CommandError.
        """
        if self._endpoint is None:
            self._endpoint = self._in_pod() if self.mode.in_pod else resolve_kubeconfig(self)
        return self._endpoint

    @property
    def kubeconfig_path(self) -> str:
        """The kubeconfig path from ``-k``, $KUBECONFIG or the default location. It may not exist."""
        named = self.kubeconfig or os.environ.get("KUBECONFIG", "").strip()
        return named or os.path.expanduser("~/.kube/config")

    def context_namespace(self) -> str:
        """Return the Namespace of the kubeconfig's context, or ``default``. Raises CommandError."""
        from client import kubeconfig, kubeconfigfile
        from runtime.errors import ConfigurationError

        if not kubeconfigfile.present(self.kubeconfig_path):
            return "default"
        try:
            return kubeconfig.namespace(self.kubeconfig_path, self.context)
        except ConfigurationError as error:
            raise CommandError(str(error)) from error

    def present_certificate(self, tls: ssl.SSLContext) -> None:
        """Load the kubeconfig's client certificate, if any, into the TLS context for another server."""
        if self.mode.in_pod:
            return
        from client import kubeconfig, kubeconfigfile
        from runtime.errors import ConfigurationError

        if not kubeconfigfile.present(self.kubeconfig_path):
            return
        try:
            kubeconfig.present_certificate(self.kubeconfig_path, tls, self.context)
        except ConfigurationError as error:
            raise CommandError(str(error)) from error

    def _in_pod(self) -> Endpoint:
        from client.endpoint import Endpoint, bearer, no_headers, tls_context

        url = with_scheme(self.server or self.mode.server)
        try:
            headers = bearer(Path(self.mode.token_file).read_text().strip())
        except OSError:
            headers = no_headers  # the server answers 401 or 403 and says so
        # The certificate is self-signed; what proves the server here is that it wrote the token file.
        return Endpoint(url, tls_context(insecure=True), headers=headers)

    def request(
        self,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        method: str = "GET",
        body: object = None,
        endpoint: Endpoint | None = None,
        accept: str = "application/json",
        sink: BinaryIO | None = None,
        silence: float = 0.0,
        content_type: str = "application/json",
    ) -> Answer:
        """Send one request. ``silence`` is the idle timeout if the user set none. Raises TransportError."""
        from antctl.api.transport import exchange  # 20 ms that `antctl --help` need not pay

        target = endpoint or self.endpoint()
        limit = self.timeout or silence
        return exchange(target, method, path, query, body, accept, limit, self.verbose, sink, content_type)

    def get(self, path: str, flags: Mapping[str, str] | None = None) -> bytes:
        """GET a non-resource path, with the flags as its query. Errors carry the server's text."""
        query = dict(flags or {})
        if self.timeout:
            query["timeout"] = self.timeout_text
        answer = self.request(path, query, accept="*/*")
        if answer.status >= 400:
            phrase = _phrase(answer.status)
            text = status_message(answer) or "the server could not find the requested resource"
            raise CommandError(f"request to server failed: {phrase}: {text}")
        return answer.body

    def resource(
        self, path: str, flags: Mapping[str, str] | None = None, body: object = None, silence: float = 0.0
    ) -> bytes:
        """GET an API resource, or POST ``body`` to it. Errors carry the Status message."""
        query = dict(flags or {})
        if self.timeout:
            query["timeout"] = self.timeout_text
        from antctl.api.transport import TransportError

        try:
            answer = self.request(
                path, query, method="GET" if body is None else "POST", body=body, silence=silence
            )
        except TransportError as error:
            raise CommandError(f"unknown error: {error}") from error
        if answer.status >= 400:
            raise CommandError(f"request to server failed: {refusal(path, answer)}")
        return answer.body


def resource_name(name: str) -> str:
    """Return an object name as a URL path segment. Raises CommandError if it is not a valid one."""
    if "/" in name:
        raise CommandError(f"unknown error: invalid resource name {json.dumps(name)}: [may not contain '/']")
    return quote(name, safe="")


def with_scheme(server: str) -> str:
    return server if "://" in server else f"https://{server}"


def _phrase(status: int) -> str:
    from http import HTTPStatus

    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return str(status)


def status_message(answer: Answer) -> str:
    """Return the message of a Status response, or the body's text if it is not a Status."""
    try:
        document = json.loads(answer.body)
    except ValueError:
        return answer.text.strip()
    if isinstance(document, dict) and isinstance(document.get("message"), str):
        return str(document["message"])
    if isinstance(document, dict) and "paths" in document:
        return NOT_FOUND
    return answer.text.strip()


def refusal(path: str, answer: Answer) -> str:
    """Return the error message for a Kubernetes API path, with a remedy if Antrea is not installed."""
    message = status_message(answer)
    parts = path.split("/")
    if len(parts) < 4 or parts[1] != "apis":
        return message
    if answer.status == 503 and parts[2] == "flow.antrea.io":
        return f"{message}. To find out why, run `antctl status`"
    if answer.status == 503 and parts[2].endswith(".antrea.io"):
        return (
            f"{message}: antrea-controller does not answer (yet). To find out why, run "
            "`kubectl get apiservices -l app=antrea` and `kubectl -n kube-system get pods -l app=antrea`"
        )
    if message != NOT_FOUND:
        return message
    missing = f"the cluster does not serve {parts[2]}/{parts[3]}"
    if not parts[2].endswith(".antrea.io"):
        return missing
    return (
        f"{missing}: Antrea is not installed there, or not whole "
        "(kubectl get crds,apiservices -l app=antrea); for another cluster use -k or $KUBECONFIG"
    )


def resolve_kubeconfig(session: Session) -> Endpoint:
    """Return the Kubernetes API endpoint from ``-k``, $KUBECONFIG, ~/.kube/config or the Pod's
    ServiceAccount.

    Raises CommandError.
    """
    from client import kubeconfig, kubeconfigfile
    from runtime.errors import ConfigurationError

    server = with_scheme(session.server) if session.server else None
    path = session.kubeconfig_path
    if kubeconfigfile.present(path):
        try:
            return kubeconfig.load_blocking(path, session.context, server, error_type=CommandError)
        except ConfigurationError as error:
            raise CommandError(f"failed to build kubeconfig from file at path '{path}': {error}") from error
    if session.kubeconfig or session.context:
        raise CommandError(f"failed to resolve kubeconfig: kubeconfig file does not exist at path '{path}'")
    try:
        return kubeconfig.in_cluster(server)
    except ConfigurationError as error:
        raise CommandError(
            f"failed to resolve kubeconfig: neither a valid kubeconfig file was found at '{path}', "
            f"nor could InClusterConfig be used: {error}"
        ) from error
