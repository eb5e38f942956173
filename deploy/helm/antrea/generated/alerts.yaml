# Prometheus alert rules. A release replaces "docs/" in each runbook_url with the address of its manual.
groups:
  - name: antrea
    rules:
      # A rule's label severity replaces that of the series, so each severity has its own rule.
      - alert: AntreaComponentFailing
        # AntreaAgentDisconnected covers an agent without a controller, and allows for the controller's upgrade.
        expr: |-
          antrea_health_findings{severity="failure", component!="connectivity"} > 0
          unless (
            antrea_health_findings{component="controller"}
            and ignoring (component, severity) antrea_agent_controller_connected == 0
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The component {{ $labels.component }} of {{ $labels.instance }} ({{ $labels.job }}) is failing."
          runbook_url: docs/operations/alerts.md#antreacomponentfailing
      - alert: AntreaComponentWarning
        # AntreaPodCIDRNearlyFull covers pod-cidr.
        expr: |-
          antrea_health_findings{severity="warning", component!="pod-cidr"} > 0
          unless ignoring (severity) antrea_health_findings{severity="failure"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The component {{ $labels.component }} of {{ $labels.instance }} ({{ $labels.job }}) reports a warning."
          runbook_url: docs/operations/alerts.md#antreacomponentwarning
      - alert: AntreaConnectivityFailing
        # One alert for the cluster, because many agents report the same Node.
        expr: count without (instance, node, pod) (antrea_health_findings{severity="failure", component="connectivity"} > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Agents whose probes of other Nodes fail: {{ $value }}."
          runbook_url: docs/operations/alerts.md#antreaconnectivityfailing
      - alert: AntreaAgentDown
        # The agent was up recently, or has been a target for 10 minutes: a new Node must first pull the image.
        expr: |-
          max without (pod) (up{job=~".*antrea-agents?"}) == 0
          and max without (pod) (
            max_over_time(up{job=~".*antrea-agents?"}[20m]) == 1
            or max_over_time(up{job=~".*antrea-agents?"}[20m] offset 10m)
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The agent {{ $labels.instance }} does not respond."
          runbook_url: docs/operations/alerts.md#antreaagentdown
      - alert: AntreaPoliciesNotRealized
        expr: min without (instance, node, pod) (antrea_controller_unrealized_policies) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Policies in the phase {{ $labels.phase }}: {{ $value }}."
          runbook_url: docs/operations/alerts.md#antreapoliciesnotrealized
      - alert: AntreaAgentDisconnected
        expr: antrea_agent_controller_connected == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The agent {{ $labels.instance }} has no controller."
          runbook_url: docs/operations/alerts.md#antreaagentdisconnected
      - alert: AntreaControllerAbsent
        expr: absent(antrea_controller_flushes_total)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no metrics from any controller."
          runbook_url: docs/operations/alerts.md#antreacontrollerabsent
      - alert: AntreaCertificateExpiring
        expr: |-
          (
            antrea_controller_certificate_expiration_seconds > 0
            or antrea_flow_aggregator_certificate_expiration_seconds > 0
            or antrea_agent_ipsec_certificate_expiration_seconds > 0
          ) - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 14 days."
          runbook_url: docs/operations/alerts.md#antreacertificateexpiring
      - alert: AntreaExternalIPPoolNearlyFull
        expr: max without (instance, node, pod) (antrea_controller_external_ip_pool_used / antrea_controller_external_ip_pool_capacity) >= 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The ExternalIPPool {{ $labels.pool }} is {{ $value | humanizePercentage }} full."
          runbook_url: docs/operations/alerts.md#antreaexternalippoolnearlyfull
      - alert: AntreaIPPoolNearlyFull
        expr: >-
          max without (instance, node, pod) (
            antrea_controller_ippool_used_addresses
            / (antrea_controller_ippool_used_addresses + antrea_controller_ippool_available_addresses)
          ) >= 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The IPPool {{ $labels.ippool }} is {{ $value | humanizePercentage }} full."
          runbook_url: docs/operations/alerts.md#antreaippoolnearlyfull
      - alert: AntreaPodCIDRNearlyFull
        expr: antrea_agent_pod_cidr_used / antrea_agent_pod_cidr_capacity >= 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The Pod CIDR {{ $labels.pool }} is {{ $value | humanizePercentage }} full."
          runbook_url: docs/operations/alerts.md#antreapodcidrnearlyfull
      - alert: AntreaFlowRecordsDropped
        expr: rate(antrea_agent_flow_export_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The agent {{ $labels.instance }} drops flow records ({{ $labels.reason }})."
          runbook_url: docs/operations/alerts.md#antreaflowrecordsdropped
      - alert: AntreaAggregatorRecordsDropped
        expr: |-
          rate(antrea_flow_aggregator_sink_records_dropped_total[5m]) > 0
          or rate(antrea_flow_aggregator_incidents_total{kind=~"malformed|template|lost|collector"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The flow aggregator drops records ({{ or $labels.sink $labels.kind }})."
          runbook_url: docs/operations/alerts.md#antreaaggregatorrecordsdropped
