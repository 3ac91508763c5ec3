# PostgreSQL for development. Its password is public, and it loses its data with its pod.
apiVersion: v1
kind: Secret
metadata: {name: shop-database}
stringData:
  PGHOST: postgres
  PGPORT: "5432"
  PGDATABASE: postgres
  PGUSER: postgres
  PGPASSWORD: not-a-secret
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: postgres}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: postgres
          image: docker.io/library/postgres:15-bookworm
          args: [postgres, -c, wal_level=logical]
          env:
            # The server must own its directory, and the volume's root belongs to root.
            - {name: PGDATA, value: /var/lib/postgresql/data/shop}
            - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: shop-database, key: PGPASSWORD}}}
          readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1]}, periodSeconds: 5, timeoutSeconds: 5}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
      volumes: [{name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec:
  selector: {app: postgres}
  ports: [{port: 5432}]
