"""Run antctl, and send it SIGKILL after a step that earlier runs have not taken.

    killed_antctl.py STEPS_FILE WHEN ARGUMENT...

A step is a write to the cluster. Writes of one kind to many similar objects, or Nodes, are one step.
WHEN is a number of new steps, or a part of a step's description.
"""

import json
import os
import re
import signal
import sys
from pathlib import Path

from antctl.api.session import Session
from antctl.main import run

steps_file, when, request = Path(sys.argv[1]), sys.argv[2], Session.request
taken = []
steps_file.touch()


def step_of(method, path, body):
    if re.search(r"/leases|accessreviews|connectionreviews", path) or "/antrea-test-" in path:
        return "test the network" if path.endswith("/pods") else None
    if path.endswith("/kube-system/pods"):
        command = body["spec"]["containers"][0]["command"] if body else ()
        return body and f"run on {body['spec']['nodeName']}: {[word for word in command if word[0] != '-']}"
    if re.search(r"/nodes/|/antrea-migration|/externalippools/", path):
        return f"{method} {path} {json.dumps(body)[:150]}"
    if re.search(r"/daemonsets|/deployments", path):
        return f"{method} {path}"
    return f"{method} {re.sub(r'/namespaces/[^/]+', '', path).split('/v1')[1].split('/')[1]}"


def counting_request(session, path, query=None, *, method="GET", body=None, **options):
    answer = request(session, path, query, method=method, body=body, **options)
    is_write = method != "GET" and answer.status < 400 and "dryRun" not in (query or {})
    step = re.sub(r"node-\d", "NODE", step_of(method, path, body) or "") if is_write else ""
    if step and step not in steps_file.read_text().splitlines():
        with steps_file.open("a") as file:
            print(step, file=file)
        taken.append(step)
        if len(taken) == int(when) if when.isdecimal() else when in step:
            os.kill(os.getpid(), signal.SIGKILL)
    return answer


Session.request = counting_request
sys.exit(run(["antctl", *sys.argv[3:]]))
