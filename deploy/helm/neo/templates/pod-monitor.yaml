{{- if .Values.monitoring.podMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
  {{- with .Values.monitoring.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app: {{ include "neo.name" . }}}
  podMetricsEndpoints:
    # The rules count samples of this interval.
    - {port: status, path: /metrics, interval: 15s}
{{- end }}
