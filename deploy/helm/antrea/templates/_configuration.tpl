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
  {{- $acceleration := $agent.ovsAcceleration | default "none" }}
  {{- $encryption := empty $agent.enableIPSecTunnel | ternary ($agent.trafficEncryptionMode | default "none" | lower) "ipsec" }}
  {{- $gates := $controller.featureGates | default dict }}
  {{- $agentGates := $agent.featureGates | default dict }}
  {{- $nodeIPAM := $controller.nodeIPAM | default dict }}
  {{- $multicluster := and (dig "Multicluster" $agentGates.AllAlpha $agentGates) $agent.multicluster | default dict }}
  {{- $gateway := or $multicluster.enableGateway $multicluster.enable }}
  {{- $signing := dig "IPsecCertAuth" $gates.AllAlpha $gates }}
  {{- $certificates := eq (dig "ipsec" "authenticationMode" "psk" $agent | lower) "cert" }}
  {{- $_ := set . "sharedKey" (and (eq $encryption "ipsec") (not $certificates)) }}
  {{- $egress := dig "Egress" (dig "AllBeta" true $agentGates) $agentGates }}
  {{- $_ := set . "egressInNoEncap" (and $egress (eq $mode "noencap") (not $agent.enableBridgingMode)) }}

  {{- /* Overlays and components follow the files, not the values: an edited file gets its containers too. */}}
  {{- $_ := set . "parts" (dict
    "base" true
    "bgp-speaker" (dig "BGPPolicy" $agentGates.AllAlpha $agentGates)
    "crds" $values.crds.install
    "egress-aws" ($controller.egressAWS | default dict).enable
    "high-availability" (gt (int $values.controller.replicas) 1)
    "ipsec" (eq $encryption "ipsec")
    "ipsec-certificates" $signing
    "namespace-label" $values.webhooks.labelsMutator.enable
    "network-policy-only" (eq $mode "networkpolicyonly")
    "nftables-owner" $agent.protectNFTables
    "node-ipam" $nodeIPAM.enableNodeIPAM
    "pod-ranges" (ne $encryption "none")
    "secondary-network" (dig "SecondaryNetwork" $agentGates.AllAlpha $agentGates)
    "startup-taint" $controller.removeStartupTaint
    "suricata" (dig "L7NetworkPolicy" $agentGates.AllAlpha $agentGates)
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
  {{- else if not (has $acceleration (list "none" "segmentationOffload" "afxdp")) }}
    {{- fail (printf "ovs.acceleration is %q: write none, segmentationOffload or afxdp" $acceleration) }}
  {{- else if and (ne $acceleration "none") (or (not $userspace) $agent.enableBridgingMode) }}
    {{- fail "ovs.acceleration needs ovs.datapathType=netdev and enableBridgingMode=false" }}
  {{- else if and (eq $acceleration "segmentationOffload") (or $agent.disableTXChecksumOffload (dig "TrafficControl" $agentGates.AllAlpha $agentGates)) }}
    {{- fail "ovs.acceleration=segmentationOffload needs disableTXChecksumOffload=false and featureGates.TrafficControl=false" }}
  {{- else if lt (int $agent.afxdpMaxPods) 0 }}
    {{- fail (printf "ovs.afxdpMaxPods is %v: write 0 or more" $agent.afxdpMaxPods) }}
  {{- else if and (eq $encryption "ipsec") $certificates (not $signing) }}
    {{- fail "ipsec.authenticationMode is cert, but nobody signs certificates: set featureGates.IPsecCertAuth=true" }}
  {{- else if and .sharedKey (eq (toString $values.ipsec.psk) "changeme") }}
    {{- fail "ipsec.psk is \"changeme\", which everybody knows: set it to the output of `openssl rand -hex 32`" }}
  {{- else if and $nodeIPAM.enableNodeIPAM (not $nodeIPAM.clusterCIDRs) }}
    {{- fail "nodeIPAM.enable is set without a range: set nodeIPAM.clusterCIDRs" }}
  {{- else if and (eq (toString $agent.hostNetworkMode | lower) "nftables") (not (dig "NFTablesHostNetworkMode" $agentGates.AllAlpha $agentGates)) }}
    {{- fail "hostNetworkMode=nftables needs featureGates.NFTablesHostNetworkMode=true" }}
  {{- else if and $multicluster.enableStretchedNetworkPolicy (not $gateway) }}
    {{- fail "multicluster.enableStretchedNetworkPolicy needs multicluster.enableGateway=true" }}
  {{- else if and $gateway (ne $encryption "none") }}
    {{- fail "multicluster.enableGateway needs trafficEncryptionMode=none" }}
  {{- else if and $gateway $userspace (eq (toString $multicluster.trafficEncryptionMode | lower) "wireguard") }}
    {{- fail "multicluster.trafficEncryptionMode=wireGuard needs ovs.datapathType=system" }}
  {{- end }}
{{- end }}

{{- /* The settings of an antrea-agent.conf in which Nodes must agree, as in agent/config/modes.py. */}}
{{- define "antrea.modes" }}
  {{- $mode := .trafficEncapMode | default "encap" | toString | lower }}
  {{- $encryption := empty .enableIPSecTunnel | ternary (.trafficEncryptionMode | default "none" | toString | lower) "ipsec" }}
  {{- $values := list $mode $encryption }}
  {{- if has $mode (list "encap" "hybrid") }}
    {{- $values = concat $values (list (.tunnelType | default "geneve") (int .tunnelPort)) }}
  {{- end }}
  {{- if eq $encryption "wireguard" }}
    {{- $values = append $values ((.wireGuard | default dict).port | default 51820 | int) }}
  {{- else if eq $encryption "ipsec" }}
    {{- $ipsec := .ipsec | default dict }}
    {{- $values = concat $values (list ($ipsec.authenticationMode | default "psk") (empty $ipsec.udpEncapsulation)) }}
  {{- end }}
  {{- toJson $values | lower }}
{{- end }}
