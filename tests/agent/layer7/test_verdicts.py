"""Suricata's verdicts hold however a connection is segmented, pipelined, reordered or delayed."""

from __future__ import annotations

import base64
import itertools
import os
import shutil
import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from agent.core.suricata import patterns, process, selftest, settings
from agent.core.suricata.signatures import MAX_HEAD
from agent.net.model import L7Protocol
from tests.agent.layer7.replay import (
    ACK,
    CLIENT,
    FIN,
    MORE_FRAGMENTS,
    MSS,
    RST,
    SERVER,
    SYN,
    URG,
    Connection,
    Rule,
    replay,
)

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

ANY = (L7Protocol("http"),)
API = (L7Protocol("http", path="/api/*"),)
SHOP = (L7Protocol("http", host="shop.test"),)
TLS = (L7Protocol("tls", "shop.test"),)


@pytest.fixture(autouse=True, params=["image", "host"])
def each_suricata(
    image_suricata: None, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Labs and antrea-suricata Pods from before an upgrade have Suricata 7, as CI's host does."""
    if request.param == "host":
        monkeypatch.setenv("PATH", os.pathsep.join(os.get_exec_path()[1:]))


def request(line: str, *headers: str, host: str = "shop.test") -> bytes:
    return "\r\n".join([f"{line} HTTP/1.1", f"Host: {host}", *headers, "", ""]).encode()


def response(status: int, *headers: str) -> bytes:
    return "\r\n".join([f"HTTP/1.1 {status} Text", *headers, "", ""]).encode()


def client_hello(name: str) -> bytes:
    output = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), output, False, name).do_handshake()
    return output.read()


def with_head_size(size: int) -> bytes:
    return request("GET /api/a", "Cookie: " + "x" * (size - len(request("GET /api/a", "Cookie: "))))


def with_line_size(size: int) -> bytes:
    return request("GET /api/".ljust(size - len(" HTTP/1.1"), "x"))


GET, SECRET = request("GET /api/a"), request("GET /secret", host="bank.test")
OK = response(200, "Content-Length: 0")
CHUNKED = request("POST /api/a", "Transfer-Encoding: chunked")
CONNECT = request("CONNECT shop.test:443", host="shop.test:443")
UPGRADE, SWITCHED = request("GET /api/a", "Upgrade: websocket"), response(101, "Upgrade: websocket")
H2C = (request("GET /api/a", "Upgrade: h2c"), response(101, "Upgrade: h2c"))
PREFACE, SETTINGS = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
BINARY = b"\x81\x05\x00\r\nab"
REPEATED = request("GET /api/a", "Via: a", "Via: b")

# Messages alternate between client and server. These leave the connection at the start of a request.
REQUESTS = {
    "uncommon methods": [b"".join(request(f"{each} /api/a") for each in ("LIST", "PURGE", "M-SEARCH"))],
    "600 repeated headers": [REPEATED, OK] * 600 + [REPEATED],
    "600 pipelined": [REPEATED * 600],
    "largest head": [with_head_size(MAX_HEAD)],
    "longest line": [with_line_size(32768)],
    "request as a body": [request("SEARCH /api/a", f"Content-Length: {len(SECRET)}") + SECRET],
    "chunks": [CHUNKED + b'%x;a="b"\r\n%s\r\n01\r\nx\r\n0\r\nSum: 1\r\n\r\n' % (len(SECRET), SECRET)],
    "continue": [request("PUT /api/a", "Expect: 100-continue", "Content-Length: 2"), response(100), b"ab"],
    "empty line": [GET + b"\r\n" + GET],
    "bare line feeds": [GET.replace(b"\r", b"")],
    "absolute target": [request("GET http://shop.test:80/api/a")],
    "unanswered upgrade": [UPGRADE],
    "declined upgrade": [UPGRADE, OK, b""],
    "unrequested upgrade": [GET, SWITCHED, b""],
    "upgrade in a body": [GET + UPGRADE, response(200, f"Content-Length: {len(SWITCHED)}") + SWITCHED, b""],
}
ALLOWED: dict[str, tuple[Rule, list[bytes]]] = {
    "WebSocket": (API, [UPGRADE, SWITCHED + BINARY, BINARY]),
    "WebSocket after other responses": (
        API,
        [
            request("HEAD /api/a") + GET + UPGRADE,
            response(200, "Content-Length: 9")
            + response(103)
            + response(200, "Transfer-Encoding: chunked")
            + b"1\r\nx\r\n0\r\n\r\n"
            + SWITCHED,
            BINARY,
        ],
    ),
    "tunnel": (SHOP, [CONNECT, response(407, "Content-Length: 0"), CONNECT, response(200), BINARY, BINARY]),
    "tunnel without Host": (SHOP, [b"CONNECT shop.test:443 HTTP/1.0\r\n\r\n", response(200), BINARY]),
    "tunnel with a length": (SHOP, [CONNECT, OK, client_hello("shop.test"), BINARY, BINARY]),
    "request behind CONNECT": (SHOP, [CONNECT + GET]),
    "HTTP/2": (ANY, [PREFACE + SETTINGS, SETTINGS, BINARY]),
    "upgrade to HTTP/2": (ANY, [*H2C, PREFACE + SETTINGS]),
    "longest line, many paths": (
        (*(L7Protocol("http", path=f"/api/v1/things/{number:05}") for number in range(150)), *API),
        [with_line_size(32768)],
    ),
    "any head size": (ANY, [with_head_size(2 * MAX_HEAD), OK]),
    "TLS": (TLS, [client_hello("shop.test")]),
}
# The client's last message must not arrive whole.
FORBIDDEN: dict[str, tuple[Rule, list[bytes]]] = {
    "uncommon method": (API, [b"LIST /secret HTTP/1.1\r\n"]),
    "head too large": (API, [with_head_size(MAX_HEAD + 1)]),
    "line too long": (API, [with_line_size(32769)]),
    "host after a large header": (SHOP, [b"GET / HTTP/1.1\r\nA: %s\r\nHost: b\r\n\r\n" % (b"x" * 25_000)]),
    "CONNECT to another host": (SHOP, [request("CONNECT bank.test:443", host="bank.test:443")]),
    "CONNECT with an allowed Host": (SHOP, [request("CONNECT bank.test:443")]),
    "CONNECT with a user": (SHOP, [request("CONNECT shop.test:1@bank.test:443")]),
    "CONNECT with a body": (SHOP, [request("CONNECT shop.test:443", "Content-Length: 99")]),
    "CONNECT under a path": (API, [CONNECT]),
    "behind CONNECT": (SHOP, [CONNECT + SECRET]),
    "after a refused CONNECT": (SHOP, [CONNECT, response(403, "Content-Length: 0"), SECRET]),
    "after CONNECT to a web server": (SHOP, [CONNECT, OK, SECRET]),
    "another Host header": (SHOP, [request("GET http://shop.test/", host="bank.test")]),
    "HTTP/2": (API, [PREFACE]),
    "upgrade to HTTP/2": (API, [*H2C, PREFACE]),
    "SSH": (ANY, [b"SSH-2.0-OpenSSH_9.2\r\n"]),
    "Redis": (ANY, [b"GET key\r\n"]),
    "DNS": (ANY, [b"\x00\x1c\x12\x34\x01\x00"]),
    "TLS under HTTP": (ANY, [client_hello("shop.test")]),
    "HTTP under TLS": (TLS, [GET]),
    "another server name": (TLS, [client_hello("bank.test")]),
    "TLS after a request": (API + TLS, [GET, OK, client_hello("shop.test")]),
    "chunks in HTTP/1.0": (API, [CHUNKED.replace(b"1.1", b"1.0")]),
    **{
        f"header {header[:40]!r}": (API, [request("POST /api/a", header)])
        for header in (
            "Content-Length: +5",
            "Content-Length: 0x5",
            "Content-Length : 5",
            "Content-Length: 18446744073709551616",
            "Content-Length: 5\r\nContent-Length: 0",
            "Content-Length: 5\r\nTransfer-Encoding: chunked",
            "Content-Length:" + " " * 3000 + "5",
            "Transfer-Encoding: chunked, identity",
            "A: b\nContent-Length: 5",
            "A: b\rContent-Length: 5",
            "A: " + "b" * 1022 + "\rContent-Length: 5",
            "A: b\r\n Content-Length: 5",
            "Host: bank.test",
        )
    },
    **{
        f"chunk {chunk!r}": (API, [CHUNKED + chunk])
        for chunk in (b"5\n", b"0x5\r\n", b"-1\r\n", b'5;a="\r\n', b"1\r\nab\r\n", b"10000000000000000\r\n")
    },
}


def segmentations(rule: Rule, messages: list[bytes]) -> list[Connection]:
    sizes = (MSS, 1, 2, 7, 23) if sum(map(len, messages)) < 2000 else (MSS, 511)
    return [Connection(rule, size).exchange(*messages) for size in sizes]


def test_allowed_traffic_passes_in_any_segments(tmp_path: Path) -> None:
    cases = ALLOWED | {f"{name} {rule}": (rule, REQUESTS[name]) for name in REQUESTS for rule in (API, ANY)}
    connections = {each: name for name, case in cases.items() for each in segmentations(*case)}
    connections[Connection(ANY).exchange(b"", SETTINGS, b"", BINARY, PREFACE, BINARY)] = "server speaks first"
    replay(tmp_path, list(connections))
    assert [(name, each.events[-2:]) for each, name in connections.items() if each.dropped] == []


def test_forbidden_traffic_is_stopped_in_any_segments(tmp_path: Path) -> None:
    cases = dict(FORBIDDEN)
    for name, (*earlier, last) in REQUESTS.items():
        cases[f"path after {name}"] = (API, [*earlier, last + b"LIST /secret HTTP/1.1\r\n"])
        cases[f"host after {name}"] = (SHOP, [*earlier, last + SECRET])
    connections = {each: name for name, case in cases.items() for each in segmentations(*case)}
    connections[Connection(ANY).exchange(b"", b"220 mail.test ESMTP\r\n")] = "server banner"
    connections[Connection(ANY).exchange(b"", SETTINGS, BINARY)] = "no preface after SETTINGS"
    connections[Connection(API).segment(CLIENT, 0, b"GET /api/", ACK | URG)] = "urgent byte"
    connections[Connection(API).exchange(GET, OK).segment(CLIENT, None, flags=ACK | URG)] = "urgent pointer"
    connections[Connection(TLS).segment(CLIENT, 0, client_hello("shop.test"), ACK | URG)] = "urgent TLS"
    connections[Connection(SHOP).segment(CLIENT, 0, SECRET[:-2], ACK | FIN)] = "FIN inside a head"
    connections[Connection(API).exchange(b"GET /secret").segment(CLIENT, None, flags=ACK | FIN)] = "FIN"
    replay(tmp_path, list(connections))
    assert [name for each, name in connections.items() if len(each.segments) - 1 not in each.dropped] == []
    assert [name for each, name in connections.items() if "blocked" not in str(each.events)] == []


def test_reordering_retransmission_and_idle_time_change_no_verdict(tmp_path: Path) -> None:
    def reordered(data: bytes) -> list[Connection]:
        size, found = len(data) // 4 + 1, []
        for order in itertools.permutations(range(0, len(data), size)):
            found.append(Connection(API))
            for start in (order[0], *order):
                found[-1].segment(CLIENT, start, data[start : start + size + 3])
        return found

    upload = request("PUT /api/a", "Content-Length: 60") + bytes(60)
    allowed, forbidden = reordered(upload + GET), reordered(upload + SECRET)
    for seconds in (600, settings.IDLE - 60):
        allowed.append(Connection(API).exchange(GET, OK).idle(seconds).exchange(GET, OK))
        allowed.append(Connection(API).exchange(UPGRADE, SWITCHED).idle(seconds).exchange(BINARY))
        forbidden.append(Connection(API).exchange(GET, OK).idle(seconds).exchange(SECRET))
    forbidden.append(Connection(API).segment(CLIENT, 0, SECRET[:32], ACK | MORE_FRAGMENTS))
    forbidden.append(Connection(API).exchange(GET, OK, GET).segment(CLIENT, len(GET), request("GET /other")))
    rewritten = Connection(API).exchange(request("GET /api/z")).segment(CLIENT, 0, request("GET /secre"))
    fast_open = Connection(API)
    fast_open.segments.clear()
    fast_open.segment(CLIENT, -1, SECRET, SYN)
    reset = Connection(API).exchange(SECRET).segment(SERVER, 0, flags=RST | ACK)
    replay(tmp_path, [*allowed, *forbidden, rewritten, fast_open, reset])
    assert [each.segments for each in allowed if each.dropped] == []
    assert [each.segments for each in forbidden if len(each.segments) - 1 not in each.dropped] == []
    assert fast_open.dropped == [0]
    assert reset.dropped == [3], "a reset is not answered with another one"
    # While Suricata 8 still has the stream's first bytes, it puts them back into the retransmission.
    (output,) = (path.read_bytes() for path in tmp_path.glob("logs/out.pcap*"))
    assert rewritten.dropped == [4] or (output.count(b"/api/z"), output.count(b"/secre ")) == (2, 0)


@pytest.mark.filterwarnings("ignore:patterns.requests is deprecated")
def test_hosts_and_paths_match_as_their_regular_expressions_do(tmp_path: Path) -> None:
    paths = [
        "/a", "/a*", "*a", "*/a*", "*.png", "*?a", "/a?b*", "/a;b", "/a%3Bb", "*ä, b*", "/a*b", "**",
        "***",
    ]  # fmt: skip
    targets = [
        "/", "/a", "/A", "/%61", "/ab", "/b/a", "/b?a", "/b#/a", "/a?b=/../", "/b.png", "/bxpng",
        "/b?.png", "/a;b", "/a%3Bb", "/a%3bb", "/a%253Bb", "/%c3%A4,%20b", "/a*b", "/a%2ab", "/axb", "*",
        "/a/..", "/a/..a", "/a/../a", "/a/..;/a", "/a/..?", "/a/..#", "/a%5C.%2E%2fa", "/a\\..\\a",
        "/a/..%3B", "http://shop.test/a", "https://shop.test/a", "http://shop.test",
    ]  # fmt: skip
    names = ["shop.test", "*.Shop.test", "shop.*", "*op*", "shop.test:80", "[::1]", "*.test", "***"]
    hosts = [
        "shop.test", "SHOP.test:80", "shop.test:", "shop.test:80:1", "shopxtest", "a.shop.test",
        "shop.test.test", "a@b.shop.test", "shop.test@b", "[::1]:80", "a" * 255 + ".test",
        "a" * 256 + ".test", "",
    ]  # fmt: skip
    by_path = [request(f"GET {target}") for target in targets]
    by_host = [request(line, host=host) for host in hosts for line in ("GET /a", "PUT /a", "GET /b")]
    cases: dict[Rule, list[bytes]] = {(L7Protocol("http", path=path),): by_path for path in paths}
    for name in names:
        cases[L7Protocol("http", name, "GET"), L7Protocol("http", "shop.test", "", "/a")] = by_host
    connections = {(rule, each): Connection(rule).exchange(each) for rule in cases for each in cases[rule]}
    replay(tmp_path, list(connections.values()))
    for rule, sent in cases.items():
        grep = ["grep", "-azP", patterns.requests(rule)]
        expected = subprocess.check_output(grep, input=b"\0".join(sent), env={"LC_ALL": "C"}).split(b"\0")
        assert [each for each in sent if not connections[rule, each].dropped] == expected[:-1], rule


def test_script_error_stops_traffic_and_fails_the_self_test(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = process.static_files()
    files["allowlist.lua"] = files["allowlist.lua"].replace("\nreturn M", "\nM.allows = error\nreturn M")
    monkeypatch.setattr(process, "static_files", lambda: files)
    connection = Connection(API).exchange(GET)
    replay(tmp_path, [connection])
    assert connection.dropped == [3]
    with pytest.raises(process.SuricataError, match=r"verdicts are \{\} instead"):
        selftest.check(shutil.which("suricata"), tmp_path / "selftest")


@pytest.mark.parametrize(
    ("text", "parser"),
    [(settings.main("rules", {}), "tls"), (settings.listening("link", "events"), "http")],
    ids=["rules", "flow-export"],
)
def test_only_one_parser_is_enabled(tmp_path: Path, text: str, parser: str) -> None:
    (tmp_path / "suricata.yaml").write_text(text)
    command = ["suricata", "-c", "suricata.yaml", "--list-app-layer-protos"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    # Suricata has no IMAP parser, and lists that name whatever its configuration says.
    assert set(output.rpartition("=\n")[2].split()) - {"imap"} == {parser}


def test_the_log_is_rate_limited_and_has_no_credentials(tmp_path: Path) -> None:
    token = "Authorization: Bearer hunter2"
    first = Connection(API).exchange(request("GET /api/a?hunter2", token), OK, request('GET /"\\ä', token))
    flood = [Connection(SHOP).exchange(SECRET) for _ in range(610)]
    later = Connection(SHOP).exchange(GET, OK).idle(60).exchange(SECRET)
    replay(tmp_path, [*flood, first, later])
    sample, alert, upstream = first.events
    assert "hunter2" not in str(first.events)
    assert (sample["event_type"], sample["http"]["url"]) == ("http", "/api/a")
    assert alert["alert"]["signature"] == "Reject by policy rule"
    assert alert["http"]["url"].encode("latin-1").decode() == '/"\\ä'
    assert (upstream["alert"]["signature"], upstream["app_proto"]) == ("Reject by policy", "http")
    assert base64.b64decode(upstream["packet"]).endswith('GET /"\\ä HTTP/1.1'.encode())
    assert [each.delivered for each in flood] == [b""] * 610
    assert sum(bool(each.events) for each in flood) == 600
    assert later.events[1]["suppressed"] == 10
