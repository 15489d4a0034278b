//! Converts a bundle's declaration into the settings that the spoke applies it with.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Settings;
use proto_model::bind::CLUSTER;
use proto_model::variant::{Adopt, Binds, Dependency, Drift, Ignore, OnRemoval, Until};

use super::meta::VariantMeta;
use crate::feature::Feature;
use crate::source::catalog::spec::{self, BundleSpec};
use crate::source::catalog::{Declared, full_name, service_account};

fn syntax(spec: &BundleSpec) -> Binds {
    let dollars = spec.variable_syntax == Some(spec::VariableSyntax::Envsubst);
    let flux = dollars || spec.variable_syntax == Some(spec::VariableSyntax::Flux);
    Binds { identity: false, flux, dollars }
}

/// The variables that Helm values can use.
pub(super) fn listed_variables(spec: &BundleSpec) -> BTreeMap<String, Binds> {
    let syntax = syntax(spec);
    let mut binds: BTreeMap<String, Binds> = spec
        .variables
        .iter()
        .map(|(name, entry)| (name.clone(), Binds { identity: entry.identity, ..syntax }))
        .collect();
    if syntax.flux {
        // Defaults and escapes apply even if no variable is listed, so one entry must carry the syntax.
        binds.entry(CLUSTER.into()).or_insert(syntax);
    }
    binds
}

/// The variables of the rendered objects. If all are for values only, not even defaults and escapes apply there.
fn output_variables(spec: &BundleSpec) -> BTreeMap<String, Binds> {
    let binds_output = spec.variables.is_empty() || spec.variables.values().any(|entry| !entry.values_only);
    let mut binds = listed_variables(spec);
    binds.retain(|name, _| spec.variables.get(name).map_or(binds_output, |entry| !entry.values_only));
    binds
}

/// Health checks, the apply rules that the objects need and the [`LateSettings`] are added after rendering.
pub(super) fn settings(item: &Declared<BundleSpec>, may: Option<&spec::May>) -> Settings {
    let spec = &item.spec;
    let Binds { flux, dollars, .. } = syntax(spec);
    let binds = output_variables(spec);
    let depends_on = spec.depends_on.iter().filter(|on| on.same_label.is_none());
    let depends_on = depends_on.map(|on| Dependency { bundle: full_name(&item.source, &on.bundle), until: on.until });
    let needs_rules_2 = flux || spec.drift == Drift::Strict || spec.take_over_helm_release.is_some();
    let feature = dollars.then_some(Feature::Envsubst).or(needs_rules_2.then_some(Feature::MigrationOptions));
    let feature = spec.ignore.iter().any(|rule| rule.drift_only).then_some(Feature::DriftOnly).or(feature);
    Settings {
        ansible: super::ansible::playbooks(item),
        namespace: spec.namespace.clone(),
        binds,
        depends_on: depends_on.collect(),
        drift: spec.drift,
        ignore: spec.ignore.iter().map(ignore).collect(),
        adopt: match spec.adopt {
            spec::Adopt::Always => Adopt::Always,
            spec::Adopt::IfNoDiff => Adopt::IfNoDiff,
            spec::Adopt::Never => Adopt::Never,
        },
        on_removal: match spec.on_removal {
            spec::OnRemoval::Delete => OnRemoval::Delete,
            spec::OnRemoval::Orphan => OnRemoval::Orphan,
        },
        // An invalid service account is a defect, so such a bundle never gets here.
        service_account: may
            .and_then(|may| may.required_account(spec))
            .or(spec.service_account.as_deref())
            .and_then(|text| service_account(text, spec.namespace.as_deref()).ok()),
        replaces: spec.replaces.iter().map(|old| full_name(&item.source, old)).collect(),
        keeps_pods: spec.restart_on_change == spec::RestartOnChange::Never,
        helm_release: spec.take_over_helm_release.clone(),
        apply_rules: feature.map_or(0, Feature::apply_rules),
        ..Settings::default()
    }
}

/// Settings that need a newer spoke. A variant gets those for Pods only if it has objects that they apply to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LateSettings {
    skips_preflight: bool,
    restarts_on_any_change: bool,
    replaces_stuck_pods: bool,
    extra_images: Vec<String>,
    runs_post_hooks_after_apply: bool,
}

impl LateSettings {
    pub(super) fn of(spec: &BundleSpec, meta: &VariantMeta) -> Self {
        let has = |group: &str, kinds: &[&str]| {
            meta.objects.iter().any(|object| kinds.iter().any(|kind| object.identity.kind.is(group, kind)))
        };
        Self {
            skips_preflight: spec.preflight == Some(false),
            restarts_on_any_change: match spec.restart_on_change {
                spec::RestartOnChange::Never => false,
                spec::RestartOnChange::Always => meta.reads_plain_config(),
                // The same restarts. Variants that are deployed have the setting in more cases, and must keep their digests.
                spec::RestartOnChange::All => {
                    has("", &["ConfigMap", "Secret"]) && has("apps", &["Deployment", "StatefulSet", "DaemonSet"])
                }
            },
            replaces_stuck_pods: spec.replace_stuck_pods == Some(true) && has("apps", &["StatefulSet"]),
            extra_images: spec.extra_images.clone(),
            runs_post_hooks_after_apply: spec.post_hooks == Some(spec::PostHooks::AfterApply),
        }
    }

    pub(super) fn add_to(self, settings: &mut Settings) {
        if self.skips_preflight {
            settings.skip_preflight();
        }
        if self.restarts_on_any_change {
            settings.restart_on_any_change();
        }
        if self.replaces_stuck_pods {
            settings.replace_stuck_pods();
        }
        if self.runs_post_hooks_after_apply {
            settings.run_post_hooks_after_apply();
        }
        if !self.extra_images.is_empty() {
            settings.extra_images = self.extra_images;
            settings.apply_rules = settings.apply_rules.max(Feature::Prepull.apply_rules());
        }
    }
}

/// Settings that a variant needs only together with some clusters' variables.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SpokeNeeds {
    /// Whether a value is in the cluster's Secret.
    pub(super) binds_secrets: bool,
    /// The dependencies whose ConfigMaps or Secrets the Pods read.
    pub(super) reads_from: BTreeSet<String>,
}

impl SpokeNeeds {
    pub(super) fn add_to(&self, settings: &mut Settings) {
        if self.binds_secrets {
            settings.apply_rules = settings.apply_rules.max(Feature::SuppliedVariables.apply_rules());
        }
        for bundle in &self.reads_from {
            // Pods that restart before the dependency is updated would keep the old values.
            settings.depends_on.retain(|dependency| dependency.bundle != *bundle);
            settings.depends_on.push(Dependency { bundle: bundle.clone(), until: Until::Current });
            settings.apply_rules = settings.apply_rules.max(Feature::SharedConfigs.apply_rules());
        }
    }
}

fn ignore(entry: &spec::Ignore) -> Ignore {
    let target = &entry.target;
    Ignore {
        group: target.group.clone(),
        kind: target.kind.clone(),
        namespace: target.namespace.clone(),
        name: target.name.clone(),
        labels: target.label_selector.iter().flat_map(|selector| selector.rules()).collect(),
        fields: entry.fields.clone(),
        drift_only: entry.drift_only,
    }
}
