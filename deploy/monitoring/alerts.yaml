# Alerts for Drover. README.md has the scrape configuration, and alerts.test.yaml the tests.
#
# Each hub is one job. Every replica exports the fleet's gauges, so the rules take the maximum over the ready replicas:
# an alert fires once, lasts through a leader change, and ignores a replica that is cut off or catching up.
groups:
- name: drover-hub
  rules:
  # The second half fires when service discovery finds no replica, so that there is not even an `up` series.
  - alert: DroverHubDown
    expr: max by (job) (up{job=~"drover-hub.*"}) == 0 or on () absent(drover_hub_leads)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: The Drover hub is down or is not scraped
      description: >-
        No replica answers. Clusters keep running, but get no changes. Check the drover-hub processes and the scrape
        configuration.

  - alert: DroverHubNoLeader
    expr: max by (job) (drover_hub_leads) == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The Drover hub has no leader
      description: >-
        No commits are read and no writes are accepted. A majority of the replicas must be running and connected; run
        `drover hub status`.

  - alert: DroverHubReplicaStalled
    expr: drover_hub_stalled == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A Drover hub replica makes no progress
      description: Its disk hangs, or it has stopped applying the log. Run `drover hub status` for the cause.

  - alert: DroverHubClockSkew
    expr: abs(drover_hub_clock_skew_seconds) >= 30
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: A Drover hub replica's clock is wrong
      description: Maintenance windows are closed, and freezes may not end. Run `drover hub status`, and check NTP.

  - alert: DroverHubBackupOld
    expr: time() - max by (job) (drover_hub_last_backup_timestamp_seconds) > 2 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The Drover hub has no backup from the last two days
      description: Run `drover hub backup`, or check the job that runs it.

  - alert: DroverHubReplicaDown
    expr: >-
      sum by (job) (drover_hub_ready) < max by (job) (drover_hub_voters)
      and on (job) max by (job) (drover_hub_leads) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A Drover hub replica is down or not ready
      description: >-
        Ready replicas: {{ $value }}. Another failure may stop the hub. Run `drover hub status`, and read /readyz on
        each replica.

  - alert: DroverHubReplicaLagging
    expr: max by (job) (drover_hub_applied_index) - on (job) group_right () drover_hub_applied_index > 1000
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A Drover hub replica is behind
      description: >-
        {{ $labels.instance }} is {{ $value }} log entries behind. Check its disk and its connection to the leader.

  - alert: DroverHubReplicaNotVoting
    expr: max by (job, learner, reason) (drover_hub_learner_waiting) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A Drover hub replica cannot become a voter
      description: >-
        Replica {{ $labels.learner }} cannot take over from the leader ({{ $labels.reason }}). `drover hub status` has the next step.

  - alert: DroverHubContentMissing
    expr: drover_hub_bodies_missing > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A Drover hub replica lacks rendered content
      description: >-
        {{ $labels.instance }} cannot fetch content from the other replicas. Do not stop another replica until it has.

  - alert: DroverHubDiverged
    expr: max by (job) (drover_hub_diverged) == 1
    labels: {severity: critical}
    annotations:
      summary: Drover hub replicas have different states
      description: >-
        Replicas computed different states from the same log. Take a backup, then replace the replica that exits or is
        in the minority.

  - alert: DroverHubRecovering
    expr: max by (job) (drover_hub_recovering) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The Drover hub is waiting after a restore or recovery
      description: It sends no changes to clusters. Review `drover status`, then run `drover hub resume`.

  - alert: DroverHubPlanningStopped
    expr: max by (job) (drover_hub_planning_stopped and on (job, instance) drover_hub_leads == 1) == 1
    labels: {severity: critical}
    annotations:
      summary: The Drover hub has stopped planning
      description: >-
        A spoke is ahead of the hub, so the hub's directory is an old copy. Stop the hub and run `drover-hub recover`.

  - alert: DroverHubImpaired
    expr: max by (job) (drover_hub_impaired and on (job, instance) drover_hub_leads == 1) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Drover is holding all rollouts
      description: >-
        Many clusters disconnected at once, so the fault may be at the hub. Check its network and `drover hub status`.

  - alert: DroverHubSlowWrites
    expr: histogram_quantile(0.99, sum by (job, le) (rate(drover_hub_propose_seconds_bucket[5m]))) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Writes to the Drover hub are slow
      description: The slowest 1% take more than a second. Check the replicas' disks and the network between them.

- name: drover-fleet
  rules:
  - alert: DroverClustersDegraded
    expr: max by (job) (drover_hub_clusters{state="degraded"} and on (job, instance) drover_hub_ready == 1) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Drover clusters are degraded
      description: >-
        Degraded clusters: {{ $value }}. Run `drover status --unhealthy`.

  - alert: DroverClustersOffline
    expr: max by (job) (drover_hub_clusters{state="offline"} and on (job, instance) drover_hub_ready == 1) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Drover clusters are offline
      description: >-
        Clusters that joined but are not connected: {{ $value }}. They keep their last release. Run
        `drover get clusters`.

  - alert: DroverBundleFailed
    expr: >-
      max by (job, bundle) (drover_hub_bundle_deployments_failed
      and on (job, instance) drover_hub_ready == 1) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Bundle {{ $labels.bundle }} cannot be applied
      description: >-
        Clusters where it failed: {{ $value }}. Run `drover status --bundle {{ $labels.bundle }}`.

  - alert: DroverBundleDrifted
    expr: >-
      max by (job, bundle) (drover_hub_bundle_deployments_drifted
      and on (job, instance) drover_hub_ready == 1) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Bundle {{ $labels.bundle }} has drifted
      description: >-
        Clusters where its objects differ from Git: {{ $value }}. Run `drover diff CLUSTER {{ $labels.bundle }}`.

  - alert: DroverRolloutFailed
    expr: >-
      max by (job, bundle) (drover_hub_bundle_rollout{state="failed"}
      and on (job, instance) drover_hub_ready == 1) > 0
    labels: {severity: critical}
    annotations:
      summary: The rollout of {{ $labels.bundle }} failed
      description: >-
        Run `drover rollout describe {{ $labels.bundle }}` for the cause. Push a fix, or run
        `drover rollback {{ $labels.bundle }}`.

  - alert: DroverRolloutRolledBack
    expr: >-
      max by (job, bundle) (drover_hub_bundle_rollout{state=~"rolling_back|rolled_back"}
      and on (job, instance) drover_hub_ready == 1) > 0
    labels: {severity: warning}
    annotations:
      summary: Bundle {{ $labels.bundle }} was rolled back
      description: >-
        It was rolled back automatically or by an operator, and does not follow Git. Run
        `drover rollout describe {{ $labels.bundle }}` for the cause.

  - alert: DroverRolloutAwaitingApproval
    expr: >-
      max by (job, bundle) (drover_hub_bundle_rollout{state="awaiting_approval"}
      and on (job, instance) drover_hub_ready == 1) > 0
    for: 1h
    labels: {severity: info}
    annotations:
      summary: The rollout of {{ $labels.bundle }} is waiting for approval
      description: >-
        Review `drover rollout describe {{ $labels.bundle }}`, then run `drover rollout approve {{ $labels.bundle }}`.

  - alert: DroverRolloutBlocked
    expr: >-
      max by (job, bundle) (drover_hub_bundle_rollout{state="blocked"}
      and on (job, instance) drover_hub_ready == 1) > 0
      unless on (job, bundle) drover_hub_bundle_holds{hold="guard"} > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The rollout of {{ $labels.bundle }} is blocked
      description: >-
        A metric gate has no data, or the bundle has an error in Git. Run `drover rollout describe {{ $labels.bundle }}`.

  - alert: DroverDeletionsBlocked
    expr: >-
      max by (job, bundle) (drover_hub_bundle_holds{hold="guard"}
      and on (job, instance) drover_hub_ready == 1) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The deletion guard is holding {{ $labels.bundle }}
      description: >-
        Clusters held: {{ $value }}. Review the objects with `drover explain CLUSTER {{ $labels.bundle }}`. Fix Git,
        or run `drover rollout approve {{ $labels.bundle }} --deletions`.

  - alert: DroverSourceRewindHeld
    expr: max by (job, source) (drover_hub_source_rewind_held and on (job, instance) drover_hub_ready == 1) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Source {{ $labels.source }} was force-pushed
      description: >-
        Its new head is not deployed. Restore the branch, or run
        `drover source approve {{ $labels.source }} --head COMMIT`.

  - alert: DroverSourceError
    expr: max by (job, source) (drover_hub_source_error and on (job, instance) drover_hub_ready == 1) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Source {{ $labels.source }} cannot be fetched or published
      description: New commits are not deployed. Run `drover get sources` for the error.

  # Only the leader counts defects, and a former leader keeps its last count.
  - alert: DroverSourceDefects
    expr: max by (job, source) (drover_hub_defects and on (job, instance) drover_hub_leads == 1) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Source {{ $labels.source }} has errors
      description: >-
        Errors in its current commit: {{ $value }}. The affected bundles keep their last valid content. Run
        `drover get sources`.

  - alert: DroverReceiverFailing
    expr: max by (job, receiver) (drover_hub_receiver_failing) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Receiver {{ $labels.receiver }} does not accept notifications
      description: Deployments are not affected. Search the leader's log for the receiver's name to find the cause.

  - alert: DroverCaExpiring
    expr: min by (job) (drover_hub_ca_expiry_timestamp_seconds > 0) - time() < 60 * 86400
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The hub's CA expires within 60 days
      description: >-
        After that, no spoke or operator can connect. Get a new intermediate, and run
        `drover hub rotate-ca --ca-cert FILE --ca-key FILE`.

  - alert: DroverCaOverlapEnding
    expr: >-
      max by (job) (drover_hub_clusters_on_old_ca
      and drover_hub_ca_overlap_end_timestamp_seconds > 0 and drover_hub_ca_overlap_end_timestamp_seconds - time() < 7 * 86400) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The end of a CA rotation is about to cut clusters off
      description: >-
        Clusters that still use the old CA: {{ $value }}. Its overlap ends within 7 days. Run
        `drover hub rotate-ca --status`, and --extend if they need more time.

- name: drover-spoke
  rules:
  - alert: DroverSpokeDisconnected
    expr: drover_spoke_connected == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A Drover spoke is not connected to the hub
      description: >-
        {{ $labels.instance }} keeps its last release, but gets no changes. Check its log and its route to the hub.
