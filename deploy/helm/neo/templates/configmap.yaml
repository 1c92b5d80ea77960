# For the applications' `envFrom`.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
data:
  {{- include "neo.applicationVariables" . | nindent 2 }}
