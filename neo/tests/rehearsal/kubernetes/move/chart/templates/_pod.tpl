{{- /* A pod of the backend's image. Call it with the root, a component and the arguments. */}}
{{- define "pod" }}
{{- $values := (index . 0).Values }}
{{- $component := index . 1 }}
metadata:
  labels: {app.kubernetes.io/component: {{ $component }}}
spec:
  restartPolicy: {{ eq $component "backend" | ternary "Always" "Never" }}
  terminationGracePeriodSeconds: {{ $values.backend.terminationGracePeriodSeconds }}
  securityContext: {runAsNonRoot: true, runAsUser: 500, runAsGroup: 500, seccompProfile: {type: RuntimeDefault}}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: scripts, configMap: {name: plone-admin}}
  containers:
    - name: {{ $component }}
      image: {{ $values.backend.image.repository }}:{{ $values.backend.image.tag }}
      args: {{ slice . 2 | toJson }}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: scripts, mountPath: /scripts}
      {{- if eq $component "backend" }}
      readinessProbe:
        httpGet: {path: /ok, port: 8080}
        timeoutSeconds: {{ $values.backend.readinessProbe.timeoutSeconds }}
      lifecycle: {preStop: {sleep: {seconds: {{ $values.backend.preStopSleepSeconds }}}}}
      {{- end }}
      env:
        {{- if eq $values.storage.type "zeo" }}
        - {name: ZEO_ADDRESS, value: {{ quote $values.storage.zeo.address }}}
        {{- else }}
        - {name: RELSTORAGE_DSN, value: host=plone-postgresql-rw}
        {{- range $variable, $key := dict "PGDATABASE" "dbname" "PGUSER" "username" "PGPASSWORD" "password" }}
        - {name: {{ $variable }}, valueFrom: {secretKeyRef: {name: plone-postgresql-app, key: {{ $key }}}}}
        {{- end }}
        {{- end }}
        {{- range $values.backend.env }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
