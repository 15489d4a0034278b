# Healthy: a scheduled backup before its first run
apiVersion: k8s.mariadb.com/v1alpha1
kind: Backup
metadata: {name: x, namespace: shop, generation: 2}
spec: {schedule: {cron: "0 3 * * 0"}}
status:
  conditions:
  - {type: Complete, status: "False", reason: CronJobScheduled}
---
# Healthy: a physical backup before its first run
apiVersion: k8s.mariadb.com/v1alpha1
kind: PhysicalBackup
metadata: {name: x, namespace: shop, generation: 2}
spec: {schedule: {cron: "0 3 * * 0"}}
status:
  conditions:
  - {type: Complete, status: "False", reason: JobNotComplete}
---
# Healthy: a suspended schedule
apiVersion: k8s.mariadb.com/v1alpha1
kind: PhysicalBackup
metadata: {name: x, namespace: shop, generation: 2}
spec: {schedule: {cron: "0 3 * * 0", suspend: true}}
status:
  conditions:
  - {type: Complete, status: "False", reason: JobSuspended}
---
# Progressing: a scheduled backup whose last run failed
apiVersion: k8s.mariadb.com/v1alpha1
kind: Backup
metadata: {name: x, namespace: shop, generation: 2}
spec: {schedule: {cron: "0 3 * * 0"}}
status:
  conditions:
  - {type: Complete, status: "False", reason: CronJobFailed}
---
# Progressing: a single backup that is running
apiVersion: k8s.mariadb.com/v1alpha1
kind: Backup
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Complete, status: "False", reason: JobRunning}
---
# Healthy: a cordoned database
apiVersion: k8s.mariadb.com/v1alpha1
kind: MariaDB
metadata: {name: x, namespace: shop, generation: 2}
spec: {maintenance: {enabled: true, cordon: true}}
status:
  conditions:
  - {type: Ready, status: "False", reason: Cordoned}
---
# Progressing: still cordoned, although meant to serve
apiVersion: k8s.mariadb.com/v1alpha1
kind: MariaDB
metadata: {name: x, namespace: shop, generation: 2}
spec: {maintenance: {enabled: true, cordon: false}}
status:
  conditions:
  - {type: Ready, status: "False", reason: Cordoned}
---
# Progressing: cordoned, and not ready for another reason
apiVersion: k8s.mariadb.com/v1alpha1
kind: MariaDB
metadata: {name: x, namespace: shop, generation: 2}
spec: {maintenance: {enabled: true, cordon: true}}
status:
  conditions:
  - {type: Ready, status: "False", reason: StatefulSetNotReady}
---
# Healthy: a broker whose operator cannot read its quorum
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata: {name: x, namespace: shop, generation: 2}
status:
  observedGeneration: 2
  quorumStatus: unavailable
  conditions:
  - {type: AllReplicasReady, status: "True", reason: AllPodsAreReady}
  - {type: ClusterAvailable, status: "True", reason: AtLeastOneEndpointAvailable}
  - {type: NoWarnings, status: "False", reason: MemoryRequestAndLimitDifferent}
  - {type: ReconcileSuccess, status: "True", reason: Success}
---
# Progressing: a single broker that restarts
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata: {name: x, namespace: shop, generation: 2}
status:
  quorumStatus: unavailable
  conditions:
  - {type: AllReplicasReady, status: "False", reason: NotAllPodsReady}
  - {type: ClusterAvailable, status: "False", reason: NoEndpointsAvailable}
  - {type: ReconcileSuccess, status: "True", reason: Success}
---
# Healthy: a broker without replicas
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 0}
status:
  quorumStatus: unavailable
  conditions:
  - {type: AllReplicasReady, status: "False", reason: ScaledToZero}
  - {type: ClusterAvailable, status: "False", reason: NoEndpointsAvailable}
  - {type: ReconcileSuccess, status: "True", reason: Success}
---
# Healthy: a broker that a label pauses
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata: {name: x, namespace: shop, generation: 2, labels: {rabbitmq.com/pauseReconciliation: "true"}}
status:
  observedGeneration: 1
  conditions:
  - {type: AllReplicasReady, status: "True", reason: AllPodsAreReady}
  - {type: ClusterAvailable, status: "True", reason: AtLeastOneEndpointAvailable}
  - {type: NoWarnings, status: "False", reason: MemoryRequestAndLimitDifferent}
  - {type: ReconcileSuccess, status: "True", reason: Success}
---
# Healthy: a standby, which creates no stanza
apiVersion: postgres-operator.crunchydata.com/v1beta1
kind: PostgresCluster
metadata: {name: x, namespace: shop, generation: 2}
spec: {standby: {enabled: true, repoName: repo1}}
status:
  observedGeneration: 2
  conditions:
  - {type: PGBackRestRepoHostReady, status: "True", reason: RepoHostReady}
  - {type: PGBackRestReplicaRepoReady, status: "False", reason: StanzaNotCreated}
  - {type: PGBackRestReplicaCreate, status: "False", reason: RepoBackupNotComplete}
---
# Progressing: a primary without a stanza
apiVersion: postgres-operator.crunchydata.com/v1beta1
kind: PostgresCluster
metadata: {name: x, namespace: shop, generation: 2}
spec: {standby: {enabled: false}}
status:
  observedGeneration: 2
  conditions:
  - {type: PGBackRestRepoHostReady, status: "True", reason: RepoHostReady}
  - {type: PGBackRestReplicaRepoReady, status: "False", reason: StanzaNotCreated}
  - {type: PGBackRestReplicaCreate, status: "False", reason: RepoBackupNotComplete}
---
# Healthy: a run that is told to wait
apiVersion: tekton.dev/v1
kind: PipelineRun
metadata: {name: x, namespace: shop, generation: 2}
spec: {status: PipelineRunPending}
status:
  conditions:
  - {type: Succeeded, status: "Unknown", reason: PipelineRunPending}
---
# Healthy: a run that is told to stop
apiVersion: tekton.dev/v1
kind: TaskRun
metadata: {name: x, namespace: shop, generation: 2}
spec: {status: TaskRunCancelled}
status:
  conditions:
  - {type: Succeeded, status: "False", reason: TaskRunCancelled}
---
# Progressing: a run that someone else stopped
apiVersion: tekton.dev/v1
kind: TaskRun
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Succeeded, status: "False", reason: TaskRunCancelled}
---
# Healthy: a suspended stream job
apiVersion: flink.apache.org/v1beta1
kind: FlinkDeployment
metadata: {name: x, namespace: shop, generation: 2}
spec: {job: {state: suspended}}
status:
  lifecycleState: SUSPENDED
  jobManagerDeploymentStatus: MISSING
  jobStatus: {state: FINISHED}
  reconciliationStatus: {state: DEPLOYED}
  conditions:
  - {type: Running, status: "False", reason: Finished}
---
# Degraded: a stream job that its operator rolled back
apiVersion: flink.apache.org/v1beta1
kind: FlinkDeployment
metadata: {name: x, namespace: shop, generation: 2}
spec: {job: {state: running}}
status:
  lifecycleState: ROLLED_BACK
  jobManagerDeploymentStatus: READY
  jobStatus: {state: RUNNING}
  reconciliationStatus: {state: ROLLED_BACK}
  conditions:
  - {type: Running, status: "True", reason: Running}
---
# Progressing: a dashboard without a Grafana
apiVersion: grafana.integreatly.org/v1beta1
kind: GrafanaDashboard
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: NoMatchingInstance, status: "True", reason: EmptyAPIReply, observedGeneration: 2}
---
# Healthy: a change that leaves the status of a Ray cluster as it was
apiVersion: ray.io/v1
kind: RayCluster
metadata: {name: x, namespace: shop, generation: 2}
status:
  observedGeneration: 1
  state: ready
  conditions:
  - {type: HeadPodReady, status: "True", reason: HeadPodRunningAndReady}
  - {type: RayClusterProvisioned, status: "True", reason: AllPodRunningAndReadyFirstTime}
  - {type: RayClusterSuspended, status: "False", reason: RayClusterSuspended}
  - {type: RayClusterSuspending, status: "False", reason: RayClusterSuspending}
---
# Progressing: a Ray cluster without its head
apiVersion: ray.io/v1
kind: RayCluster
metadata: {name: x, namespace: shop, generation: 2}
status:
  observedGeneration: 2
  conditions:
  - {type: HeadPodReady, status: "False", reason: HeadPodNotFound}
  - {type: RayClusterProvisioned, status: "False", reason: RayClusterPodsProvisioning}
---
# Healthy: an idle Ray cluster
apiVersion: ray.io/v1
kind: RayCluster
metadata: {name: x, namespace: shop, generation: 2}
spec: {idleSuspend: true}
status:
  observedGeneration: 2
  state: suspended
  conditions:
  - {type: HeadPodReady, status: "False", reason: HeadPodNotFound}
  - {type: RayClusterSuspended, status: "True", reason: RayClusterIdleSuspended}
