# docs/kubernetes.md explains the procedures.

# 1 or 3. Three pods need three nodes, keep a copy each, and survive the loss of any one.
# A site can grow from 1 to 3, but cannot shrink.
replicas: 1

# The image with its tag. The published chart names that of its release here.
image: ""
imagePullSecrets: []

# An existing Secret whose key `secret` has the lines `node: …` and `client: …`.  Applications get
# only the second line, in a Secret of this name with the suffix `-client`.
secret: neo

backup:
  # s3://BUCKET/PREFIX, which only this site uses. With `none`, the site has no backup, and warns.
  url: ""
  # An existing Secret with the keys `backup.key` and `backup-aws.conf`.
  secret: neo-backup

# The volume of each pod. Helm cannot change these two values after the installation.
volume:
  size: 10Gi
  # Local or block volumes: SQLite does not work on NFS. Empty means the default class.
  storageClass: ""

# Further settings, such as NEO_KEEP_HISTORY: 7d. They take precedence over those of the chart.
# Put numbers in quotes.
env: {}
# Further Secrets or ConfigMaps with variables, as in a container's `envFrom`.
envFrom: []

resources:
  requests: {cpu: 250m, memory: 512Mi}
nodeSelector: {}
tolerations: []
