"""The examples at the end of each command's help."""

from __future__ import annotations

from antctl.cli.registry import Spec

_EXAMPLES = """\
check cluster --test-image registry.example/antrea-py:TAG
check installation --run pod-to-pod
explain shop/client shop/web:8080
explain -n shop deployment/web svc/db:5432 --from manifests/
explain 192.0.2.7 node/node-1:30080
flows -f -n shop
flows -n shop deployment/web svc/db:5432
flows -l app=web --exclude dns --sum
flows --would-drop --sum --since 1d
flows --denied --policy shop/db --since 1h
flows -n shop --to outside --top bytes
flows -n shop --suggest-policy --audit
get addressgroup -o yaml
get agentinfo -o yaml
get appliedtogroup -o yaml
get bgppeers --ipv4-only
get bgppolicy -o yaml
get bgproutes -T EgressIP
get controllerinfo -o yaml
get featuregates -o json
get flowrecords --proto 6 --dstport 443
get fqdncache -d '*.example.com'
get memberlist -o json
get networkpolicy -n shop
get networkpolicy --sort-by effectivePriority
get networkpolicystats -o json
get ovsflows -T L3Forwarding
get ovsflows -n shop -S web
get podinterface web-0 -n shop
get podmulticaststats -n shop
get recordmetrics -o json
get serviceexternalip web -n shop
install --image registry.example/antrea-py:TAG
install --set featureGates.NodeNetworkPolicy=true
lint -n shop
lint --from manifests/ -o sarif
log-level 4
mc create membertoken east-token --cluster-id east -n antrea-multicluster
mc delete membertoken east-token -n antrea-multicluster
mc deploy leadercluster -n antrea-multicluster
mc deploy membercluster -n kube-system
mc destroy --clusterset prod -n antrea-multicluster
mc get clusterset -A
mc get joinconfig --member-token east-token -n antrea-multicluster
mc get membertoken -n antrea-multicluster
mc get resourceexport -A --cluster-id east
mc get resourceimport -A
mc init --clusterset prod --clusterid hub -n antrea-multicluster
mc join -f join.yaml
mc leave --clusterset prod
mc status --wait 2m
migrate --dry-run
migrate --image registry.example/antrea-py:TAG --nodes node-1
migrate --rollback
packetcapture client web:80 -d Both -n 4 -o web.pcapng
packetcapture -S client -n 10000 -o - | wireshark -k -i -
proxy --agent-node node-1 --port 8002
query endpoint shop/web-0
query networkpolicyevaluation shop/client shop/web-0
set flow-aggregator flowCollector.enable=true flowCollector.address=192.0.2.7:4739:tcp
status --wait 5m
supportbundle --since 1h
trace-packet -S shop/client -D shop/web-0 -f tcp,tcp_dst=80
traceflow -n shop client svc/web:80
traceflow -D shop/web-0 -L --dropped-only -t 1m
ui --no-browser --port 8080
uninstall --wait 10m
upgrade api-storage --dry-run
verify -f expect.yaml --from manifests/
version -o json
what-if -f policy.yaml
what-if --delete networkpolicy/shop/web
what-if --label shop/web-0 app=other
"""


def epilog(spec: Spec) -> str:
    """Return a command's examples as a paragraph that click does not wrap."""
    prefix = f"{spec.group} {spec.name} ".lstrip()
    lines = [f"antctl {line}" for line in _EXAMPLES.splitlines() if line.startswith(prefix)]
    return "Examples:\n\n\b\n" + "\n".join(lines) if lines else ""
