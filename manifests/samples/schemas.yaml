# A topic that accepts only valid Avro records. See docs/schemas.md.
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: typed}
spec:
  replicas: 1
  storage: {size: 1Gi}
  deletedTopicRetention: 1d
  schemaRegistry: {}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: orders}
spec:
  clusterRef: {name: typed}
  validation: {value: Full}
---
apiVersion: klamm.io/v1alpha1
kind: Schema
metadata: {name: orders-value}
spec:
  clusterRef: {name: typed}
  type: Avro
  compatibility: BackwardTransitive
  schema: |
    {
      "type": "record",
      "name": "Order",
      "fields": [
        {"name": "id", "type": "long"},
        {"name": "item", "type": "string"},
        {"name": "quantity", "type": "int", "default": 1}
      ]
    }
