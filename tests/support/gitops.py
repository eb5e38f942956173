"""Short Flux, Argo CD and Helm files, and the programs that build them."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.deploy import helm
from tests.kubernetes import binaries
from tests.support.repositories import document, policy

URL = "https://git.example.com/team/repo"
OURS = "sourceRef: {kind: GitRepository, name: flux-system}"
CIPHERTEXT = "ENC[AES256_GCM,data:{},type:str]"


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{binaries.require('kubectl').parent}:{helm.require().parent}:{os.defpath}")
    monkeypatch.setenv("KUBECONFIG", os.devnull)
    monkeypatch.chdir(tmp_path)


def flux(name: str, path: str, more: str = "", source: str = OURS) -> str:
    spec = f"spec: {{path: {path}, interval: 1h, {source}, {more}}}"
    return document(
        "kustomize.toolkit.fluxcd.io/v1", "Kustomization", f"{name}, namespace: flux-system", spec
    )


def git_source(more: str = "", name: str = "flux-system", url: str = URL) -> str:
    spec = f"spec: {{url: '{url}', {more}}}"
    return document("source.toolkit.fluxcd.io/v1", "GitRepository", f"{name}, namespace: flux-system", spec)


def release(spec: str) -> str:
    return document("helm.toolkit.fluxcd.io/v2", "HelmRelease", "web, namespace: shop", f"spec: {{{spec}}}")


def application(name: str, source: str, destination: str = "namespace: shop", url: str = URL) -> str:
    spec = f"spec: {{source: {{repoURL: '{url}', {source}}}, destination: {{{destination}}}}}"
    return document("argoproj.io/v1alpha1", "Application", f"{name}, namespace: argocd", spec)


def secret(value: str) -> str:
    body = f"stringData: {{APP: '{CIPHERTEXT.format(value)}'}}\nsops: {{mac: {value}}}"
    return document("v1", "Secret", "secrets, namespace: flux-system", body)


def chart(folder: str = "chart", template: str = "") -> dict[str, str]:
    return {
        f"{folder}/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
        f"{folder}/values.yaml": "{app: default, image: {tag: one}}",
        f"{folder}/templates/a.yaml": template or policy("'{{ .Release.Name }}-{{ .Values.app }}'"),
    }


def settings(value: str, name: str = "settings") -> str:
    return document("v1", "ConfigMap", f"{name}, namespace: flux-system", f"data: {{APP: {value}}}")
