"""Report BGP sessions that stay down, and a BIRD that is older than the image's."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from agent.features.bgp.peering import Peering
from runtime.health import LASTING, Finding, Severity
from runtime.loopclock import loop_time
from runtime.version import is_older

_NAMED = 5  # sessions in the finding


class BGPHealth:
    def __init__(self) -> None:
        self.installed_version = ""  # of the BIRD in the agent's image
        self._running_version = ""
        self._peering: Peering | None = None
        self._responds = True
        self._down: dict[str, tuple[float, str]] = {}  # by session name: since when, and BIRD's error

    def update(self, peering: Peering | None, errors: Mapping[str, str], version: str | None) -> None:
        """Record a poll. ``errors`` has the sessions that are down; ``version`` is None if BIRD is silent."""
        self._peering, self._responds, self._running_version = peering, version is not None, version or ""
        now, before, self._down = loop_time(), self._down, {}
        for name, error in errors.items():
            since, known = before.get(name, (now, ""))
            # BIRD's error can change with each attempt, and the text of a finding must not.
            self._down[name] = since, (known or error) if now - since >= LASTING else (error or known)

    def findings(self) -> Iterator[Finding]:
        if self._peering is None:
            return
        if down := {
            name: error for name, (since, error) in self._down.items() if loop_time() - since >= LASTING
        }:
            yield self._outage(self._peering, down)
        if is_older(self._running_version, self.installed_version):
            yield Finding(
                "bird",
                f"BIRD {self._running_version} is outdated: the agent's image has {self.installed_version}.",
                "Delete the Node's antrea-bgp Pod. If the routers use BFD, drain the Node first.",
                Severity.WARNING,
            )

    def _outage(self, peering: Peering, down: Mapping[str, str]) -> Finding:
        """Return a failure if an IP family has lost all its sessions, and otherwise a warning."""
        policy = f"BGPPolicy {peering.policy.metadata.name}"
        if not self._responds:
            cause = f"BIRD does not respond, so {policy} has no effect."
            return Finding(
                "bird", cause, "Check that the Node's antrea-bgp Pod is running, and read its log."
            )
        sessions = peering.sessions
        causes = [
            f"The session of {policy} with {sessions[name].endpoint} (AS {sessions[name].peer.asn}) is down"
            + (f": {error}." if error else ".")
            for name, error in sorted(down.items())
        ]
        if len(causes) > _NAMED:
            causes[_NAMED:] = ["More sessions are down."]
        working = {each.address.version for name, each in sessions.items() if name not in down}
        is_cut_off = any(sessions[name].address.version not in working for name in down)
        return Finding(
            "bgp-sessions",
            " ".join(causes),
            "Check the router's configuration, both ASNs, the password and firewalls (docs/tasks/bgp.md).",
            Severity.FAILURE if is_cut_off else Severity.WARNING,
        )
