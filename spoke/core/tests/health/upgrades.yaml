# Healthy: complete plan
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.34.2-k3s1, conditions: [{type: Validated, status: "True"}, {type: Complete, status: "True"}]}
---
# Progressing: new version not seen yet
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.33.6-k3s1, conditions: [{type: Complete, status: "True"}]}
---
# Progressing: the failure is of the previous version
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.33.6-k3s1, conditions: [{type: Complete, status: "False", reason: JobFailed}]}
---
# Degraded: failed job
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.34.2-k3s1, applying: [a], conditions: [{type: Complete, status: "False", reason: JobFailed}]}
---
# Progressing: plan outside its window
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.34.2-k3s1, conditions: [{type: Complete, status: "False", reason: Waiting}]}
---
# Degraded: invalid plan
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.33.6-k3s1, conditions: [{type: Validated, status: "False", reason: Error}]}
---
# Progressing: old controller
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {version: v1.34.2+k3s1}
status: {latestVersion: v1.34.2-k3s1, applying: [a]}
---
# Healthy: plan that follows a channel
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: a}
spec: {channel: "https://example.com/stable"}
status: {latestVersion: v1.34.2-k3s1, conditions: [{type: Complete, status: "True"}]}
---
# Healthy: updated, without an update service
apiVersion: config.openshift.io/v1
kind: ClusterVersion
metadata: {name: a}
spec: {desiredUpdate: {version: 4.19.5}}
status: {history: [{state: Completed, version: 4.19.5}], conditions: [{type: Available, status: "True"}, {type: Progressing, status: "False"}, {type: RetrievedUpdates, status: "False", reason: RemoteFailed}, {type: Upgradeable, status: "False"}]}
---
# Progressing: partial update
apiVersion: config.openshift.io/v1
kind: ClusterVersion
metadata: {name: a}
spec: {desiredUpdate: {version: 4.19.5}}
status: {history: [{state: Partial, version: 4.19.5}], conditions: [{type: Available, status: "True"}, {type: Failing, status: "False"}, {type: Progressing, status: "True"}]}
---
# Progressing: update not begun
apiVersion: config.openshift.io/v1
kind: ClusterVersion
metadata: {name: a}
spec: {desiredUpdate: {version: 4.19.5}}
status: {history: [{state: Completed, version: 4.19.1}], conditions: [{type: Available, status: "True"}, {type: Progressing, status: "False"}]}
---
# Degraded: release not accepted
apiVersion: config.openshift.io/v1
kind: ClusterVersion
metadata: {name: a}
spec: {desiredUpdate: {version: 4.19.5}}
status: {history: [{state: Completed, version: 4.19.1}], conditions: [{type: Available, status: "True"}, {type: ReleaseAccepted, status: "False", reason: PreconditionChecks}]}
---
# Degraded: failing update
apiVersion: config.openshift.io/v1
kind: ClusterVersion
metadata: {name: a}
spec: {desiredUpdate: {version: 4.19.5}}
status: {history: [{state: Partial, version: 4.19.5}], conditions: [{type: Progressing, status: "True"}, {type: Failing, status: "True", reason: ClusterOperatorDegraded}]}
---
# Healthy: updated pool
apiVersion: machineconfiguration.openshift.io/v1
kind: MachineConfigPool
metadata: {name: a}
spec: {configuration: {name: new}}
status: {configuration: {name: new}, machineCount: 3, updatedMachineCount: 3, readyMachineCount: 3, conditions: [{type: Updated, status: "True"}]}
---
# Progressing: one of three machines
apiVersion: machineconfiguration.openshift.io/v1
kind: MachineConfigPool
metadata: {name: a}
spec: {configuration: {name: new}}
status: {configuration: {name: old}, machineCount: 3, updatedMachineCount: 1, readyMachineCount: 1, conditions: [{type: Updating, status: "True"}]}
---
# Progressing: counts of the previous configuration
apiVersion: machineconfiguration.openshift.io/v1
kind: MachineConfigPool
metadata: {name: a}
spec: {configuration: {name: new}}
status: {configuration: {name: old}, machineCount: 3, updatedMachineCount: 3, readyMachineCount: 3, conditions: [{type: Updated, status: "True"}]}
---
# Degraded: stuck node
apiVersion: machineconfiguration.openshift.io/v1
kind: MachineConfigPool
metadata: {name: a}
spec: {configuration: {name: new}}
status: {configuration: {name: old}, machineCount: 3, updatedMachineCount: 1, readyMachineCount: 1, conditions: [{type: Updating, status: "True"}, {type: NodeDegraded, status: "True"}]}
---
# Progressing: managed control plane updating
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: AWSManagedControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {version: v1.33.0, conditions: [{type: Ready, status: "True"}, {type: EKSControlPlaneUpdating, status: "True"}]}
---
# Progressing: managed control plane not begun
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: AWSManagedControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {version: v1.33.0, conditions: [{type: Ready, status: "True"}]}
---
# Healthy: status without a patch number
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: AWSManagedControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {version: "1.34", conditions: [{type: Ready, status: "True"}, {type: EKSControlPlaneUpdating, status: "False"}]}
---
# Healthy: patched by its provider
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: AWSManagedControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {version: v1.34.10-eks.1, conditions: [{type: Ready, status: "True"}]}
---
# Healthy: paused control plane
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: AWSManagedControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {version: v1.33.0, conditions: [{type: Paused, status: "True"}]}
---
# Progressing: outdated machines
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: RKE2ControlPlane
metadata: {name: a}
spec: {}
status: {replicas: 3, updatedReplicas: 1, conditions: [{type: Ready, status: "True"}]}
---
# Progressing: counts of the previous version
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata: {name: a}
spec: {version: v1.34.2}
status: {replicas: 1, readyReplicas: 1, upToDateReplicas: 1, version: v1.33.0}
---
# Progressing: counts of the previous template
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata: {name: a}
spec: {}
status: {replicas: 1, readyReplicas: 1, upToDateReplicas: 1, phase: Running, conditions: [{type: RollingOut, status: "True"}]}
---
# Progressing: unknown kind upgrading
apiVersion: example.com/v1
kind: Database
metadata: {name: a}
spec: {}
status: {conditions: [{type: Ready, status: "True"}, {type: UpgradeInProgress, status: "True"}]}
---
# Healthy: settings and lasting conditions
apiVersion: example.com/v1
kind: Database
metadata: {name: a}
spec: {}
status: {conditions: [{type: AutoUpdating, status: "True"}, {type: NotUpgrading, status: "True"}, {type: Progressing, status: "True"}, {type: UpgradeAvailable, status: "True"}]}
---
# Progressing: a new channel has not been polled
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: x, namespace: shop}
spec: {channel: "https://example.com/channels/v1.33"}
status: {latestVersion: v1.32.9-k3s1}
---
# Healthy: a resolved channel
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata: {name: x, namespace: shop}
spec: {channel: "https://example.com/channels/v1.32"}
status: {latestVersion: v1.32.9-k3s1}
---
# Progressing: a pool with outdated machines
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachinePool
metadata: {name: x, namespace: shop}
status: {phase: Running, replicas: 3, upToDateReplicas: 0}
---
# Healthy: an upgraded pool
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachinePool
metadata: {name: x, namespace: shop}
status: {phase: Running, replicas: 3, upToDateReplicas: 3}
---
# Progressing: pool with an old kubelet
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachinePool
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3, template: {spec: {version: v1.34.2}}}
status: {observedGeneration: 2, phase: Running, replicas: 3, upToDateReplicas: 3, versions: [{version: v1.33.6, replicas: 1}, {version: v1.34.2, replicas: 2}]}
---
# Healthy: managed pool with a newer patch
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachinePool
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 3, template: {spec: {version: v1.34.2}}}
status: {observedGeneration: 2, phase: Running, replicas: 3, upToDateReplicas: 3, versions: [{version: v1.34.3-eks-113cf36, replicas: 3}]}
