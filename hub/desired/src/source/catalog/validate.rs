//! Validates the rules within one declaration that its types cannot express.

mod ansible;
mod apply_options;
mod enroll_grants;
mod extra_images;
mod from;
mod metric_gates;
mod overrides;
mod report;
mod revert;
mod variable_uses;

use std::collections::BTreeMap;

use globset::GlobBuilder;
use proto_model::bind::check_name;
use proto_model::health_check::Expression;
use proto_model::name;

use super::scalar::Scalar;
use super::spec::{
    BundleSpec, ClusterSpec, HealthCheckSpec, RolloutPolicySpec, SourceSpec, VariableSetSpec, Verify, Window,
};
use super::{Amount, CLUSTER_VERSION, Declared};
use crate::limits;
use crate::source::selector::Selector;
use crate::source::window;

/// A defect or note in a document. The caller adds the file name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) line: u32,
    pub(super) message: String,
    pub(super) severity: Severity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// The document is rejected.
    Defect,
    /// The document is still accepted.
    Note,
}

impl Finding {
    pub(super) fn defect(line: u32, message: impl Into<String>) -> Self {
        Self { line, message: message.into(), severity: Severity::Defect }
    }

    pub(super) fn is_defect(&self) -> bool {
        self.severity == Severity::Defect
    }
}

/// Collects findings about one declaration.
struct Findings<'a, S> {
    item: &'a Declared<S>,
    out: &'a mut Vec<Finding>,
}

impl<S> Findings<'_, S> {
    fn add(&mut self, path: &str, severity: Severity, message: impl Into<String>) {
        self.out.push(Finding { line: self.item.line_of(path), message: message.into(), severity });
    }

    fn defect(&mut self, path: &str, message: impl Into<String>) {
        self.add(path, Severity::Defect, message);
    }

    fn selector(&mut self, path: &str, selector: &Selector) {
        if let Err(error) = selector.check_without_facts() {
            self.defect(path, error);
        }
    }

    fn variables(&mut self, path: &str, variables: &BTreeMap<String, Scalar>) {
        self.at_most(path, variables.len(), limits::VARIABLES_PER_SET_MAX);
        for (name, value) in variables {
            self.variable_name(path, name);
            self.value(path, name, value);
        }
    }

    fn variable_name(&mut self, path: &str, name: &str) {
        if name == "cluster" || name.starts_with("cluster.") {
            self.defect(&format!("{path}.{name}"), "the variable `cluster` is built in and cannot be set");
        } else if let Err(rule) = check_name(name) {
            self.defect(&format!("{path}.{name}"), format!("variable name {name:?} {rule}"));
        }
    }

    fn value(&mut self, path: &str, name: &str, value: &Scalar) {
        if value.0.text().len() > limits::VARIABLE_BYTES_MAX {
            let max = limits::VARIABLE_BYTES_MAX;
            self.defect(&format!("{path}.{name}"), format!("the value of variable {name} is longer than {max} bytes"));
        }
    }

    /// Validates the health check at `path`.
    fn health_check(&mut self, path: &str, check: &HealthCheckSpec) {
        // Lines are recorded only down to a certain depth.
        let field_path = |field: &str| match format!("{path}.{field}") {
            deep if self.item.lines.contains_key(&deep) => deep,
            _ => path.to_owned(),
        };
        if check.api_version.is_empty() || check.api_version.matches('/').count() > 1 {
            self.defect(
                &field_path("apiVersion"),
                format!("invalid apiVersion {:?}; expected a value such as apps/v1", check.api_version),
            );
        }
        if check.kind.is_empty() {
            self.defect(&field_path("kind"), "the health check has no kind");
        }
        self.at_most(&field_path("names"), check.names.len(), limits::HEALTH_CHECK_NAMES_MAX);
        if let Some(empty) = check.names.iter().position(String::is_empty) {
            let message = "`names` has an empty entry; omit `names` to select all objects";
            self.defect(&field_path(&format!("names.{empty}")), message);
        }
        self.selector(&field_path("selector"), &check.selector);
        for (field, text) in [("healthy", Some(&check.healthy)), ("degraded", check.degraded.as_ref())] {
            if let Some(Err(error)) = text.map(|text| Expression::compile(text)) {
                self.defect(&field_path(field), format!("{field} {error}"));
            }
        }
    }

    fn api_versions(&mut self, path: &str, all: &[String]) {
        for (index, api_version) in all.iter().enumerate() {
            if api_version.is_empty()
                || api_version.split('/').count() > 3
                || api_version.contains(|c: char| c.is_whitespace() || c == ',')
            {
                let message =
                    format!("invalid API version {api_version:?}; expected group/version or group/version/Kind");
                self.defect(&format!("{path}.{index}"), message);
            }
        }
    }

    fn at_most(&mut self, path: &str, found: usize, max: usize) {
        if found > max {
            self.defect(path, format!("{path} has {found} entries; the limit is {max}"));
        }
    }

    fn windows(&mut self, path: &str, windows: &[Window]) {
        for (index, window) in windows.iter().enumerate() {
            if let Err(reason) = window::check(window) {
                self.defect(&format!("{path}.{index}"), reason);
            }
        }
    }
}

pub(super) fn cluster(item: &Declared<ClusterSpec>, out: &mut Vec<Finding>) {
    let mut findings = Findings { item, out };
    findings.variables("spec.variables", &item.spec.variables);
    findings.windows("spec.maintenance", &item.spec.maintenance);
    enroll_grants::check(&mut findings, &item.spec.may_enroll);
}

pub(super) fn variable_set(item: &Declared<VariableSetSpec>, out: &mut Vec<Finding>) {
    let mut findings = Findings { item, out };
    findings.selector("spec.selector", &item.spec.selector);
    findings.variables("spec.variables", &item.spec.variables);
    for (path, names) in [("spec.fromCluster", &item.spec.from_cluster), ("spec.fromSecret", &item.spec.from_secret)] {
        findings.at_most(path, names.len(), proto_model::profile::VARIABLES_MAX);
        names.iter().for_each(|name| findings.variable_name(path, name));
    }
    findings.variables("spec.examples", &item.spec.examples);
    for name in item.spec.examples.keys().filter(|name| !item.spec.from_cluster.contains(*name)) {
        let message = format!("{name:?} is not in fromCluster; add it there, or remove its example");
        findings.defect(&format!("spec.examples.{name}"), message);
    }
}

pub(super) fn health_check(item: &Declared<HealthCheckSpec>, out: &mut Vec<Finding>) {
    let mut findings = Findings { item, out };
    findings.health_check("spec", &item.spec);
}

pub(super) fn policy(item: &Declared<RolloutPolicySpec>, out: &mut Vec<Finding>) {
    let spec = &item.spec;
    let mut findings = Findings { item, out };
    findings.at_most("spec.waves", spec.waves.len(), limits::WAVES_PER_POLICY_MAX);
    let kinds = spec.guard.protected_kinds.iter().flatten();
    findings.at_most("spec.guard.protectedKinds", kinds.clone().count(), limits::PROTECTED_KINDS_MAX);
    for kind in kinds.filter(|kind| kind.len() > 253) {
        findings.defect(
            "spec.guard.protectedKinds",
            format!("protected kind {:?}… is longer than 253 bytes", kind.chars().take(40).collect::<String>()),
        );
    }
    if spec.deadline.secs == 0 {
        findings.defect("spec.deadline", "deadline must be longer than 0s, or every cluster fails immediately");
    }
    for (index, wave) in spec.waves.iter().enumerate() {
        let path = format!("spec.waves.{index}");
        if matches!(wave.take, Some(Amount::Count(0) | Amount::Percent(0))) {
            findings.defect(&format!("{path}.take"), "take: 0 selects no cluster; raise it or remove the wave");
        }
        findings.selector(&format!("{path}.selector"), &wave.selector);
        if let Err(message) = cover(wave) {
            findings.defect(&format!("{path}.cover"), message);
        }
        if wave.prepull_after_approval && !wave.prepull {
            let message = "prepullAfterApproval has no effect without prepull; add `prepull: true`";
            findings.defect(&format!("{path}.prepullAfterApproval"), message);
        }
        if let Some(Err(message)) = wave.approval.approvers().map(super::spec::Approvers::check) {
            findings.defect(&format!("{path}.approval"), message);
        }
        if let Some(super::spec::Windows::Own(windows)) = &wave.windows {
            findings.windows(&format!("{path}.windows"), windows);
        }
    }
    unreachable_waves(&spec.waves, &mut findings);
    metric_gates::check(spec, &mut findings);
    if let Err(message) = revert::check(spec) {
        findings.defect("spec.revertIfCutOff", message);
    }
}

/// A wave after one that takes all clusters is always empty, so whatever it sets applies to none.
fn unreachable_waves(waves: &[super::spec::Wave], findings: &mut Findings<'_, RolloutPolicySpec>) {
    let is_whole = |wave: &super::spec::Wave| wave.selector == Selector::default() && wave.take.is_none();
    let Some(last) = waves.iter().position(is_whole) else { return };
    for (index, wave) in waves.iter().enumerate().skip(last + 1) {
        let has_gate = wave.approval != super::spec::Approval::None || wave.windows.is_some();
        if has_gate || wave.soak_secs() > 0 || !wave.metrics.is_empty() || wave.group_by.is_some() || !is_whole(wave) {
            let (own, earlier) = (index + 1, last + 1);
            let message = format!(
                "wave {own} gates no cluster, because wave {earlier} takes all that are left; remove the dash that starts \
                 it, or give wave {earlier} a selector or `take`"
            );
            findings.defect(&format!("spec.waves.{index}"), message);
        }
    }
}

fn cover(wave: &super::spec::Wave) -> Result<(), String> {
    let Some(keys) = &wave.cover else { return Ok(()) };
    if wave.take.is_none() {
        return Err(
            "cover has no effect without take, because the wave has all matching clusters; add `take: 1`".into()
        );
    }
    if keys.len() > limits::COVER_LABELS_MAX {
        return Err(format!("cover has {} labels; list at most {}", keys.len(), limits::COVER_LABELS_MAX));
    }
    for key in keys {
        if keys.iter().filter(|other| *other == key).count() > 1 {
            return Err(format!("cover lists {key:?} twice; remove one"));
        }
        crate::source::selector::check_label(key, "")
            .map_err(|cause| format!("{cause}; list only keys, as in `cover: [hardware]`"))?;
        if proto_model::profile::is_fact(key) {
            return Err(format!(
                "a spoke chooses {key}, so it cannot choose canaries; give the clusters a label and cover that"
            ));
        }
    }
    Ok(())
}

pub(super) fn source(item: &Declared<SourceSpec>, out: &mut Vec<Finding>) {
    let spec = &item.spec;
    let mut findings = Findings { item, out };
    if let Err(message) = url(&spec.url) {
        findings.defect("spec.url", message);
    }
    if spec.reference.is_empty() || spec.reference.chars().any(|c| c.is_control() || c.is_whitespace()) {
        findings.defect("spec.ref", "ref must be a branch, a tag or a full commit id");
    }
    if spec.path.starts_with('/') || spec.path.split('/').any(|part| part == "..") {
        findings.defect("spec.path", format!("path {:?} is outside the repository", spec.path));
    }
    if let Some(name) = &spec.credentials
        && let Err(error) = name::check_label("credentials", name, 63)
    {
        findings.defect("spec.credentials", error.to_string());
    }
    if let Some(Err(error)) = spec.decryption_key.as_ref().map(|name| name::check_label("decryptionKey", name, 63)) {
        findings.defect("spec.decryptionKey", error.to_string());
    }
    let (min, max) = (limits::POLL_SECS_MIN, limits::POLL_SECS_MAX);
    if spec.poll.is_some_and(|poll| !(min..=max).contains(&poll.secs)) {
        findings.defect("spec.poll", format!("poll must be between {min}s and {max}s"));
    }
    if spec.verify == Verify::Required && spec.keys.is_empty() {
        findings.defect("spec.verify", "verify: required needs the signers' public keys; list them in keys");
    }
    findings.at_most("spec.keys", spec.keys.len(), limits::SIGNERS_PER_SOURCE_MAX);
    if let Some(limit) = &spec.may.clusters {
        findings.selector("spec.may.clusters", &limit.selector);
    }
    if let Some(Err(message)) =
        spec.may.service_account.as_ref().map(|text| super::service_account(text, Some("default")))
    {
        findings.defect("spec.may.serviceAccount", message);
    }
    if let Some(names) = &spec.may.rollouts {
        findings.at_most("spec.may.rollouts", names.len(), limits::PERMITTED_POLICIES_MAX);
        if names.is_empty() {
            findings.defect("spec.may.rollouts", "rollouts is empty; list RolloutPolicies, or remove the field");
        }
    }
    let globs = spec.may.namespaces.iter().flatten();
    findings.at_most("spec.may.namespaces", globs.clone().count(), limits::GLOBS_PER_SOURCE_MAX);
    for (index, glob) in globs.enumerate() {
        if super::permissions::matcher(glob).is_none() {
            findings.defect(&format!("spec.may.namespaces.{index}"), format!("{glob:?} is not a valid glob pattern"));
        }
    }
    findings.at_most("spec.may.namespacedKinds", spec.may.namespaced_kinds.len(), limits::GLOBS_PER_SOURCE_MAX);
    findings.at_most("spec.may.credentials", spec.may.credentials.len(), limits::CREDENTIALS_PER_SOURCE_MAX);
    for name in &spec.may.credentials {
        if let Err(error) = name::check_label("credentials", name, 63) {
            findings.defect("spec.may.credentials", error.to_string());
        }
    }
}

/// Validates a repository URL or path. Credentials in a URL would end up in logs, so HTTPS may have no user info and
/// SSH no password. For the same reason, the error never quotes the URL.
pub fn url(url: &str) -> Result<(), &'static str> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("ssh", url));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let user = authority.split_once('@').map(|(user, _)| user);
    let is_ssh = scheme.to_ascii_lowercase().contains("ssh");
    if url.is_empty() || url.chars().any(|c| c.is_control() || c.is_whitespace()) {
        Err("url must have the form https://HOST/PATH or ssh://USER@HOST/PATH")
    } else if url.len() > limits::URL_BYTES_MAX {
        Err("url is too long")
    } else if user.is_some_and(|user| !is_ssh || user.contains(':')) {
        Err("url contains credentials, which would leak through Git and logs; remove the part before the @, use \
             named credentials instead, and rotate the token or password")
    } else {
        Ok(())
    }
}

pub(super) fn bundle(item: &Declared<BundleSpec>, out: &mut Vec<Finding>) {
    let mut findings = Findings { item, out };
    bundle_fields(item, &mut findings);
    variables(item, &mut findings);
    variable_uses::check(&item.spec, &mut findings);
    render(item, &mut findings);
    from::check(&item.spec, &mut findings);
    apply_options::check(item, &mut findings);
    extra_images::check(&item.spec, &mut findings);
    report::check(&item.spec.report, &mut findings);
    ansible::check(item, &mut findings);
    ansible::check_site_dependencies(item, &mut findings);
}

fn bundle_fields(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    if let Some(Err(error)) = item.spec.application.as_ref().map(|name| name::check_label("application", name, 63)) {
        findings.defect("spec.application", error.to_string());
    }
    let spec = &item.spec;
    if let Some(namespace) = &spec.namespace
        && let Err(error) = name::check_label("namespace", namespace, 63)
    {
        findings.defect("spec.namespace", error.to_string());
    }
    for (field, globs) in [("include", &spec.include), ("exclude", &spec.exclude)] {
        for (index, glob) in globs.iter().enumerate() {
            if let Err(error) = GlobBuilder::new(glob).literal_separator(true).build() {
                findings.defect(&format!("spec.{field}.{index}"), format!("invalid glob pattern: {}", error.kind()));
            }
        }
    }
    let checks = spec.health.iter().flat_map(|health| &health.checks);
    findings.at_most("spec.health.checks", checks.clone().count(), limits::HEALTH_CHECKS_PER_BUNDLE_MAX);
    for (index, check) in checks.enumerate() {
        findings.health_check(&format!("spec.health.checks.{index}"), check);
    }
    findings.at_most("spec.targets", spec.targets.len(), limits::TARGETS_PER_BUNDLE_MAX);
    findings.at_most("spec.overrides", spec.overrides.len(), limits::TARGETS_PER_BUNDLE_MAX);
    for (index, target) in spec.targets.iter().enumerate() {
        findings.selector(&format!("spec.targets.{index}"), &target.selector);
    }
    overrides::check(spec, findings);
    for (index, dependency) in spec.depends_on.iter().enumerate() {
        let path = format!("spec.dependsOn.{index}");
        let qualified_name = super::full_name("x", &dependency.bundle);
        if let Err(error) = name::check_full_bundle(&qualified_name) {
            findings.defect(&path, error.to_string());
        } else if dependency.bundle == item.name {
            findings.defect(&path, "a bundle cannot depend on itself");
        }
        if let Some(selector) = &dependency.selector {
            findings.selector(&path, selector);
            if dependency.same_label.is_some() {
                findings
                    .defect(&path, "a dependency with sameLabel applies to every site that has it; remove selector");
            }
        }
    }
}

fn variables(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    let spec = &item.spec;
    findings.at_most("spec.variables", spec.variables.len(), limits::VARIABLES_PER_BUNDLE_MAX);
    for (name, variable) in &spec.variables {
        if name == "cluster" {
            if variable.default.is_some() {
                findings
                    .defect("spec.variables.cluster", "the variable `cluster` is built in and cannot have a default");
            }
            continue;
        }
        findings.variable_name("spec.variables", name);
        if let Some(default) = &variable.default {
            findings.value("spec.variables", name, default);
        }
    }
    for (index, override_spec) in spec.overrides.iter().enumerate() {
        let path = format!("spec.overrides.{index}");
        for (name, value) in &override_spec.variables {
            findings.value(&path, name, value);
            if !spec.variables.contains_key(name) {
                let known: Vec<&str> = spec.variables.keys().map(String::as_str).collect();
                let message = crate::source::yaml::unknown("variable", name, &known);
                let message = format!("the override sets a variable that is not in the bundle's variables: {message}");
                findings.defect(&path, message);
            }
        }
    }
}

fn render(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    let Some(render) = &item.spec.render else { return };
    let engines = [
        ("spec.render.manifests", render.manifests.is_some()),
        ("spec.render.helm", render.helm.is_some()),
        ("spec.render.kustomize", render.kustomize.is_some()),
    ];
    if let [_, (second, _), ..] = engines.into_iter().filter(|(_, set)| *set).collect::<Vec<_>>().as_slice() {
        findings.defect(second, "set only one of manifests, helm and kustomize; use a second bundle for the other");
    }
    if let Some(version) = &render.kube_version
        && version != CLUSTER_VERSION
        && !is_kube_version(version)
    {
        findings.defect(
            "spec.render.kubeVersion",
            format!("invalid kubeVersion {version:?}; expected cluster, 1.33 or 1.33.1"),
        );
    }
    for error in render.chart_credentials.values().filter_map(|name| name::check_label("credentials", name, 63).err()) {
        findings.defect("spec.render.chartCredentials", error.to_string());
    }
    findings.api_versions("spec.render.apiVersions", &render.api_versions);
    if let Some(name) = render.helm.as_ref().and_then(|helm| helm.release_name.as_ref())
        && let Err(error) = name::check_label("releaseName", name, 53)
    {
        findings.defect("spec.render.helm.releaseName", error.to_string());
    }
    if let Some(name) = render.helm.as_ref().and_then(|helm| helm.credentials.as_ref())
        && let Err(error) = name::check_label("credentials", name, 63)
    {
        findings.defect("spec.render.helm.credentials", error.to_string());
    }
}

fn is_kube_version(text: &str) -> bool {
    let parts: Vec<&str> = text.trim_start_matches('v').split('.').collect();
    let is_number = |part: &&str| !part.is_empty() && part.len() <= 4 && part.bytes().all(|byte| byte.is_ascii_digit());
    matches!(parts.len(), 2 | 3) && parts.iter().all(is_number)
}
