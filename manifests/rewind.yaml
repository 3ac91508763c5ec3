# Resets the offsets of inventory-service so that it reads every order again. The reset runs once, as soon as the group
# has no members. To run it again, change the token.
apiVersion: klamm.io/v1alpha1
kind: ConsumerGroup
metadata: {name: inventory-service}
spec:
  clusterRef: {name: demo}
  reset:
    token: replay-1
    to: {position: Earliest}
