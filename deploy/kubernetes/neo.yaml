# Three pods on three machines, each with a master, a storage and an admin node.  Each pod has a
# copy of the data.  Create the Secret `neo` first, and name your image only in kustomization.yaml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: neo
data:
  # What nodes, applications and backups have in common.
  NEO_CLUSTER: main
  NEO_MASTERS: neo-0.neo:10000 neo-1.neo:10000 neo-2.neo:10000
  NEO_SECRET_FILE: /run/secrets/neo/secret
---
apiVersion: v1
kind: Service
metadata:
  name: neo
spec:
  clusterIP: None
  # The pods must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app: neo}
  ports:
    - {name: master, port: 10000}
    - {name: status, port: 9998}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: neo
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: neo}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: neo
spec:
  serviceName: neo
  replicas: 3
  # No pod becomes ready without the others, so none may wait for the one before it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: neo}
  template:
    metadata:
      labels: {app: neo}
    spec:
      # Otherwise each service whose name begins with `neo` would add NEO_* variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # NEO takes each pod for a machine.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: neo}
      # The containers of a pod share its ports.  `kubectl exec` uses the first one.
      containers:
        - name: admin
          image: registry.example.com/neo
          command: [neoadmin]
          envFrom:
            # It comes with backup.yaml.  A value in the next ConfigMap takes precedence.
            - configMapRef: {name: neo-backup-age, optional: true}
            - configMapRef: {name: neo}
            # The credentials of the bucket, if blobs are in S3.
            - secretRef: {name: neo-s3, optional: true}
          env:
            - &name {name: NEO_NAME, value: "${hostname}"}
            - &machine {name: NEO_TOPOLOGY, value: "${hostname}"}
            - {name: NEO_HTTP, value: "0.0.0.0:9998"}
          ports:
            - {name: status, containerPort: 9998}
          # /live does not depend on other nodes.  A node is restarted if it hangs for five minutes.
          livenessProbe:
            httpGet: {path: /live, port: status}
            timeoutSeconds: 10
            failureThreshold: 30
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - &secret {name: secret, mountPath: /run/secrets/neo, readOnly: true}
            - &tmp {name: tmp, mountPath: /var/tmp}

        - name: master
          image: registry.example.com/neo
          command: [neomaster]
          envFrom: &cluster
            - configMapRef: {name: neo}
          env:
            - *name
            - *machine
            - {name: NEO_BIND, value: "0.0.0.0:10000"}
            - {name: NEO_ADVERTISE, value: "${hostname}.neo"}
            - {name: NEO_HTTP, value: "0.0.0.0:9001"}
            - {name: NEO_STATE, value: /var/lib/neo/master.state}
            # This applies only when the cluster is created.
            - {name: NEO_AUTOSTART, value: "3"}
          ports:
            - {name: master, containerPort: 10000}
            - {name: master-http, containerPort: 9001}
          livenessProbe:
            httpGet: {path: /live, port: master-http}
            timeoutSeconds: 10
            failureThreshold: 30
          readinessProbe:
            httpGet: {path: /ready, port: master-http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 128Mi}
          securityContext: *restricted
          volumeMounts:
            - *secret
            - &data {name: data, mountPath: /var/lib/neo}

        - name: storage
          image: registry.example.com/neo
          command: [neostorage]
          envFrom: *cluster
          env:
            - *name
            - *machine
            - {name: NEO_BIND, value: "0.0.0.0:10010"}
            # The primary announces a new address at once.  A name would lag behind in DNS caches.
            - {name: NEO_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NEO_HTTP, value: "0.0.0.0:9011"}
            - {name: NEO_DATABASE, value: /var/lib/neo/storage.sqlite}
          ports:
            - {name: storage, containerPort: 10010}
            - {name: storage-http, containerPort: 9011}
          # Opening a large database may take long after a crash or an upgrade: allow an hour.
          startupProbe:
            httpGet: {path: /live, port: storage-http}
            timeoutSeconds: 10
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /live, port: storage-http}
            timeoutSeconds: 10
            failureThreshold: 30
          # Rolling updates and drains wait until this storage has caught up, and until the old
          # address of the master beside it has expired from the DNS caches.
          readinessProbe:
            httpGet: {path: /up-to-date, port: storage-http}
            initialDelaySeconds: 40
            periodSeconds: 5
            timeoutSeconds: 5
          # Let a primary hand over first.  The next one would wait for a storage that has just gone.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext: *restricted
          volumeMounts: [*secret, *data, *tmp]
      volumes:
        - name: secret
          secret: {secretName: neo, defaultMode: 288}   # 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
