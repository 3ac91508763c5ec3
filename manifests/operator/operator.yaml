---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "klamm-operator"
  namespace: "klamm-system"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "klamm-operator"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
rules:
  - apiGroups: [klamm.io]
    resources: [clusters, topics, consumergroups, users, schemas, mirrors, connects, connectors] # generated: kinds
    verbs: [get, list, watch, patch]
  - apiGroups: [klamm.io]
    resources: [clusters/status, topics/status, consumergroups/status, users/status, schemas/status, mirrors/status, connects/status, connectors/status] # generated: status
    verbs: [patch]
  - apiGroups: [klamm.io]
    resources: [clusters/finalizers, topics/finalizers, consumergroups/finalizers, users/finalizers, schemas/finalizers, mirrors/finalizers, connects/finalizers, connectors/finalizers] # generated: finalizers
    verbs: [update]
  - apiGroups: [klamm.io]
    resources: [topics, users] # for Connect workers
    verbs: [create, delete]
  - apiGroups: [apps]
    resources: [statefulsets, deployments]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete] # create: only as a dry run
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies, ingresses]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [tlsroutes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # To detect a lost node and the volumes on it, and to look up node addresses.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  # To check that a StorageClass exists before a volume is replaced with one of it.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  # To give the volumes of a protected Cluster the reclaim policy Retain.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "klamm-operator"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "klamm-operator"}
subjects:
  - {kind: ServiceAccount, name: "klamm-operator", namespace: "klamm-system"}

---
# Leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: klamm-operator-lease
  namespace: "klamm-system"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [klamm-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: klamm-operator-lease
  namespace: "klamm-system"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: klamm-operator-lease}
subjects:
  - {kind: ServiceAccount, name: "klamm-operator", namespace: "klamm-system"}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "klamm-operator"
  namespace: "klamm-system"
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: "klamm-operator"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.5.0-dev"
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: klamm
      app.kubernetes.io/instance: "klamm-operator"
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: klamm-operator
        app.kubernetes.io/name: klamm
        app.kubernetes.io/version: 0.5.0-dev
      annotations:
        prometheus.io/port: "9644"
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: "klamm-operator"
      terminationGracePeriodSeconds: 10
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          args: [operator, --log-format, json, --lease, klamm-operator]
          image: "klamm:0.5.0-dev"
          imagePullPolicy: IfNotPresent
          env:
            - {name: KLAMM_BROKER_IMAGE, value: "klamm:0.5.0-dev"}
            - {name: KLAMM_LOG, value: "info"}
            - {name: KLAMM_WATCH_NAMESPACES, value: ""}
            - {name: KLAMM_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: KLAMM_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - {name: http, containerPort: 9644}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            # Tolerate a busy operator: after a restart it would have to redo all its work.
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 32Mi
