# A nightly backup of the cluster of neo.yaml, to a volume of its own, and a weekly check.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: neo-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 50Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: neo-backup
spec:
  schedule: "0 1 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        # With the label `app: neo`, this pod would count for the disruption budget.
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: registry.example.com/neo:2.3
              command: [neobackup, /var/backups/main, --keep, 90d]
              envFrom:
                - configMapRef: {name: neo}
                - secretRef: {name: neo-s3, optional: true}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /run/secrets/neo, readOnly: true}
                - {name: backup, mountPath: /var/backups}
          volumes:
            - name: secret
              secret: {secretName: neo, defaultMode: 288}   # 0440
            - name: backup
              persistentVolumeClaim: {claimName: neo-backup}
---
# Reads the backup, and compares it with the cluster. Alert on failures of this job.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: neo-backup-check
spec:
  schedule: "0 5 * * 0"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: check
              image: registry.example.com/neo:2.3
              command: [neobackup, --check, /var/backups/main, -c, main]
              envFrom:
                - configMapRef: {name: neo}
                - secretRef: {name: neo-s3, optional: true}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /run/secrets/neo, readOnly: true}
                - {name: backup, mountPath: /var/backups}
          volumes:
            - name: secret
              secret: {secretName: neo, defaultMode: 288}   # 0440
            - name: backup
              persistentVolumeClaim: {claimName: neo-backup}
