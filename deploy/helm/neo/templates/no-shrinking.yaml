{{- /*
Refuses a release that would leave out a pod whose claim exists. The claims outlast `helm uninstall`
and a scale to 0, so they show best that a site has grown.

`lookup` refuses an installation or an upgrade at once. It sees nothing under `helm template`, and
a rollback renders no templates. So a release of one pod also has a hook: Helm runs the hooks of the
revision to which it returns, and Argo CD runs them before each sync.
*/ -}}
{{- $name := include "neo.name" . -}}
{{- range untilStep (int .Values.replicas) 4 1 -}}
{{- $claim := printf "data-%s-%d" $name . -}}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim -}}
{{- fail (include "neo.wouldShrink" $claim) -}}
{{- end -}}
{{- end -}}

{{- define "neo.hook" -}}
helm.sh/hook: pre-install,pre-upgrade,pre-rollback
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{- if eq (int .Values.replicas) 1 }}
{{- $hook := printf "%s-no-shrinking" $name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $hook }}
  annotations:
    {{- include "neo.hook" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $hook }}
  annotations:
    {{- include "neo.hook" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-{{ $name }}-1, data-{{ $name }}-2]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $hook }}
  annotations:
    {{- include "neo.hook" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $hook }}}
subjects:
  - {kind: ServiceAccount, name: {{ $hook }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $hook }}
  annotations:
    {{- include "neo.hook" . | nindent 4 }}
    helm.sh/hook-weight: "1"
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    spec:
      {{- include "neo.podSettings" . | nindent 6 }}
      serviceAccountName: {{ $hook }}
      restartPolicy: Never
      containers:
        - name: check
          image: {{ include "neo.image" . }}
          command: [sh, -c]
          args:
            - |
              account=/var/run/secrets/kubernetes.io/serviceaccount
              host=$KUBERNETES_SERVICE_HOST
              case $host in *:*) host="[$host]" ;; esac
              api=https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(cat $account/namespace)
              for claim in data-{{ $name }}-1 data-{{ $name }}-2; do
                  # The role may take a moment to apply.
                  for attempt in 1 2 3 4 5; do
                      status=$(curl --silent --show-error --max-time 10 --output /dev/null \
                          --write-out '%{http_code}' --cacert $account/ca.crt \
                          --oauth2-bearer "$(cat $account/token)" $api/persistentvolumeclaims/$claim)
                      case $status in
                          404) continue 2 ;;
                          200) echo {{ include "neo.wouldShrink" "'$claim'" | squote }}
                               echo 'If this was a rollback, Helm now refuses upgrades until you' \
                                   'roll back to the latest revision with three pods'
                               exit 1 ;;
                      esac
                      sleep 2
                  done
                  echo "cannot tell whether the claim $claim exists: Kubernetes answers $status"
                  exit 1
              done
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {cpu: 500m, memory: 64Mi}
          securityContext:
            {{- include "neo.containerSecurity" . | nindent 12 }}
{{- end }}
