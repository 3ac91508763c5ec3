# Three brokers with TLS, passwords and ACLs, and a user for a producer and for a consumer. Each User gets a Secret of
# the same name with its password and client settings.
#
#   kubectl apply -f manifests/secure.yaml      on Kubernetes
#   klamm up -f manifests/secure.yaml           on a laptop; the Secrets are in .klamm/secure/secrets/default/
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: secure}
spec:
  replicas: 3
  storage: {size: 10Gi}
  deletedTopicRetention: 1d
  config: {klamm.deleted.topic.reserve.name: "true"}
  listeners:
    - name: client
      port: 9092
      tls: true
      authentication: {type: SCRAM}
      networkPolicyPeers: [{podSelector: {}}]    # pods in this namespace
  authorization: {}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: payments}
spec:
  clusterRef: {name: secure}
  partitions: 6
  retention: {time: 30d}
  protectFromClients: true    # deleting or trimming it is refused until this is false
---
apiVersion: klamm.io/v1alpha1
kind: User
metadata: {name: checkout}
spec:
  clusterRef: {name: secure}
  authentication: {type: SCRAM}
  producer: {topics: [payments]}
  quotas: {producerByteRate: 10Mi}
---
apiVersion: klamm.io/v1alpha1
kind: User
metadata: {name: accounting}
spec:
  clusterRef: {name: secure}
  authentication: {type: SCRAM}
  consumer: {topics: [payments], groups: [accounting]}
