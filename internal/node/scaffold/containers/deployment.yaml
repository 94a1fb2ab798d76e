# Written by kleeblatt init --containers: three disposable nodes. Push the image to a registry that your cluster can
# read, and set image: below. Then run kubectl apply -k . which also creates the ConfigMap from kleeblatt.yaml, and the
# Secret from .env. Clients connect to ws://kleeblatt:8080/ws.
#
# Histories and retained events end when all replicas stop, and clients then need new tokens. To avoid that, use
# cmd/release/kubernetes-durable.yaml of the kleeblatt repository, which has persistent volumes.

# Lists every node, even before it is ready. The cluster forgets the nodes that are no longer listed.
apiVersion: v1
kind: Service
metadata:
  name: kleeblatt-nodes
  labels: {app: kleeblatt}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kleeblatt}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: links, port: 7947}
---
apiVersion: v1
kind: Service
metadata:
  name: kleeblatt
spec:
  selector: {app: kleeblatt}
  ports:
    - {name: wamp, port: 8080}
---
# Maintenance may evict only one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kleeblatt
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kleeblatt}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kleeblatt
spec:
  replicas: 3
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: kleeblatt}
  template:
    metadata:
      labels: {app: kleeblatt}
    spec:
      terminationGracePeriodSeconds: 40 # more than the drain timeout
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: kleeblatt}
      containers:
        - name: node
          image: $IMAGE
          args: [--disposable]
          envFrom:
            - secretRef: {name: kleeblatt}
          env:
            - {name: KLEEBLATT_JOIN, value: "kleeblatt-nodes:7946"}
            - {name: KLEEBLATT_HEALTH, value: "0.0.0.0:9091"}
            - {name: KLEEBLATT_DRAIN_DELAY, value: 5s} # lets the Service stop sending clients
            - {name: KLEEBLATT_DRAIN_TIMEOUT, value: 30s}
            # - {name: KLEEBLATT_TRUSTED_PROXIES, value: 10.244.0.0/16} # the addresses of your ingress
            - name: KLEEBLATT_ADVERTISE
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: wamp, containerPort: 8080}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: links, containerPort: 7947}
            - {name: health, containerPort: 9091}
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 2
            failureThreshold: 1
          # A new node may wait 40 s for DNS. It is live but not ready meanwhile, so this probe must not use /readyz.
          livenessProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 3
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: configuration, mountPath: /etc/kleeblatt, readOnly: true}
            - {name: socket, mountPath: /data} # holds only the socket for local commands
      volumes:
        - name: configuration
          configMap: {name: kleeblatt}
        - name: socket
          emptyDir: {}
