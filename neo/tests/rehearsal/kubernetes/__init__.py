"""A real Kubernetes on the lab's machines, and the part that follows docs/kubernetes.md on it."""
