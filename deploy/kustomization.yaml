# Adds TLS to kubernetes.yaml. Name your image there, and create the files as in docs/daemon/operations.md.
# The certificate's subjectAltName needs IP:127.0.0.1 and each name that clients use for the Service, such as
# DNS:gossiperd and DNS:gossiperd.NAMESPACE.svc, or for the pods, such as DNS:gossiperd-0.gossiperd-nodes. Then:
#   kubectl create secret generic gossiperd --from-file=cluster.key --from-file=tokens --from-file=admin.token \
#     --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl apply -k deploy
# Clients connect to https://gossiperd:8080, and need ca.crt.
# In a running cluster, add the three files to the secret first. A pod with TLS refuses http:// clients.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [kubernetes.yaml]
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: gossiperd
      spec:
        template:
          spec:
            containers:
              - name: gossiperd
                env:
                  - {name: GOSSIPERD_TLS_CERT, value: "/etc/gossiper/tls.crt"}
                  - {name: GOSSIPERD_TLS_KEY, value: "/etc/gossiper/tls.key"}
                  # For commands that `kubectl exec` runs.
                  - {name: GOSSIPERD_URL, value: "https://127.0.0.1:8080"}
                  - {name: GOSSIPERD_CA_FILE, value: "/etc/gossiper/ca.crt"}
                livenessProbe:
                  httpGet: {scheme: HTTPS}
                readinessProbe:
                  httpGet: {scheme: HTTPS}
