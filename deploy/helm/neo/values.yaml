# docs/kubernetes.md explains the procedures.

# 1 or 3. Three pods need three nodes, keep a copy each, and survive the loss of any one.
# Before you go from 3 to 1, run `neoctl scale-down` in the first pod.
replicas: 1

# The image with its tag. The published chart names that of its release here.
image: ""
imagePullSecrets: []

# An existing Secret whose key `secret` has the lines `node: …` and `client: …`.  Applications get
# only the second line, in a Secret of this name with the suffix `-client`.
secret: neo
# An existing Secret with the keys `ca.crt`, `tls.crt` and `tls.key` of a node. With it, `secret`
# can be empty.
certificates: ""

backup:
  # s3://BUCKET/PREFIX, which only this site uses. With `none`, the site has no backup, and warns.
  url: ""
  # An existing Secret with the keys `backup.key` and `backup-aws.conf`.
  secret: neo-backup

# s3://BUCKET/PREFIX of another site's backup. The release then starts as a staging copy of that
# site, and has no backup itself. It reads with `backup.secret`, and never writes there.
stagingFrom: ""

# The volume of each pod. To change these later, follow "Enlarge the volumes" in the manual.
volume:
  size: 10Gi
  # Local or block volumes: SQLite does not work on NFS. Empty means the default class.
  storageClass: ""

# For the Prometheus Operator.
monitoring:
  podMonitor: false
  # The alerts, which need the PodMonitor.
  prometheusRule: false
  # By which your Prometheus selects both, such as `release: kube-prometheus-stack`.
  labels: {}

# Further settings, such as NEO_KEEP_HISTORY: 7d. They take precedence over those of the chart.
# Put numbers in quotes.
env: {}
# Further Secrets or ConfigMaps with variables, as in a container's `envFrom`.
envFrom: []
# Further files, such as the script of an alert command.
extraVolumes: []
extraVolumeMounts: []

# The name of all objects. By default, it is the release's, with `-neo` if that lacks `neo`.
fullnameOverride: ""
podAnnotations: {}
podLabels: {}
# An existing service account. The pods get no token of it, because they never call Kubernetes.
serviceAccountName: ""
priorityClassName: ""

# OpenShift assigns the ids itself: set runAsUser, runAsGroup and fsGroup to `null` there.
# Choose the user before the first start, because only the user who made a database can read it.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

resources:
  requests: {cpu: 250m, memory: 512Mi}
nodeSelector: {}
tolerations: []
