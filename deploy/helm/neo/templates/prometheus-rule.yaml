{{- /* The rules of docs/monitoring.md, for the job that the operator makes of the PodMonitor. */ -}}
{{- if .Values.monitoring.prometheusRule -}}
{{- if not .Values.monitoring.podMonitor -}}
{{- fail "`monitoring.prometheusRule` needs `monitoring.podMonitor: true`" -}}
{{- end -}}
{{- $job := printf "{job=\"%s/%s\"}" .Release.Namespace (include "neo.name" .) -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
  {{- with .Values.monitoring.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  groups:
    - name: neo
      rules:
        - alert: NEO is not serving, or split
          expr: count_over_time((neo_status{{ $job }} == 2)[5m:15s]) > 4 and max_over_time(neo_status{{ $job }}[1m]) == 2
          labels: {severity: critical}
        - alert: NEO is not monitored, start the admin node
          expr: absent(neo_status{{ $job }})
          for: 5m
          labels: {severity: critical}
        - alert: NEO needs attention
          expr: count_over_time((neo_status{{ $job }} == 1)[1h:15s]) > 60 and max_over_time(neo_status{{ $job }}[5m]) > 0
          labels: {severity: warning}
        - alert: A NEO node keeps failing
          expr: increase(neo_node_disconnections_total{{ $job }}[10m]) > 5
          labels: {severity: warning}
{{- end }}
