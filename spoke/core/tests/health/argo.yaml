# Healthy: canary with all steps complete
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 5}
spec: {replicas: 3, strategy: {canary: {steps: [{setWeight: 20}, {pause: {duration: 10m}}]}}}
status:
  observedGeneration: "5"
  phase: Healthy
  replicas: 3
  updatedReplicas: 3
  availableReplicas: 3
  readyReplicas: 3
  currentPodHash: 754cb84d5
  stableRS: 754cb84d5
  currentStepIndex: 2
  conditions:
  - {type: Progressing, status: "True", reason: NewReplicaSetAvailable, message: 'ReplicaSet "web-754cb84d5" has successfully progressed.'}
  - {type: Available, status: "True", reason: AvailableReason, message: Rollout has minimum availability}
---
# Healthy: canary from version 0.9, with a hash as observed generation
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: basic, namespace: shop, generation: 1}
spec: {replicas: 1, strategy: {canary: {steps: [{setWeight: 50}, {pause: {}}]}}}
status: {observedGeneration: abc123, replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: 754cb84d5, stableRS: 754cb84d5, currentStepIndex: 2, blueGreen: {}, canary: {}}
---
# Progressing: canary at its first step
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 6}
spec: {replicas: 5, strategy: {canary: {steps: [{setWeight: 20}, {pause: {duration: 10m}}]}}}
status: {observedGeneration: "6", phase: Progressing, message: more replicas need to be updated, replicas: 5, updatedReplicas: 1, availableReplicas: 5, currentPodHash: 6b566f47b7, stableRS: df986d68, currentStepIndex: 1}
---
# Progressing: canary with an unobserved generation
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 7}
spec: {replicas: 5, strategy: {canary: {}}}
status: {observedGeneration: "6", replicas: 5, updatedReplicas: 5, availableReplicas: 5, currentPodHash: a, stableRS: a}
---
# Progressing: canary with old replicas terminating
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 6}
spec: {replicas: 5, strategy: {canary: {}}}
status: {observedGeneration: "6", replicas: 6, updatedReplicas: 5, availableReplicas: 5, currentPodHash: a, stableRS: a}
---
# Progressing: canary at a pause step
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 6}
spec: {replicas: 5, strategy: {canary: {steps: [{setWeight: 20}, {pause: {}}]}}}
status:
  observedGeneration: "6"
  phase: Paused
  message: CanaryPauseStep
  replicas: 5
  updatedReplicas: 1
  availableReplicas: 5
  currentPodHash: 6b566f47b7
  stableRS: df986d68
  pauseConditions: [{reason: CanaryPauseStep, startTime: "2025-03-01T10:00:00Z"}]
---
# Degraded: aborted canary
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 6}
spec: {replicas: 5, strategy: {canary: {}}}
status:
  observedGeneration: "6"
  phase: Degraded
  message: 'RolloutAborted: Rollout aborted update to revision 4'
  abort: true
  replicas: 5
  conditions:
  - {type: Progressing, status: "False", reason: RolloutAborted, message: Rollout aborted update to revision 4}
---
# Degraded: invalid spec
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web, namespace: shop, generation: 2}
spec: {replicas: 1, strategy: {canary: {}}}
status:
  observedGeneration: "2"
  conditions:
  - {type: InvalidSpec, status: "True", reason: InvalidSpec, message: 'The Rollout "web" is invalid: spec.template.metadata.labels: Invalid value: {"app":"api"}: `selector` does not match template `labels`'}
---
# Degraded: only a phase
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: basic, namespace: shop, generation: 1}
spec: {replicas: 1, strategy: {canary: {steps: [{setWeight: 50}, {pause: {}}]}}}
status: {phase: Degraded, message: InvalidSpec, conditions: {}, observedGeneration: "8575574967", replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: 754cb84d5, stableRS: 754cb84d5}
---
# Healthy: blue-green after the switch
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: api, namespace: shop, generation: 3}
spec: {replicas: 2, strategy: {blueGreen: {activeService: api}}}
status: {observedGeneration: "3", replicas: 4, updatedReplicas: 2, availableReplicas: 2, currentPodHash: b, stableRS: b, blueGreen: {activeSelector: b}}
---
# Progressing: blue-green before the switch
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: api, namespace: shop, generation: 3}
spec: {replicas: 2, strategy: {blueGreen: {activeService: api}}}
status: {observedGeneration: "3", replicas: 4, updatedReplicas: 2, availableReplicas: 2, currentPodHash: b, stableRS: a, blueGreen: {activeSelector: a}}
---
# Progressing: blue-green during analysis
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: api, namespace: shop, generation: 3}
spec: {replicas: 2, strategy: {blueGreen: {activeService: api}}}
status: {observedGeneration: "3", replicas: 4, updatedReplicas: 2, availableReplicas: 2, currentPodHash: b, stableRS: a, blueGreen: {activeSelector: b}}
---
# Healthy: successful analysis
apiVersion: argoproj.io/v1alpha1
kind: AnalysisRun
metadata: {name: web-2, namespace: shop, generation: 3}
status: {phase: Successful, runSummary: {count: 1, successful: 1}}
---
# Progressing: running analysis
apiVersion: argoproj.io/v1alpha1
kind: AnalysisRun
metadata: {name: web-2, namespace: shop, generation: 3}
status: {phase: Running}
---
# Degraded: failed analysis
apiVersion: argoproj.io/v1alpha1
kind: AnalysisRun
metadata: {name: web-2, namespace: shop, generation: 3}
status: {phase: Failed, message: 'Metric "success-rate" assessed Failed due to failed (2) > failureLimit (1)'}
---
# Degraded: experiment with an error
apiVersion: argoproj.io/v1alpha1
kind: Experiment
metadata: {name: ab, namespace: shop, generation: 1}
status: {phase: Error, message: "ReplicaSet 'ab-a' timed out"}
---
# Healthy: analysis template
apiVersion: argoproj.io/v1alpha1
kind: AnalysisTemplate
metadata: {name: success-rate, namespace: shop, generation: 1}
spec: {metrics: []}
---
# Healthy: healthy application
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 90}
status: {health: {status: Healthy}, sync: {status: OutOfSync}, operationState: {phase: Succeeded}}
---
# Healthy: suspended application
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 90}
status: {health: {status: Suspended}, sync: {status: Synced}}
---
# Progressing: progressing application
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 90}
status: {health: {status: Progressing}, sync: {status: Synced}}
---
# Progressing: application not reconciled yet
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 1}
status: {summary: {}}
---
# Degraded: degraded application
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 90}
status: {health: {status: Degraded, message: back-off pulling image}, sync: {status: Synced}}
---
# Degraded: manifest generation failed
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop, namespace: argocd, generation: 90}
status:
  health: {status: Unknown}
  sync: {status: Unknown}
  conditions:
  - {type: ComparisonError, message: 'Failed to load target state: failed to generate manifest', lastTransitionTime: "2025-03-01T10:00:00Z"}
---
# Healthy: up-to-date application set
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: shops, namespace: argocd, generation: 1}
status:
  conditions:
  - {type: ErrorOccurred, status: "False", reason: ApplicationSetUpToDate, message: Successfully generated parameters for all Applications}
  - {type: ResourcesUpToDate, status: "True", reason: ApplicationSetUpToDate, message: ApplicationSet up to date}
---
# Progressing: application set rolling out
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: shops, namespace: argocd, generation: 1}
status:
  conditions:
  - {type: RolloutProgressing, status: "True", reason: ApplicationSetModified, message: ApplicationSet Rollout Rollout started}
  - {type: ResourcesUpToDate, status: "True", reason: ApplicationSetUpToDate}
---
# Degraded: application set with an error
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: shops, namespace: argocd, generation: 1}
status:
  conditions:
  - {type: ErrorOccurred, status: "True", reason: ApplicationGenerationFromParamsError, message: found less than two generators}
  - {type: ResourcesUpToDate, status: "False", reason: ErrorOccurred, message: found less than two generators}
---
# Healthy: project
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata: {name: default, namespace: argocd, generation: 1}
---
# Healthy: successful workflow
apiVersion: argoproj.io/v1alpha1
kind: Workflow
metadata: {name: build, namespace: ci, generation: 9}
status: {phase: Succeeded, progress: 3/3}
---
# Degraded: failed workflow
apiVersion: argoproj.io/v1alpha1
kind: Workflow
metadata: {name: build, namespace: ci, generation: 9}
status: {phase: Failed, message: child 'build-1' failed}
---
# Healthy: cron workflow
apiVersion: argoproj.io/v1alpha1
kind: CronWorkflow
metadata: {name: nightly, namespace: ci, generation: 1}
---
# Degraded: cron workflow that cannot start
apiVersion: argoproj.io/v1alpha1
kind: CronWorkflow
metadata: {name: nightly, namespace: ci, generation: 1}
status:
  conditions: [{type: SubmissionError, status: "True", message: 'Failed to submit Workflow: entrypoint is required'}]
---
# Healthy: workflow template
apiVersion: argoproj.io/v1alpha1
kind: WorkflowTemplate
metadata: {name: build, namespace: ci, generation: 1}
---
# Progressing: inconclusive analysis
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop}
spec: {strategy: {canary: {steps: [{analysis: {}}]}}}
status: {replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: new, stableRS: old, pauseConditions: [{reason: InconclusiveAnalysisRun}]}
---
# Progressing: blue-green awaiting promotion
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop}
spec: {strategy: {blueGreen: {}}}
status: {replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: new, stableRS: old, pauseConditions: [{reason: BlueGreenPause}]}
---
# Progressing: paused before a change
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop}
spec: {paused: true}
status: {replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: new, stableRS: old}
---
# Healthy: paused after its promotion
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop}
spec: {paused: true}
status: {replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: new, stableRS: new}
---
# Degraded: aborted during a pause
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop}
spec: {paused: true}
status: {replicas: 1, updatedReplicas: 1, availableReplicas: 1, currentPodHash: new, stableRS: old, abort: true}
---
# Healthy: routed canary in its scale-down delay
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 4, strategy: {canary: {scaleDownDelaySeconds: 3600, trafficRouting: {nginx: {stableIngress: x}}, steps: [{setWeight: 100}]}}}
status: {observedGeneration: "2", currentPodHash: new, stableRS: new, replicas: 8, updatedReplicas: 4, availableReplicas: 8}
---
# Progressing: routed canary at full size before its promotion
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 4, strategy: {canary: {scaleDownDelaySeconds: 3600, trafficRouting: {nginx: {stableIngress: x}}, steps: [{setWeight: 100}]}}}
status: {observedGeneration: "2", currentPodHash: new, stableRS: old, replicas: 8, updatedReplicas: 4, availableReplicas: 8}
