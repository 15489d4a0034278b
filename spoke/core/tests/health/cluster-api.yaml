# Healthy: v1beta1 cluster
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 4}
status:
  observedGeneration: 4
  phase: Provisioned
  conditions:
  - {type: Ready, status: "True"}
  - {type: ControlPlaneReady, status: "True"}
  - {type: InfrastructureReady, status: "True"}
---
# Healthy: v1beta2 cluster
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 43}
status:
  observedGeneration: 43
  phase: Provisioned
  conditions:
  - {type: Available, status: "True", reason: Available, message: "", observedGeneration: 43}
  - {type: ControlPlaneInitialized, status: "True", reason: Initialized, observedGeneration: 3}
  - {type: RollingOut, status: "False", reason: NotRollingOut, observedGeneration: 43}
  - {type: Paused, status: "False", reason: NotPaused, observedGeneration: 43}
---
# Progressing: cluster waiting for infrastructure
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 4}
status:
  observedGeneration: 4
  phase: Provisioning
  conditions:
  - {type: Ready, status: "False", reason: WaitingForInfrastructure, severity: Info}
  - {type: InfrastructureReady, status: "False", reason: WaitingForInfrastructure, severity: Info}
---
# Degraded: infrastructure provisioning failed
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 4}
status:
  observedGeneration: 4
  phase: Provisioning
  conditions:
  - {type: Ready, status: "False", reason: InfrastructureProvisioningFailed, severity: Error, message: 'failed to reconcile infrastructure: quota exceeded'}
---
# Degraded: failed cluster
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 4}
status: {observedGeneration: 4, phase: Failed, failureReason: CreateError, failureMessage: image not found}
---
# Progressing: cluster rolling out machines
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 43}
status:
  observedGeneration: 43
  phase: Provisioned
  conditions:
  - {type: Available, status: "True", reason: Available, observedGeneration: 43}
  - {type: RollingOut, status: "True", reason: RollingOut, message: '* MachineDeployment edge-1-md-0: Rolling out 2 not up-to-date replicas', observedGeneration: 43}
---
# Healthy: paused cluster
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 5}
spec: {paused: true}
status: {observedGeneration: 4, phase: Provisioning}
---
# Healthy: running machine
apiVersion: cluster.x-k8s.io/v1beta1
kind: Machine
metadata: {name: edge-1-md-0-x, namespace: fleet, generation: 2}
status:
  observedGeneration: 2
  phase: Running
  conditions: [{type: Ready, status: "True"}, {type: NodeHealthy, status: "True"}]
---
# Progressing: starting machine
apiVersion: cluster.x-k8s.io/v1beta1
kind: Machine
metadata: {name: edge-1-md-0-x, namespace: fleet, generation: 2}
status:
  observedGeneration: 2
  phase: Provisioning
  conditions: [{type: Ready, status: "False", reason: WaitingForInfrastructure, severity: Info, message: 1 of 2 completed}]
---
# Degraded: failed machine
apiVersion: cluster.x-k8s.io/v1beta1
kind: Machine
metadata: {name: edge-1-md-0-x, namespace: fleet, generation: 2}
status: {observedGeneration: 2, phase: Failed, failureMessage: 'instance was terminated'}
---
# Healthy: v1beta1 machine deployment
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: Running, replicas: 5, readyReplicas: 5, updatedReplicas: 5, availableReplicas: 5}
---
# Healthy: v1beta2 machine deployment
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: Running, replicas: 5, readyReplicas: 5, upToDateReplicas: 5, availableReplicas: 5}
---
# Progressing: machine deployment rolling out
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: Running, replicas: 5, readyReplicas: 5, updatedReplicas: 3, availableReplicas: 5}
---
# Progressing: machine deployment scaling up
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: ScalingUp, replicas: 4, readyReplicas: 4, updatedReplicas: 4}
---
# Degraded: failed machine deployment
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: Failed, replicas: 5, readyReplicas: 4, updatedReplicas: 5}
---
# Healthy: paused machine deployment
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: edge-1-md-0, namespace: fleet, generation: 3, annotations: {cluster.x-k8s.io/paused: ""}}
spec: {replicas: 5}
status: {observedGeneration: 3, phase: ScalingUp, replicas: 4}
---
# Healthy: ready machine set
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineSet
metadata: {name: edge-1-md-0-x, namespace: fleet, generation: 1}
spec: {replicas: 2}
status: {observedGeneration: 1, replicas: 2, readyReplicas: 2, availableReplicas: 2, fullyLabeledReplicas: 2}
---
# Progressing: machine set not ready
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineSet
metadata: {name: edge-1-md-0-x, namespace: fleet, generation: 1}
spec: {replicas: 2}
status: {observedGeneration: 1, replicas: 2, readyReplicas: 1}
---
# Healthy: running machine pool
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachinePool
metadata: {name: edge-1-mp-0, namespace: fleet, generation: 1}
status: {observedGeneration: 1, phase: Running, replicas: 3, readyReplicas: 3}
---
# Progressing: machine pool being provisioned
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachinePool
metadata: {name: edge-1-mp-0, namespace: fleet, generation: 1}
status: {observedGeneration: 1, phase: Provisioning}
---
# Degraded: failed machine pool
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachinePool
metadata: {name: edge-1-mp-0, namespace: fleet, generation: 1}
status: {observedGeneration: 1, phase: Failed, failureMessage: scale set not found}
---
# Healthy: all machines healthy
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineHealthCheck
metadata: {name: edge-1, namespace: fleet, generation: 1}
status: {currentHealthy: 3, expectedMachines: 3, observedGeneration: 1}
---
# Degraded: unhealthy machines
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineHealthCheck
metadata: {name: edge-1, namespace: fleet, generation: 1}
status: {expectedMachines: 3, currentHealthy: 1, observedGeneration: 1}
---
# Healthy: cluster class
apiVersion: cluster.x-k8s.io/v1beta2
kind: ClusterClass
metadata: {name: edge, namespace: fleet, generation: 1}
status: {observedGeneration: 1, conditions: [{type: VariablesReady, status: "True", reason: VariablesReady, observedGeneration: 1}]}
---
# Degraded: cluster class with invalid variables
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterClass
metadata: {name: edge, namespace: fleet, generation: 1}
status: {observedGeneration: 1, conditions: [{type: VariablesReconciled, status: "False", severity: Error, reason: VariableDiscoveryFailed, message: VariableDiscovery failed}]}
---
# Healthy: ready control plane
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: KubeadmControlPlane
metadata: {name: edge-1, namespace: fleet, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, updatedReplicas: 3, ready: true, initialized: true, conditions: [{type: Ready, status: "True"}, {type: Available, status: "True"}]}
---
# Progressing: available control plane with a failed etcd member
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata: {name: edge-1, namespace: fleet, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, replicas: 3, readyReplicas: 3, upToDateReplicas: 3, conditions: [{type: Available, status: "True"}, {type: EtcdClusterHealthy, status: "False", reason: NotHealthy}]}
---
# Progressing: control plane rolling out
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: KubeadmControlPlane
metadata: {name: edge-1, namespace: fleet, generation: 2}
spec: {replicas: 3}
status:
  observedGeneration: 2
  replicas: 4
  readyReplicas: 4
  updatedReplicas: 1
  conditions:
  - {type: Ready, status: "False", severity: Warning, reason: RollingUpdateInProgress, message: Rolling 2 replicas with outdated spec (1 replicas up to date)}
  - {type: Available, status: "True"}
---
# Degraded: failed control plane
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: KubeadmControlPlane
metadata: {name: edge-1, namespace: fleet, generation: 2}
spec: {replicas: 3}
status: {observedGeneration: 2, replicas: 1, failureMessage: unsupported version}
---
# Healthy: ready bootstrap config
apiVersion: bootstrap.cluster.x-k8s.io/v1beta1
kind: KubeadmConfig
metadata: {name: edge-1-x, namespace: fleet, generation: 1}
status: {observedGeneration: 1, ready: true, conditions: [{type: Ready, status: "True"}]}
---
# Progressing: waiting bootstrap config
apiVersion: bootstrap.cluster.x-k8s.io/v1beta1
kind: KubeadmConfig
metadata: {name: edge-1-x, namespace: fleet, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "False", severity: Info, reason: WaitingForClusterInfrastructure}]}
---
# Healthy: applied resource set
apiVersion: addons.cluster.x-k8s.io/v1beta1
kind: ClusterResourceSet
metadata: {name: cni, namespace: fleet, generation: 1}
status: {observedGeneration: 1, conditions: [{type: ResourcesApplied, status: "True"}]}
---
# Degraded: resource set with missing resources
apiVersion: addons.cluster.x-k8s.io/v1beta1
kind: ClusterResourceSet
metadata: {name: cni, namespace: fleet, generation: 1}
status: {observedGeneration: 1, conditions: [{type: ResourcesApplied, status: "False", severity: Warning, reason: RetrievingResourceFailed, message: 'configmaps "cni" not found'}]}
---
# Healthy: control plane template
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: KubeadmControlPlaneTemplate
metadata: {name: edge, namespace: fleet, generation: 1}
---
# Healthy: bootstrap config template
apiVersion: bootstrap.cluster.x-k8s.io/v1beta1
kind: KubeadmConfigTemplate
metadata: {name: edge, namespace: fleet, generation: 1}
---
# Progressing: cluster upgrade waiting for the control plane
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: edge-1, namespace: fleet, generation: 19}
status:
  observedGeneration: 19
  phase: Provisioned
  conditions:
  - {type: Ready, status: "True"}
  - {type: TopologyReconciled, status: "False", severity: Info, reason: MachineDeploymentsUpgradePending, message: MachineDeployment(s) edge-1-md-0 rollout and upgrade to version v1.34.2 on hold. Control plane is upgrading to version v1.34.2}
