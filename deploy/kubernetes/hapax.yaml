# Set the values marked FILL IN, then run: kubectl apply -n NAMESPACE -f hapax.yaml
# To check the configuration in a running pod:
#   kubectl exec deploy/hapax -- hapax --config /etc/hapax/hapax.toml check
apiVersion: v1
kind: ConfigMap
metadata:
  name: hapax
  labels: { app.kubernetes.io/name: hapax }
data:
  # hapax reads this at startup and when a referenced secret file changes.
  # After editing it, run: kubectl rollout restart deployment/hapax
  hapax.toml: |
    consumer = "orders-service"             # FILL IN; never change it afterwards

    [database]
    url = "postgres://hapax@postgres:5432/app?sslmode=require"      # FILL IN
    password = "${file:/run/secrets/hapax/database-password}"

    [credentials]
    file = "/run/secrets/hapax/cmq.json"    # reread when CMQ refuses the keys

    [[queue]]
    name = "orders"                         # FILL IN
    endpoint = "http://gz.mqadapter.cmq.tencentyun.com"

    [[applier]]                             # FILL IN
    event_type = "order.paid"
    sql = "UPDATE orders SET paid = paid + :amount WHERE id = :order_id"
    rows = 1

    [admin]
    listen = "0.0.0.0:9464"
    token = "${file:/run/secrets/hapax/admin-token}"
---
# Remove this Secret if another tool manages it, or `kubectl apply` will overwrite its values.
apiVersion: v1
kind: Secret
metadata:
  name: hapax
  labels: { app.kubernetes.io/name: hapax }
stringData:
  database-password: FILL IN
  # Prometheus and operators use this token. Generate it with: openssl rand -hex 32
  admin-token: FILL IN
  cmq.json: |
    {"secret_id": "FILL IN", "secret_key": "FILL IN"}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hapax
  labels: { app.kubernetes.io/name: hapax }
spec:
  # Any number of replicas is safe. With SQLite, use one and mount a volume at /var/lib/hapax.
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: hapax }
  # Old pods run until a new one is ready, so a bad configuration stalls only the rollout.
  # See docs/upgrading.md before changing the image version.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels: { app.kubernetes.io/name: hapax }
    spec:
      # Must exceed drain_timeout (30 s), so that in-flight messages can finish.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: hapax }
      containers:
        - name: hapax
          image: registry.example/hapax:0.1.0       # FILL IN
          ports:
            - { name: metrics, containerPort: 9464 }
          # Fails only if hapax stops responding. A restart would not fix a database or queue outage.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rollout waits until the new pod has reached its queues. If the pod is not ready, read
          # its log or request /readyz with the admin token.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
          # Memory covers 64 MiB of bodies (max_memory_mib), response buffers and connections.
          # There is no CPU limit, because a throttled transaction holds its locks longer.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: configuration, mountPath: /etc/hapax, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/hapax, readOnly: true }
      volumes:
        - name: configuration
          configMap: { name: hapax }
        - name: secrets
          secret: { secretName: hapax, defaultMode: 0440 }
---
apiVersion: v1
kind: Service
metadata:
  name: hapax
  labels: { app.kubernetes.io/name: hapax }
spec:
  selector: { app.kubernetes.io/name: hapax }
  # Metrics are per pod. Have Prometheus scrape each endpoint with the admin token.
  ports:
    - { name: metrics, port: 9464, targetPort: metrics }
  # Keeps the admin UI reachable when no pod is ready.
  publishNotReadyAddresses: true
  # A login session is valid on one pod only.
  sessionAffinity: ClientIP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: hapax
  labels: { app.kubernetes.io/name: hapax }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: hapax }
  # Allows node drains during a database outage, when no pod is ready. If the outage is nearing
  # max_unacked, fix the database first: evicting a pod could lose its in-flight messages.
  unhealthyPodEvictionPolicy: AlwaysAllow
