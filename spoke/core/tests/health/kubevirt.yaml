# Healthy: running
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Running
  observedGeneration: 2
  desiredGeneration: 2
  conditions: [{type: Ready, status: "True"}]
---
# Healthy: halted in Git
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Halted}
status:
  printableStatus: Stopped
  observedGeneration: 1
  desiredGeneration: 1
  conditions: [{type: Ready, status: "False", reason: VMINotExists, message: VMI does not exist}]
---
# Healthy: halted with the old field
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {running: false}
status:
  printableStatus: Stopped
  observedGeneration: 1
  desiredGeneration: 1
  conditions: [{type: Ready, status: "False", reason: VMINotExists, message: VMI does not exist}]
---
# Healthy: started and stopped by hand
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Manual}
status:
  printableStatus: Stopped
  observedGeneration: 1
  desiredGeneration: 1
  conditions: [{type: Ready, status: "False", reason: VMINotExists, message: VMI does not exist}]
---
# Progressing: stopped, but meant to run
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Stopped
  observedGeneration: 1
  desiredGeneration: 1
  conditions: [{type: Ready, status: "False", reason: VMINotExists, message: VMI does not exist}]
---
# Progressing: told to halt just now
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Halted}
status:
  printableStatus: Running
  observedGeneration: 1
  desiredGeneration: 1
  conditions: [{type: Ready, status: "True"}]
---
# Healthy: updated while it runs
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Running
  observedGeneration: 1
  desiredGeneration: 2
  conditions: [{type: Ready, status: "True"}]
---
# Progressing: needs a restart
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Running
  observedGeneration: 1
  desiredGeneration: 2
  conditions: [{type: Ready, status: "True"}, {type: RestartRequired, status: "True"}]
---
# Progressing: its guest is not ready
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Running
  observedGeneration: 2
  desiredGeneration: 2
  conditions: [{type: Ready, status: "False", reason: GuestNotRunning}]
---
# Healthy: starts paused
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always, template: {spec: {startStrategy: Paused}}}
status:
  printableStatus: Paused
---
# Progressing: paused in the cluster
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: Paused
---
# Degraded: keeps failing to start
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Always}
status:
  printableStatus: CrashLoopBackOff
---
# Degraded: halted, and its controller fails
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: till, namespace: shop, generation: 2}
spec: {runStrategy: Halted}
status:
  printableStatus: Stopped
  conditions: [{type: Failure, status: "True", reason: FailedCreate, message: quota exceeded}]
---
# Healthy: imported
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata: {name: disk, namespace: shop}
status: {phase: Succeeded, conditions: [{type: Ready, status: "True"}]}
---
# Healthy: waits for its machine
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata: {name: disk, namespace: shop}
status: {phase: WaitForFirstConsumer, conditions: [{type: Ready, status: "False"}]}
---
# Healthy: waits for its machine, with a populator
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata: {name: disk, namespace: shop}
status: {phase: PendingPopulation, conditions: [{type: Ready, status: "False"}]}
---
# Progressing: importing
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata: {name: disk, namespace: shop}
status: {phase: ImportInProgress, conditions: [{type: Ready, status: "False"}]}
---
# Degraded: failed import
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata: {name: disk, namespace: shop}
status: {phase: Failed, conditions: [{type: Ready, status: "False"}]}
---
# Healthy: has run once
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: Once}
status:
  printableStatus: Stopped
  runStrategy: Once
  created: true
  conditions:
  - {type: Ready, status: "False", reason: PodTerminating}
---
# Progressing: has yet to run once
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: Once}
status:
  printableStatus: Stopped
  conditions:
  - {type: Ready, status: "False", reason: VMINotExists}
---
# Healthy: shut down by its guest
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: RerunOnFailure}
status:
  printableStatus: Stopped
  runStrategy: RerunOnFailure
  conditions:
  - {type: Ready, status: "False", reason: VMINotExists}
---
# Progressing: has yet to start
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: RerunOnFailure}
status:
  printableStatus: Stopped
  conditions:
  - {type: Ready, status: "False", reason: VMINotExists}
---
# Progressing: has ended just now
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: RerunOnFailure}
status:
  printableStatus: Stopped
  runStrategy: RerunOnFailure
  created: true
  conditions:
  - {type: Ready, status: "False", reason: PodTerminating}
---
# Progressing: failed, and starts again
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: x, namespace: shop, generation: 2}
spec: {runStrategy: RerunOnFailure}
status:
  printableStatus: Stopped
  runStrategy: RerunOnFailure
  stateChangeRequests: [{action: Start}]
  conditions:
  - {type: Ready, status: "False", reason: VMINotExists}
