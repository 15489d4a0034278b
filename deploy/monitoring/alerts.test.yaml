# Run with `promtool test rules alerts.test.yaml`. Each alert needs a case in which it fires and one in which it does not.
# In the fleet's tests, replicas a and b agree, and c is cut off with an old value.
rule_files: [alerts.yaml]
tests:
- interval: 1m
  input_series:
  - {series: 'up{job="drover-hub", instance="a"}', values: 1x2 0x10}
  - {series: 'up{job="drover-hub", instance="b"}', values: 1x6 0x6}
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x2 stale}
  - {series: 'drover_hub_leads{job="drover-hub", instance="b"}', values: 0x6 stale}
  alert_rule_test:
  - {alertname: DroverHubDown, eval_time: 6m, exp_alerts: []}
  - alertname: DroverHubDown
    eval_time: 10m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: critical}
      exp_annotations:
        summary: The Drover hub is down or is not scraped
        description: >-
          No replica answers. Clusters keep running, but get no changes. Check the drover-hub processes and the scrape
          configuration.

- interval: 1m
  input_series: []
  alert_rule_test:
  - {alertname: DroverHubDown, eval_time: 1m, exp_alerts: []}
  - alertname: DroverHubDown
    eval_time: 3m
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: The Drover hub is down or is not scraped
        description: >-
          No replica answers. Clusters keep running, but get no changes. Check the drover-hub processes and the scrape
          configuration.

- interval: 1m
  input_series:
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x2 0x10}
  - {series: 'drover_hub_leads{job="drover-hub", instance="b"}', values: 0x3 1x2 0x6}
  alert_rule_test:
  - {alertname: DroverHubNoLeader, eval_time: 3m, exp_alerts: []}
  - {alertname: DroverHubNoLeader, eval_time: 6m, exp_alerts: []}
  - alertname: DroverHubNoLeader
    eval_time: 9m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: critical}
      exp_annotations:
        summary: The Drover hub has no leader
        description: >-
          No commits are read and no writes are accepted. A majority of the replicas must be running and connected;
          run `drover hub status`.

- interval: 1m
  input_series:
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x30}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x30}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 1x11 stale}
  - {series: 'drover_hub_voters{job="drover-hub", instance="a"}', values: 3x30}
  - {series: 'drover_hub_voters{job="drover-hub", instance="b"}', values: 3x30}
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x25 0x4}
  alert_rule_test:
  - {alertname: DroverHubReplicaDown, eval_time: 11m, exp_alerts: []}
  - {alertname: DroverHubReplicaDown, eval_time: 20m, exp_alerts: []}
  - alertname: DroverHubReplicaDown
    eval_time: 23m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: A Drover hub replica is down or not ready
        description: >-
          Ready replicas: 2. Another failure may stop the hub. Run `drover hub status`, and read /readyz on each
          replica.
  - {alertname: DroverHubReplicaDown, eval_time: 28m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_applied_index{job="drover-hub", instance="a"}', values: 5000x20}
  - {series: 'drover_hub_applied_index{job="drover-hub", instance="b"}', values: 4900x6 3000x12}
  alert_rule_test:
  - {alertname: DroverHubReplicaLagging, eval_time: 6m, exp_alerts: []}
  - alertname: DroverHubReplicaLagging
    eval_time: 13m
    exp_alerts:
    - exp_labels: {job: drover-hub, instance: b, severity: warning}
      exp_annotations:
        summary: A Drover hub replica is behind
        description: b is 2000 log entries behind. Check its disk and its connection to the leader.

- interval: 1m
  input_series:
  - {series: 'drover_hub_bodies_missing{job="drover-hub", instance="a"}', values: 4x2 0x3 4x10}
  - {series: 'drover_hub_bodies_missing{job="drover-hub", instance="b"}', values: 0x20}
  alert_rule_test:
  - {alertname: DroverHubContentMissing, eval_time: 6m, exp_alerts: []}
  - alertname: DroverHubContentMissing
    eval_time: 13m
    exp_alerts:
    - exp_labels: {job: drover-hub, instance: a, severity: warning}
      exp_annotations:
        summary: A Drover hub replica lacks rendered content
        description: a cannot fetch content from the other replicas. Do not stop another replica until it has.

- interval: 1m
  input_series:
  - {series: 'drover_hub_learner_waiting{job="drover-hub", instance="a", learner="0b", reason="behind"}', values: 1x3 stale}
  - {series: 'drover_hub_learner_waiting{job="drover-hub", instance="a", learner="0c", reason="content_missing"}', values: 1x20}
  alert_rule_test:
  - {alertname: DroverHubReplicaNotVoting, eval_time: 5m, exp_alerts: []}
  - alertname: DroverHubReplicaNotVoting
    eval_time: 12m
    exp_alerts:
    - exp_labels: {job: drover-hub, learner: 0c, reason: content_missing, severity: warning}
      exp_annotations:
        summary: A Drover hub replica cannot become a voter
        description: Replica 0c cannot take over from the leader (content_missing). `drover hub status` has the next step.

- interval: 1m
  input_series:
  - {series: 'drover_hub_diverged{job="drover-hub", instance="a"}', values: 0x1 1x2 0x5}
  - {series: 'drover_hub_diverged{job="drover-hub", instance="b"}', values: 0x1 1x2 0x5}
  alert_rule_test:
  - {alertname: DroverHubDiverged, eval_time: 1m, exp_alerts: []}
  - alertname: DroverHubDiverged
    eval_time: 3m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: critical}
      exp_annotations:
        summary: Drover hub replicas have different states
        description: >-
          Replicas computed different states from the same log. Take a backup, then replace the replica that exits or
          is in the minority.
  - {alertname: DroverHubDiverged, eval_time: 7m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_recovering{job="drover-hub", instance="a"}', values: 0x1 1x17 0x5}
  - {series: 'drover_hub_recovering{job="drover-hub", instance="b"}', values: 0x1 1x17 0x5}
  alert_rule_test:
  - {alertname: DroverHubRecovering, eval_time: 16m, exp_alerts: []}
  - alertname: DroverHubRecovering
    eval_time: 18m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: The Drover hub is waiting after a restore or recovery
        description: It sends no changes to clusters. Review `drover status`, then run `drover hub resume`.
  - {alertname: DroverHubRecovering, eval_time: 22m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_planning_stopped{job="drover-hub", instance="a"}', values: 0x1 1x2 0x5}
  - {series: 'drover_hub_planning_stopped{job="drover-hub", instance="b"}', values: 1x10}
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x10}
  - {series: 'drover_hub_leads{job="drover-hub", instance="b"}', values: 0x10}
  alert_rule_test:
  - {alertname: DroverHubPlanningStopped, eval_time: 1m, exp_alerts: []}
  - alertname: DroverHubPlanningStopped
    eval_time: 3m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: critical}
      exp_annotations:
        summary: The Drover hub has stopped planning
        description: >-
          A spoke is ahead of the hub, so the hub's directory is an old copy. Stop the hub and run
          `drover-hub recover`.
  - {alertname: DroverHubPlanningStopped, eval_time: 7m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_impaired{job="drover-hub", instance="a"}', values: 0x1 1x7 0x5}
  - {series: 'drover_hub_impaired{job="drover-hub", instance="b"}', values: 1x15}
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x15}
  - {series: 'drover_hub_leads{job="drover-hub", instance="b"}', values: 0x15}
  alert_rule_test:
  - {alertname: DroverHubImpaired, eval_time: 6m, exp_alerts: []}
  - alertname: DroverHubImpaired
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: Drover is holding all rollouts
        description: >-
          Many clusters disconnected at once, so the fault may be at the hub. Check its network and
          `drover hub status`.
  - {alertname: DroverHubImpaired, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_propose_seconds_bucket{job="drover-hub", instance="a", le="0.512"}', values: 0+10x15 150x24}
  - {series: 'drover_hub_propose_seconds_bucket{job="drover-hub", instance="a", le="2.048"}', values: 0+10x40}
  - {series: 'drover_hub_propose_seconds_bucket{job="drover-hub", instance="a", le="+Inf"}', values: 0+10x40}
  alert_rule_test:
  - {alertname: DroverHubSlowWrites, eval_time: 14m, exp_alerts: []}
  - alertname: DroverHubSlowWrites
    eval_time: 35m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: Writes to the Drover hub are slow
        description: The slowest 1% take more than a second. Check the replicas' disks and the network between them.

- interval: 1m
  input_series:
  - {series: 'drover_hub_clusters{job="drover-hub", instance="a", state="degraded"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_clusters{job="drover-hub", instance="b", state="degraded"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_clusters{job="drover-hub", instance="c", state="degraded"}', values: 9x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x15}
  alert_rule_test:
  - {alertname: DroverClustersDegraded, eval_time: 6m, exp_alerts: []}
  - alertname: DroverClustersDegraded
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: Drover clusters are degraded
        description: >-
          Degraded clusters: 2. Run `drover status --unhealthy`.
  - {alertname: DroverClustersDegraded, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_clusters{job="drover-hub", instance="a", state="offline"}', values: 0x1 2x17 0x5}
  - {series: 'drover_hub_clusters{job="drover-hub", instance="b", state="offline"}', values: 0x1 2x17 0x5}
  - {series: 'drover_hub_clusters{job="drover-hub", instance="c", state="offline"}', values: 9x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x25}
  alert_rule_test:
  - {alertname: DroverClustersOffline, eval_time: 16m, exp_alerts: []}
  - alertname: DroverClustersOffline
    eval_time: 18m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: Drover clusters are offline
        description: >-
          Clusters that joined but are not connected: 2. They keep their last release. Run `drover get clusters`.
  - {alertname: DroverClustersOffline, eval_time: 22m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_deployments_failed{job="drover-hub", instance="a", bundle="main/web"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_bundle_deployments_failed{job="drover-hub", instance="b", bundle="main/web"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_bundle_deployments_failed{job="drover-hub", instance="c", bundle="main/web"}', values: 9x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x15}
  alert_rule_test:
  - {alertname: DroverBundleFailed, eval_time: 6m, exp_alerts: []}
  - alertname: DroverBundleFailed
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: warning}
      exp_annotations:
        summary: Bundle main/web cannot be applied
        description: >-
          Clusters where it failed: 2. Run `drover status --bundle main/web`.
  - {alertname: DroverBundleFailed, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_deployments_drifted{job="drover-hub", instance="a", bundle="main/web"}', values: 0x1 2x32 0x5}
  - {series: 'drover_hub_bundle_deployments_drifted{job="drover-hub", instance="b", bundle="main/web"}', values: 0x1 2x32 0x5}
  - {series: 'drover_hub_bundle_deployments_drifted{job="drover-hub", instance="c", bundle="main/web"}', values: 9x40}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x40}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x40}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x40}
  alert_rule_test:
  - {alertname: DroverBundleDrifted, eval_time: 31m, exp_alerts: []}
  - alertname: DroverBundleDrifted
    eval_time: 33m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: warning}
      exp_annotations:
        summary: Bundle main/web has drifted
        description: >-
          Clusters where its objects differ from Git: 2. Run `drover diff CLUSTER main/web`.
  - {alertname: DroverBundleDrifted, eval_time: 37m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="a", bundle="main/web", state="failed"}', values: _ _ 1x2 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="b", bundle="main/web", state="failed"}', values: _ _ 1x2 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="c", bundle="main/web", state="failed"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x10}
  alert_rule_test:
  - {alertname: DroverRolloutFailed, eval_time: 1m, exp_alerts: []}
  - alertname: DroverRolloutFailed
    eval_time: 3m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: critical}
      exp_annotations:
        summary: The rollout of main/web failed
        description: >-
          Run `drover rollout describe main/web` for the cause. Push a fix, or run `drover rollback main/web`.
  - {alertname: DroverRolloutFailed, eval_time: 7m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="a", bundle="main/web", state="rolled_back"}', values: _ _ 1x2 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="b", bundle="main/web", state="rolled_back"}', values: _ _ 1x2 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="c", bundle="main/web", state="rolled_back"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x10}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x10}
  alert_rule_test:
  - {alertname: DroverRolloutRolledBack, eval_time: 1m, exp_alerts: []}
  - alertname: DroverRolloutRolledBack
    eval_time: 3m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: warning}
      exp_annotations:
        summary: Bundle main/web was rolled back
        description: >-
          It was rolled back automatically or by an operator, and does not follow Git. Run
          `drover rollout describe main/web` for the cause.
  - {alertname: DroverRolloutRolledBack, eval_time: 7m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="a", bundle="main/web", state="awaiting_approval"}', values: _ _ 1x62 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="b", bundle="main/web", state="awaiting_approval"}', values: _ _ 1x62 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="c", bundle="main/web", state="awaiting_approval"}', values: 1x70}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x70}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x70}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x70}
  alert_rule_test:
  - {alertname: DroverRolloutAwaitingApproval, eval_time: 61m, exp_alerts: []}
  - alertname: DroverRolloutAwaitingApproval
    eval_time: 63m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: info}
      exp_annotations:
        summary: The rollout of main/web is waiting for approval
        description: Review `drover rollout describe main/web`, then run `drover rollout approve main/web`.
  - {alertname: DroverRolloutAwaitingApproval, eval_time: 67m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="a", bundle="main/web", state="blocked"}', values: 1x32 stale}
  - {series: 'drover_hub_bundle_rollout{job="drover-hub", instance="a", bundle="main/db", state="blocked"}', values: 1x40}
  - {series: 'drover_hub_bundle_holds{job="drover-hub", instance="a", bundle="main/db", hold="guard"}', values: 1x40}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x40}
  alert_rule_test:
  - {alertname: DroverRolloutBlocked, eval_time: 29m, exp_alerts: []}
  - alertname: DroverRolloutBlocked
    eval_time: 31m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: warning}
      exp_annotations:
        summary: The rollout of main/web is blocked
        description: >-
          A metric gate has no data, or the bundle has an error in Git. Run `drover rollout describe main/web`.
  - {alertname: DroverRolloutBlocked, eval_time: 35m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_bundle_holds{job="drover-hub", instance="a", bundle="main/web", hold="guard"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_bundle_holds{job="drover-hub", instance="b", bundle="main/web", hold="guard"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_bundle_holds{job="drover-hub", instance="c", bundle="main/web", hold="guard"}', values: 9x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x15}
  alert_rule_test:
  - {alertname: DroverDeletionsBlocked, eval_time: 6m, exp_alerts: []}
  - alertname: DroverDeletionsBlocked
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, bundle: main/web, severity: warning}
      exp_annotations:
        summary: The deletion guard is holding main/web
        description: >-
          Clusters held: 2. Review the objects with `drover explain CLUSTER main/web`. Fix Git, or run
          `drover rollout approve main/web --deletions`.
  - {alertname: DroverDeletionsBlocked, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_source_rewind_held{job="drover-hub", instance="a", source="main"}', values: 0x1 1x7 0x5}
  - {series: 'drover_hub_source_rewind_held{job="drover-hub", instance="b", source="main"}', values: 0x1 1x7 0x5}
  - {series: 'drover_hub_source_rewind_held{job="drover-hub", instance="c", source="main"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x15}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x15}
  alert_rule_test:
  - {alertname: DroverSourceRewindHeld, eval_time: 6m, exp_alerts: []}
  - alertname: DroverSourceRewindHeld
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, source: main, severity: warning}
      exp_annotations:
        summary: Source main was force-pushed
        description: >-
          Its new head is not deployed. Restore the branch, or run `drover source approve main --head COMMIT`.
  - {alertname: DroverSourceRewindHeld, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_source_error{job="drover-hub", instance="a", source="main"}', values: 0x1 1x17 0x5}
  - {series: 'drover_hub_source_error{job="drover-hub", instance="b", source="main"}', values: 0x1 1x17 0x5}
  - {series: 'drover_hub_source_error{job="drover-hub", instance="c", source="main"}', values: 1x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="a"}', values: 1x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="b"}', values: 1x25}
  - {series: 'drover_hub_ready{job="drover-hub", instance="c"}', values: 0x25}
  alert_rule_test:
  - {alertname: DroverSourceError, eval_time: 16m, exp_alerts: []}
  - alertname: DroverSourceError
    eval_time: 18m
    exp_alerts:
    - exp_labels: {job: drover-hub, source: main, severity: warning}
      exp_annotations:
        summary: Source main cannot be fetched or published
        description: New commits are not deployed. Run `drover get sources` for the error.
  - {alertname: DroverSourceError, eval_time: 22m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_defects{job="drover-hub", instance="a", source="main"}', values: 0x1 2x7 0x5}
  - {series: 'drover_hub_defects{job="drover-hub", instance="b", source="main"}', values: 9x20}
  - {series: 'drover_hub_leads{job="drover-hub", instance="a"}', values: 1x20}
  - {series: 'drover_hub_leads{job="drover-hub", instance="b"}', values: 0x20}
  alert_rule_test:
  - {alertname: DroverSourceDefects, eval_time: 6m, exp_alerts: []}
  - alertname: DroverSourceDefects
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, source: main, severity: warning}
      exp_annotations:
        summary: Source main has errors
        description: >-
          Errors in its current commit: 2. The affected bundles keep their last valid content. Run
          `drover get sources`.
  - {alertname: DroverSourceDefects, eval_time: 12m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_receiver_failing{job="drover-hub", instance="a", receiver="chat"}', values: 0x1 1x12 0x5}
  - {series: 'drover_hub_receiver_failing{job="drover-hub", instance="a", receiver="github"}', values: 0x8 1x1 0x9}
  alert_rule_test:
  - {alertname: DroverReceiverFailing, eval_time: 11m, exp_alerts: []}
  - alertname: DroverReceiverFailing
    eval_time: 13m
    exp_alerts:
    - exp_labels: {job: drover-hub, receiver: chat, severity: warning}
      exp_annotations:
        summary: Receiver chat does not accept notifications
        description: Deployments are not affected. Search the leader's log for the receiver's name to find the cause.
  - {alertname: DroverReceiverFailing, eval_time: 17m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_clusters_on_old_ca{job="drover-hub", instance="a"}', values: 2x150}
  - {series: 'drover_hub_ca_overlap_end_timestamp_seconds{job="drover-hub", instance="a"}', values: 2592000x40 86400x50 0x60}
  alert_rule_test:
  - {alertname: DroverCaOverlapEnding, eval_time: 39m, exp_alerts: []}
  - alertname: DroverCaOverlapEnding
    eval_time: 80m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: The end of a CA rotation is about to cut clusters off
        description: >-
          Clusters that still use the old CA: 2. Its overlap ends within 7 days. Run
          `drover hub rotate-ca --status`, and --extend if they need more time.
  - {alertname: DroverCaOverlapEnding, eval_time: 140m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_hub_ca_expiry_timestamp_seconds{job="drover-hub", instance="a"}', values: 5270400x40 5097600x50 31536000x20}
  alert_rule_test:
  - {alertname: DroverCaExpiring, eval_time: 39m, exp_alerts: []}
  - alertname: DroverCaExpiring
    eval_time: 80m
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: The hub's CA expires within 60 days
        description: >-
          After that, no spoke or operator can connect. Get a new intermediate, and run
          `drover hub rotate-ca --ca-cert FILE --ca-key FILE`.
  - {alertname: DroverCaExpiring, eval_time: 100m, exp_alerts: []}

- interval: 1m
  input_series:
  - {series: 'drover_spoke_connected{job="drover-spoke", instance="a"}', values: 0x5 1x1 0x20}
  - {series: 'drover_spoke_connected{job="drover-spoke", instance="b"}', values: 1x30}
  alert_rule_test:
  - {alertname: DroverSpokeDisconnected, eval_time: 20m, exp_alerts: []}
  - alertname: DroverSpokeDisconnected
    eval_time: 24m
    exp_alerts:
    - exp_labels: {job: drover-spoke, instance: a, severity: warning}
      exp_annotations:
        summary: A Drover spoke is not connected to the hub
        description: a keeps its last release, but gets no changes. Check its log and its route to the hub.

- interval: 1m
  input_series:
  - {series: 'drover_hub_stalled{job="drover-hub", instance="a"}', values: 0x4 1x10}
  alert_rule_test:
  - {alertname: DroverHubReplicaStalled, eval_time: 4m, exp_alerts: []}
  - alertname: DroverHubReplicaStalled
    eval_time: 8m
    exp_alerts:
    - exp_labels: {job: drover-hub, instance: a, severity: critical}
      exp_annotations:
        summary: A Drover hub replica makes no progress
        description: Its disk hangs, or it has stopped applying the log. Run `drover hub status` for the cause.

- interval: 1m
  input_series:
  - {series: 'drover_hub_clock_skew_seconds{job="drover-hub", instance="a"}', values: 5x4 -90x10}
  alert_rule_test:
  - {alertname: DroverHubClockSkew, eval_time: 4m, exp_alerts: []}
  - alertname: DroverHubClockSkew
    eval_time: 9m
    exp_alerts:
    - exp_labels: {job: drover-hub, instance: a, severity: warning}
      exp_annotations:
        summary: A Drover hub replica's clock is wrong
        description: Maintenance windows are closed, and freezes may not end. Run `drover hub status`, and check NTP.

- interval: 1m
  input_series:
  - {series: 'drover_hub_last_backup_timestamp_seconds{job="drover-hub", instance="a"}', values: 60x3100}
  alert_rule_test:
  - {alertname: DroverHubBackupOld, eval_time: 47h, exp_alerts: []}
  - alertname: DroverHubBackupOld
    eval_time: 50h
    exp_alerts:
    - exp_labels: {job: drover-hub, severity: warning}
      exp_annotations:
        summary: The Drover hub has no backup from the last two days
        description: Run `drover hub backup`, or check the job that runs it.
