{{- $name := include "neo.name" . -}}
# A single pod may be evicted too: a budget that forbade it would block each drain of its node.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
