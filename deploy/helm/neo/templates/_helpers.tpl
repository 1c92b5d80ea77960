{{/* The name of the StatefulSet, the Service and the ConfigMap: the release's, with `neo` in it. */}}
{{- define "neo.name" -}}
{{- if contains "neo" .Release.Name -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-neo
{{- end -}}
{{- end -}}

{{- define "neo.image" -}}
{{ required "set `image` to NEO's image, with its tag" .Values.image | quote }}
{{- end -}}

{{/* The masters of the first `count` pods. Takes (dict "name" NAME "count" NUMBER). */}}
{{- define "neo.masters" -}}
{{- $masters := list -}}
{{- range until (int .count) -}}
{{- $masters = append $masters (printf "%s-%d.%s:10000" $.name . $.name) -}}
{{- end -}}
{{ join " " $masters }}
{{- end -}}

{{/*
The variables of an application. They name three masters even while there is one, so that the
applications need no change when the site grows. A request must outlast the restart of a single pod,
whose old address then stays in DNS caches for up to 30 s.
*/}}
{{- define "neo.applicationVariables" -}}
NEO_CLUSTER: {{ get (.Values.env | default dict) "NEO_CLUSTER" | default "main" | quote }}
NEO_MASTERS: {{ include "neo.masters" (dict "name" (include "neo.name" .) "count" 3) }}
NEO_SECRET_FILE: /run/secrets/neo/secret
NEO_WAIT_TIMEOUT: 60s
{{- end -}}

{{- define "neo.serverVariables" -}}
{{- $name := include "neo.name" . -}}
NEO_ADVERTISE: ${hostname}.{{ $name }}
NEO_MASTERS: {{ include "neo.masters" (dict "name" $name "count" .Values.replicas) }}
NEO_SECRET_FILE: /run/secrets/neo/secret
NEO_HTTP: 0.0.0.0
{{- if include "neo.hasBackup" . }}
NEO_BACKUP: {{ .Values.backup.url | quote }}
NEO_ENCRYPTION_KEY: /run/secrets/neo-backup/backup.key
AWS_CONFIG_FILE: /run/secrets/neo-backup/backup-aws.conf
{{- end }}
{{- end -}}

{{- define "neo.hasBackup" -}}
{{- $url := required "set `backup.url` to s3://BUCKET/PREFIX, or to `none` for a site without a backup" .Values.backup.url -}}
{{- if ne $url "none" }}yes{{ end -}}
{{- end -}}

{{/* Why a release with fewer pods is refused. Takes the name of a claim that would be left out. */}}
{{- define "neo.wouldShrink" -}}
this would shrink the site, because the claim {{ . }} belongs to a pod that would no longer run. Nothing was changed. Keep `replicas: 3`
{{- end -}}

{{/* What the `restricted` profile asks of a pod, and the values that place it. */}}
{{- define "neo.podSettings" -}}
# Otherwise each service whose name begins with `neo` would add NEO_* variables.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "neo.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}
