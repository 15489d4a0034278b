# Healthy: deployment with all replicas
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 3, progressDeadlineSeconds: 600}
status:
  observedGeneration: 4
  replicas: 3
  updatedReplicas: 3
  readyReplicas: 3
  availableReplicas: 3
  conditions:
  - {type: Available, status: "True", reason: MinimumReplicasAvailable, message: Deployment has minimum availability.}
  - {type: Progressing, status: "True", reason: NewReplicaSetAvailable, message: ReplicaSet "web-5d" has successfully progressed.}
---
# Progressing: deployment with an unobserved generation
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 5}
spec: {replicas: 3}
status: {observedGeneration: 4, replicas: 3, updatedReplicas: 3, readyReplicas: 3, availableReplicas: 3}
---
# Progressing: deployment with old replicas terminating
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 3}
status: {observedGeneration: 4, replicas: 4, updatedReplicas: 3, readyReplicas: 4, availableReplicas: 4}
---
# Progressing: deployment blocked by a quota
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 3}
status:
  observedGeneration: 4
  conditions: [{type: ReplicaFailure, status: "True", reason: FailedCreate, message: 'pods "web-5d-x" is forbidden: exceeded quota'}]
---
# Progressing: deployment with all replicas but an incomplete rollout
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 1, progressDeadlineSeconds: 45}
status:
  observedGeneration: 4
  replicas: 1
  updatedReplicas: 1
  readyReplicas: 1
  availableReplicas: 1
  conditions:
  - {type: Progressing, status: "False", reason: Some reason}
  - {type: Available, status: "True"}
---
# Progressing: deployment with all replicas but not Available
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 1, progressDeadlineSeconds: 45}
status:
  observedGeneration: 4
  replicas: 1
  updatedReplicas: 1
  readyReplicas: 1
  availableReplicas: 1
  conditions:
  - {type: Progressing, status: "True", reason: NewReplicaSetAvailable}
  - {type: Available, status: "False", reason: MinimumReplicasUnavailable}
---
# Degraded: deployment past its progress deadline
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 3}
status:
  observedGeneration: 4
  replicas: 3
  updatedReplicas: 1
  conditions:
  - {type: Progressing, status: "False", reason: ProgressDeadlineExceeded, message: ReplicaSet "web-5d" has timed out progressing.}
---
# Healthy: paused deployment
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 3, paused: true}
status: {observedGeneration: 4, replicas: 3, updatedReplicas: 0, conditions: [{type: Progressing, status: Unknown, reason: DeploymentPaused}]}
---
# Healthy: deployment scaled to zero
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, generation: 4}
spec: {replicas: 0}
status: {observedGeneration: 4, conditions: [{type: Available, status: "True", reason: MinimumReplicasAvailable}]}
---
# Healthy: stateful set with all replicas
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 1}
spec: {replicas: 3, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}}
status: {observedGeneration: 1, replicas: 3, readyReplicas: 3, currentReplicas: 3, updatedReplicas: 3, currentRevision: db-1, updateRevision: db-1}
---
# Healthy: stateful set updated up to its partition
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 2}
spec: {replicas: 3, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 2}}}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, currentReplicas: 2, updatedReplicas: 1, currentRevision: db-1, updateRevision: db-2}
---
# Progressing: stateful set not yet updated up to its partition
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 2}
spec: {replicas: 3, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, currentReplicas: 2, updatedReplicas: 1, currentRevision: db-1, updateRevision: db-2}
---
# Progressing: stateful set in a rolling update
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, updatedReplicas: 2, currentRevision: db-1, updateRevision: db-2}
---
# Progressing: stateful set scaling down
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 2}
spec: {replicas: 1}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, updatedReplicas: 3, currentRevision: db-1, updateRevision: db-1}
---
# Healthy: stateful set with OnDelete
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop, generation: 2}
spec: {replicas: 3, updateStrategy: {type: OnDelete}}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, currentRevision: db-1, updateRevision: db-2}
---
# Healthy: daemon set ready on every node, regardless of availability
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: log, namespace: infra, generation: 1}
status: {observedGeneration: 1, desiredNumberScheduled: 4, currentNumberScheduled: 4, updatedNumberScheduled: 4, numberReady: 4, numberAvailable: 2, numberUnavailable: 2}
---
# Progressing: daemon set missing on one node
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: log, namespace: infra, generation: 1}
status: {observedGeneration: 1, desiredNumberScheduled: 4, currentNumberScheduled: 4, updatedNumberScheduled: 4, numberReady: 3}
---
# Healthy: daemon set with no eligible nodes
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: gpu, namespace: infra, generation: 1}
status: {observedGeneration: 1, desiredNumberScheduled: 0, currentNumberScheduled: 0, numberReady: 0}
---
# Healthy: ready replica set
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web-5d, namespace: shop, generation: 1}
spec: {replicas: 2}
status: {observedGeneration: 1, replicas: 2, readyReplicas: 2, availableReplicas: 2, fullyLabeledReplicas: 2}
---
# Progressing: replica set scaling down
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web-5d, namespace: shop, generation: 1}
spec: {replicas: 1}
status: {observedGeneration: 1, replicas: 2, readyReplicas: 2, availableReplicas: 2, fullyLabeledReplicas: 2}
---
# Healthy: complete job
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, namespace: shop, generation: 1}
status: {succeeded: 1, startTime: "2025-03-01T10:00:00Z", completionTime: "2025-03-01T10:01:00Z", conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]}
---
# Progressing: running job
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, namespace: shop, generation: 1}
status: {active: 1, ready: 1, startTime: "2025-03-01T10:00:00Z"}
---
# Degraded: failed job
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, namespace: shop, generation: 1}
status: {failed: 7, conditions: [{type: FailureTarget, status: "True", reason: BackoffLimitExceeded}, {type: Failed, status: "True", reason: BackoffLimitExceeded, message: Job has reached the specified backoff limit}]}
---
# Healthy: suspended job
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, namespace: shop, generation: 1}
spec: {suspend: true}
status: {conditions: [{type: Suspended, status: "True", reason: JobSuspended}]}
---
# Healthy: cron job
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly, namespace: shop, generation: 1}
spec: {suspend: true}
---
# Healthy: ready pod
apiVersion: v1
kind: Pod
metadata: {name: web-5d-x, namespace: shop}
status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
---
# Progressing: unschedulable pod
apiVersion: v1
kind: Pod
metadata: {name: web-5d-x, namespace: shop}
status: {phase: Pending, conditions: [{type: PodScheduled, status: "False", reason: Unschedulable, message: '0/3 nodes are available: 3 Insufficient cpu.'}]}
---
# Degraded: crashing pod
apiVersion: v1
kind: Pod
metadata: {name: web-5d-x, namespace: shop}
status:
  phase: Running
  conditions: [{type: Ready, status: "False", reason: ContainersNotReady}]
  containerStatuses: [{name: web, restartCount: 4, state: {waiting: {reason: CrashLoopBackOff, message: back-off 1m20s restarting failed container}}}]
---
# Degraded: pod with a missing image
apiVersion: v1
kind: Pod
metadata: {name: web-5d-x, namespace: shop}
status: {phase: Pending, initContainerStatuses: [{name: init, state: {waiting: {reason: ImagePullBackOff}}}]}
---
# Degraded: evicted pod
apiVersion: v1
kind: Pod
metadata: {name: web-5d-x, namespace: shop}
status: {phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.'}
---
# Healthy: succeeded pod
apiVersion: v1
kind: Pod
metadata: {name: once, namespace: shop}
status: {phase: Succeeded}
---
# Healthy: bound claim
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0, namespace: shop}
status: {phase: Bound}
---
# Healthy: claim waiting for its first consumer
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0, namespace: shop}
spec: {storageClassName: ebs}
status: {phase: Pending}
---
# Progressing: claim without a matching volume or class
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0, namespace: shop}
spec: {storageClassName: ''}
status: {phase: Pending}
---
# Progressing: claim being provisioned
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0, namespace: shop, annotations: {volume.kubernetes.io/storage-provisioner: ebs.csi.aws.com}}
status: {phase: Pending}
---
# Degraded: lost claim
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0, namespace: shop}
spec: {volumeName: pv-1}
status: {phase: Lost}
---
# Degraded: volume reclamation failed
apiVersion: v1
kind: PersistentVolume
metadata: {name: pv-1}
status: {phase: Failed}
---
# Healthy: service
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: ClusterIP, clusterIP: 10.0.0.7}
status: {loadBalancer: {}}
---
# Progressing: service waiting for its load balancer
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: LoadBalancer, clusterIP: 10.0.0.7}
status: {loadBalancer: {}}
---
# Healthy: service with a load balancer
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: LoadBalancer, clusterIP: 10.0.0.7}
status: {loadBalancer: {ingress: [{hostname: x.elb.amazonaws.com}]}}
---
# Healthy: load balancer with an external IP, as on bare metal
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: LoadBalancer, clusterIP: 10.0.0.7, externalIPs: [192.0.2.10]}
status: {loadBalancer: {}}
---
# Healthy: ingress, regardless of its controller
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: shop, generation: 1}
status: {loadBalancer: {}}
---
# Progressing: terminating namespace
apiVersion: v1
kind: Namespace
metadata: {name: shop, deletionTimestamp: "2025-03-01T10:00:00Z"}
status: {phase: Terminating}
---
# Healthy: namespace
apiVersion: v1
kind: Namespace
metadata: {name: shop}
status: {phase: Active}
---
# Healthy: established CRD
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com, generation: 1}
status: {conditions: [{type: NamesAccepted, status: "True", reason: NoConflicts}, {type: Established, status: "True", reason: InitialNamesAccepted}]}
---
# Progressing: CRD being installed
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com, generation: 1}
status: {conditions: [{type: NamesAccepted, status: "True", reason: NoConflicts}, {type: Established, status: "False", reason: Installing, message: the initial names have been accepted}]}
---
# Degraded: CRD with a name conflict
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com, generation: 1}
status: {conditions: [{type: NamesAccepted, status: "False", reason: KindConflict, message: '"Widget" is already in use'}, {type: Established, status: "False", reason: NotAccepted, message: not all names are accepted}]}
---
# Degraded: rejected CRD
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com, generation: 1}
status: {conditions: [{type: Established, status: "False", reason: NotAccepted, message: not all names are accepted}]}
---
# Healthy: available API service
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
status: {conditions: [{type: Available, status: "True", reason: Passed, message: all checks passed}]}
---
# Progressing: unavailable API service
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
status: {conditions: [{type: Available, status: "False", reason: MissingEndpoints, message: endpoints for service/metrics-server in "kube-system" have no addresses with port name "https"}]}
---
# Healthy: disruption budget with a missing pod
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: shop, generation: 1}
status: {observedGeneration: 1, currentHealthy: 1, desiredHealthy: 2, expectedPods: 3, disruptionsAllowed: 0, conditions: [{type: DisruptionAllowed, status: "False", reason: InsufficientPods}]}
---
# Progressing: disruption budget without a status
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: shop, generation: 1}
---
# Degraded: disruption budget that failed to sync
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: shop, generation: 1}
status: {observedGeneration: 1, currentHealthy: 0, desiredHealthy: 0, conditions: [{type: DisruptionAllowed, status: "False", reason: SyncFailed, message: found no controller ref for pod "x"}]}
---
# Healthy: autoscaler
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: shop}
status: {currentReplicas: 2, desiredReplicas: 2, conditions: [{type: AbleToScale, status: "True", reason: ReadyForNewScale}, {type: ScalingActive, status: "True", reason: ValidMetricFound}]}
---
# Degraded: autoscaler with a missing target
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: shop}
status: {conditions: [{type: AbleToScale, status: "False", reason: FailedGetScale, message: 'the HPA controller was unable to get the target''s current scale: deployments.apps "web" not found'}]}
---
# Healthy: config map
apiVersion: v1
kind: ConfigMap
metadata: {name: web, namespace: shop}
---
# Healthy: unknown kind without a status
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop, generation: 1}
---
# Healthy: ready unknown kind
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "True"}]}
---
# Progressing: unknown kind that is not ready
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop, generation: 1}
status: {conditions: [{type: Ready, status: "False", reason: Waiting, message: for its parts}]}
---
# Progressing: reconciling unknown kind
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop, generation: 1}
status: {conditions: [{type: Reconciling, status: "True", reason: NewGeneration}, {type: Ready, status: "True"}]}
---
# Degraded: stalled unknown kind
apiVersion: example.com/v1
kind: Widget
metadata: {name: w, namespace: shop, generation: 1}
status: {conditions: [{type: Stalled, status: "True", reason: BadSpec, message: no such size}]}
