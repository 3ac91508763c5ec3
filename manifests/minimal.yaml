# One small broker, for development. With the operator limited to 64Mi, the whole installation fits in 256 MiB.
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: demo}
spec:
  replicas: 1
  storage: {size: 1Gi}
  deletedTopicRetention: 1d
  template:
    resources:
      requests: {cpu: 50m}
      limits: {memory: 192Mi}
