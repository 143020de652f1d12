# This file alone serves the API without TLS. For production, follow deploy/kustomization.yaml, which adds TLS.
#
# Create the three files as in docs/daemon/operations.md, name your image below, and then:
#   kubectl create secret generic gossiperd --from-file=cluster.key --from-file=tokens --from-file=admin.token
#   kubectl apply -f deploy/kubernetes.yaml
# After a change of the secret has reached the pods' files, reload each:
#   kubectl exec gossiperd-0 -- sh -c 'kill -HUP 1'
apiVersion: v1
kind: Service
metadata:
  name: gossiperd-nodes
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: gossiperd}
  ports:
    - {name: nodes, port: 7000, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: gossiperd
spec:
  # So that a client reads its own changes. That also keeps a client at a pod that is isolated. To let clients leave such a
  # pod, give them the pods' own URLs instead, such as http://gossiperd-0.gossiperd-nodes:8080.
  sessionAffinity: ClientIP
  selector: {app: gossiperd}
  ports:
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossiperd
spec:
  maxUnavailable: 1
  # Otherwise, no machine could be drained while all pods are unready, as after a bad secret.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: gossiperd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossiperd
spec:
  serviceName: gossiperd-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gossiperd}
  template:
    metadata:
      labels: {app: gossiperd}
    spec:
      automountServiceAccountToken: false
      # Five seconds for preStop, and five for the node.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: gossiperd}
      containers:
        - name: gossiperd
          image: registry.example/gossiperd:0.14.0
          args: [serve, --token-file, /etc/gossiper/tokens]
          env:
            # Empty pods bootstrap a cluster, and become ready, only when all of these have answered. The Service's own name
            # wouldn't do, because it leaves out a pending pod, whose volume may have the data. With fewer replicas, name only those.
            # Replace a lost seed with a running member. Remove a seed only if another running member with the data
            # remains in the list, or to bootstrap a new cluster.
            - name: GOSSIPERD_JOIN
              value: "gossiperd-0.gossiperd-nodes:7000,gossiperd-1.gossiperd-nodes:7000,gossiperd-2.gossiperd-nodes:7000"
            - {name: GOSSIPERD_HTTP, value: "0.0.0.0:8080"}
            # For commands that `kubectl exec` runs.
            - {name: GOSSIPERD_TOKEN_FILE, value: "/etc/gossiper/admin.token"}
            - {name: GOSSIPERD_LOG_FORMAT, value: "json"}
            - {name: GOSSIPERD_RETAIN_TOTAL, value: "4000000000"}
          ports:
            - {name: nodes, containerPort: 7000, protocol: UDP}
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # The Service sends clients here until it has noticed that the pod is terminating.
            preStop:
              exec: {command: [sleep, "5"]}
          resources:
            # The node evicts old messages when its index reaches 2,062 MB, and then holds about 2,270 MB.
            # The rest covers its fixed 128 MB, and the 600 MB that --http-memory allows clients by default.
            # Raise the request as the index grows: under pressure, Kubernetes first evicts pods above their request.
            requests: {cpu: 100m, memory: 1Gi}
            limits: {memory: 3Gi}
          # The node reads its memory limit only when it starts.
          resizePolicy:
            - {resourceName: memory, restartPolicy: RestartContainer}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/gossiper, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: gossiperd, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          # Kubernetes refuses a change of this size. To enlarge the volumes, patch each pod's claim instead.
          requests: {storage: 10Gi}
