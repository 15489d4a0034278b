# Healthy: healthy database cluster
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: orders, namespace: shop, generation: 1}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  readyInstances: 3
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, message: Cluster is Ready}
  - {type: ContinuousArchiving, status: "True", reason: ContinuousArchivingSuccess, message: Continuous archiving is working}
---
# Progressing: database cluster being created
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: orders, namespace: shop, generation: 1}
status:
  phase: Setting up primary
  phaseReason: Creating primary instance orders-1
  conditions: [{type: Ready, status: "False", reason: ClusterIsNotReady, message: Cluster Is Not Ready}]
---
# Degraded: database cluster failing over
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: orders, namespace: shop, generation: 1}
status:
  phase: Failing over
  phaseReason: Initiating a failover from orders-2
  conditions: [{type: Ready, status: "False", reason: ClusterIsNotReady, message: Cluster Is Not Ready}]
---
# Healthy: hibernated database cluster
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: orders, namespace: shop, generation: 1, annotations: {cnpg.io/hibernation: "on"}}
status:
  phase: Cluster in healthy state
  conditions:
  - {type: Ready, status: "False", reason: ClusterIsNotReady, message: Cluster Is Not Ready}
  - {type: cnpg.io/hibernation, status: "True", reason: Hibernated, message: Cluster has been hibernated}
---
# Progressing: database cluster entering hibernation
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: orders, namespace: shop, generation: 1, annotations: {cnpg.io/hibernation: "on"}}
status:
  phase: Cluster in healthy state
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, message: Cluster is Ready}
  - {type: cnpg.io/hibernation, status: "False", reason: WaitingPodsDeletion, message: Hibernation is in progress}
---
# Healthy: completed backup
apiVersion: postgresql.cnpg.io/v1
kind: Backup
metadata: {name: orders-1, namespace: shop, generation: 1}
status: {phase: completed, backupId: 20250301T100000}
---
# Progressing: running backup
apiVersion: postgresql.cnpg.io/v1
kind: Backup
metadata: {name: orders-1, namespace: shop, generation: 1}
status: {phase: running}
---
# Degraded: failed backup
apiVersion: postgresql.cnpg.io/v1
kind: Backup
metadata: {name: orders-1, namespace: shop, generation: 1}
status: {phase: failed, error: "can't execute barman-cloud-backup: exit status 2"}
---
# Healthy: scheduled backup
apiVersion: postgresql.cnpg.io/v1
kind: ScheduledBackup
metadata: {name: orders, namespace: shop, generation: 1}
---
# Healthy: running pooler
apiVersion: postgresql.cnpg.io/v1
kind: Pooler
metadata: {name: orders-rw, namespace: shop, generation: 1}
spec: {instances: 2, type: rw}
status: {instances: 2}
---
# Progressing: starting pooler
apiVersion: postgresql.cnpg.io/v1
kind: Pooler
metadata: {name: orders-rw, namespace: shop, generation: 1}
spec: {instances: 2, type: rw}
status: {instances: 1}
---
# Healthy: applied database
apiVersion: postgresql.cnpg.io/v1
kind: Database
metadata: {name: orders, namespace: shop, generation: 1}
status: {applied: true, observedGeneration: 1}
---
# Progressing: database waiting for its owner
apiVersion: postgresql.cnpg.io/v1
kind: Database
metadata: {name: orders, namespace: shop, generation: 1}
status: {applied: false, message: 'while creating database "orders": role "orders" does not exist'}
---
# Degraded: previously applied database that now fails
apiVersion: postgresql.cnpg.io/v1
kind: Database
metadata: {name: orders, namespace: shop, generation: 1}
status: {applied: false, observedGeneration: 1, message: 'reconciliation error: permission denied'}
---
# Healthy: backup object store
apiVersion: barmancloud.cnpg.io/v1
kind: ObjectStore
metadata: {name: s3, namespace: shop, generation: 1}
---
# Healthy: ready Kafka cluster
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: main, namespace: kafka, generation: 3}
status:
  observedGeneration: 3
  conditions:
  - {type: Ready, status: "True", lastTransitionTime: "2025-03-01T10:00:00Z"}
  - {type: Warning, status: "True", reason: DeprecatedFields, message: In resource Kafka the field x is deprecated}
---
# Progressing: Kafka cluster being created
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: main, namespace: kafka, generation: 1}
status:
  observedGeneration: 1
  conditions: [{type: NotReady, status: "True", reason: Creating, message: Kafka cluster is being deployed}]
---
# Degraded: Kafka cluster that failed to start
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: main, namespace: kafka, generation: 1}
status:
  observedGeneration: 1
  conditions: [{type: NotReady, status: "True", reason: TimeoutException, message: Exceeded timeout of 300000ms while waiting for Pods resource main-broker-0 in namespace kafka to be ready}]
---
# Healthy: paused Kafka cluster
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: main, namespace: kafka, generation: 4, annotations: {strimzi.io/pause-reconciliation: "true"}}
status: {observedGeneration: 3, conditions: [{type: ReconciliationPaused, status: "True"}]}
---
# Degraded: topic creation failed
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata: {name: orders, namespace: kafka, generation: 1}
status: {observedGeneration: 1, conditions: [{type: NotReady, status: "True", reason: KafkaError, message: Replication factor is larger than available brokers}]}
---
# Healthy: ready user
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: shop, namespace: kafka, generation: 1}
status: {observedGeneration: 1, username: CN=shop, conditions: [{type: Ready, status: "True"}]}
---
# Healthy: node pool without conditions
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaNodePool
metadata: {name: broker, namespace: kafka, generation: 1}
status: {observedGeneration: 1, nodeIds: [0, 1, 2], roles: [broker], replicas: 3, clusterId: u1}
---
# Degraded: invalid node pool
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaNodePool
metadata: {name: broker, namespace: kafka, generation: 1}
status: {observedGeneration: 1, conditions: [{type: NotReady, status: "True", reason: InvalidResourceException, message: KafkaNodePool broker has no storage}]}
---
# Healthy: rebalance proposal awaiting approval
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaRebalance
metadata: {name: full, namespace: kafka, generation: 1}
status: {observedGeneration: 1, conditions: [{type: ProposalReady, status: "True"}]}
---
# Progressing: rebalance proposal being computed
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaRebalance
metadata: {name: full, namespace: kafka, generation: 1}
status: {observedGeneration: 1, conditions: [{type: PendingProposal, status: "True"}]}
---
# Healthy: ready pod set
apiVersion: core.strimzi.io/v1beta2
kind: StrimziPodSet
metadata: {name: main-broker, namespace: kafka, generation: 1}
spec: {pods: [{}, {}, {}]}
status: {observedGeneration: 1, pods: 3, readyPods: 3, currentPods: 3}
---
# Progressing: starting pod set
apiVersion: core.strimzi.io/v1beta2
kind: StrimziPodSet
metadata: {name: main-broker, namespace: kafka, generation: 1}
spec: {pods: [{}, {}, {}]}
status: {observedGeneration: 1, pods: 3, readyPods: 2, currentPods: 3}
---
# Healthy: changed and fenced database cluster
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["*"]'}}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  instanceNames: [x-1, x-2, x-3]
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, observedGeneration: 1}
---
# Healthy: one fenced instance
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["x-2"]'}}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  instanceNames: [x-1, x-2, x-3]
  readyInstances: 2
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, observedGeneration: 1}
---
# Progressing: one fenced instance, and another that is not ready
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["x-2"]'}}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  instanceNames: [x-1, x-2, x-3]
  readyInstances: 1
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, observedGeneration: 1}
---
# Progressing: a fence around no instance
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["x-9"]'}}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  instanceNames: [x-1, x-2, x-3]
  readyInstances: 3
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, observedGeneration: 1}
---
# Progressing: fenced by its operator
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["x-2"]'}}
spec: {instances: 3}
status:
  phase: Cluster in healthy state
  instances: 3
  instanceNames: [x-1, x-2, x-3]
  readyInstances: 2
  divergedInstances: {x-2: {}}
  conditions:
  - {type: Ready, status: "True", reason: ClusterIsReady, observedGeneration: 1}
---
# Degraded: fenced and invalid database cluster
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: x, namespace: shop, generation: 2, annotations: {cnpg.io/fencedInstances: '["*"]'}}
status: {phase: Invalid cluster definition}
