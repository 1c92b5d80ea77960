apiVersion: v2
name: neo
description: NEO, a ZODB storage in one pod or in three, with a continuous backup
type: application
kubeVersion: ">=1.28.0-0"
# tools/package-chart sets the release's version in the published chart.
version: 0.0.0
