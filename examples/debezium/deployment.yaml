# Two Connect workers for the Cluster "demo". The Secret "shop-database" holds the PG* variables.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: connect
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: connect}
  template:
    metadata:
      labels: {app.kubernetes.io/name: connect}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: connect
          image: connect-debezium:1 # Replace with the image that you built from the Containerfile.
          env:
            - name: BOOTSTRAP_SERVERS
              valueFrom:
                configMapKeyRef: {name: demo-connection, key: bootstrap.servers}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            # Workers reach each other at the first address; kubectl port-forward uses the second.
            - name: CONNECT_URL
              value: http://$(POD_IP):8083,http://127.0.0.1:8083
          envFrom:
            - secretRef: {name: shop-database}
          ports:
            - {name: rest, containerPort: 8083}
          readinessProbe:
            httpGet: {path: /health, port: rest}
            timeoutSeconds: 10
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
---
# The REST API has no authentication, so only the workers may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: connect
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: connect}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: connect}
