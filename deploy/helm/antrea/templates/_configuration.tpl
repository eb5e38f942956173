{{- /* Makes the state of _settings.tpl out of a dictionary with `top`, and refuses what cannot work. */}}
{{- define "antrea.configuration" }}
  {{- $values := .top.Values }}
  {{- $agent := dict }}
  {{- $controller := dict }}
  {{- $cni := .top.Files.Get "generated/antrea-cni.conflist" | fromJson }}
  {{- $_ := set . "files" (dict "antrea-agent.conf" $agent "antrea-controller.conf" $controller "antrea-cni.conflist" $cni) }}
  {{- include "settings.fromValues" . }}
  {{- range $cni.plugins }}
    {{- if not (dig .type true $values.cni.plugins) }}
      {{- $_ := set $cni "plugins" (without $cni.plugins .) }}
    {{- end }}
  {{- end }}
  {{- $_ := mergeOverwrite $agent (deepCopy ($values.agent.extraConfig | default dict)) }}
  {{- $_ := mergeOverwrite $controller (deepCopy ($values.controller.extraConfig | default dict)) }}
  {{- include "settings.keepEdits" (dict "state" . "name" "antrea-config") }}

  {{- $mode := $agent.trafficEncapMode | default "encap" | lower }}
  {{- $userspace := eq (toString $agent.ovsDatapathType) "netdev" }}
  {{- $encryption := empty $agent.enableIPSecTunnel | ternary ($agent.trafficEncryptionMode | default "none" | lower) "ipsec" }}
  {{- $gates := $controller.featureGates | default dict }}
  {{- $signing := dig "IPsecCertAuth" $gates.AllAlpha $gates }}
  {{- $certificates := eq (dig "ipsec" "authenticationMode" "psk" $agent | lower) "cert" }}
  {{- $_ := set . "sharedKey" (and (eq $encryption "ipsec") (not $certificates)) }}

  {{- /* Overlays and components follow the files, not the values: an edited file gets its containers too. */}}
  {{- $_ := set . "parts" (dict
    "base" true
    "crds" $values.crds.install
    "high-availability" (gt (int $values.controller.replicas) 1)
    "ipsec" (eq $encryption "ipsec")
    "ipsec-certificates" $signing
    "namespace-label" $values.webhooks.labelsMutator.enable
    "network-policy-only" (eq $mode "networkpolicyonly")
    "pod-ranges" (ne $encryption "none")
    "userspace-datapath" $userspace
    "wireguard" (eq $encryption "wireguard")
  ) }}

  {{- if ne .top.Release.Namespace "kube-system" }}
    {{- fail (printf "antrea-py runs in the Namespace kube-system, not in %s: add --namespace kube-system" .top.Release.Namespace) }}
  {{- else if not (has $mode (list "encap" "noencap" "hybrid" "networkpolicyonly")) }}
    {{- fail (printf "trafficEncapMode is %q: write encap, noEncap, hybrid or networkPolicyOnly" $agent.trafficEncapMode) }}
  {{- else if not (has $encryption (list "none" "ipsec" "wireguard")) }}
    {{- fail (printf "trafficEncryptionMode is %q: write none, ipsec or wireGuard" $agent.trafficEncryptionMode) }}
  {{- else if and (ne $encryption "none") (or $userspace (ne $mode "encap")) }}
    {{- fail "trafficEncryptionMode encrypts tunnels of the kernel only: set trafficEncapMode=encap and ovs.datapathType=system" }}
  {{- else if and (eq $encryption "ipsec") $certificates (not $signing) }}
    {{- fail "ipsec.authenticationMode is cert, but nobody signs certificates: set featureGates.IPsecCertAuth=true" }}
  {{- else if and .sharedKey (eq (toString $values.ipsec.psk) "changeme") }}
    {{- fail "ipsec.psk is \"changeme\", which everybody knows: set it to the output of `openssl rand -hex 32`" }}
  {{- else if $values.nodeIPAM.enable }}
    {{- fail "nodeIPAM.enable is set, but antrea-py gives Nodes no pod CIDRs: remove it, and run kube-controller-manager with --allocate-node-cidrs" }}
  {{- end }}
{{- end }}
