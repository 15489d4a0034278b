# Degraded: failed phase
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Failed, message: disk full}
---
# Degraded: compound value
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {state: TLSError}
---
# Degraded: value with details
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {status: "SYNC_FAILED: no access"}
---
# Degraded: red
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {health: red}
---
# Degraded: nested value
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {health: {status: Degraded, message: no quorum}}
---
# Degraded: component field
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {clusterStatus: CreateFailed}
---
# Degraded: failure message
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {ready: false, failureMessage: no quota}
---
# Progressing: pending
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Pending}
---
# Progressing: in progress
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {state: IN_PROGRESS}
---
# Progressing: not ready
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {ready: false}
---
# Healthy: stopped on purpose
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {ready: false, phase: Stopped}
---
# Healthy: paused
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {paused: true}
status: {phase: Pending}
---
# Healthy: unrecognized values
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Running, state: 2, health: yellow, ready: 0}
---
# Healthy: negated failure
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {state: NoError}
---
# Healthy: part of a word
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Configured, state: Failover}
---
# Healthy: past result
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {lastRunStatus: Failed}
---
# Healthy: unused component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {backupStatus: Pending}
---
# Degraded: ready on an old spec
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: "True"}, {type: Synced, status: "False", reason: ReconcileError}]}
---
# Degraded: invalid
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Valid, status: "False"}]}
---
# Degraded: available but degraded
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Available, status: "True"}, {type: Degraded, status: "True"}]}
---
# Degraded: failure condition
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: InstallFailed, status: "True"}]}
---
# Degraded: deadline exceeded
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Available, status: "True"}, {type: Progressing, status: "False", reason: ProgressDeadlineExceeded}]}
---
# Degraded: failed step
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Published, status: "False", reason: UploadFailed}]}
---
# Progressing: not accepted yet
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Accepted, status: "False", reason: Pending}]}
---
# Progressing: component not ready
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: WorkersReady, status: "False"}]}
---
# Healthy: optional component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: "True"}, {type: WorkersReady, status: "False"}]}
---
# Healthy: disabled component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: BackupReady, status: "False", reason: BackupNotEnabled}]}
---
# Healthy: reconciliation paused
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: "True"}, {type: Synced, status: "False", reason: ReconcilePaused}]}
---
# Healthy: cleared failures
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Degraded, status: "False"}, {type: SyncError, status: "False", reason: SyncError}, {type: NotReady, status: "False"}]}
---
# Healthy: harmless names
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: FailureDomainsReady, status: "True"}, {type: NotDegraded, status: "True"}, {type: UpdateAvailable, status: "False"}]}
---
# Healthy: warning only
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: ScanFailed, status: "True", severity: Warning}]}
---
# Healthy: failure of an older generation
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: "True"}, {type: SyncFailed, status: "True", observedGeneration: 1}]}
---
# Healthy: error before recovery
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Error, status: "True", lastTransitionTime: "2025-01-01T00:00:00Z"}, {type: Ready, status: "True", lastTransitionTime: "2025-01-02T00:00:00Z"}]}
---
# Degraded: error after becoming ready
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Error, status: "True", lastTransitionTime: "2025-01-03T00:00:00Z"}, {type: Ready, status: "True", lastTransitionTime: "2025-01-02T00:00:00Z"}]}
---
# Degraded: rejected policy
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {ancestors: [{conditions: [{type: Accepted, status: "False", reason: Conflicted}]}]}
---
# Degraded: rejected by one controller
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {statuses: {east: {state: Accepted}, west: {state: Rejected}}}
---
# Progressing: component being updated
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {clusterStatus: Updating}
---
# Degraded: completed by failing
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {conditions: [{type: Complete, status: "True", reason: JobFailed}]}
---
# Progressing: healthy on its previous package
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {conditions: [{type: Healthy, status: "True"}, {type: Installed, status: "False"}]}
---
# Progressing: unknown component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {conditions: [{type: WorkersReady, status: Unknown, reason: Pending}]}
---
# Degraded: a limit
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {state: RoleLimitReached}
---
# Degraded: not compliant
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {compliant: NonCompliant}
---
# Degraded: a result
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {jobResult: {status: failed}}
---
# Degraded: all members
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {memberStatus: [{health: Unhealthy}]}
---
# Healthy: one of two members
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {memberStatus: [{health: Healthy}, {health: Unhealthy}]}
---
# Degraded: only an error text
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {errMsg: no route}
---
# Healthy: an error text after a recovery
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {phase: Running, error: no route}
---
# Progressing: an activity with an object
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {state: Provisioning volumes}
---
# Healthy: a finished activity
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {state: ProvisioningSucceeded}
---
# Progressing: too few replicas
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {replicas: 3, readyReplicas: 1}
---
# Progressing: a ratio
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {ready: 0/2}
---
# Healthy: a pool in use
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop}
status: {replicas: 3, readyReplicas: 1, allocatedReplicas: 2}
---
# Healthy: suspended and so not ready, as MariaDB reports it
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {suspend: true}
status: {conditions: [{type: Ready, status: "False", reason: Suspended}]}
---
# Healthy: suspended before its controller has observed that
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {suspend: true}
status: {observedGeneration: 1}
---
# Degraded: suspended after a failure
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {suspend: true}
status: {conditions: [{type: Stalled, status: "True"}]}
---
# Healthy: stopped, as cass-operator reports it
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {stopped: true}
status: {conditions: [{type: Stopped, status: "True"}, {type: Ready, status: "False"}]}
---
# Progressing: still stopped, although meant to run
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {stopped: false}
status: {conditions: [{type: Stopped, status: "True"}, {type: Ready, status: "False"}]}
---
# Healthy: shut down, as Crunchy Postgres reports it
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {shutdown: true}
status: {conditions: [{type: PGBackRestRepoHostReady, status: "False", reason: RepoHostNotReady}]}
---
# Healthy: stopped by an annotation, as in KServe
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, annotations: {example.com/stop: "true"}}
status: {conditions: [{type: Ready, status: "False", reason: Stopped}]}
---
# Progressing: that annotation is off
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, annotations: {example.com/stop: "false"}}
status: {conditions: [{type: Ready, status: "False", reason: Stopped}]}
---
# Healthy: scaled to zero, as RabbitMQ reports it
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
spec: {replicas: 0}
status:
  conditions:
  - {type: AllReplicasReady, status: "False", reason: ScaledToZero}
  - {type: ClusterAvailable, status: "False", reason: NoEndpointsAvailable}
  - {type: ReconcileSuccess, status: "True"}
---
# Degraded: conditions one level down
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {server: {conditions: [{type: Ready, status: "False", reason: DeployFailed}]}}
---
# Progressing: conditions of a listed component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Running, shards: [{conditions: [{type: Ready, status: "True"}]}, {conditions: [{type: Ready, status: "False"}]}]}
---
# Degraded: conditions under another name
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {components: {api: {checks: [{type: Degraded, status: "True"}]}}}
---
# Healthy: nested conditions beside a summary
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: "True"}], backup: {conditions: [{type: Failed, status: "True"}]}}
---
# Healthy: nested conditions of the past
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {history: [{conditions: [{type: Failed, status: "True"}]}], lastRun: {conditions: [{type: Failed, status: "True"}]}}
---
# Progressing: a condition with a boolean
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Ready, status: false}]}
---
# Progressing: only an unmet condition
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {conditions: [{type: Bound, status: "False"}]}
---
# Degraded: a failed component, and no success
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {components: {api: {state: Running}, store: {state: Failed}}}
---
# Healthy: a failed component beside a success
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Running, backup: {state: Failed}}
---
# Healthy: a pending component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {api: {state: Running}, backup: {state: Pending}}
---
# Degraded: a list of failures
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {failed: [node-0]}
---
# Healthy: no failures, and a count of retries
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {errors: [], failed: 1, lastError: no route}
---
# Degraded: only a message
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {message: Failed to create the backend}
---
# Progressing: an unknown state with a reason
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {state: 2, reason: the upstream is missing}
---
# Healthy: an unknown state with a good reason
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {state: 1, reason: AllRoutesAccepted}
---
# Progressing: a state in free text
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {currentState: Credentials are not set properly}
---
# Healthy: success in free text
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {currentState: All pools are running as planned today}
---
# Degraded: an aborted state
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Aborted}
---
# Degraded: a label of its controller
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, labels: {widget.example.com/status: unhealthy}}
status: {phase: Running}
---
# Healthy: a label of someone else
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, labels: {audit.example.org/status: failed}}
status: {phase: Running}
---
# Healthy: a log that ends well
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Ready, status: "False", lastTransitionTime: "2026-01-01T10:00:00Z"}
  - {type: Ready, status: "True", lastTransitionTime: "2026-01-01T11:00:00Z"}
---
# Progressing: a log that ends badly
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Ready, status: "True"}
  - {type: Ready, status: "False"}
---
# Progressing: a condition that blocks it
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Synced, status: "True"}
  - {type: Unavailable, status: "True"}
---
# Progressing: a step with trouble
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Accepted, status: "True"}
  - {type: ResolvedRefs, status: "False", reason: BackendNotFound}
---
# Healthy: an optional step
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Accepted, status: "True"}
  - {type: BackupConfigured, status: "False", reason: NoTarget}
---
# Progressing: only a condition named for trouble
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Orphan, status: "True"}
---
# Healthy: such a condition beside a success
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: FolderSynchronized, status: "True"}
  - {type: FolderUIDMismatch, status: "True"}
---
# Healthy: only an unknown condition
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status:
  conditions:
  - {type: Scheduled, status: "Unknown"}
---
# Progressing: an unknown phase
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Unknown}
---
# Healthy: an unknown component
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Running, backupStatus: Unknown}
---
# Healthy: pending members
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {phase: Running, stepStatus: [{state: Pending}]}
---
# Progressing: all members at work
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {shardStatus: [{state: Failed}, {state: Restarting}]}
---
# Degraded: a state that starts with an error
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {syncStatus: error creating object}
---
# Progressing: only a state of trouble
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {connectionState: Disconnected}
---
# Progressing: only a message of trouble
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {message: the Secret db was not found}
---
# Healthy: a message without trouble
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {message: finished without errors}
---
# Progressing: only a false flag
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {valid: false}
---
# Progressing: unavailable replicas
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {replicas: 2, unavailableReplicas: 2}
---
# Progressing: only a component's reason
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {node: {name: x-0, reason: ContainersNotReady}}
---
# Progressing: a name that is taken
apiVersion: example.com/v1
kind: Widget
metadata: {name: x, namespace: shop, generation: 2}
status: {currentState: Another widget already exists here}
