{{- /* What values say of the Pods of `object`. `values` is the section agent or controller. */}}
{{- define "antrea.workload" }}
  {{- $all := .top.Values }}
  {{- $template := .object.spec.template }}
  {{- $pod := $template.spec }}
  {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" "dnsPolicy" }}
    {{- $_ := unset $pod $key }}
    {{- with get $.values $key }}
      {{- $_ := set $pod $key . }}
    {{- end }}
  {{- end }}
  {{- range $key, $value := dict "affinity" .values.affinity "imagePullSecrets" $all.imagePullSecrets }}
    {{- with $value }}
      {{- $_ := mergeOverwrite $pod (dict $key .) }}
    {{- end }}
  {{- end }}
  {{- range $field, $entries := dict "labels" .values.podLabels "annotations" .values.podAnnotations }}
    {{- range $key, $value := $entries }}
      {{- $_ := merge $template.metadata (dict $field (dict $key (include "antrea.text" $value))) }}
    {{- end }}
  {{- end }}

  {{- $image := merge (deepCopy ($all.image | default dict)) .image }}
  {{- if regexMatch "antrea-(agent-|controller-)?(ubuntu|ubi)$" $image.repository }}
    {{- fail (printf "%s is an image of upstream Antrea: set image.repository and image.tag to your image of antrea-py" $image.repository) }}
  {{- end }}
  {{- $sections := dict "install-cni" "installCNI" "antrea-agent" "antreaAgent" "antrea-ovs" "antreaOVS" "antrea-ipsec" "antreaIPsec" "antrea-bgp" "antreaBGP" "antrea-nftables" "antreaNFTables" "antrea-suricata" "antreaSuricata" "antrea-controller" "antreaController" }}
  {{- range $container := concat ($pod.initContainers | default list) $pod.containers }}
    {{- $_ := set . "image" (print $image.repository ":" (include "antrea.text" ($image.tag | default $.top.Chart.AppVersion))) }}
    {{- $_ := set . "imagePullPolicy" $image.pullPolicy }}
    {{- if hasPrefix "install-cni" .name }}
      {{- include "antrea.env" (list . "CONFIG_FILE_MODE" $all.cni.configFileMode) }}
    {{- end }}
    {{- with get $.values (get $sections .name) }}
      {{- $values := eq $.object.metadata.name "antrea-ovs" | ternary (omit . "securityContext") . }}
      {{- include "antrea.container" (dict "container" $container "values" $values) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "antrea.container" }}
  {{- $container := .container }}
  {{- $values := .values }}
  {{- $_ := set $container "resources" ($values.resources | default dict) }}
  {{- with $values.securityContext }}
    {{- $context := omit $container.securityContext "privileged" "capabilities" }}
    {{- if .privileged }}
      {{- $_ := set $context "privileged" true }}
    {{- end }}
    {{- with .capabilities }}
      {{- $_ := set $context "capabilities" (dict "add" .) }}
      {{- /* A list that lacks one of ours, as upstream's lists do, relies on the runtime's default set. */}}
      {{- $required := ($container.securityContext.capabilities).add }}
      {{- if and $required (eq (uniq . | len) (concat . $required | uniq | len)) }}
        {{- $_ := set $context.capabilities "drop" (list "ALL") }}
      {{- end }}
    {{- end }}
    {{- $_ := set $container "securityContext" $context }}
  {{- end }}
  {{- $flags := dict "--log_file_max_size" "logFileMaxSize" "--log_file_max_num" "logFileMaxNum" }}
  {{- $args := list }}
  {{- range $container.args }}
    {{- $flag := splitList "=" . | first }}
    {{- $key := get $flags $flag }}
    {{- $args = append $args (hasKey $values $key | ternary (printf "%s=%d" $flag (get $values $key | int)) .) }}
  {{- end }}
  {{- with concat $args ($values.extraArgs | default list) }}
    {{- $_ := set $container "args" . }}
  {{- end }}
  {{- range $name, $value := $values.extraEnv }}
    {{- include "antrea.env" (list $container $name $value) }}
  {{- end }}
  {{- with $values.extraVolumeMounts }}
    {{- $_ := set $container "volumeMounts" (concat $container.volumeMounts .) }}
  {{- end }}
{{- end }}

{{- /* Agent or controller. Its Pods are replaced when one of `files` changes; the first is its own. */}}
{{- define "antrea.daemon" }}
  {{- $template := .object.spec.template }}
  {{- $container := first $template.spec.containers }}
  {{- $_ := merge $template.metadata (dict "annotations" (dict "checksum/config" (toJson .files | sha256sum))) }}
  {{- with (first .files).apiPort }}
    {{- $_ := set (first $container.ports) "containerPort" . }}
  {{- end }}
  {{- with .top.Values.logVerbosity }}
    {{- $_ := set $container "args" (append $container.args (printf "--v=%d" (int .))) }}
  {{- end }}
{{- end }}

{{- /* What the agents' `pod` takes from its node, and installs there. */}}
{{- define "antrea.host" }}
  {{- $values := .top.Values }}
  {{- $installer := first .pod.initContainers }}
  {{- range .pod.volumes }}
    {{- if eq .name "host-cni-bin" }}
      {{- $_ := set .hostPath "path" $values.cni.hostBinPath }}
    {{- else if eq .name "host-cni-conf" }}
      {{- $_ := set .hostPath "path" ($values.cni.hostConfPath | default .hostPath.path) }}
    {{- else if eq .name "host-pod-resources" }}
      {{- $_ := set .hostPath "path" (print $values.agent.kubeletRootDir "/pod-resources") }}
    {{- end }}
  {{- end }}
  {{- range $index, $path := $values.cni.extraHostBinPaths }}
    {{- $suffix := printf "-extra-%d" (add1 $index) }}
    {{- $name := print "host-cni-bin" $suffix }}
    {{- $_ := set $.pod "volumes" (append $.pod.volumes (dict "name" $name "hostPath" (dict "path" $path))) }}
    {{- $_ := set $installer "volumeMounts" (append $installer.volumeMounts (dict "name" $name "mountPath" (print "/host/opt/cni/bin" $suffix))) }}
  {{- end }}
  {{- $_ := set .pod "volumes" (concat .pod.volumes ($values.agent.extraVolumes | default list)) }}
  {{- with $values.cni.skipBinaries }}
    {{- include "antrea.env" (list $installer "SKIP_CNI_BINARIES" (join "," .)) }}
  {{- end }}
  {{- if $values.agent.dontLoadKernelModules }}
    {{- include "antrea.env" (list $installer "SKIP_LOADING_KERNEL_MODULES" "1") }}
    {{- with $installer.securityContext.capabilities }}
      {{- $_ := set . "add" (without .add "SYS_MODULE") }}
    {{- end }}
    {{- range $key, $owner := dict "volumes" .pod "volumeMounts" $installer }}
      {{- range get $owner $key }}
        {{- if eq .name "host-lib-modules" }}
          {{- $_ := set $owner $key (without (get $owner $key) .) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
