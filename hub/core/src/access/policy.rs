//! The whole access policy: the role and scope that each action needs.

use super::rights::{Principal, Rights};
use super::scope::Visible;
use super::{Role, Subject};
use crate::state::Fleet;

/// The operation that a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// Describe the caller, open a session for it, or use reflection.
    Identify,
    /// Read status. The answer must be limited to the caller's scope.
    Read,
    /// Read what no scope can filter: join tokens and the raw audit log.
    ReadFleet,
    /// Ask for a log, before its names are resolved. The log itself needs [`Self::ReadLog`].
    ReadAnyLog,
    /// Read a deployment's logs, which may hold secrets.
    ReadLog {
        cluster: &'a str,
        bundle: &'a str,
    },
    /// Dry-run unmerged objects. The call must be limited to where the caller is a planner.
    Plan,
    /// Control a bundle's rollout, or approve its deletions.
    Steer {
        bundle: &'a str,
    },
    ResumeRollout {
        bundle: &'a str,
    },
    RollBack {
        bundle: &'a str,
        release: &'a str,
    },
    /// Start or end a suspension; without a bundle, of the whole cluster.
    Suspend {
        cluster: &'a str,
        bundle: Option<&'a str>,
    },
    /// Start or end suspensions by label. [`super::SuspensionQuery`] limits them to the caller's scope.
    SuspendSelected,
    /// Start or end a freeze. It delays the later waves of all sources, so no scope covers it.
    Freeze,
    /// Fetch a source before its next poll.
    RefreshSource {
        source: &'a str,
    },
    /// Remove, replace or revoke a cluster.
    ManageCluster {
        cluster: &'a str,
    },
    /// Approve rewritten history of a source other than the root source.
    ManageSource {
        source: &'a str,
    },
    /// Manage replicas, backups, join tokens, credentials or the root source. Each can lead to any other permission.
    ManageHub,
}

/// The message of each variant is meant for the caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("{0}")]
    Unauthenticated(String),
    #[error("{0}")]
    Forbidden(String),
    /// The target does not exist, or is outside the caller's scope.
    #[error("{0}")]
    NotFound(String),
}

/// Returns the caller's rights if its credential is valid and the action is allowed.
pub fn authorize(
    fleet: &Fleet,
    principal: &Principal,
    action: Action<'_>,
    now_unix_millis: u64,
) -> Result<Rights, Denial> {
    let (subject, rights) = (&principal.subject, Rights::of(fleet.access(), principal, now_unix_millis)?);
    let Some(role) = action.role() else { return Ok(rights) };
    if rights.highest_role() < Some(role) {
        return Err(missing_role(subject, rights.highest_role(), role));
    }
    let Some(scope) = rights.scope(role).filter(|_| action != Action::Read) else { return Ok(rights) };
    if let Some(readable) = rights.scope(Role::Viewer) {
        action.check_visible(fleet, &readable.evaluate(fleet))?;
    }
    match action.uncovered(fleet, &scope.evaluate(fleet)) {
        None => Ok(rights),
        Some(needed) => Err(Denial::Forbidden(format!(
            "{subject} needs the role {role} for {needed}; `drover whoami` shows the current scope"
        ))),
    }
}

fn missing_role(subject: &Subject, highest: Option<Role>, needed: Role) -> Denial {
    Denial::Forbidden(match highest {
        None => format!("{subject} has no role; ask an admin for a RoleBinding in the root source"),
        Some(Role::Viewer) => format!("{subject} has the read-only role viewer; this command requires {needed}"),
        Some(role) => format!("{subject} has the role {role}; this command requires {needed}"),
    })
}

impl Action<'_> {
    fn role(self) -> Option<Role> {
        match self {
            Self::Identify => None,
            Self::Read | Self::ReadFleet => Some(Role::Viewer),
            Self::Plan => Some(Role::Planner),
            Self::ReadAnyLog | Self::ReadLog { .. } => Some(Role::Operator),
            Self::Steer { .. } | Self::ResumeRollout { .. } | Self::RollBack { .. } | Self::Suspend { .. } => {
                Some(Role::Operator)
            }
            Self::Freeze | Self::SuspendSelected | Self::RefreshSource { .. } => Some(Role::Operator),
            Self::ManageCluster { .. } | Self::ManageSource { .. } | Self::ManageHub => Some(Role::Admin),
        }
    }

    /// Whether the action changes the hub or can hand out secrets.
    #[must_use]
    pub fn is_privileged(self) -> bool {
        self.role() > Some(Role::Viewer)
    }

    /// Checks that the caller may know of the target.
    fn check_visible(self, fleet: &Fleet, visible: &Visible) -> Result<(), Denial> {
        let check = |is_visible: bool, noun: &str, name: &str| {
            let name: String = name.chars().take(200).collect();
            let message = || format!("{noun} {name:?} not found; list {noun}s with `drover get {noun}s`");
            if is_visible { Ok(()) } else { Err(Denial::NotFound(message())) }
        };
        let cluster = |name| check(visible.has_cluster(fleet, name), "cluster", name);
        match self {
            Self::Identify
            | Self::Read
            | Self::ReadFleet
            | Self::ManageHub
            | Self::Freeze
            | Self::ReadAnyLog
            | Self::Plan
            | Self::SuspendSelected => Ok(()),
            Self::Steer { bundle } | Self::ResumeRollout { bundle } | Self::RollBack { bundle, .. } => {
                check(visible.has_bundle(fleet, bundle), "bundle", bundle)
            }
            Self::Suspend { cluster: name, bundle: Some(bundle) } | Self::ReadLog { cluster: name, bundle } => {
                cluster(name)?;
                // A suspension can outlive its bundle.
                let is_known =
                    visible.has_bundle(fleet, bundle) || fleet.holds().suspensions_of(name).contains_key(bundle);
                check(is_known && visible.has_deployment(fleet, name, bundle), "bundle", bundle)
            }
            Self::Suspend { cluster: name, bundle: None } | Self::ManageCluster { cluster: name } => cluster(name),
            Self::ManageSource { source } | Self::RefreshSource { source } => {
                check(visible.has_source(source), "source", source)
            }
        }
    }

    /// Names the scope that the action needs; `None` if `granted` covers it.
    fn uncovered(self, fleet: &Fleet, granted: &Visible) -> Option<String> {
        let unless = |is_covered: bool, needed: String| (!is_covered).then_some(needed);
        let rollout =
            |bundle, release| unless(granted.has_rollout(fleet, bundle, release), format!("all clusters of {bundle}"));

        match self {
            Self::Identify | Self::Read | Self::ReadAnyLog | Self::Plan | Self::SuspendSelected => None,
            Self::RefreshSource { source } => unless(granted.has_source(source), format!("source {source}")),
            Self::Freeze | Self::ReadFleet | Self::ManageHub => Some("the whole fleet".into()),
            // That overrides the "hub impaired" check for the rollouts of all bundles.
            Self::ResumeRollout { bundle } if fleet.is_running(bundle) => {
                Some("the whole fleet to resume a rollout that is already running".into())
            }
            Self::Steer { bundle } | Self::ResumeRollout { bundle } => rollout(bundle, None),
            Self::RollBack { bundle, release } => rollout(bundle, Some(release)),
            Self::Suspend { cluster, bundle: Some(bundle) } | Self::ReadLog { cluster, bundle } => {
                unless(granted.has_deployment(fleet, cluster, bundle), format!("{bundle} in cluster {cluster}"))
            }
            Self::Suspend { cluster, bundle: None } | Self::ManageCluster { cluster } => {
                let number = fleet.clusters().get(cluster).map(|known| known.number);
                let is_covered = number.is_some_and(|number| granted.whole_clusters().contains(number));
                unless(is_covered, format!("all sources in cluster {cluster}"))
            }
            Self::ManageSource { source } => {
                unless(granted.has_whole_source(source), format!("source {source} in all clusters"))
            }
        }
    }
}
