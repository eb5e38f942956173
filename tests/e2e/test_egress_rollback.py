"""An Egress is deleted while its Node runs an older agent, which leaves its connections alone."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from client.resources import EGRESSES
from tests.e2e.connections import NODE_1, SERVERS, Cluster, wait_for_answers
from tests.e2e.handover import document, selecting
from tests.support import release
from tests.support.lab import running_lab
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(600),
    pytest.mark.skipif(release.why_not(release.V0_1_0) is not None, reason=release.NO_HISTORY),
]

AGENT, ADDRESS = "node-1/antrea-agent", "172.31.0.170"


def test_after_the_next_upgrade_an_old_client_loses_the_egress_ip(tmp_path: Path) -> None:
    release.Installation(tmp_path, release.source(release.V0_1_0))
    # 0.1.0 rejects the longer failure detection periods that other tests set.
    with running_lab("egback", nodes=1, failover=True) as lab, Cluster(lab, "back") as cluster:
        [pod] = cluster.add_pods(client="node-1")
        pool = {"ipRanges": [{"start": ADDRESS, "end": ADDRESS}], **selecting("node-1")}
        spec = {"appliedTo": {"podSelector": {}}, "externalIPPool": "back"}
        cluster.apply([document("ExternalIPPool", "back", pool), document("Egress", "back", spec)])
        client = cluster.steady(pod, SERVERS[0])
        wait_for_answers([client], ADDRESS)

        node = lab.directory.node("node-1")
        wait_until((node.run / "egress-ips").read_text, "the agent has finished its pass")
        lab.replace_process(AGENT, tmp_path)
        cluster.call(lambda api: api.delete(EGRESSES.path("back")))
        marks = node.run / "egress-marks"
        wait_until(lambda: marks.read_text().endswith(" -1\n"), "the old agent frees the mark", timeout=120)
        assert ADDRESS in lab.run_on_node("node-1", ["cat", "/proc/net/nf_conntrack"]).stdout

        lab.replace_process(AGENT, Path(sys.prefix))
        wait_for_answers([client], NODE_1[0])
