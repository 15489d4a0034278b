//! Reads the hook annotations of Helm, Argo CD and Drover. The hub and the spoke share this reading.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::object;

/// `pre` or `post`. The hub also sets it on Helm and Argo CD hooks, for spokes that read nothing else.
pub const HOOK: &str = "drover.dev/hook";
/// Helm's list of events.
pub const HELM_HOOK: &str = "helm.sh/hook";
/// Orders Helm hooks within one phase.
pub const HELM_WEIGHT: &str = "helm.sh/hook-weight";
/// Argo CD's list of events.
pub const ARGO_HOOK: &str = "argocd.argoproj.io/hook";
/// On the pod template of a hook Job: a digest of the rendering that it runs for.
pub const CONTENT: &str = "drover.dev/content";
/// Set by the spoke on a hook: the run that created the object.
pub const RUN: &str = "drover.dev/hook-run";
/// The apply rules that delete and rollback hooks need. An older spoke would apply them as ordinary objects.
pub const DELETE_HOOK_RULES: u32 = 2;

/// An operation that hooks run for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    /// The first deployment to a cluster.
    Install,
    /// A later change.
    Upgrade,
    /// A return to an earlier release. Only Helm has separate hooks for it.
    Rollback,
    /// The removal of the bundle.
    Delete,
}

/// Whether a hook runs before an event, after it, both or not at all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// Before the bundle's other objects change.
    pub pre: bool,
    /// After they are Healthy, or deleted.
    pub post: bool,
}

/// The annotation that makes an object a hook. As in Argo CD, its annotation takes precedence over Helm's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook<'a> {
    /// The value of [`HELM_HOOK`].
    Helm(&'a str),
    /// The value of [`ARGO_HOOK`].
    Argo(&'a str),
    /// The value of [`HOOK`].
    Own(&'a str),
}

impl<'a> Hook<'a> {
    /// Reads a rendered object; `None` if it is not a hook.
    #[must_use]
    pub fn of(manifest: &'a Json) -> Option<Self> {
        let annotation = |name| object::annotation(manifest, name);
        let foreign = annotation(ARGO_HOOK).map(Self::Argo).or_else(|| annotation(HELM_HOOK).map(Self::Helm));
        match annotation(HOOK) {
            // The hub did not derive this value, so the author set it to override the other annotation.
            Some(own) if foreign.and_then(Self::derived_phase) != Some(own) => Some(Self::Own(own)),
            _ => foreign,
        }
    }

    /// The value of [`HOOK`] that the hub derives: the first phase of an install, or else of an upgrade.
    #[must_use]
    pub fn derived_phase(self) -> Option<&'static str> {
        let phase = |timing: Timing| timing.pre.then_some("pre").or(timing.post.then_some("post"));
        phase(self.timing(Event::Install)).or_else(|| phase(self.timing(Event::Upgrade)))
    }

    /// When it runs for an event.
    #[must_use]
    pub fn timing(self, event: Event) -> Timing {
        let (pre, post) = match (self, event) {
            (Self::Helm(_), Event::Install) => {
                (self.has("pre-install") || self.has("crd-install"), self.has("post-install"))
            }
            (Self::Helm(_), Event::Upgrade) => (self.has("pre-upgrade"), self.has("post-upgrade")),
            (Self::Helm(_), Event::Rollback) => (self.has("pre-rollback"), self.has("post-rollback")),
            (Self::Helm(_), Event::Delete) => (self.has("pre-delete"), self.has("post-delete")),
            (Self::Argo(_), Event::Delete) => (self.has("PreDelete"), self.has("PostDelete")),
            (Self::Argo(_), _) => (self.has("PreSync"), self.has("PostSync")),
            (Self::Own(_), Event::Delete) => (false, false),
            (Self::Own(_), _) => (self.has("pre"), self.has("post")),
        };
        Timing { pre, post }
    }

    /// Whether it runs when the bundle is removed.
    #[must_use]
    pub fn runs_on_delete(self) -> bool {
        self.timing(Event::Delete) != Timing::default()
    }

    /// Whether it runs only for a removal or a rollback, and so is no part of a release's content.
    #[must_use]
    pub fn is_dormant(self) -> bool {
        let runs_later = self.runs_on_delete() || self.timing(Event::Rollback) != Timing::default();
        runs_later && self.derived_phase().is_none() && !self.has("Sync")
    }

    fn has(self, event: &str) -> bool {
        let (Self::Helm(events) | Self::Argo(events) | Self::Own(events)) = self;
        events.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(event))
    }
}
