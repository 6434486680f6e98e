# Needs the Secret "mesh" with metrics-token, the Secret "worker-certificate" and the ConfigMap "roles".
# See docs/deployment.md.
apiVersion: v1
kind: Service
metadata:
  name: mesh
spec:
  clusterIP: None
  # A pod becomes ready by joining its peers, so it must find them before they are ready.
  publishNotReadyAddresses: true
  selector: { app: mesh }
  ports:
    - { name: mesh, port: 4001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mesh
spec:
  # A voter is not ready until it has caught up, so an eviction never takes the majority.
  maxUnavailable: 1
  # Evicting a pod that is catching up is allowed only while the other two are ready.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: { app: mesh }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mesh
spec:
  serviceName: mesh
  replicas: 3
  # A voter that has lost its disk waits for the others, so they must not wait for it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: mesh }
  template:
    metadata:
      labels: { app: mesh }
    spec:
      # Longer than --drain-timeout.
      terminationGracePeriodSeconds: 310
      # A Service named phoenix would otherwise add PHOENIX_* variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Losing one machine should cost at most one pod.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: mesh }
      containers:
        - name: node
          # Build it with `--target certificate`.
          image: registry.example/agents:1.0.0
          args: [start, --json, --drain-timeout, 300s]
          env:
            - name: PHOENIX_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: PHOENIX_BOOTSTRAP, value: /dns4/mesh/tcp/4001 }
            - { name: PHOENIX_OBSERVABILITY_LISTEN, value: "0.0.0.0:9464" }
            - { name: PHOENIX_OBSERVABILITY_TOKEN_FILE, value: /run/secrets/phoenix/metrics-token }
            - { name: PHOENIX_AUTHORITY, value: /etc/phoenix/roles.yaml }
            - { name: PHOENIX_SECURITY_CERTIFICATE_CERT, value: /run/secrets/role/tls.crt }
            - { name: PHOENIX_SECURITY_CERTIFICATE_KEY, value: /run/secrets/role/tls.key }
            - { name: PHOENIX_SECURITY_CERTIFICATE_CA, value: /run/secrets/role/ca.crt }
            # Remove this with cert-manager, which writes no revocation list.
            - { name: PHOENIX_SECURITY_CERTIFICATE_CRL, value: /run/secrets/role/ca.crl }
          ports:
            - { name: mesh, containerPort: 4001 }
            - { name: observability, containerPort: 9464 }
          # The listener opens once the stored data is loaded.
          startupProbe:
            httpGet: { path: /healthz, port: observability }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: observability }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: observability }
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /run/secrets/phoenix, readOnly: true }
            # Mounts with subPath would never see a renewal.
            - { name: role, mountPath: /run/secrets/role, readOnly: true }
            - { name: rules, mountPath: /etc/phoenix, readOnly: true }
      volumes:
        - name: role
          secret:
            secretName: worker-certificate
            defaultMode: 288 # 0440
        - name: rules
          configMap: { name: roles }
        - name: secrets
          secret:
            secretName: mesh
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
