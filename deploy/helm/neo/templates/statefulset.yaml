{{- $name := include "neo.name" . -}}
{{- $variables := include "neo.serverVariables" . | fromYaml -}}
{{- $secrets := include "neo.secrets" . | fromYaml -}}
{{- include "neo.checkVolume" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # After a stop, no pod becomes ready without the others, so none may wait for the one before it.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{ merge (dict "app" $name) (.Values.podLabels | default dict) | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      # Otherwise each service whose name begins with `neo` would add NEO_* variables.
      enableServiceLinks: false
      {{- with .Values.podSecurityContext }}
      securityContext: {{ toJson . }}
      {{- end }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "serviceAccountName" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          # NEO takes each pod for a machine.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $name }}}
      containers:
        - name: neo
          image: {{ include "neo.image" . }}
          command: [neoserver]
          # These are not in a ConfigMap, so that a change replaces the pods.
          env:
            {{- range $key, $value := mergeOverwrite $variables (.Values.env | default dict) }}
            - {name: {{ $key | quote }}, value: {{ $value | quote }}}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - {name: master, containerPort: 10000}
            - {name: storage, containerPort: 10010}
            - {name: admin, containerPort: 9999}
            - {name: status, containerPort: 9998}
          # This passes while a large database opens, and during a restore. The container is
          # restarted only if it hangs for five minutes.
          livenessProbe:
            exec: {command: [neoserver, --health]}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 15
          # Rolling updates and drains wait until this storage has caught up, and until the pod's
          # old address has expired from the DNS caches.
          readinessProbe:
            httpGet: {path: /up-to-date, port: status}
            initialDelaySeconds: 40
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{ toJson .Values.resources }}
          {{- with .Values.securityContext }}
          securityContext: {{ toJson . }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/neo}
            - {name: tmp, mountPath: /var/tmp}
            {{- range $volume, $secret := $secrets }}
            - {name: {{ $volume }}, mountPath: /run/secrets/{{ $secret.directory }}, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- range $volume, $secret := $secrets }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret.name }}, defaultMode: 288}   # 0440
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.volume.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.volume.size | quote }}}
