//! A bundle's inventory: the ledger record of every object that the bundle owns in this cluster or is about to create.
//!
//! An object is added before its first apply, and removed once it is observed to be deleted or owned by someone else.
//! An object that is not in the inventory is never deleted.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::hook::Event;
use proto_model::stored::is_default;
use proto_model::variant::ServiceAccount;
use proto_model::{Digest, Identity, ObjectPolicy};
use serde::{Deserialize, Serialize};

use crate::ledger::UnreadableRecord;
use crate::ledger::trial::Provenance;

const VERSION: u32 = 1;
/// Adds `hooks`. Only bundles with hooks are written in it, so an older spoke can read all others.
const HOOKS_VERSION: u32 = 2;

/// The inventory entry of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tracked {
    /// API version at which it was last applied.
    pub version: String,
    /// `None` until it has been observed or applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// Digest of the fields that our field manager owned in the response to our last apply. Any later difference is
    /// drift.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed: Option<Digest>,
    /// Digest of the bound object that was last applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<Digest>,
    /// Its order annotation, so that it can be deleted in reverse order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub order: i32,
    /// For a finished Job that may be cleaned up: whether it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished: Option<bool>,
    /// Digest of the finished Job's bound manifest without owner marks, so that a new incarnation in those marks does
    /// not run it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_content: Option<Digest>,
    /// Whether this custom resource is still waiting for its controller to write a status.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_status: bool,
    /// Its policy at the last apply.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "wishes")]
    pub policy: ObjectPolicy,
    /// Its previous owner, until the first apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "former")]
    pub previous_owner: Option<PreviousOwner>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<Provenance>,
}

/// The previous owner of an object that is being adopted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PreviousOwner {
    /// Users and their tools, such as kubectl or Helm.
    People,
    /// Another bundle, by full name.
    Bundle(String),
}

/// The deletions already counted against a permit, so that objects found later cannot reuse it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PermitUsage {
    /// Digest of the entry that carried the permit.
    pub under: Digest,
    pub count: u64,
}

/// The stored state of a bundle's hooks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hooks {
    /// The current or last run.
    pub run: Option<HookRun>,
    /// The bound manifests of delete hooks that have yet to run. The ledger drops a bundle's content when it is removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on_delete: Vec<serde_json::Value>,
}

/// A bundle's durable state, apart from its assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Whether the bundle was Healthy here at least once.
    pub installed: bool,
    /// The variant whose apply was started last.
    pub variant: Option<Digest>,
    /// The service account to impersonate; `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
    /// The deletions under its current entry.
    pub spent: PermitUsage,
    /// The dependencies of the content whose objects may still be in the cluster, and which the ledger may no longer have.
    pub depended_on: BTreeSet<String>,
    pub hooks: Hooks,
    pub objects: BTreeMap<Identity, Tracked>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    version: u32,
    bundle: String,
    installed: bool,
    variant: Option<Digest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    account: Option<ServiceAccount>,
    #[serde(default, skip_serializing_if = "is_default")]
    spent: PermitUsage,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    depended_on: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    hooks: Hooks,
    objects: Vec<Line>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    identity: Identity,
    tracked: Tracked,
}

impl Inventory {
    #[must_use]
    pub fn key(bundle: &str) -> String {
        format!("inventory/{bundle}")
    }

    /// The bundle of a record's key; `None` for other records.
    #[must_use]
    pub fn bundle_of(key: &str) -> Option<&str> {
        key.strip_prefix("inventory/")
    }

    #[must_use]
    pub fn encode(&self, bundle: &str) -> Vec<u8> {
        let line =
            |(identity, tracked): (&Identity, &Tracked)| Line { identity: identity.clone(), tracked: tracked.clone() };
        let record = Record {
            version: if is_default(&self.hooks) { VERSION } else { HOOKS_VERSION },
            hooks: self.hooks.clone(),
            bundle: bundle.into(),
            installed: self.installed,
            variant: self.variant,
            account: self.account.clone(),
            spent: self.spent,
            depended_on: self.depended_on.clone(),
            objects: self.objects.iter().map(line).collect(),
        };
        // Serializing plain structs to memory cannot fail, and an empty record would not decode.
        serde_json::to_vec(&record).unwrap_or_default()
    }

    /// Fails if the record has a newer format, belongs to another bundle or is corrupt.
    pub fn decode(bytes: &[u8], bundle: &str) -> Result<Self, UnreadableRecord> {
        let unreadable = |reason: String| {
            UnreadableRecord::new(format!(
                "cannot read the inventory of bundle {bundle} ({reason}); run the spoke version that wrote it, \
                     or restore the ledger Secrets in namespace drover-system"
            ))
        };
        let record: Record = serde_json::from_slice(bytes).map_err(|error| unreadable(error.to_string()))?;
        if !(VERSION..=HOOKS_VERSION).contains(&record.version) || record.bundle != bundle {
            return Err(unreadable(format!("format version {}, bundle {}", record.version, record.bundle)));
        }
        let objects = record.objects.into_iter().map(|line| (line.identity, line.tracked));
        Ok(Self {
            installed: record.installed,
            variant: record.variant,
            account: record.account,
            spent: record.spent,
            depended_on: record.depended_on,
            hooks: record.hooks,
            objects: objects.collect(),
        })
    }
}

/// The progress of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// Post hooks are not due yet.
    Pre,
    /// Between pre-delete and post-delete hooks, while the bundle's objects are deleted.
    Deleting,
    /// The last phase.
    Post,
}

/// One execution of a bundle's hooks. It is stored in the inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredHookRun", into = "StoredHookRun")]
pub struct HookRun {
    /// Identifies the content that the hooks run for.
    pub content: String,
    /// `None` if a spoke without hook runs deployed the content. Its hooks are left unchanged until the content
    /// changes.
    pub event: Option<Event>,
    pub phase: Phase,
    /// The generation that started a rollback or the run after one. Unlike others, these can repeat an earlier run's content
    /// while that run's hooks still exist.
    pub attempt: Option<u64>,
    /// In a rollback, the upgrade hooks that are state go back. False for one that a spoke before 0.5.0 has started.
    pub restores_state: bool,
}

/// Has only the fields and events that 0.2.0 reads, because a rollback can bring that spoke back.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredHookRun {
    /// `CONTENT`, `CONTENT/ATTEMPT`, `CONTENT/ATTEMPT/rollback` or `CONTENT/ATTEMPT/rollback/state`.
    content: String,
    event: Option<Event>,
    phase: Phase,
}

impl From<HookRun> for StoredHookRun {
    fn from(HookRun { content, event, phase, attempt, restores_state }: HookRun) -> Self {
        let suffix = if restores_state { "/state" } else { "" };
        match (attempt, event) {
            (_, Some(Event::Rollback)) => Self {
                content: format!("{content}/{}/rollback{suffix}", attempt.unwrap_or(0)),
                event: Some(Event::Upgrade),
                phase,
            },
            (Some(attempt), _) => Self { content: format!("{content}/{attempt}"), event, phase },
            (None, _) => Self { content, event, phase },
        }
    }
}

impl From<StoredHookRun> for HookRun {
    fn from(stored: StoredHookRun) -> Self {
        let mut parts = stored.content.split('/');
        Self {
            content: parts.next().unwrap_or_default().to_owned(),
            attempt: parts.next().and_then(|attempt| attempt.parse().ok()),
            event: parts.next().map(|_| Event::Rollback).or(stored.event),
            restores_state: parts.next().is_some(),
            phase: stored.phase,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::GroupKind;

    use super::*;

    #[test]
    fn round_trip() {
        let identity =
            Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "shop".into(), name: "web".into() };
        let tracked = Tracked {
            version: "v1".into(),
            uid: Some("u".into()),
            managed: Some(Digest::of(b"m")),
            applied: Some(Digest::of(b"a")),
            order: -1,
            finished: Some(true),
            finished_content: Some(Digest([7; 32])),
            awaits_status: true,
            policy: ObjectPolicy { create_only: true, ..ObjectPolicy::default() },
            previous_owner: Some(PreviousOwner::Bundle("main/old".into())),
            provenance: Some(Provenance::Created(7)),
        };
        let inventory = Inventory {
            hooks: Hooks::default(),
            installed: true,
            variant: Some(Digest::of(b"v")),
            account: Some(ServiceAccount { namespace: "shop".into(), name: "deployer".into() }),
            spent: PermitUsage { under: Digest([9; 32]), count: 3 },
            depended_on: BTreeSet::from(["main/operator".to_owned()]),
            objects: BTreeMap::from([(identity, tracked)]),
        };
        let bytes = inventory.encode("main/web");
        assert_eq!(Inventory::decode(&bytes, "main/web").unwrap(), inventory);
        assert!(Inventory::decode(&bytes, "main/db").is_err());
        assert!(Inventory::decode(b"{}", "main/web").is_err());
        assert_eq!(Inventory::bundle_of(&Inventory::key("main/web")), Some("main/web"));
    }
}
