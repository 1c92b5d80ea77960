{{- $name := include "neo.name" . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "neo.metadata" . | nindent 2 }}
  labels: {app: {{ $name }}}
spec:
  clusterIP: None
  # The pods must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    # Applications need these two.
    - {name: master, port: 10000}
    - {name: storage, port: 10010}
    # The pods reach each other's admin nodes.
    - {name: admin, port: 9999}
    - {name: status, port: 9998}
