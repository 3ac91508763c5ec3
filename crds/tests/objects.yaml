# Good and bad objects: `spec` (and `old_spec` and `old_status`, which it replaces), and the fields that have `errors`.
#
# tests/agreement.rs sends each through validate() and through the CRD's schema and CEL. A suite with a
# real API server can send the same.

# --- Cluster

- case: the smallest Cluster
  kind: Cluster
  spec: {storage: {size: 10Gi}}
- case: a Cluster with everything
  kind: Cluster
  spec:
    replicas: 3
    storage: {size: 1.5Ti, storageClassName: fast, onDelete: Delete}
    listeners:
      - {name: client, port: 9092}
      - {name: outside, port: 9094, type: NodePort, advertisedHost: "broker-{id}.example.org"}
      - {name: cloud, port: 9095, type: LoadBalancer, annotations: {example.org/scheme: internal}}
    config: {log.retention.hours: "24"}
    disruption: {pdb: false}
    allowedNamespaces: {from: Names, names: [shop, billing]}
    image: example.org/klamm:1
    template:
      labels: {team: shop}
      annotations: {example.org/cost: shop}
      resources: {requests: {cpu: "2"}, limits: {memory: 4Gi}}
      nodeSelector: {disk: nvme}
      affinity: {nodeAffinity: {}}
      tolerations: [{key: brokers, operator: Exists}]
      topologySpreadConstraints: [{maxSkew: 1}]
      priorityClassName: high
      imagePullSecrets: [registry]
      terminationGracePeriodSeconds: 60
    paused: true
    deletionProtection: true
- case: a Cluster with a bucket
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    tieredStorage:
      bucket: s3://orders/klamm
      region: eu-central-1
      endpoint: https://minio.storage.svc:9000
      pathStyle: true
      credentials: {secretName: bucket}
      caConfigMap: authorities
      enabledByDefault: true
- case: encryption and a storage class are added
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
  spec:
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders", encryption: "aws:kms", kmsKeyId: alias/orders, storageClass: GLACIER_IR}
- case: a KMS key that would not be used
  kind: Cluster
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders", encryption: AES256, kmsKeyId: a}}
  errors: [spec.tieredStorage.kmsKeyId]
- case: a storage class that cannot be read at once
  kind: Cluster
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders", storageClass: DEEP_ARCHIVE}}
  errors: [spec.tieredStorage.storageClass]
- case: encryption of a directory
  kind: Cluster
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "file:///orders", encryption: AES256}}
  errors: [spec.tieredStorage.bucket]
- case: a bucket that is none
  kind: Cluster
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: orders}}
  errors: [spec.tieredStorage.bucket]
- case: two identities for the bucket
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders", credentials: {secretName: a, serviceAccountName: b}}
  errors: [spec.tieredStorage.credentials]
- case: credentials that name nobody
  kind: Cluster
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders", credentials: {}}}
  errors: [spec.tieredStorage.credentials]
- case: a bucket comes
  kind: Cluster
  old_spec: {storage: {size: 10Gi}}
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
- case: a bucket goes
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
  spec: {storage: {size: 10Gi}}
  errors: [spec.tieredStorage]
- case: another bucket
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://others"}}
  errors: [spec.tieredStorage]
- case: another key to the same bucket
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders", credentials: {secretName: a}}}
  spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders", credentials: {secretName: b}}}
- case: what another Cluster has left
  kind: Cluster
  spec: &restored
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders"}
    bootstrap: {fromBucket: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}
- case: what another Cluster has left, without its bucket
  kind: Cluster
  spec: {storage: {size: 10Gi}, bootstrap: {fromBucket: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}}
  errors: [spec.bootstrap]
- case: the id of no Cluster
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders"}
    bootstrap: {fromBucket: {clusterId: orders}}
  errors: [spec.bootstrap.fromBucket.clusterId]
- case: a read-only copy
  kind: Cluster
  spec: &copy
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders"}
    bootstrap: {fromBucket: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ, mode: ReadOnly}}
- case: a copy that takes the bucket over
  kind: Cluster
  old_spec: *copy
  spec: *restored
  errors: [spec.bootstrap]
- case: the word that the other Cluster has ended comes later
  kind: Cluster
  old_spec: *restored
  spec:
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders"}
    bootstrap:
      fromBucket: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ, mode: TakeOver, takeover: AAAAAAAAAAAAAAAAAAAAAw}
- case: to begin once more
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
  spec: *restored
  errors: [spec.bootstrap]
- case: a clone, which needs no bucket
  kind: Cluster
  spec: &clone {storage: {size: 10Gi}, bootstrap: {fromVolumes: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}}
- case: a clone that grows
  kind: Cluster
  old_spec: *clone
  spec: {storage: {size: 20Gi}, bootstrap: {fromVolumes: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}}
- case: a clone of another original
  kind: Cluster
  old_spec: *clone
  spec: {storage: {size: 10Gi}, bootstrap: {fromVolumes: {clusterId: AAAAAAAAAAAAAAAAAAAAAw}}}
  errors: [spec.bootstrap]
- case: a clone that stops being one
  kind: Cluster
  old_spec: *clone
  spec: {storage: {size: 10Gi}}
  errors: [spec.bootstrap]
- case: a clone that takes the bucket over
  kind: Cluster
  old_spec: *clone
  spec: *restored
  errors: [spec.bootstrap]
- case: a clone without claims
  kind: Cluster
  spec: {storage: {size: 10Gi, ephemeral: true}, bootstrap: {fromVolumes: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}}
  errors: [spec.bootstrap]
- case: a clone of a name
  kind: Cluster
  spec: {storage: {size: 10Gi}, bootstrap: {fromVolumes: {clusterId: orders}}}
  errors: [spec.bootstrap.fromVolumes.clusterId]
- case: no source of initial data
  kind: Cluster
  spec: {storage: {size: 10Gi}, bootstrap: {}}
  errors: [spec.bootstrap]
- case: two sources of initial data
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    tieredStorage: {bucket: "s3://orders"}
    bootstrap: {fromBucket: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}, fromVolumes: {clusterId: AAAAAAAAAAAAAAAAAAAAAQ}}
  errors: [spec.bootstrap]
- case: the original as a setting
  kind: Cluster
  spec: {storage: {size: 10Gi}, config: {klamm.clone.of: AAAAAAAAAAAAAAAAAAAAAQ}}
  errors: [spec.config]
- case: the bucket as a setting
  kind: Cluster
  spec: {storage: {size: 10Gi}, config: {klamm.tier.bucket: "s3://orders"}}
  errors: [spec.config]
- case: a Cluster of pools
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    nodePools:
      - {name: voters, replicas: 3, firstId: 0, roles: Controller}
      - {name: brokers, replicas: 4, firstId: 100, roles: Broker}
- case: pools and a number
  kind: Cluster
  spec: {replicas: 3, storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
  errors: [spec.replicas]
- case: pools too close
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    nodePools: [{name: a, replicas: 3, firstId: 0}, {name: b, replicas: 3, firstId: 99}]
  errors: [spec.nodePools]
- case: brokers whose ordinals begin later
  kind: Cluster
  old_spec: {replicas: 3, storage: {size: 10Gi}}
  spec: {replicas: 2, ordinals: {start: 1}, storage: {size: 10Gi}}
- case: ordinals without a start
  kind: Cluster
  spec: {ordinals: {}, storage: {size: 10Gi}}
  errors: [spec.ordinals.start]
- case: negative ordinals
  kind: Cluster
  spec: {ordinals: {start: -1}, storage: {size: 10Gi}}
  errors: [spec.ordinals.start]
- case: pools and ordinals of none of them
  kind: Cluster
  spec:
    storage: {size: 10Gi}
    ordinals: {start: 1}
    nodePools: [{name: a, replicas: 3, firstId: 0}]
  errors: [spec.ordinals]
- case: a pool whose ordinals begin later
  kind: Cluster
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0, ordinals: {start: 97}}]}
- case: a pool with ids of the next one
  kind: Cluster
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0, ordinals: {start: 98}}]}
  errors: [spec.nodePools]
- case: an upgrade that is final after an hour
  kind: Cluster
  spec: {storage: {size: 10Gi}, upgrade: {finalizeAfter: 1h}}
- case: an upgrade that a person ends
  kind: Cluster
  spec: {storage: {size: 10Gi}, upgrade: {finalizeAfter: Manual}}
- case: an upgrade that is never final
  kind: Cluster
  spec: {storage: {size: 10Gi}, upgrade: {finalizeAfter: Never}}
  errors: [spec.upgrade.finalizeAfter]
- case: a pool with another first id
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 100}]}
  errors: [spec.nodePools]
- case: a pool with other roles
  kind: Cluster
  old_spec:
    storage: {size: 10Gi}
    nodePools: [{name: a, replicas: 3, firstId: 0}, {name: b, replicas: 3, firstId: 100, roles: Broker}]
  spec:
    storage: {size: 10Gi}
    nodePools: [{name: a, replicas: 3, firstId: 0}, {name: b, replicas: 3, firstId: 100, roles: Controller}]
  errors: [spec.nodePools]
- case: a pool whose brokers are to vote
  kind: Cluster
  old_spec:
    storage: {size: 10Gi}
    nodePools: [{name: a, replicas: 3, firstId: 0}, {name: b, replicas: 3, firstId: 100, roles: Broker}]
  spec:
    storage: {size: 10Gi}
    nodePools: [{name: a, replicas: 3, firstId: 0}, {name: b, replicas: 3, firstId: 100}]
  errors: [spec.nodePools]
- case: a pool that says which roles it has had
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0, roles: Combined}]}
- case: a pool more
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
  spec:
    storage: {size: 10Gi}
    nodePools: [{name: b, replicas: 3, firstId: 100}, {name: a, replicas: 3, firstId: 0}]
- case: pools after a number
  kind: Cluster
  old_spec: {replicas: 3, storage: {size: 10Gi}}
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
- case: pools without a voter
  kind: Cluster
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0, roles: Broker}]}
  errors: [spec.nodePools]
- case: pools without a broker
  kind: Cluster
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0, roles: Controller}]}
  errors: [spec.nodePools]
- case: another storage class
  kind: Cluster
  old_spec: {storage: {size: 10Gi}}
  spec: {storage: {size: 10Gi, storageClassName: fast}}
- case: a port that is Klamm's
  kind: Cluster
  spec: {storage: {size: 10Gi}, listeners: [{name: client, port: 9644}]}
  errors: [spec.listeners]
- case: a port twice
  kind: Cluster
  spec: {storage: {size: 10Gi}, listeners: [{name: a, port: 9092}, {name: b, port: 9092}]}
  errors: [spec.listeners]
- case: a name that is Klamm's
  kind: Cluster
  spec: {storage: {size: 10Gi}, listeners: [{name: internal, port: 9092}]}
  errors: [spec.listeners]
- case: names that are not read
  kind: Cluster
  spec: {storage: {size: 10Gi}, allowedNamespaces: {from: All, names: [shop]}}
  errors: [spec.allowedNamespaces.names]
- case: a pod without time to stop
  kind: Cluster
  spec: {storage: {size: 10Gi}, template: {terminationGracePeriodSeconds: 1}}
  errors: [spec.template.terminationGracePeriodSeconds]
- case: storage is required
  kind: Cluster
  spec: {replicas: 3}
  errors: [spec.storage]
- case: no brokers
  kind: Cluster
  spec: {replicas: 0, storage: {size: 10Gi}}
  errors: [spec.replicas]
- case: an amount with a wrong unit
  kind: Cluster
  spec: {storage: {size: 10GB}}
  errors: [spec.storage.size]
- case: an amount as a number
  kind: Cluster
  spec: {storage: {size: 10}}
- case: storage of nothing
  kind: Cluster
  spec: {storage: {size: "0"}}
  errors: [spec.storage.size]
- case: storage grows, in another unit
  kind: Cluster
  old_spec: {storage: {size: 1Gi}}
  spec: {storage: {size: 1025Mi}}
- case: storage stays, in another unit
  kind: Cluster
  old_spec: {storage: {size: 1Gi}}
  spec: {storage: {size: 1024Mi}}
- case: storage shrinks
  kind: Cluster
  old_spec: {storage: {size: 1Gi}}
  spec: {storage: {size: 1G}}
- case: a setting that follows from the Cluster
  kind: Cluster
  spec: {storage: {size: 10Gi}, config: {node.id: "7"}}
  errors: [spec.config]
- case: the log directory
  kind: Cluster
  spec: {storage: {size: 10Gi}, config: {log.dirs: /tmp}}
  errors: [spec.config]

# --- Topic

- case: the smallest Topic
  kind: Topic
  spec: {clusterRef: {name: demo}}
- case: a Topic with everything
  kind: Topic
  spec:
    clusterRef: {name: demo, namespace: kafka}
    topicName: Orders.placed_v1
    partitions: 12
    replicas: 3
    retention: {time: 1h30m, bytes: 50Gi}
    minInSyncReplicas: 2
    maxMessageBytes: 1Mi
    compression: Zstd
    durability: Fsync
    config: {segment.bytes: "1048576"}
    unmanagedConfig: [cleanup.policy]
    configPolicy: Strict
    existing: Fail
    deletionPolicy: Retain
    paused: true
- case: no Cluster
  kind: Topic
  spec: {partitions: 12}
  errors: [spec.clusterRef]
- case: a Cluster without a name
  kind: Topic
  spec: {clusterRef: {name: ""}}
  errors: [spec.clusterRef.name]
- case: another Cluster
  kind: Topic
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: other}}
  errors: [spec.clusterRef]
- case: another namespace
  kind: Topic
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: demo, namespace: other}}
  errors: [spec.clusterRef]
- case: a name with a slash
  kind: Topic
  spec: {clusterRef: {name: demo}, topicName: a/b}
  errors: [spec.topicName]
- case: a name of dots
  kind: Topic
  spec: {clusterRef: {name: demo}, topicName: ..}
  errors: [spec.topicName]
- case: one of Kafka's own topics
  kind: Topic
  spec: {clusterRef: {name: demo}, topicName: __consumer_offsets}
  errors: [spec.topicName]
- case: another name
  kind: Topic
  old_spec: {clusterRef: {name: demo}, topicName: a}
  spec: {clusterRef: {name: demo}, topicName: b}
  errors: [spec.topicName]
- case: a name is added
  kind: Topic
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: demo}, topicName: b}
  errors: [spec.topicName]
- case: partitions grow
  kind: Topic
  old_spec: {clusterRef: {name: demo}, partitions: 3}
  spec: {clusterRef: {name: demo}, partitions: 12}
- case: partitions are left to the brokers from now on
  kind: Topic
  old_spec: {clusterRef: {name: demo}, partitions: 3}
  spec: {clusterRef: {name: demo}}
- case: partitions shrink
  kind: Topic
  old_spec: {clusterRef: {name: demo}, partitions: 12}
  spec: {clusterRef: {name: demo}, partitions: 3}
  errors: [spec.partitions]
- case: too many partitions
  kind: Topic
  spec: {clusterRef: {name: demo}, partitions: 100001}
  errors: [spec.partitions]
- case: more in-sync replicas than replicas
  kind: Topic
  spec: {clusterRef: {name: demo}, replicas: 2, minInSyncReplicas: 3}
  errors: [spec.minInSyncReplicas]
- case: a span with a space
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {time: 7 d}}
  errors: [spec.retention.time]
- case: retention time twice
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {time: 7d}, config: {retention.ms: "1"}}
  errors: [spec.retention.time]
- case: retention time in one place and bytes in the other
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {time: 7d}, config: {retention.bytes: "1"}}
- case: retention bytes twice
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {bytes: 7Gi}, config: {retention.bytes: "1"}}
  errors: [spec.retention.bytes]
- case: in-sync replicas twice
  kind: Topic
  spec: {clusterRef: {name: demo}, minInSyncReplicas: 1, config: {min.insync.replicas: "1"}}
  errors: [spec.minInSyncReplicas]
- case: a Topic that is tiered
  kind: Topic
  spec: {clusterRef: {name: demo}, tiering: {localTime: 6h, localBytes: 5Gi}}
- case: tiering twice
  kind: Topic
  spec: {clusterRef: {name: demo}, tiering: {}, config: {remote.storage.enable: "true"}}
  errors: [spec.tiering.enabled]
- case: local time twice
  kind: Topic
  spec: {clusterRef: {name: demo}, tiering: {localTime: 6h}, config: {local.retention.ms: "1"}}
  errors: [spec.tiering.localTime]
- case: local bytes twice
  kind: Topic
  spec: {clusterRef: {name: demo}, tiering: {localBytes: 1Gi}, config: {local.retention.bytes: "1"}}
  errors: [spec.tiering.localBytes]
- case: message bytes twice
  kind: Topic
  spec: {clusterRef: {name: demo}, maxMessageBytes: 1Mi, config: {max.message.bytes: "1"}}
  errors: [spec.maxMessageBytes]
- case: compression twice
  kind: Topic
  spec: {clusterRef: {name: demo}, compression: Zstd, config: {compression.type: zstd}}
  errors: [spec.compression]
- case: durability twice
  kind: Topic
  spec: {clusterRef: {name: demo}, durability: Fsync, config: {klamm.durability: fsync}}
  errors: [spec.durability]
- case: a setting that is set and unmanaged
  kind: Topic
  spec: {clusterRef: {name: demo}, config: {segment.ms: "1"}, unmanagedConfig: [segment.ms]}
  errors: [spec.unmanagedConfig]
- case: a codec in upper case
  kind: Topic
  spec: {clusterRef: {name: demo}, compression: ZSTD}
  errors: [spec.compression]
- case: an unmanaged setting twice
  kind: Topic
  spec: {clusterRef: {name: demo}, unmanagedConfig: [a, a]}
  errors: ["spec.unmanagedConfig[1]"]
- case: a setting as a number
  kind: Topic
  spec: {clusterRef: {name: demo}, config: {segment.ms: 1}}
- case: a null
  kind: Topic
  spec: {clusterRef: {name: demo}, partitions: null, config: null}
- case: a null for a required field
  kind: Topic
  spec: {clusterRef: null}
  errors: [spec.clusterRef]
- case: a null for a default
  kind: Topic
  spec: {clusterRef: {name: demo}, paused: null}

# --- ConsumerGroup

- case: the smallest ConsumerGroup
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}}
- case: a ConsumerGroup with everything
  kind: ConsumerGroup
  spec:
    clusterRef: {name: demo}
    groupId: billing
    reset:
      token: again
      to: {timestamp: "2026-11-21T09:00:00.5+01:00"}
      topics: [{name: orders, partitions: [0, 1]}, {name: payments}]
      whenActive: Fence
      mustExist: false
      deadline: 10m
      dryRun: true
      outOfRange: Fail
    lag: {warn: 10, critical: 10, stallAfter: 5m}
    deletionPolicy: DeleteGroup
    paused: true
- case: another group
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, groupId: a}
  spec: {clusterRef: {name: demo}, groupId: b}
  errors: [spec.groupId]
- case: another Cluster
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: other}}
  errors: [spec.clusterRef]
- case: a reset without a token
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {to: {position: Earliest}}}
  errors: [spec.reset.token]
- case: a reset to nowhere
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {}}}
  errors: [spec.reset.to]
- case: a reset to two places
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Latest, offset: 5}}}
  errors: [spec.reset.to]
- case: a reset to a day that does not exist
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {timestamp: "2026-02-30T09:00:00Z"}}}
  errors: [spec.reset.to.timestamp]
- case: a reset to a time without a zone
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {timestamp: "2026-02-20T09:00:00"}}}
  errors: [spec.reset.to.timestamp]
- case: a reset to a negative offset
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {offset: -1}}}
  errors: [spec.reset.to.offset]
- case: a reset back
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {shiftBy: -100}}}
- case: a first reset
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}}}
- case: a reset changes under its token
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}}}
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Latest}}}
  errors: [spec.reset]
- case: a dry run becomes a reset under its token
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}, dryRun: true}}
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}}}
  errors: [spec.reset]
- case: a reset changes with its token
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}}}
  spec: {clusterRef: {name: demo}, reset: {token: b, to: {position: Latest}}}
- case: a reset is taken away
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Earliest}}}
  spec: {clusterRef: {name: demo}}
- case: a reset undoes another
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: b, to: {snapshot: a}}}
- case: a reset undoes itself
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {snapshot: a}}}
  errors: [spec.reset.to.snapshot]
- case: a group is made without topics
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, reset: {token: a, to: {position: Latest}, mustExist: false}}
  errors: [spec.reset.topics]
- case: a topic twice
  kind: ConsumerGroup
  spec:
    clusterRef: {name: demo}
    reset: {token: a, to: {position: Latest}, topics: [{name: orders}, {name: orders}]}
  errors: ["spec.reset.topics[1]"]
- case: a warning above the alarm
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, lag: {warn: 11, critical: 10}}
  errors: [spec.lag.warn]
- case: a warning without an alarm
  kind: ConsumerGroup
  spec: {clusterRef: {name: demo}, lag: {warn: 11}}

# --- Security

- case: a secured Cluster
  kind: Cluster
  spec:
    storage: {size: 1Gi}
    listeners:
      - {name: client, port: 9092, authentication: {type: SCRAM}, networkPolicyPeers: [{podSelector: {}}]}
      - {name: mutual, port: 9093, tls: true, certificateSecretName: mine, authentication: {type: TLS}}
      - name: tokens
        port: 9094
        tls: true
        authentication: {type: OAuth, oauth: {issuer: a, audience: b, jwksUrl: "https://example.org/keys"}}
    authorization: {superUsers: ["User:CN=admin"], namespaces: [{name: shop, resources: ["shop.*"]}]}
    security: {clusterCA: {rotation: one, overlap: 1h}, clientCA: {secretName: mine}}
- case: client certificates without TLS
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: client, port: 9092, authentication: {type: TLS}}]}
  errors: [spec.listeners]
- case: tokens without an issuer
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: client, port: 9092, tls: true, authentication: {type: OAuth}}]}
  errors: [spec.listeners]
- case: an empty list of peers, which would allow all sources
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: client, port: 9092, networkPolicyPeers: []}]}
  errors: ["spec.listeners[0].networkPolicyPeers"]
- case: ACLs with an open internal listener
  kind: Cluster
  spec: {storage: {size: 1Gi}, authorization: {}, security: {internal: Plaintext}}
  errors: [spec.authorization]
- case: super users in two places
  kind: Cluster
  spec: {storage: {size: 1Gi}, authorization: {}, config: {super.users: "User:a"}}
  errors: [spec.authorization]
- case: a User with everything
  kind: User
  spec:
    clusterRef: {name: demo}
    authentication: {type: SCRAM, passwordSecretRef: {name: mine, key: password}}
    producer: {topics: [orders, "shop.*"], transactionalIds: ["shop-*"]}
    consumer: {topics: ["*"], groups: [shop]}
    acls: [{resource: Cluster, operations: [Describe]}, {resource: Topic, name: hr, prefix: true, deny: true, operations: [All]}]
    quotas: {producerByteRate: 1Mi, requestPercentage: 50}
- case: pasted names
  kind: User
  spec:
    clusterRef: {name: demo}
    username: "alice\u00a0"
    authentication: {type: External}
    consumer: {topics: [a], groups: ["caf\u00e9 staff", "sh\u200bop"]}
    acls: [{resource: Topic, name: "salaries ", deny: true, operations: [Read]}]
  errors: [spec.username, "spec.consumer.groups[1]", "spec.acls[0].name"]
- case: a User with another identity
  kind: User
  old_spec: {clusterRef: {name: demo}, authentication: {type: SCRAM}}
  spec: {clusterRef: {name: other}, username: a, secretName: b, authentication: {type: TLS}}
  errors: [spec.clusterRef, spec.username, spec.secretName, spec.authentication.type]
- case: a password for a certificate, and an ACL without a name
  kind: User
  spec:
    clusterRef: {name: demo}
    authentication: {type: TLS, passwordSecretRef: {name: mine, key: password}}
    acls: [{resource: Topic, operations: [Read]}]
  errors: [spec.authentication.passwordSecretRef, spec.acls]

# --- Ordinary YAML, storage and external access

- case: numbers and booleans
  kind: Topic
  spec: {clusterRef: {name: demo}, maxMessageBytes: 1048576, config: {retention.ms: 7200000, preallocate: false}}
- case: a heartbeat topic
  kind: Topic
  spec: {clusterRef: {name: demo}, topicName: __debezium-heartbeat.shop}
- case: a list as a setting
  kind: Topic
  spec: {clusterRef: {name: demo}, config: {cleanup.policy: [compact]}}
  errors: ['spec.config["cleanup.policy"]']
- case: numeric quantities
  kind: Cluster
  old_spec: {storage: {size: 1Gi}}
  spec: {storage: {size: 2000000000}, template: {resources: {limits: {cpu: 1}, requests: {cpu: 0.5}}}}
- case: both shapes of pull Secrets
  kind: Cluster
  spec: {storage: {size: 1Gi}, template: {imagePullSecrets: [a, {name: b}]}}
- case: a malformed quantity
  kind: Cluster
  spec: {storage: {size: 1Gi}, template: {resources: {limits: {memory: 1GB}}}}
  errors: [spec.template.resources.limits.memory]
- case: an empty pool volume
  kind: Cluster
  spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {size: 0}}]}
  errors: [spec.nodePools]
- case: a pool volume that grows
  kind: Cluster
  old_spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {}}]}
  spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {size: 2Gi}}]}
- case: a pool volume that shrinks
  kind: Cluster
  old_spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {size: 2Gi}}]}
  spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {}}]}
- case: another class for a pool
  kind: Cluster
  old_spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {}}]}
  spec: {storage: {size: 1Gi}, nodePools: [{name: a, replicas: 1, firstId: 0, storage: {storageClassName: b}}]}
- case: storage that becomes ephemeral and hibernates
  kind: Cluster
  old_spec: {storage: {size: 1Gi}}
  spec: {storage: {size: 1Gi, ephemeral: true}, hibernated: true}
  errors: [spec.storage.ephemeral, spec.hibernated]
- case: passthrough without TLS
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: far, port: 9094, type: Ingress, advertisedHost: "b{id}.test"}]}
  errors: [spec.listeners]
- case: a route without a Gateway
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: far, port: 9094, type: TLSRoute, tls: true, advertisedHost: "b{id}.test"}]}
  errors: [spec.listeners]
- case: source ranges that nothing enforces
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: far, port: 9094, type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}]}
  errors: [spec.listeners]

# --- Schemas

- case: a registry
  kind: Cluster
  spec: {storage: {size: 1Gi}, schemaRegistry: {}}
- case: a registry with an unknown listener
  kind: Cluster
  spec: {storage: {size: 1Gi}, schemaRegistry: {listener: far}}
  errors: [spec.schemaRegistry]
- case: a listener on the registry's port
  kind: Cluster
  spec: {storage: {size: 1Gi}, schemaRegistry: {listener: far}, listeners: [{name: far, port: 8081}]}
  errors: [spec.schemaRegistry]
- case: validation that is set twice
  kind: Topic
  spec: {clusterRef: {name: a}, validation: {value: Full}, config: {klamm.schema.key.validation: id}}
  errors: [spec.validation]
- case: a Schema that evolves
  kind: Schema
  old_spec: {clusterRef: {name: a}, schema: '"int"'}
  spec: {clusterRef: {name: a}, schema: '"long"', compatibility: FullTransitive, references: [{name: b, subject: c}]}
- case: a Schema that moves
  kind: Schema
  old_spec: {clusterRef: {name: a}, schema: '"int"'}
  spec: {clusterRef: {name: b}, subject: c, schema: '"int"'}
  errors: [spec.clusterRef, spec.subject]

# --- Node addresses

- case: a NodePort listener that selects a node address
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: far, port: 9094, type: NodePort, nodeAddressTypes: [ExternalIP, InternalIP]}]}
- case: node address types on an internal listener
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: far, port: 9094, nodeAddressTypes: [ExternalIP]}]}
  errors: [spec.listeners]

# --- Mirrors

- case: a Mirror that cuts over
  kind: Mirror
  old_spec: {clusterRef: {name: a}, source: {bootstrap: "b:9092"}, topics: [c]}
  spec: {clusterRef: {name: a}, source: {bootstrap: "b:9092"}, topics: [c], state: CutOver}
- case: a Mirror that moves and takes back its failover
  kind: Mirror
  old_spec: {clusterRef: {name: a}, source: {bootstrap: "b:9092"}, topics: [c], state: FailedOver}
  spec: {clusterRef: {name: b}, source: {bootstrap: "b:9092"}, topics: [c]}
  errors: [spec.clusterRef, spec.state]

# --- The console

- case: a console
  kind: Cluster
  spec: {storage: {size: 1Gi}, console: {}}
- case: a console beside a listener with client certificates
  kind: Cluster
  spec:
    storage: {size: 1Gi}
    console: {replicas: 2}
    listeners: [{name: a, port: 9092, tls: true, authentication: {type: TLS}}, {name: b, port: 9094, authentication: {type: SCRAM}}]
- case: a console that would need a client certificate
  kind: Cluster
  spec: {storage: {size: 1Gi}, console: {}, listeners: [{name: a, port: 9092, tls: true, authentication: {type: TLS}}]}
  errors: [spec.console]
- case: single sign-on without an issuer
  kind: Cluster
  spec: {storage: {size: 1Gi}, console: {oidc: {clientId: a}}}
  errors: [spec.console]

# --- Connect

- case: a Connect that scales and gains a plugin
  kind: Connect
  old_spec: {clusterRef: {name: a}}
  spec: {clusterRef: {name: a}, replicas: 3, plugins: [{name: b, image: c}]}
- case: a Connect that would leave its offsets behind
  kind: Connect
  old_spec: {clusterRef: {name: a}}
  spec: {clusterRef: {name: b}, groupId: c, storageTopics: {configs: d, offsets: e, status: f}}
  errors: [spec.clusterRef, spec.groupId, spec.storageTopics]
- case: a Connect with two sources for a plugin, and an ACL without a name
  kind: Connect
  spec:
    clusterRef: {name: a}
    plugins: [{name: b, image: c, volume: {emptyDir: {}}}]
    acls: [{resource: Topic, operations: [Read]}]
  errors: [spec.plugins, spec.acls]
- case: a Connector that moves to other workers
  kind: Connector
  old_spec: {connectRef: {name: a}, class: B}
  spec: {connectRef: {name: b}, class: B}
  errors: [spec.connectRef]

- case: a Connector that changes its connector's name
  kind: Connector
  old_spec: {connectRef: {name: a}, class: B}
  spec: {connectRef: {name: a}, class: B, connectorName: Orders_Sink}
  errors: [spec.connectorName]

# --- Racks

- case: a Topic that sets its replication path and leader rack twice
  kind: Topic
  spec:
    clusterRef: {name: a}
    replicationPath: Bucket
    leaderRack: b
    config: {klamm.replication.path: direct, klamm.leader.rack: c}
  errors: [spec.replicationPath, spec.leaderRack]

# --- Protection

- case: a Topic that sets its protection twice
  kind: Topic
  spec: {clusterRef: {name: a}, protectFromClients: true, config: {klamm.deletion.protection: "true"}}
  errors: [spec.protectFromClients]

- case: a Cluster that sets the retention of deleted topics twice
  kind: Cluster
  spec: {storage: {size: 1Gi}, deletedTopicRetention: 1d, config: {klamm.deleted.topic.retention.ms: "1"}}
  errors: [spec.deletedTopicRetention]
# --- A value is fixed once it has taken effect
- case: a bucket that is not in use is corrected
  kind: Cluster
  old_spec: &misspelt {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://ordres"}}
  old_status: {clusterId: a, bucket: {url: "s3://ordres", inUse: false}}
  spec: &corrected {storage: {size: 10Gi}, tieredStorage: {bucket: "s3://orders"}}
- case: a bucket that is in use is not
  kind: Cluster
  old_spec: *misspelt
  old_status: {clusterId: a, bucket: {url: "s3://ordres", inUse: true}}
  spec: *corrected
  errors: [spec.tieredStorage]
- case: a refused change of the bucket is reverted
  kind: Cluster
  old_spec: *misspelt
  old_status: {clusterId: a, bucket: {url: "s3://orders", inUse: true}}
  spec: *corrected
- case: the bucket of a Cluster that never ran
  kind: Cluster
  old_spec: *misspelt
  old_status: {}
  spec: {storage: {size: 10Gi}}
- case: a pool without pods gets another first id
  kind: Cluster
  old_spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 0}]}
  old_status: {clusterId: a, brokers: [{id: 0, state: Ready, pod: orders-0}]}
  spec: {storage: {size: 10Gi}, nodePools: [{name: a, replicas: 3, firstId: 100}]}
- case: partitions that were never added are taken back
  kind: Topic
  old_spec: {clusterRef: {name: demo}, partitions: 120}
  old_status: {topicId: a, partitions: 6}
  spec: {clusterRef: {name: demo}, partitions: 12}
- case: a spec with too few partitions can still be edited
  kind: Topic
  old_spec: {clusterRef: {name: demo}, partitions: 3}
  old_status: {topicId: a, partitions: 6}
  spec: {clusterRef: {name: demo}, partitions: 3, paused: true}
- case: a Topic without a topic is corrected
  kind: Topic
  old_spec: {clusterRef: {name: dmeo}, topicName: ordres, partitions: 6}
  old_status: {}
  spec: {clusterRef: {name: demo, namespace: other}, partitions: 3}
- case: a Topic spells out its defaults
  kind: Topic
  old_spec: {clusterRef: {name: demo}}
  spec: {clusterRef: {name: demo, namespace: shop}, topicName: orders, deletionProtection: Inherit}
- case: a group that does not exist is corrected
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: demo}, groupId: billlng}
  old_status: {state: NotFound}
  spec: {clusterRef: {name: demo}, groupId: billing}
- case: a Connect spells out its group
  kind: Connect
  old_spec: {clusterRef: {name: a}}
  spec: {clusterRef: {name: a}, groupId: shop.orders}
- case: its Cluster was in another namespace
  kind: ConsumerGroup
  old_spec: {clusterRef: {name: a, namespace: other}}
  spec: {clusterRef: {name: a}}
  errors: [spec.clusterRef]
- case: its Cluster was in another namespace
  kind: User
  old_spec: {clusterRef: {name: a, namespace: other}, authentication: {type: SCRAM}}
  spec: {clusterRef: {name: a}, authentication: {type: SCRAM}}
  errors: [spec.clusterRef]
- case: its Cluster was in another namespace
  kind: Schema
  old_spec: {clusterRef: {name: a, namespace: other}, schema: '"int"'}
  spec: {clusterRef: {name: a}, schema: '"int"'}
  errors: [spec.clusterRef]
- case: its Cluster was in another namespace
  kind: Mirror
  old_spec: {clusterRef: {name: a, namespace: other}, source: {bootstrap: "b:9092"}, topics: [c], state: Mirroring}
  spec: {clusterRef: {name: a}, source: {bootstrap: "b:9092"}, topics: [c], state: Mirroring}
  errors: [spec.clusterRef]
- case: its Cluster was in another namespace
  kind: Connect
  old_spec: {clusterRef: {name: a, namespace: other}}
  spec: {clusterRef: {name: a}}
  errors: [spec.clusterRef]
# --- Other spellings
- case: Kafka's spellings
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {time: -1, bytes: "-1"}, compression: zstd, cleanupPolicy: Compact}
- case: a retention without a unit
  kind: Topic
  spec: {clusterRef: {name: demo}, retention: {time: 7, bytes: -2}}
  errors: [spec.retention.time, spec.retention.bytes]
- case: a cleanup policy in two places
  kind: Topic
  spec: {clusterRef: {name: demo}, cleanupPolicy: Compact, config: {cleanup.policy: delete}}
  errors: [spec.cleanupPolicy]
- case: a protection in quotes
  kind: Topic
  spec: {clusterRef: {name: demo}, deletionProtection: "true"}
  errors: [spec.deletionProtection]
- case: two spellings that disagree
  kind: User
  spec: {clusterRef: {name: demo}, authentication: {type: SCRAM}, existing: Fail, adoptExisting: true}
  errors: [spec.existing]
- case: two spellings that disagree
  kind: Mirror
  spec: {clusterRef: {name: a}, source: {bootstrap: "b:9092"}, topics: [c], existing: Fail, adoptExisting: true}
  errors: [spec.existing]
- case: two spellings that disagree
  kind: ConsumerGroup
  spec: {clusterRef: {name: a}, queue: {topics: [jobs], paused: true, suspended: false}}
  errors: [spec.queue.paused]
# --- ServiceAccounts
- case: a listener for pods
  kind: Cluster
  spec:
    storage: {size: 1Gi}
    listeners: [{name: pods, port: 9093, tls: true, authentication: {type: ServiceAccount, audience: klamm.demo}}]
- case: a listener for pods without an audience
  kind: Cluster
  spec: {storage: {size: 1Gi}, listeners: [{name: pods, port: 9093, tls: true, authentication: {type: ServiceAccount}}]}
  errors: [spec.listeners]
- case: a ServiceAccount with a user name
  kind: User
  spec: {clusterRef: {name: demo}, username: a, authentication: {type: ServiceAccount}}
  errors: [spec.authentication.type]
- case: a ServiceAccount for a password
  kind: User
  spec: {clusterRef: {name: demo}, authentication: {type: SCRAM, serviceAccountName: a}}
  errors: [spec.authentication.serviceAccountName]
- case: another ServiceAccount
  kind: User
  old_spec: {clusterRef: {name: demo}, authentication: {type: ServiceAccount}}
  spec: {clusterRef: {name: demo}, authentication: {type: ServiceAccount, serviceAccountName: a}}
  errors: [spec.authentication.serviceAccountName]
