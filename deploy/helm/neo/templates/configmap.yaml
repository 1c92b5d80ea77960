# For the applications' `envFrom`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "neo.name" . }}
data:
  {{- include "neo.applicationVariables" . | nindent 2 }}
