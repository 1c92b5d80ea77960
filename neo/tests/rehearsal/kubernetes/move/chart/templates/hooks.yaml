{{- if .Values.site.create }}
apiVersion: batch/v1
kind: Job
metadata:
  name: plone-site
  annotations: {helm.sh/hook: post-install}
spec:
  template: {{- include "pod" (list . "site" "create-site") | indent 4 }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: plone-admin}
data:
  # Like the real script, it commits even if nothing has changed.
  set-admin-password.py: |
    import transaction
    app.acl_users._p_activate()
    app.acl_users._p_changed = True
    transaction.commit()
---
apiVersion: batch/v1
kind: Job
metadata:
  name: plone-admin
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
spec:
  template: {{- include "pod" (list . "admin" "run" "/scripts/set-admin-password.py") | indent 4 }}
