"""Create, poll, download and delete one capture through the Kubernetes API."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import msgspec

from antctl.api.session import Session, refusal, resolve_kubeconfig
from antctl.api.transport import MAX_FILE, Answer, TransportError
from antctl.errors import CommandError, Forbidden
from apis import pcapng
from apis.antrea.packetcaptures import COMPLETE, PacketCapture, PacketCaptureStatus, PodReference
from client.resources import LOCAL_PACKET_CAPTURES, PACKET_CAPTURE_FILES, PACKET_CAPTURES, PODS, SERVICES

PAGE = 4 << 20  # bytes in one request, which kube-apiserver ends after a minute
SILENCE = 65.0  # seconds
ATTEMPTS = 10  # of a GET, a second apart


class API:
    """The Kubernetes API, also from inside an Antrea Pod. All methods raise CommandError."""

    def __init__(self, session: Session) -> None:
        self.session = session
        # The pages of a file are the largest responses, and an agent writes them.
        self._endpoint = replace(resolve_kubeconfig(session), max_response=PAGE)

    def send(
        self,
        problem: str,
        path: str,
        method: str = "GET",
        *,
        body: object = None,
        query: Mapping[str, str] | None = None,
        tolerate: int = 0,
    ) -> Answer:
        """Send a request. The error for any failure but the status ``tolerate`` begins with ``problem``."""
        for attempt in range(ATTEMPTS if method == "GET" else 1):
            time.sleep(min(attempt, 1))
            try:
                answer = self.session.request(
                    path, query, method=method, body=body, endpoint=self._endpoint, silence=SILENCE
                )
            except TransportError as error:
                raise CommandError(f"{problem}: {error}") from error
            if answer.status not in (409, 429, 503):  # a lagging or busy controller, or a restarting agent
                break
        if answer.status >= 400 and answer.status != tolerate:
            raise (Forbidden if answer.status == 403 else CommandError)(f"{problem}: {refusal(path, answer)}")
        return answer

    def cluster_ips(self, namespace: str, name: str) -> list[str]:
        problem = f"cannot read Service {namespace}/{name}; use its ClusterIP"
        service = msgspec.json.decode(self.send(problem, SERVICES.path(name, namespace)).body)
        return list(service["spec"].get("clusterIPs") or ())

    def check_pod(self, pod: PodReference) -> None:
        """Fail early for a Pod that no agent would capture at, if the user may read it."""
        problem = f"cannot capture at Pod {pod}"
        answer = self.send(problem, PODS.path(pod.name, pod.namespace), tolerate=403)
        if answer.status < 400 and msgspec.json.decode(answer.body)["spec"].get("hostNetwork"):
            raise CommandError(f"{problem}: it uses the host's network; capture at its peer instead")


class RemoteCapture:
    """A PacketCapture, or a LocalPacketCapture if the user may not create one. Raises CommandError."""

    def __init__(self, api: API, name: str, spec: Mapping[str, Any]) -> None:
        self.name = name
        self.kind = "PacketCapture"
        self.pod = PodReference(**spec[spec["capturePoint"].lower()]["pod"])
        self.status = PacketCaptureStatus()
        self.received = 0  # packets
        self.download_path = PACKET_CAPTURE_FILES.path(name, "", "download")
        self._api = api
        self.spec = spec
        self._resource, self._namespace = PACKET_CAPTURES, ""
        self._offset = 0

    def create(self) -> None:
        try:
            self._post()
        except Forbidden as error:
            if self._api.session.mode.in_pod:
                raise CommandError(f"{error}. Run antctl with your kubeconfig instead") from error
            self._create_local()

    def _create_local(self) -> None:
        self.kind = "LocalPacketCapture"
        self._resource, self._namespace = LOCAL_PACKET_CAPTURES, self.pod.namespace
        self.download_path = self._resource.path(self.name, self._namespace, "download")
        try:
            self._post()
        except Forbidden as error:
            if "cannot create resource" not in str(error):
                raise
            raise Forbidden(f"{error}. Ask the administrator for the role antrea-packetcapture") from error

    def _post(self) -> None:
        body = {
            "apiVersion": self._resource.api_version,
            "kind": self.kind,
            "metadata": {"name": self.name},
            "spec": self.spec,
        }
        path = self._resource.path(namespace=self._namespace)
        self._api.send(f"error when creating {self.kind}", path, "POST", body=body)

    def refresh(self) -> None:
        path = self._resource.path(self.name, self._namespace)
        answer = self._api.send("error when checking PacketCapture status", path)
        self.status = msgspec.json.decode(answer.body, type=PacketCapture).status

    def delete(self) -> None:
        path = self._resource.path(self.name, self._namespace)
        self._api.send(f"error when deleting {self.kind} {self.name}", path, "DELETE", tolerate=404)

    def new_blocks(self, interface: int) -> Iterator[bytes]:
        """Yield the packet and statistics blocks written since the last call, for this interface number."""
        if self.status.is_true(COMPLETE) and not self.status.number_captured:
            return
        try:
            for block in pcapng.split(self._pages()):
                self._offset += len(block)
                self.received += pcapng.is_packet(block)
                if pcapng.has_timestamp(block):
                    yield pcapng.with_interface(block, interface)
        except ValueError as error:
            raise CommandError(f"the file on Node {self.status.node_name} is damaged: {error}") from error

    def _pages(self) -> Iterator[bytes]:
        offset = self._offset
        while offset < MAX_FILE:
            query = {"offset": str(offset), "limitBytes": str(PAGE)}
            page = self._api.send("error when downloading the packets", self.download_path, query=query).body
            yield page
            if len(page) < PAGE:
                return
            offset += len(page)
        raise CommandError(
            f"the file on Node {self.status.node_name} exceeds {MAX_FILE >> 30} GiB: capture fewer packets"
        )
