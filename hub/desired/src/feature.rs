//! The table of features that older replicas or spokes lack, with the versions that each one needs.
//!
//! The *fleet level* versions what replicas store. *Apply rules* version what spokes do with a variant. Both numbers are
//! stored, so a released row never changes. The features of one release share one level.

use std::sync::LazyLock;

use proto_model::variant::{APPLY_RULES, BASELINE_APPLY_RULES};

/// The highest fleet level that this version supports.
pub const LEVEL: u32 = 12;

macro_rules! features {
    ($($name:ident { level: $level:literal, $(rules: $rules:expr,)? text: $text:literal $(, fields: $fields:expr)? })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature { $(#[doc = $text] $name),+ }

        impl Feature {
            /// Ordered by level.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// The fleet level from which the hub uses it.
            #[must_use]
            pub const fn level(self) -> u32 {
                match self { $(Self::$name => $level),+ }
            }

            /// The apply rules that a spoke needs for a variant that uses it.
            #[must_use]
            pub const fn apply_rules(self) -> u32 {
                match self { $(Self::$name => [$($rules,)? BASELINE_APPLY_RULES][0]),+ }
            }

            /// Its name in messages and in the upgrade guide.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self { $(Self::$name => $text),+ }
            }

            /// The declarations that use it: `Kind`, `Kind.field.field` below `spec`, or `Kind.field=value`. `*` is any key.
            #[must_use]
            pub const fn fields(self) -> &'static [&'static str] {
                const NONE: &[&str] = &[];
                match self { $(Self::$name => [$(&$fields as &[&str],)? NONE][0]),+ }
            }
        }
    };
}

features! {
    Incarnations { level: 2, text: "commands that name a cluster's incarnation" }
    RecoveredTransfers { level: 2, text: "transfers that survive a hub recovery" }
    Rollouts { level: 3, text: "rollouts" }
    ConfirmedGenerations { level: 3, text: "reports that arrive out of order" }
    SpokeRules { level: 4, text: "holding bundles for older spokes" }
    RenderOptions {
        level: 4, text: "`chartCredentials`, and `components` and `valuesFiles` in overrides",
        fields: ["Bundle.render.chartCredentials", "Bundle.overrides.components", "Bundle.overrides.valuesFiles"]
    }
    DeleteHooks { level: 4, rules: proto_model::hook::DELETE_HOOK_RULES, text: "delete hooks" }
    MigrationOptions {
        level: 4, rules: 2, text: "`drift: strict`, `takeOverHelmRelease`, `variableSyntax`",
        fields: ["Bundle.drift=strict", "Bundle.takeOverHelmRelease", "Bundle.variableSyntax"]
    }
    Access { level: 5, text: "tokens, revocation and role bindings", fields: ["RoleBinding"] }
    Notifications { level: 5, text: "notifications", fields: ["Notification", "Receiver", "Source.may.receivers"] }
    MetricGates {
        level: 5, text: "metric gates",
        fields: ["RolloutPolicy.prometheus", "RolloutPolicy.waves.metrics", "Source.may.prometheus"]
    }
    SkippedCommits { level: 5, text: "`drover wait` for a commit that was never the head" }
    CommitNotes { level: 5, text: "authors and subjects of commits" }
    RepeatedRollbacks { level: 5, text: "repeating a rollback" }
    CaRotation { level: 6, text: "CA rotation" }
    AgeRecipients { level: 7, rules: proto_model::encrypted::APPLY_RULES, text: "encrypted Secrets" }
    DecryptedValues {
        level: 7, rules: proto_model::decrypted::APPLY_RULES, text: "values that the hub decrypts",
        fields: ["Source.decryptionKey"]
    }
    Hosts {
        level: 7, rules: proto_model::ansible::APPLY_RULES, text: "host spokes and Ansible bundles",
        fields: ["Bundle.render.ansible", "Bundle.dependsOn.sameLabel", "Source.may.ansible"]
    }
    ImagePolicies { level: 7, text: "image policies", fields: ["ImagePolicy", "Source.may.images"] }
    Provisioning { level: 7, text: "management clusters", fields: ["Cluster.mayEnroll"] }
    Preflight { level: 8, rules: 4, text: "`preflight`", fields: ["Bundle.preflight"] }
    ResyncTransfers { level: 8, text: "transfers that a recovered hub has forgotten" }
    Revisions { level: 9, text: "rollbacks that restore variables, and the commit of each cluster" }
    Relapses { level: 9, text: "`crashGrace`, and deadlines that flapping does not restart", fields: ["RolloutPolicy.crashGrace"] }
    PodOptions {
        level: 9, rules: 5, text: "Pods that read a plain ConfigMap or Secret of their bundle; `replaceStuckPods`",
        fields: ["Bundle.restartOnChange=all", "Bundle.replaceStuckPods"]
    }
    AppliedVersions { level: 9, text: "chart versions, and the versions of clusters that have not applied their assignment" }
    BulkSuspensions { level: 9, text: "`suspend` and `resume` with a selector" }
    SourceAccounts { level: 9, text: "`may.serviceAccount`", fields: ["Source.may.serviceAccount"] }
    ChatReceivers {
        level: 9, text: "Teams and Google Chat receivers",
        fields: ["Receiver.type=teams", "Receiver.type=googleChat"]
    }
    LargeFleets { level: 9, text: "more than 20,000 clusters" }
    Logs { level: 9, text: "`drover logs`" }
    Freezes { level: 9, text: "freezes", fields: ["Freeze"] }
    LiveFields { level: 9, text: "`report`", fields: ["Bundle.report"] }
    SuppliedVariables {
        level: 9, rules: proto_model::supplied::APPLY_RULES, text: "variables from a cluster's ConfigMap or Secret",
        fields: ["VariableSet.fromCluster", "VariableSet.fromSecret", "VariableSet.examples", "Source.may.secretVariables"]
    }
    UpgradePaths { level: 9, rules: proto_model::upgrade_path::APPLY_RULES, text: "`drover.dev/upgrade-path`" }
    MergeKeys { level: 9, rules: 5, text: "YAML merge keys in `encryptedVars`" }
    Profiles {
        level: 9, text: "cluster facts, and `kubeVersion: cluster`",
        fields: ["Bundle.render.kubeVersion=cluster"]
    }
    CommitHistory { level: 9, text: "authors and subjects of commits in `drover get events`" }
    ApprovedTransfers { level: 9, text: "guarding transferred objects whose deletion was approved" }
    ReasonCodes { level: 9, text: "reasons of defects, and the result `RolloutSuperseded`" }
    RemoteContent {
        level: 9, text: "`from`, and charts by `url` or `digest`",
        fields: ["Bundle.from", "Bundle.render.helm.url", "Bundle.render.helm.digest"]
    }
    Prepull {
        level: 9, rules: proto_model::prepull::APPLY_RULES, text: "`prepull`, `extraImages`",
        fields: ["RolloutPolicy.waves.prepull", "Bundle.extraImages"]
    }
    ChartUpdates { level: 9, text: "image policies that watch a chart", fields: ["ImagePolicy.chart"] }
    FolderBundles { level: 9, text: "`folders`", fields: ["Bundle.folders"] }
    Observers { level: 9, text: "rollouts that leave out spokes with `--observe`" }
    CutOffReverts {
        level: 9, rules: proto_model::revert::APPLY_RULES, text: "`revertIfCutOff`",
        fields: ["RolloutPolicy.revertIfCutOff"]
    }
    Promotion { level: 9, text: "`promotedFrom`", fields: ["Bundle.promotedFrom"] }
    PendingGoals { level: 9, text: "rollouts that start before all clusters have their generated values" }
    LateVariables { level: 9, text: "`late` variables", fields: ["Bundle.variables.*.late"] }
    CommitRanges { level: 9, text: "the commits of a rollout in previews" }
    Guarantees { level: 10, text: "the rollout guarantees" }
    SkipCrds { level: 10, text: "`skipCrds`", fields: ["Bundle.render.helm.skipCrds"] }
    LateChecks {
        level: 10, text: "`checkAllValues`, and rollouts that start before all late values are checked",
        fields: ["Bundle.render.checkAllValues"]
    }
    Verdicts {
        level: 10, rules: proto_model::verdict::APPLY_RULES, text: "verdicts, rollbacks that keep protected objects, and `rollbackHooks`",
        fields: ["RolloutPolicy.rollbackHooks"]
    }
    ChartOverrides { level: 10, text: "`helm` in an override", fields: ["Bundle.overrides.helm"] }
    Fallbacks { level: 10, text: "a variable's `fallback`", fields: ["Bundle.variables.*.fallback"] }
    Envsubst {
        level: 10, rules: proto_model::verdict::APPLY_RULES, text: "`variableSyntax: envsubst`",
        fields: ["Bundle.variableSyntax=envsubst"]
    }
    Workloads {
        level: 10, text: "the role `planner`, and sign-in with a job's ID token",
        fields: ["RoleBinding.role=planner", "RoleBinding.subjects.issuer"]
    }
    Approvers {
        level: 10, text: "approvals by several people, and `may.rollouts`",
        fields: ["RolloutPolicy.waves.approval.count", "RolloutPolicy.waves.approval.groups", "Source.may.rollouts"]
    }
    GoalAmendments { level: 10, text: "log entries that list only the clusters whose goal changes" }
    JoinTokenRevocation { level: 10, text: "revoking join tokens, and more than 1,000 of them" }
    Restores {
        level: 10, rules: proto_model::verdict::APPLY_RULES,
        text: "objects that a cluster's backup brought back, refused renewals, and the repair of a restored hub"
    }
    RevokedApprovals { level: 11, text: "revocations that discard approvals" }
    TrackRecords { level: 11, text: "rollbacks, withdrawals and reverts that follow each cluster's own history" }
    HubRecords { level: 11, text: "corrections of the log's time, last-seen times and the time of the last backup" }
    ValuesOnly { level: 11, text: "`valuesOnly` variables", fields: ["Bundle.variables.*.valuesOnly"] }
    Cover { level: 11, text: "`cover`", fields: ["RolloutPolicy.waves.cover"] }
    LapsedProofs { level: 11, text: "holds for a stage or metric gate that fails after it has passed" }
    DriftOnly { level: 11, rules: 7, text: "`ignore` with `driftOnly`", fields: ["Bundle.ignore.driftOnly"] }
    PathVariables {
        level: 11, text: "paths with variables, and `optional` paths",
        fields: [
            "Bundle.render.helm.valuesFiles.path", "Bundle.render.helm.valuesFiles.optional",
            "Bundle.overrides.valuesFiles.path", "Bundle.overrides.valuesFiles.optional",
            "Bundle.overrides.components.path", "Bundle.overrides.components.optional",
            "Bundle.render.manifests.path"
        ]
    }
    DependencySelectors { level: 11, text: "`selector` in `dependsOn`", fields: ["Bundle.dependsOn.selector"] }
    Applications {
        level: 11, rules: proto_model::verdict::APPLICATION_RULES,
        text: "verdicts and rollbacks across `dependsOn`, `watch` and `pauseAfterHooks`",
        fields: ["RolloutPolicy.watch", "RolloutPolicy.pauseAfterHooks"]
    }
    Decisions { level: 12, text: "rollbacks to each cluster's newest good revision; slots and deadlines for catch-ups; holds for relabelled clusters; new renderings of withdrawn releases; receipts for a restored hub" }
    PostHooks { level: 12, rules: proto_model::variant::POST_HOOKS_RULES, text: "`postHooks`", fields: ["Bundle.postHooks"] }
    PrepullAfterApproval { level: 12, text: "`prepullAfterApproval`", fields: ["RolloutPolicy.waves.prepullAfterApproval"] }
    ApiVersionOverrides { level: 12, text: "`apiVersions` in an override", fields: ["Bundle.overrides.apiVersions"] }
    IntermediateCas { level: 12, text: "an intermediate CA" }
    KeptFields { level: 12, rules: proto_model::crd::KEPT_FIELDS_RULES, text: "rollbacks that leave the fields of a CRD" }
    ManyTeams { level: 12, text: "more than 100 sources, 64 receivers or 1,000 role bindings" }
    SharedConfigs {
        level: 12, rules: proto_model::shared_config::APPLY_RULES, text: "Pods that read a ConfigMap or Secret of a dependency"
    }
}

impl Feature {
    /// Explains why a request that needs this feature is refused at a fleet level.
    #[must_use]
    pub fn unsupported_message(self, level: u32) -> String {
        format!(
            "not all hub replicas support {}: the fleet level is {level}, not {}; upgrade all replicas (see `drover hub \
             status`)",
            self.description(),
            self.level()
        )
    }
}

/// The text of `--version`, after the name of the program.
#[must_use]
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> =
        LazyLock::new(|| format!("{} (fleet level {LEVEL}, apply rules {APPLY_RULES})", env!("CARGO_PKG_VERSION")));
    &VERSION
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_ordered_and_ends_at_the_supported_versions() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.level()));
        // A release's level is opened before its first feature is added.
        let newest = Feature::ALL.last().map_or(0, |feature| feature.level());
        assert!((LEVEL - 1..=LEVEL).contains(&newest), "{newest}");
        let rules = Feature::ALL.iter().map(|feature| feature.apply_rules()).max();
        assert_eq!(rules, Some(APPLY_RULES));
    }
}
