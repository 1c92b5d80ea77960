# Apply this directory with `kubectl apply -k`: see docs/kubernetes-manifests.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [neo.yaml, backup.yaml]
images:
  - name: registry.example.com/neo      # the placeholder in those files: do not change it
    # Your image, for all nodes and jobs:
    newName: registry.example.com/neo
    # Give each build a new tag, or Kubernetes keeps the old one.
    newTag: "3.0"
