"""Help, unknown words and empty groups."""

from __future__ import annotations

import pytest

from antctl import main

PODS = {"A": "antrea-agent-x", "C": "antrea-controller-x", "F": "flow-aggregator-x", "R": ""}


def run(letter: str, words: str, monkeypatch: pytest.MonkeyPatch) -> int:
    monkeypatch.setenv("POD_NAME", PODS[letter])
    monkeypatch.setenv("KUBECONFIG", "/nonexistent")
    return main.run(["antctl", *words.split()])


@pytest.mark.parametrize(
    ("letter", "words", "code", "out", "err"),
    [
        ("R", "frobnicate", 1, "", 'Error: unknown command "frobnicate" for "antctl"\n'),
        ("R", "traceflw", 1, "", "Did you mean this?\n\ttraceflow\n"),
        ("C", "upgrade api-storage", 1, "", 'unknown command "api-storage" for "antctl upgrade"'),
        ("C", "mc get clusterset", 1, "", 'unknown command "get" for "antctl mc"'),
        ("R", "query", 0, "  networkpolicyevaluation ", ""),
        ("R", "query nonsense", 1, "", "Run 'antctl query --help' for usage."),
        ("R", "get pods", 1, "", "use: kubectl get pods\n"),
        ("R", "get netwrkpolicy", 1, "", "Did you mean this?\n\tnetworkpolicy\n"),
        ("R", "check instalation", 1, "", "Did you mean this?\n\tinstallation\n"),
        ("R", "what-if policy.yaml", 1, "", "antctl what-if -f policy.yaml\n"),
        ("R", "query netpoleval 10.0.0.1 10.0.0.2:80", 1, "", "use antctl explain SRC DST:PORT\n"),
        ("R", "", 0, "  proxy ", ""),
        ("F", "set", 0, "  flow-aggregator ", ""),
        ("F", "set flow-aggregator -h", 0, "clickHouse.databaseURL", ""),
        ("F", "set flow-aggregator maxFlows=9", 1, "", "In a lab, edit the file"),
        ("R", "set flow-aggregator maxFlows", 1, "", "write KEY=VALUE"),
        ("R", "set flow-aggregator clickhouse.enable=1", 1, "", "Did you mean clickHouse.enable?"),
        ("R", "set flow-aggregator clickHouse.enable=maybe", 1, "", "must be true or false"),
        ("R", "set flow-aggregator mode=Proxy", 1, "", "edit its ConfigMap and restart it"),
        ("R", "mc", 0, "  deploy ", ""),
        ("R", "--context a mc get", 0, "  joinconfig ", ""),
        ("R", "mc deplo", 1, "", "Did you mean this?\n\tdeploy\n"),
        ("R", "mc get nonsense", 1, "", "Run 'antctl mc get --help' for usage."),
        ("A", "", 0, "  packetcapture  Capture", ""),
        ("R", "", 0, "Only in Antrea's Pods (kubectl exec):\n  log-level, trace-packet\n", ""),
        ("R", "get", 0,
         "\n  agentinfo, podinterface, ovsflows, fqdncache, memberlist, podmulticaststats,\n"
         "  serviceexternalip, bgppolicy, bgppeers, bgproutes, flowrecords,\n  recordmetrics\n", ""),
        ("R", "help get networkpolicy", 0, "Usage: antctl get networkpolicy", ""),
        ("R", "help", 0, "Usage: antctl ", ""),
        ("R", "completion bash", 0, "_ANTCTL_COMPLETE=bash_complete", ""),
        ("R", "completion", 1, "", "Error: name the shell: antctl completion bash|fish|zsh\n"),
        ("R", "get -z", 1, "", "Error: unknown shorthand flag: 'z' in -z\n"),
        ("R", "-s https://h get", 0, "Usage: antctl get", ""),
        ("R", "-s https://h", 0, "Usage: antctl ", ""),
        ("A", "query endpoint -p web-0", 1, "", 'unknown command "endpoint" for "antctl query"'),
        ("A", "proxy", 1, "", 'Error: unknown command "proxy" for "antctl"'),
        ("C", "proxy", 1, "", "Error: only remote mode is supported for this command\n"),
        ("R", "proxy --controller --agent-node n", 1, "",
         "Error: cannot use --controller and --agent-node at the same time\n"),
        ("R", "proxy -p 42051 -u s", 1, "", "Error: cannot set --unix-socket and --port at the same time\n"),
        ("R", "proxy -p x", 1, "", 'Error: invalid argument "x" for "-p, --port" flag'),
        ("R", "proxy -p 70000", 1, "", 'Error: invalid argument "70000" for "-p, --port" flag'),
        ("R", "proxy --keepalive x", 1, "", 'Error: invalid argument "x" for "--keepalive" flag'),
        ("R", "proxy --accept-hosts (", 1, "", "Error: --accept-hosts: '(' is no regular expression"),
        ("R", "proxy -w /nonexistent", 1, "", "Error: --www: /nonexistent is no directory"),
        ("R", "supportbundle node-*", 1, "", "Error: error when creating agent clients: failed to resolve"),
        ("R", "supportbundle -f nodes.txt", 1, "",
         "Error: error when opening node-list-file: open nodes.txt: no such file or directory\n"),
        ("A", "trace-packet -F 5", 1, "", "Error: unsupported value 5 for flag addressFamily\n"),
        ("A", "supportbundle node-1", 1, "", 'Error: unknown command "node-1" for "antctl supportbundle"\n'),
        ("R", "check installation --network-policy-delay 10ms", 1, "",
         "Error: --network-policy-delay must be at least 1s\n"),
        ("R", "check installation --run (", 1, "", "Error: --run: '(' is no regular expression"),
        ("C", "check cluster", 1, "", 'unknown command "cluster" for "antctl check"'),
        ("R", "proxy word", 1, "", 'Error: unknown command "word" for "antctl proxy"\n'),
        ("R", "proxy -p 0", 1, "", "Error: failed to create rest client: "),
    ],
)  # fmt: skip
def test_what_is_printed(
    letter: str,
    words: str,
    code: int,
    out: str,
    err: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert run(letter, words, monkeypatch) == code
    printed = capsys.readouterr()
    assert out in printed.out
    assert err in printed.err
    assert bool(printed.err) == bool(code)


@pytest.mark.parametrize(
    ("words", "code", "command"),
    [
        ("get podinterface", 1, "get podinterface"),
        ("get pi -n shop", 1, "get podinterface"),
        ("log-level 4", 1, "log-level"),
    ],
)
def test_who_asks_outside_for_what_is_in_pods_alone_learns_where_it_works(
    words: str, code: int, command: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run("R", words, monkeypatch) == code
    assert capsys.readouterr().err.endswith(
        f"Only in Antrea's Pods: kubectl exec -n kube-system antrea-agent-… -- antctl {command} "
        f"(in a lab: antrea-lab exec node/NODE -- antctl {command})\n"
    )
    run("F", words, monkeypatch)
    assert "Only in" not in capsys.readouterr().err
