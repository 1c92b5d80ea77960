{{- /* A budget for a single pod would block each drain of its node while that pod is not ready. */ -}}
{{- if gt (int .Values.replicas) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ include "neo.name" . }}}
{{- end }}
