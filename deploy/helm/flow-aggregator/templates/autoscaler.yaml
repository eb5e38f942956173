{{- include "settings.sections" . }}
{{- if .Values.autoscaling.enable }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: flow-aggregator, namespace: flow-aggregator, labels: {app: flow-aggregator}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: flow-aggregator}
  minReplicas: {{ int .Values.autoscaling.minReplicas }}
  maxReplicas: {{ int .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ int .Values.autoscaling.cpu.averageUtilization }}}
{{- end }}
