# Three brokers with a topic of orders and three consumer groups. This is the smallest Cluster that survives the loss of
# a node.
#
#   kubectl apply -f manifests/samples/orders.yaml    on Kubernetes
#   klamm up -f manifests/samples/orders.yaml         on a laptop
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: demo}
spec: {replicas: 3, storage: {size: 10Gi}, deletedTopicRetention: 1d}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: order-placed}
spec: {clusterRef: {name: demo}, partitions: 12}
---
apiVersion: klamm.io/v1alpha1
kind: ConsumerGroup
metadata: {name: inventory-service}
spec: {clusterRef: {name: demo}}
---
apiVersion: klamm.io/v1alpha1
kind: ConsumerGroup
metadata: {name: notification-service}
spec: {clusterRef: {name: demo}}
---
apiVersion: klamm.io/v1alpha1
kind: ConsumerGroup
metadata: {name: analytics-service}
spec: {clusterRef: {name: demo}}
