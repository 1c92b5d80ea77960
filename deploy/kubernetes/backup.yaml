# A nightly, encrypted backup of the cluster of neo.yaml into a bucket, a weekly check, and the
# restore.  Create the Secret `neo-backup` first: see docs/kubernetes-manifests.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: neo-backup
data:
  # A prefix belongs to one cluster: after a restore into a new one, raise the number.
  BACKUP_URL: s3://backups/main/1
  BACKUP_KEY_FILE: /run/secrets/neo-backup/backup.key
  AWS_CONFIG_FILE: /run/secrets/neo-backup/backup-aws.conf
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: neo-backup-age
data:
  # The admin nodes warn unless there is a backup of at most this age.
  NEO_BACKUP_MAX_AGE: 26h
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: neo-backup
spec:
  schedule: "0 1 * * *"
  timeZone: Etc/UTC             # summer time would skip a night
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
              image: registry.example.com/neo
              command: [neobackup, $(BACKUP_URL), --encryption-key, $(BACKUP_KEY_FILE), --keep, 90d]
              envFrom:
                - configMapRef: {name: neo}
                - configMapRef: {name: neo-backup}
                - secretRef: {name: neo-s3, optional: true}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /run/secrets/neo, readOnly: true}
                - {name: backup, mountPath: /run/secrets/neo-backup, readOnly: true}
          volumes:
            - name: secret
              secret: {secretName: neo, defaultMode: 288}   # 0440
            - name: backup
              secret: {secretName: neo-backup, defaultMode: 288}
---
# Reads the backup, and compares it with the cluster. Alert on failures of this job.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: neo-backup-check
spec:
  schedule: "0 5 * * 0"
  timeZone: Etc/UTC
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
              image: registry.example.com/neo
              command: [neobackup, --check, $(BACKUP_URL), --encryption-key, $(BACKUP_KEY_FILE), -c, main]
              envFrom:
                - configMapRef: {name: neo}
                - configMapRef: {name: neo-backup}
                - secretRef: {name: neo-s3, optional: true}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /run/secrets/neo, readOnly: true}
                - {name: backup, mountPath: /run/secrets/neo-backup, readOnly: true}
          volumes:
            - name: secret
              secret: {secretName: neo, defaultMode: 288}   # 0440
            - name: backup
              secret: {secretName: neo-backup, defaultMode: 288}
---
# Never runs by itself. To restore: kubectl create job restore --from=cronjob/neo-restore
apiVersion: batch/v1
kind: CronJob
metadata:
  name: neo-restore
spec:
  schedule: "@yearly"
  suspend: true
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
            - name: restore
              image: registry.example.com/neo
              command: [neobackup, --restore, $(BACKUP_URL), --encryption-key, $(BACKUP_KEY_FILE), -c, main]
              envFrom:
                - configMapRef: {name: neo}
                - configMapRef: {name: neo-backup}
                - secretRef: {name: neo-s3, optional: true}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /run/secrets/neo, readOnly: true}
                - {name: backup, mountPath: /run/secrets/neo-backup, readOnly: true}
          volumes:
            - name: secret
              secret: {secretName: neo, defaultMode: 288}   # 0440
            - name: backup
              secret: {secretName: neo-backup, defaultMode: 288}
