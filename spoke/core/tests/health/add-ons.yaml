# Degraded: no target
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: x, annotations: {autoscaling.alpha.kubernetes.io/conditions: '[{"type":"AbleToScale","status":"False"}]'}}
status: {currentReplicas: 0}
---
# Healthy: able to scale
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: x, annotations: {autoscaling.alpha.kubernetes.io/conditions: '[{"type":"AbleToScale","status":"True"}]'}}
status: {currentReplicas: 1}
---
# Healthy: malformed annotation
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: x, annotations: {autoscaling.alpha.kubernetes.io/conditions: '['}}
status: {currentReplicas: 1}
---
# Healthy: unsealed
apiVersion: bitnami.com/v1alpha1
kind: SealedSecret
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Synced, status: "True"}]}
---
# Degraded: wrong key
apiVersion: bitnami.com/v1alpha1
kind: SealedSecret
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Synced, status: "False", message: wrong key}]}
---
# Healthy: installed, plan cleaned up
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {state: AtLatestKnown, conditions: [{type: InstallPlanMissing, status: "True"}]}
---
# Healthy: pinned
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {state: UpgradePending, installedCSV: x.v1, conditions: [{type: InstallPlanPending, status: "True", reason: RequiresApproval}]}
---
# Progressing: first install not approved
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {state: UpgradePending, conditions: [{type: InstallPlanPending, status: "True", reason: RequiresApproval}]}
---
# Degraded: unresolvable
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: ResolutionFailed, status: "True"}]}
---
# Degraded: no catalog
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: CatalogSourcesUnhealthy, status: "True"}]}
---
# Degraded: failed upgrade
apiVersion: operators.coreos.com/v1alpha1
kind: Subscription
metadata: {name: x, namespace: shop, generation: 2}
status: {state: UpgradeFailed}
---
# Healthy: installed
apiVersion: operators.coreos.com/v1alpha1
kind: ClusterServiceVersion
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Succeeded}
---
# Progressing: about to install
apiVersion: operators.coreos.com/v1alpha1
kind: ClusterServiceVersion
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: InstallReady}
---
# Healthy: connected
apiVersion: operators.coreos.com/v1alpha1
kind: CatalogSource
metadata: {name: x, namespace: shop, generation: 2}
status: {connectionState: {lastObservedState: READY}}
---
# Degraded: unreachable
apiVersion: operators.coreos.com/v1alpha1
kind: CatalogSource
metadata: {name: x, namespace: shop, generation: 2}
status: {connectionState: {lastObservedState: TRANSIENT_FAILURE}}
---
# Healthy: admitted
apiVersion: route.openshift.io/v1
kind: Route
metadata: {name: x, namespace: shop, generation: 2}
status: {ingress: [{routerName: default, conditions: [{type: Admitted, status: "True"}]}]}
---
# Degraded: host taken
apiVersion: route.openshift.io/v1
kind: Route
metadata: {name: x, namespace: shop, generation: 2}
status: {ingress: [{routerName: default, conditions: [{type: Admitted, status: "False", reason: HostAlreadyClaimed}]}]}
---
# Progressing: no router
apiVersion: route.openshift.io/v1
kind: Route
metadata: {name: x, namespace: shop, generation: 2}
status: {ingress: []}
---
# Healthy: warning
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready, ceph: {health: HEALTH_WARN}}
---
# Degraded: error
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready, ceph: {health: HEALTH_ERR}}
---
# Progressing: old generation
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready, observedGeneration: 1}
---
# Healthy: ready
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready}
---
# Degraded: failed
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Failure}
---
# Healthy: single node
apiVersion: elasticsearch.k8s.elastic.co/v1
kind: Elasticsearch
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready, health: yellow}
---
# Progressing: rolling
apiVersion: elasticsearch.k8s.elastic.co/v1
kind: Elasticsearch
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: ApplyingChanges, health: green}
---
# Degraded: stalled
apiVersion: elasticsearch.k8s.elastic.co/v1
kind: Elasticsearch
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Stalled, health: green}
---
# Degraded: missing shards
apiVersion: elasticsearch.k8s.elastic.co/v1
kind: Elasticsearch
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Ready, health: red}
---
# Healthy: available
apiVersion: kibana.k8s.elastic.co/v1
kind: Kibana
metadata: {name: x, namespace: shop, generation: 2}
status: {health: green}
---
# Degraded: unavailable
apiVersion: kibana.k8s.elastic.co/v1
kind: Kibana
metadata: {name: x, namespace: shop, generation: 2}
status: {health: red}
---
# Healthy: available
apiVersion: apm.k8s.elastic.co/v1
kind: ApmServer
metadata: {name: x, namespace: shop, generation: 2}
status: {health: green}
---
# Degraded: unavailable
apiVersion: apm.k8s.elastic.co/v1
kind: ApmServer
metadata: {name: x, namespace: shop, generation: 2}
status: {health: red}
---
# Healthy: available
apiVersion: beat.k8s.elastic.co/v1beta1
kind: Beat
metadata: {name: x, namespace: shop, generation: 2}
status: {health: green}
---
# Degraded: unavailable
apiVersion: beat.k8s.elastic.co/v1beta1
kind: Beat
metadata: {name: x, namespace: shop, generation: 2}
status: {health: red}
---
# Healthy: available
apiVersion: agent.k8s.elastic.co/v1alpha1
kind: Agent
metadata: {name: x, namespace: shop, generation: 2}
status: {health: green}
---
# Degraded: unavailable
apiVersion: agent.k8s.elastic.co/v1alpha1
kind: Agent
metadata: {name: x, namespace: shop, generation: 2}
status: {health: red}
---
# Degraded: rolled back
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Failed, conditions: [{type: Promoted, status: "False", message: analysis failed}]}
---
# Healthy: ready
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: x, namespace: shop, generation: 2}
status: {readyToUse: true}
---
# Progressing: uploading
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: x, namespace: shop, generation: 2}
status: {readyToUse: false}
---
# Degraded: failed
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: x, namespace: shop, generation: 2}
status: {readyToUse: false, error: {message: no quota}}
---
# Healthy: has no status
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: x}
---
# Healthy: back at the promoted revision
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: x, namespace: shop}
status: {phase: Failed, lastAppliedSpec: a, lastPromotedSpec: a}
---
# Degraded: a ConfigMap may have failed
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: x, namespace: shop}
status: {phase: Failed, lastAppliedSpec: a, lastPromotedSpec: a, trackedConfigs: {configmap/web: b}}
---
# Progressing: suspended during an analysis
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: x, namespace: shop}
spec: {suspend: true}
status: {phase: Progressing}
---
# Healthy: DeploymentConfig rolled out
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 3, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: NewReplicationControllerAvailable}]}
---
# Healthy: DeploymentConfig at zero
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 0}
status: {observedGeneration: 2, updatedReplicas: 0, availableReplicas: 0,
  conditions: [{type: Available, status: "False"}, {type: Progressing, status: "True", reason: NewReplicationControllerAvailable}]}
---
# Healthy: test DeploymentConfig that has ended
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3, test: true}
status: {observedGeneration: 2, updatedReplicas: 0, availableReplicas: 0,
  conditions: [{type: Available, status: "False"}, {type: Progressing, status: "True", reason: NewReplicationControllerAvailable}]}
---
# Progressing: DeploymentConfig not observed
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 1, updatedReplicas: 3, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: NewReplicationControllerAvailable}]}
---
# Progressing: DeploymentConfig with the condition of its previous update
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 0, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: NewReplicationControllerAvailable}]}
---
# Progressing: DeploymentConfig whose deployer is starting
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 0, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: Unknown}]}
---
# Progressing: DeploymentConfig with one new Pod
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 1, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: ReplicationControllerUpdated}]}
---
# Progressing: DeploymentConfig in its post hook
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 3, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: ReplicationControllerUpdated}]}
---
# Degraded: DeploymentConfig that timed out
apiVersion: apps.openshift.io/v1
kind: DeploymentConfig
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, updatedReplicas: 0, availableReplicas: 3,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "False", reason: ProgressDeadlineExceeded}]}
---
# Degraded: k3s HelmChart whose Job has failed
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: {name: x, namespace: shop, generation: 2}
spec: {chart: web}
status: {jobName: helm-install-x, conditions: [{type: JobCreated, status: "True", reason: Job created}, {type: Failed, status: "True", reason: Job failed}]}
