# A worker that Klamm does not manage. Its provider `secrets` reads files, in the place of Strimzi's.
apiVersion: v1
kind: ConfigMap
metadata: {name: previous}
data:
  worker.properties: |
    bootstrap.servers=demo-bootstrap:9092
    group.id=connect-cluster
    config.storage.topic=connect-cluster-configs
    offset.storage.topic=connect-cluster-offsets
    status.storage.topic=connect-cluster-status
    config.storage.replication.factor=1
    offset.storage.replication.factor=1
    status.storage.replication.factor=1
    key.converter=org.apache.kafka.connect.json.JsonConverter
    value.converter=org.apache.kafka.connect.json.JsonConverter
    plugin.path=/opt/plugins
    plugin.discovery=service_load
    config.providers=secrets
    config.providers.secrets.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: output}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: previous}
spec:
  securityContext: {runAsUser: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: plugin
      image: klamm-test/plugin-debezium:1
      command: [cp, -R, /plugins, /opt/plugins/debezium]
      securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: plugins, mountPath: /opt/plugins}]
  containers:
    - name: worker
      image: apache/kafka:4.4.0
      workingDir: /mnt
      command: [java, -Xmx512m, "-XX:TieredStopAtLevel=1", -cp, /opt/kafka/libs/*]
      args: [org.apache.kafka.connect.cli.ConnectDistributed, /mnt/settings/worker.properties]
      readinessProbe: {httpGet: {path: /health, port: 8083}, periodSeconds: 2}
      securityContext: *restricted
      volumeMounts:
        - {name: plugins, mountPath: /opt/plugins}
        - {name: settings, mountPath: /mnt/settings}
        - {name: database, mountPath: /mnt/database}
        - {name: output, mountPath: /mnt/output}
  volumes:
    - {name: plugins, emptyDir: {}}
    - {name: settings, configMap: {name: previous}}
    - {name: database, secret: {secretName: database}}
    - {name: output, persistentVolumeClaim: {claimName: output}}
---
# Has no credential. It also reads what the sink has written.
apiVersion: v1
kind: Pod
metadata: {name: neighbor}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: shell
      image: apache/kafka:4.4.0
      command: [busybox, sleep, "3600"]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: output, mountPath: /mnt/output}]
  volumes: [{name: output, persistentVolumeClaim: {claimName: output}}]
