{{- if ne .Values.postgresql.enabled (eq .Values.storage.type "relstorage") }}
{{- fail "PostgreSQL goes with RelStorage, and with no other storage" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: plone-backend}
spec:
  selector:
    matchLabels: {app.kubernetes.io/component: backend}
  template: {{- include "pod" (list . "backend" "start") | indent 4 }}
{{- if .Values.postgresql.enabled }}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: plone-postgresql}
{{- end }}
{{- if .Values.pack.enabled }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: plone-pack}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template: {{- include "pod" (list . "pack" "pack") | indent 8 }}
{{- end }}
