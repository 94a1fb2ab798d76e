# A three-node kleeblatt cluster. Push the image to a registry that your cluster can read, and set image: below.
# Then create the secret and apply this file:
#
#   openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3650 \
#     -subj /CN=kleeblatt-nodes -addext subjectAltName=DNS:kleeblatt-nodes -keyout admin.key -out admin.crt
#   openssl rand -base64 32 >prometheus.token
#   kubectl create secret generic kleeblatt --from-file=admin.key --from-file=admin.crt \
#     --from-literal=admin.tokens="prometheus read-only $(cat prometheus.token)" \
#     --from-literal=cluster.key="$(openssl rand -base64 32)" --from-literal=app.password="$(openssl rand -base64 18)"
#   kubectl apply -f kubernetes.yaml
#
# Histories and retained events end when all pods stop. To keep them, use kubernetes-durable.yaml, which has
# persistent volumes.
#
# Clients connect to ws://kleeblatt:8080/ws as app. Commands need no token: kubectl exec kleeblatt-0 -- kleeblatt status
#
# Prometheus scrapes every node, ready or not, with this job. Mount admin.crt and prometheus.token into its pod, and
# replace "default" with the namespace of the nodes:
#
#   scrape_configs:
#     - job_name: kleeblatt
#       scheme: https
#       tls_config: {ca_file: /etc/prometheus/kleeblatt/admin.crt, server_name: kleeblatt-nodes}
#       authorization: {credentials_file: /etc/prometheus/kleeblatt/prometheus.token}
#       dns_sd_configs:
#         - {names: [kleeblatt-nodes.default.svc.cluster.local], type: A, port: 9090}
apiVersion: v1
kind: ConfigMap
metadata:
  name: kleeblatt
data:
  node.yaml: |
    listen: [ws://0.0.0.0:8080/ws]
    gossip: 0.0.0.0:7946
    join: [kleeblatt-nodes:7946]
    # cluster: {forget_after: 5m}   # stop waiting for a lost node once the others have copied its data
    cluster_key_file: /run/secrets/kleeblatt/cluster.key
    users:
      - {authid: app, role: app, scram: {file: /run/secrets/kleeblatt/app.password}}
    admin: 0.0.0.0:9090    # HTTPS, and only with a token
    admin_token_file: /run/secrets/kleeblatt/admin.tokens
    cert: /run/secrets/kleeblatt/admin.crt
    key: /run/secrets/kleeblatt/admin.key
    health: 0.0.0.0:9091
    drain_delay: 5s        # part of drain_timeout; lets the Service stop sending clients
    drain_timeout: 30s
---
# Lets the nodes and Prometheus find every node, even before it is ready.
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
    - {name: admin, port: 9090}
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
kind: StatefulSet
metadata:
  name: kleeblatt
spec:
  replicas: 3
  serviceName: kleeblatt-nodes
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: kleeblatt}
  template:
    metadata:
      labels: {app: kleeblatt}
    spec:
      terminationGracePeriodSeconds: 40 # more than drain_timeout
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
          image: kleeblatt:0.15
          args: [--name, $(POD_NAME), --advertise, $(POD_IP)]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: wamp, containerPort: 8080}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: links, containerPort: 7947}
            - {name: admin, containerPort: 9090}
            - {name: health, containerPort: 9091}
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 2
            failureThreshold: 1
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
            - {name: secrets, mountPath: /run/secrets/kleeblatt, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - name: configuration
          configMap: {name: kleeblatt}
        - name: secrets
          secret: {secretName: kleeblatt, defaultMode: 0440}
        - name: data
          emptyDir: {} # holds only the socket for local commands
