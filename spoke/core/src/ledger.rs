//! The ledger: the hub's assignments, stored in the cluster before the spoke acts on them. Its fence never moves backwards.
//!
//! It consists of a root record (`ledger`), [packs](pack) (`bundle/<name>/<short digest>`) and [inventories](inventory)
//! (`inventory/<name>`). The root is the commit point: packs are written before the root references them, and deleted after it
//! stops referencing them.

pub mod host_progress;
pub mod hosts;
pub mod inventory;
pub mod pack;
pub mod receipts;
pub mod release;
pub(crate) mod removed_fields;
pub mod suspension;
pub mod trial;

use std::collections::BTreeMap;

use proto_model::assign::{self, Entry};
use proto_model::delta::HeldEntry;
use proto_model::{Digest, Fence};
use serde::{Deserialize, Serialize};

use crate::ledger::pack::Content;
use crate::ledger::suspension::{CLUSTER, Origin, Suspension, Suspensions};
use crate::ledger::trial::Trial;

pub const ROOT_KEY: &str = "ledger";

const VERSION: u32 = 1;

/// A record that is corrupt or was written in a newer format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnreadableRecord(String);

impl UnreadableRecord {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }

    fn root(cause: impl std::fmt::Display) -> Self {
        Self(format!(
            "the ledger of this cluster cannot be read ({cause}); run the spoke version that \
             wrote it, or restore the records in namespace drover-system"
        ))
    }
}

/// The contents of the root record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    pub fence: Fence,
    /// The hub's MAC over the fence.
    pub fence_mac: Vec<u8>,
    pub session_token: Vec<u8>,
    /// The cluster in which the ledger was written; empty until the first session.
    pub cluster_uid: String,
    /// The entries in effect, by full bundle name. After a revert, they differ from [`Self::assigned`].
    pub entries: BTreeMap<String, Entry>,
    pub trials: BTreeMap<String, Trial>,
    /// Entries whose pack is missing or corrupt. They are not reconciled, but stay in the stored root so that one fence never
    /// stands for two different sets of entries. The hub may resend them under the same fence.
    pub lost: BTreeMap<String, Entry>,
    /// Created with `drover-spoke suspend`.
    pub suspensions: Suspensions,
    /// Created with `drover suspend`.
    pub hub_suspensions: Suspensions,
    /// Whether every object with our owner label is known to be in an inventory. After the ledger or an inventory is lost, this is
    /// false until the cluster has been scanned.
    pub has_complete_inventories: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Root {
    version: u32,
    fence: Fence,
    #[serde(with = "hex::serde")]
    fence_mac: Vec<u8>,
    #[serde(with = "hex::serde")]
    session_token: Vec<u8>,
    cluster_uid: String,
    entries: BTreeMap<String, Entry>,
    // Omitted when empty. Otherwise an older spoke rejects the unknown field instead of ignoring a suspension.
    #[serde(default, skip_serializing_if = "Suspensions::is_empty")]
    suspensions: Suspensions,
    #[serde(default, skip_serializing_if = "Suspensions::is_empty")]
    hub_suspensions: Suspensions,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_whole: bool,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    trials: BTreeMap<String, Trial>,
}

#[derive(Deserialize)]
struct Format {
    version: u32,
}

impl Ledger {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let root = Root {
            version: VERSION,
            fence: self.fence.clone(),
            fence_mac: self.fence_mac.clone(),
            session_token: self.session_token.clone(),
            cluster_uid: self.cluster_uid.clone(),
            entries: self.with_lost(self.entries.clone()),
            trials: self.trials.clone(),
            suspensions: self.suspensions.clone(),
            hub_suspensions: self.hub_suspensions.clone(),
            is_whole: self.has_complete_inventories,
        };
        // Serializing plain structs cannot fail, and an empty record would be rejected on load.
        serde_json::to_vec(&root).unwrap_or_default()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, UnreadableRecord> {
        let format: Format = serde_json::from_slice(bytes).map_err(UnreadableRecord::root)?;
        if format.version != VERSION {
            return Err(UnreadableRecord::root(format!("format {}", format.version)));
        }
        let root: Root = serde_json::from_slice(bytes).map_err(UnreadableRecord::root)?;
        Ok(Self {
            fence: root.fence,
            fence_mac: root.fence_mac,
            session_token: root.session_token,
            cluster_uid: root.cluster_uid,
            entries: root.entries,
            trials: root.trials,
            lost: BTreeMap::new(),
            suspensions: root.suspensions,
            hub_suspensions: root.hub_suspensions,
            has_complete_inventories: root.is_whole,
        })
    }

    /// Copies the fields that a change from the hub does not set.
    pub fn copy_local_state(&mut self, from: &Self) {
        self.session_token.clone_from(&from.session_token);
        self.cluster_uid.clone_from(&from.cluster_uid);
        self.suspensions.clone_from(&from.suspensions);
        self.hub_suspensions.clone_from(&from.hub_suspensions);
        self.has_complete_inventories = from.has_complete_inventories;
    }

    /// The digest of the assigned entries, excluding lost ones.
    #[must_use]
    pub fn root(&self) -> Digest {
        root(&self.assigned())
    }

    /// Moves entries without content to `lost`, so that the hub resends them.
    pub fn mark_lost(&mut self, has_content: impl Fn(&str, &Digest) -> bool) {
        let is_lost =
            |name: &String, entry: &mut Entry| variant(entry).is_some_and(|digest| !has_content(name, &digest));
        self.lost = self.entries.extract_if(.., is_lost).collect();
    }

    /// The digest of the entries including lost ones; `None` if none is lost.
    #[must_use]
    pub fn root_with_lost(&self) -> Option<Digest> {
        (!self.lost.is_empty()).then(|| root(&self.with_lost(self.assigned())))
    }

    fn with_lost(&self, entries: BTreeMap<String, Entry>) -> BTreeMap<String, Entry> {
        let lost = self.lost.iter().map(|(name, entry)| (name.clone(), entry.clone()));
        entries.into_iter().chain(lost).collect()
    }

    /// The digest and variant of each entry, from which the hub computes a delta.
    #[must_use]
    pub fn holding(&self) -> BTreeMap<String, HeldEntry> {
        let held = |entry: &Entry| HeldEntry { digest: entry.digest(), variant: variant(entry) };
        self.assigned().into_iter().map(|(name, entry)| (name, held(&entry))).collect()
    }

    /// The keys of all packs that the root references, including lost ones.
    pub fn pack_keys(&self) -> impl Iterator<Item = String> + '_ {
        self.packs().map(|(name, digest)| Content::key(name, &digest))
    }

    /// The bundle and variant of each of those packs.
    pub(crate) fn packs(&self) -> impl Iterator<Item = (&String, Digest)> {
        let running = self.entries.iter().chain(&self.lost).filter_map(|(name, entry)| Some((name, variant(entry)?)));
        let spare = self.trials.iter().filter_map(|(name, trial)| Some((name, trial.spare_variant()?)));
        running.chain(spare.filter(|(name, digest)| self.entries.get(*name).and_then(variant) != Some(*digest)))
    }

    /// Whether the bundle has an assignment, as opposed to a removal or no entry.
    pub(crate) fn is_assigned(&self, bundle: &str) -> bool {
        matches!(self.entries.get(bundle), Some(Entry::Run(_)))
    }

    pub(crate) fn is_suspended(&self, bundle: &str) -> bool {
        self.longest_suspension(bundle).is_some()
    }

    /// The suspension that ends last among all that cover the bundle.
    pub(crate) fn longest_suspension(&self, bundle: &str) -> Option<(Origin, &Suspension)> {
        let from = |origin| Some((origin, self.longest_suspension_from(origin, bundle)?));
        [Origin::Cluster, Origin::Hub].into_iter().filter_map(from).max_by_key(|(_, longest)| longest.until_unix_millis)
    }

    pub(crate) fn longest_suspension_from(&self, origin: Origin, bundle: &str) -> Option<&Suspension> {
        let all = self.suspensions_from(origin);
        all.get(bundle).into_iter().chain(all.get(CLUSTER)).max_by_key(|suspension| suspension.until_unix_millis)
    }

    pub(crate) fn suspensions_from(&self, origin: Origin) -> &Suspensions {
        match origin {
            Origin::Cluster => &self.suspensions,
            Origin::Hub => &self.hub_suspensions,
        }
    }
}

#[must_use]
pub fn root(entries: &BTreeMap<String, Entry>) -> Digest {
    let digests = entries.iter().map(|(name, entry)| (name.clone(), entry.digest())).collect();
    assign::root(&digests)
}

/// The assigned variant; `None` for a removal.
#[must_use]
pub fn variant(entry: &Entry) -> Option<Digest> {
    match entry {
        Entry::Run(assignment) => Some(assignment.variant),
        Entry::Remove(_) => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::Permit;
    use proto_model::assign::{Assignment, RULES};
    use proto_model::variable::{Value, Variables};

    use super::*;

    fn ledger() -> Ledger {
        let assignment = Assignment {
            variant: Digest::of(b"v"),
            variables: Variables::from_iter([("a".to_owned(), Value::Number("1.50".into()))]),
            permit: Permit::default(),
            rules: RULES,
        };
        Ledger {
            fence: Fence { hub_id: "h".into(), epoch: 1, incarnation: 1, generation: 7 },
            fence_mac: vec![1, 2],
            session_token: vec![3],
            cluster_uid: "u".into(),
            entries: BTreeMap::from([
                ("main/web".into(), Entry::Run(assignment)),
                ("main/old".into(), Entry::Remove(Permit::default())),
            ]),
            trials: BTreeMap::new(),
            lost: BTreeMap::new(),
            suspensions: Suspensions::new(),
            hub_suspensions: Suspensions::new(),
            has_complete_inventories: true,
        }
    }

    #[test]
    fn round_trip() {
        assert_eq!(Ledger::decode(&ledger().encode()).unwrap(), ledger());
    }

    #[test]
    fn rejects_newer_format_and_unknown_fields() {
        let text = String::from_utf8(ledger().encode()).unwrap();
        let newer = text.replace("{\"version\":1,", "{\"version\":2,\"more\":true,");
        let error = Ledger::decode(newer.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("format 2"), "{error}");
        let unknown = text.replace("{\"version\":1,", "{\"version\":1,\"more\":true,");
        assert!(Ledger::decode(unknown.as_bytes()).is_err());
    }

    #[test]
    fn suspensions_round_trip_and_are_omitted_when_empty() {
        let mut suspended = ledger();
        assert!(!String::from_utf8(suspended.encode()).unwrap().contains("suspensions"));
        let (reason, by) = ("night".to_owned(), "hub".to_owned());
        let local = Suspension { until_unix_millis: 2, duration_millis: 1, reason, by, id: 0 };
        suspended.hub_suspensions.insert("main/db".into(), Suspension { id: 7, ..local.clone() });
        suspended.suspensions.insert("main/web".into(), local);
        assert_eq!(Ledger::decode(&suspended.encode()).unwrap(), suspended);
    }

    #[test]
    fn lost_entries_stay_in_the_stored_root() {
        let mut lossy = ledger();
        lossy.mark_lost(|_, _| false);
        assert_eq!(lossy.root_with_lost(), Some(ledger().root()));
        assert!(!lossy.entries.contains_key("main/web"));
        assert_eq!(lossy.encode(), ledger().encode());
        // The remains of a lost pack must still be deleted when its entry is removed.
        assert!(lossy.pack_keys().eq(ledger().pack_keys()));
        assert_eq!(ledger().root_with_lost(), None);
    }

    #[test]
    fn only_assignments_have_packs() {
        let keys: Vec<String> = ledger().pack_keys().collect();
        assert_eq!(keys, [format!("bundle/main/web/{}", Digest::of(b"v").short())]);
    }
}
