"""``antctl set flow-aggregator KEY=VALUE...``: change the ConfigMap that the aggregator reloads."""

from __future__ import annotations

import os
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any

import click

from aggregator import config
from antctl.api.mode import Mode
from antctl.cli import global_options, session_of
from antctl.cli.registry import Spec
from antctl.errors import CommandError
from antctl.kube.client import AGGREGATOR_CONFIG, Kube
from client.resources import CONFIG_MAPS
from runtime import configkeys, yamlediting
from runtime.errors import ConfigurationError
from runtime.yamltext import YAMLError

FILE = "flow-aggregator.conf"
_KEYS = configkeys.keys(config.AggregatorConfig)
_RELOADED = [key for key in _KEYS if key.partition(".")[0] not in config.READ_ONCE]
_HELP = f"""Change settings of the running flow aggregator. The value null restores a default.

Keys: {", ".join(_RELOADED)}"""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(assignments: tuple[str, ...], **values: Any) -> None:
        changes = dict(map(_parse, assignments))
        # Use the Kubernetes API even in the aggregator's Pod.
        kube = Kube(session_of(Mode(mode.component, in_pod=False), values))
        if _update(kube, _config_map_path(mode), changes):
            click.echo(
                "Saved. The change applies when kubelet updates the file, in about a minute.", err=True
            )
        else:
            click.echo("Nothing to change.", err=True)

    return click.Command(
        spec.name,
        callback=invoke,
        params=[*global_options(), click.Argument(["assignments"], nargs=-1, metavar="KEY=VALUE...")],
        help=_HELP,
        short_help=spec.help,
        context_settings={"help_option_names": ["-h", "--help"]},
    )


def _parse(assignment: str) -> tuple[str, object]:
    key, equals, text = assignment.partition("=")
    if not equals:
        raise CommandError(f"{key!r} has no value: write KEY=VALUE, such as clickHouse.enable=true")
    if key not in _KEYS:
        hint = "".join(f" Did you mean {each}?" for each in get_close_matches(key, _KEYS, 1))
        raise CommandError(f"unknown configuration parameter {key!r}.{hint} Add -h to list the keys.")
    if key not in _RELOADED:
        raise CommandError(
            f"{key} cannot change while the aggregator runs: edit its ConfigMap and restart it"
        )
    try:
        return key, _KEYS[key].parse(text, key)
    except ConfigurationError as error:
        raise CommandError(str(error)) from error


def _config_map_path(mode: Mode) -> str:
    if not mode.in_pod:
        return AGGREGATOR_CONFIG
    if not (name := os.environ.get("FA_CONFIG_MAP_NAME")):
        raise CommandError(
            "FA_CONFIG_MAP_NAME does not name the aggregator's ConfigMap: run this command outside the Pod. "
            f"In a lab, edit the file {FILE} instead."
        )
    return CONFIG_MAPS.path(name, os.environ.get("POD_NAMESPACE") or "flow-aggregator")


def _update(kube: Kube, path: str, changes: Mapping[str, object]) -> bool:
    """Write all changes or none, and return whether the file changed. Raises CommandError."""
    name = f"ConfigMap {path.rpartition('/')[2]}"
    if not (config_map := kube.get(path)):
        raise CommandError(
            f"{name} does not exist: install the aggregator with antctl install --flows. "
            f"In a lab, edit the file {FILE} instead."
        )
    text = original = config_map.setdefault("data", {}).get(FILE, "")
    try:
        for key, value in changes.items():
            text = yamlediting.with_value(text, key.split("."), value)
        config.parse(text, FILE, changed=changes)
    except YAMLError as error:
        raise CommandError(f"{FILE}: {error}. Change {name} with kubectl edit.") from error
    except ConfigurationError as error:
        raise CommandError(str(error)) from error
    if text == original:
        return False
    config_map["data"][FILE] = text
    kube.replace(config_map)  # fails if someone else has written it in the meantime
    return True
