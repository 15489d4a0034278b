//! The table of features that older spokes lack, and the versions of this release.
//!
//! *Apply rules* version what spokes do with a variant. The number is stored, so a released row never changes.

use std::sync::LazyLock;

use proto_model::variant::APPLY_RULES;

/// The fleet level, which names the format of a hub's state. Replicas of two levels do not work together.
pub const LEVEL: u32 = 13;

macro_rules! features {
    ($($name:ident { rules: $rules:expr, text: $text:literal })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature { $(#[doc = $text] $name),+ }

        impl Feature {
            /// Ordered by their apply rules.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// The apply rules that a spoke needs for a variant that uses it.
            #[must_use]
            pub const fn apply_rules(self) -> u32 {
                match self { $(Self::$name => $rules),+ }
            }

            /// Its name in the upgrade guide.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self { $(Self::$name => $text),+ }
            }
        }
    };
}

features! {
    DeleteHooks { rules: proto_model::hook::DELETE_HOOK_RULES, text: "delete hooks" }
    MigrationOptions { rules: 2, text: "`drift: strict`, `takeOverHelmRelease`, `variableSyntax`" }
    AgeRecipients { rules: proto_model::encrypted::APPLY_RULES, text: "encrypted Secrets" }
    DecryptedValues { rules: proto_model::decrypted::APPLY_RULES, text: "values that the hub decrypts" }
    Hosts { rules: proto_model::ansible::APPLY_RULES, text: "host spokes and Ansible bundles" }
    Preflight { rules: 4, text: "`preflight`" }
    PodOptions { rules: 5, text: "Pods that read a plain ConfigMap or Secret of their bundle; `replaceStuckPods`" }
    SuppliedVariables { rules: proto_model::supplied::APPLY_RULES, text: "variables from a cluster's ConfigMap or Secret" }
    UpgradePaths { rules: proto_model::upgrade_path::APPLY_RULES, text: "`drover.dev/upgrade-path`" }
    MergeKeys { rules: 5, text: "YAML merge keys in `encryptedVars`" }
    Prepull { rules: proto_model::prepull::APPLY_RULES, text: "`prepull`, `extraImages`" }
    CutOffReverts { rules: proto_model::revert::APPLY_RULES, text: "`revertIfCutOff`" }
    Verdicts { rules: proto_model::verdict::APPLY_RULES, text: "verdicts, rollbacks that keep protected objects, and `rollbackHooks`" }
    Envsubst { rules: proto_model::verdict::APPLY_RULES, text: "`variableSyntax: envsubst`" }
    Restores { rules: proto_model::verdict::APPLY_RULES, text: "finding the objects that a cluster's backup brought back" }
    DriftOnly { rules: 7, text: "`ignore` with `driftOnly`" }
    Applications { rules: proto_model::verdict::APPLICATION_RULES, text: "verdicts and rollbacks across `dependsOn`, `watch` and `pauseAfterHooks`" }
    PostHooks { rules: proto_model::variant::POST_HOOKS_RULES, text: "`postHooks`" }
    KeptFields { rules: proto_model::crd::KEPT_FIELDS_RULES, text: "rollbacks that leave the fields of a CRD" }
    SharedConfigs { rules: proto_model::shared_config::APPLY_RULES, text: "Pods that read a ConfigMap or Secret of a dependency" }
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
    fn table_is_ordered_and_ends_at_the_supported_rules() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.apply_rules()));
        assert_eq!(Feature::ALL.last().map(|feature| feature.apply_rules()), Some(APPLY_RULES));
    }
}
