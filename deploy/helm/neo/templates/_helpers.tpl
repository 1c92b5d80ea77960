{{/* The name of all objects. */}}
{{- define "neo.name" -}}
{{- /* That option drops this chart's defaults, so the pods would lose their security contexts. */ -}}
{{- if not .Values.monitoring -}}
{{- fail "the values lack the defaults of this chart. In place of `--reuse-values`, use `--reset-then-reuse-values`, or `-f` with your own values" -}}
{{- end -}}
{{- $name := .Release.Name -}}
{{- if .Values.fullnameOverride -}}
{{- $name = .Values.fullnameOverride -}}
{{- else if not (contains "neo" $name) -}}
{{- $name = printf "%s-neo" $name -}}
{{- end -}}
{{- /* Each pod gets a label of at most 63 characters, with this name and 11 more. */ -}}
{{- if gt (len $name) 52 -}}
{{- fail (printf "the name %s has %d characters, and Kubernetes starts no pods for more than 52: shorten the release's name, or set `fullnameOverride`" $name (len $name)) -}}
{{- end -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) -}}
{{- fail (printf "a Service cannot be named %s: begin with a letter, and use only a-z, 0-9 and hyphens, in the release's name or in `fullnameOverride`" $name) -}}
{{- end -}}
{{ $name }}
{{- end -}}

{{- define "neo.metadata" -}}
name: {{ include "neo.name" . }}
namespace: {{ .Release.Namespace | quote }}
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

{{/* The variables for the certificate in this directory. */}}
{{- define "neo.certificateVariables" -}}
NEO_CA: {{ . }}/ca.crt
NEO_CERT: {{ . }}/tls.crt
NEO_KEY: {{ . }}/tls.key
{{- end -}}

{{/*
The variables of an application. They name three masters even while there is one, so that the
applications need no change when the site grows. A request must outlast the restart of a single pod,
whose old address then stays in DNS caches for up to 30 s.

With NEO_TLS=accept, the change to certificates has only begun, and some pods may not have theirs.
*/}}
{{- define "neo.applicationVariables" -}}
{{- $env := .Values.env | default dict -}}
NEO_CLUSTER: {{ get $env "NEO_CLUSTER" | default "main" | quote }}
NEO_MASTERS: {{ include "neo.masters" (dict "name" (include "neo.name" .) "count" 3) }}
{{- if and .Values.certificates (ne (get $env "NEO_TLS") "accept") }}
{{ include "neo.certificateVariables" "/run/secrets/neo" }}
{{- else }}
NEO_SECRET_FILE: /run/secrets/neo/secret
{{- end }}
NEO_WAIT_TIMEOUT: 60s
{{- end -}}

{{- define "neo.serverVariables" -}}
{{- $name := include "neo.name" . -}}
{{- if not (or .Values.secret .Values.certificates) -}}
{{- fail "set `secret` or `certificates`: otherwise any pod could read and change the database" -}}
{{- end -}}
NEO_ADVERTISE: ${hostname}.{{ $name }}
NEO_MASTERS: {{ include "neo.masters" (dict "name" $name "count" .Values.replicas) }}
NEO_HTTP: "[::]"
{{- if .Values.secret }}
NEO_SECRET_FILE: /run/secrets/neo/secret
{{- end }}
{{- if .Values.certificates }}
{{ include "neo.certificateVariables" "/run/secrets/neo-certificates" }}
{{- end }}
{{- if .Values.stagingFrom }}
NEO_STAGING_FROM: {{ .Values.stagingFrom | quote }}
{{- else if include "neo.usesBucket" . }}
NEO_BACKUP: {{ .Values.backup.url | quote }}
{{- end }}
{{- if include "neo.usesBucket" . }}
NEO_ENCRYPTION_KEY: /run/secrets/neo-backup/backup.key
AWS_CONFIG_FILE: /run/secrets/neo-backup/backup-aws.conf
{{- end }}
{{- end -}}

{{/* Whether the pods write a backup, or start from one. */}}
{{- define "neo.usesBucket" -}}
{{- $url := .Values.stagingFrom | default .Values.backup.url -}}
{{- $_ := required "set `backup.url` to s3://BUCKET/PREFIX, or to `none` for a site without a backup" $url -}}
{{- if ne $url "none" }}yes{{ end -}}
{{- end -}}

{{/* The Secrets of a pod: the name of each volume, with its directory and its Secret. */}}
{{- define "neo.secrets" -}}
{{- with .Values.secret }}
secret: {directory: neo, name: {{ quote . }}}
{{- end }}
{{- with .Values.certificates }}
certificates: {directory: neo-certificates, name: {{ quote . }}}
{{- end }}
{{- if include "neo.usesBucket" . }}
backup: {directory: neo-backup, name: {{ quote .Values.backup.secret }}}
{{- end }}
{{- end -}}

{{/*
Kubernetes refuses a change of the claims' template, and does not say which value caused it.
`lookup` finds nothing under `helm template`.
*/}}
{{- define "neo.checkVolume" -}}
{{- $name := include "neo.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $claim := (first .spec.volumeClaimTemplates).spec -}}
{{- $size := $claim.resources.requests.storage -}}
{{- $class := $claim.storageClassName | default "" -}}
{{- $wanted := $.Values.volume.size -}}
{{- /* Kubernetes stores 1024Gi as 1Ti, and 1.5Gi as 1536Mi, so only equal units can be compared. */ -}}
{{- $hasSameUnit := eq (regexFind "[A-Za-z]*$" $size) (regexFind "[A-Za-z]*$" $wanted) -}}
{{- if or (and $hasSameUnit (ne $size $wanted)) (ne $class ($.Values.volume.storageClass | default "")) -}}
{{- fail "Kubernetes cannot change `volume` in a StatefulSet, and nothing was changed. Follow docs/kubernetes.md#enlarge-the-volumes, which enlarges the claims, and then replaces the StatefulSet with `--cascade=orphan`" -}}
{{- end -}}
{{- end -}}
{{- end -}}
