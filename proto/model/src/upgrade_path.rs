//! Parses `drover.dev/upgrade-path`, which lists the versions that a late cluster passes on its way to an object's own.

use serde_json::Value as Json;

use crate::object;

pub const ANNOTATION: &str = "drover.dev/upgrade-path";
/// An older spoke would ignore the annotation and skip versions.
pub const APPLY_RULES: u32 = 5;

/// A version such as `v1.34.2+k3s1` or `1.34`. Its suffix has no order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version<'a> {
    pub text: &'a str,
    /// The major and the minor number.
    pub minor: (u32, u32),
    patch: Option<u32>,
}

impl<'a> Version<'a> {
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let numbers = text.strip_prefix('v').unwrap_or(text).split(['+', '-']).next()?.split('.');
        let numbers: Vec<u32> = numbers.map(|number| number.parse().ok()).collect::<Option<_>>()?;
        ((2..=3).contains(&numbers.len()) && !text.contains(char::is_whitespace)).then(|| Self {
            text,
            minor: (numbers[0], numbers[1]),
            patch: numbers.get(2).copied(),
        })
    }

    #[must_use]
    pub fn at(object: &'a Json, pointer: &str) -> Option<Self> {
        Self::parse(object.pointer(pointer)?.as_str()?)
    }

    /// A version without a patch number stands for all of its patches.
    #[must_use]
    pub fn is_before(self, other: Version<'_>) -> bool {
        let has_older_patch = self.patch.zip(other.patch).is_some_and(|(own, other)| own < other);
        self.minor < other.minor || self.minor == other.minor && has_older_patch
    }
}

/// The kinds that ask for a cluster's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeKind {
    Plan,
    ClusterVersion,
    ControlPlane,
}

impl UpgradeKind {
    #[must_use]
    pub fn of(manifest: &Json) -> Option<Self> {
        match (manifest["apiVersion"].as_str()?.split_once('/')?.0, manifest["kind"].as_str()?) {
            ("upgrade.cattle.io", "Plan") => Some(Self::Plan),
            ("config.openshift.io", "ClusterVersion") => Some(Self::ClusterVersion),
            ("controlplane.cluster.x-k8s.io" | "infrastructure.cluster.x-k8s.io", kind)
                if kind.ends_with("ControlPlane") =>
            {
                Some(Self::ControlPlane)
            }
            _ => None,
        }
    }

    #[must_use]
    pub fn spec_pointer(self) -> &'static str {
        match self {
            Self::Plan | Self::ControlPlane => "/spec/version",
            Self::ClusterVersion => "/spec/desiredUpdate/version",
        }
    }

    #[must_use]
    pub fn status_pointer(self) -> &'static str {
        match self {
            Self::Plan => "/status/latestVersion",
            Self::ClusterVersion => "/status/desired/version",
            Self::ControlPlane => "/status/version",
        }
    }
}

#[derive(Debug)]
pub struct UpgradePath<'a> {
    pub kind: UpgradeKind,
    pub steps: Vec<Version<'a>>,
    pub target: Version<'a>,
}

impl<'a> UpgradePath<'a> {
    /// `None` without the annotation. An error quotes no value, because one may be secret.
    pub fn read(manifest: &'a Json) -> Result<Option<Self>, String> {
        let Some(list) = object::annotation(manifest, ANNOTATION) else { return Ok(None) };
        let invalid = |problem: &str| format!("annotation {ANNOTATION} {problem}");
        let kind = UpgradeKind::of(manifest)
            .ok_or_else(|| invalid("is for a Plan, a ClusterVersion or a Cluster API control plane; remove it"))?;
        let steps = list.split(',').map(str::trim).filter(|step| !step.is_empty()).map(Version::parse);
        let steps = steps.collect::<Option<Vec<_>>>().filter(|steps| steps.is_sorted_by(|a, b| a.minor < b.minor));
        let steps = steps.ok_or_else(|| {
            invalid("must list one version of each minor version, oldest first, as in `v1.32.9, v1.33.6`")
        })?;
        if manifest["spec"]["desiredUpdate"]["image"].as_str().is_some_and(|image| !image.is_empty()) {
            return Err(invalid("cannot change spec.desiredUpdate.image; remove one of them"));
        }
        let field = kind.spec_pointer();
        let target = Version::at(manifest, field)
            .ok_or_else(|| invalid(&format!("needs a version such as 1.34.2 in {field}")))?;
        Ok(Some(Self { kind, steps, target }))
    }

    /// Checks a manifest whose variables are not bound yet. The spoke checks versions that come from variables.
    pub fn check(manifest: &'a Json) -> Result<(), String> {
        let is_unbound = UpgradeKind::of(manifest).is_some_and(|kind| {
            let target = manifest.pointer(kind.spec_pointer()).and_then(Json::as_str);
            target.into_iter().chain(object::annotation(manifest, ANNOTATION)).any(|text| text.contains("${"))
        });
        if is_unbound { Ok(()) } else { Self::read(manifest).map(drop) }
    }
}
