//! Records of the ledger that a webhook keeps out of the cluster wait in files on the volume.
//!
//! What refuses everybody's Secrets, a policy engine that crashed for one, would else keep out its own repair: nothing is
//! applied that the ledger does not know before.
//!
//! **Invariant:** what waits here is newer than what the cluster holds, or it counts for nothing: each record names the
//! writing of its Secret that it follows.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto_model::{Digest, limits};
use serde::{Deserialize, Serialize};
use spoke_core::ledger::ROOT_KEY;
use spoke_core::port::{Failure, Reason};

use crate::failure::plain;
use crate::ledger::{Seen, Stored, index_name, is_pack};
use crate::volume;

const EXTENSION: &str = ".record";

/// The first line of a file; the record follows.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Head {
    key: String,
    /// Which writing of its Secret it follows; empty: there was none.
    uid: String,
    resource_version: String,
    /// Digest of what may have been written over that one since: there was no answer.
    sent: Option<Digest>,
    /// Digest of the record; `None`: it is removed.
    digest: Option<Digest>,
}

/// Which writing of its Secret a record follows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Follows {
    pub(crate) seen: Seen,
    /// Digest of what may have been written since.
    pub(crate) sent: Option<Digest>,
}

/// The records that wait.
pub(crate) struct Aside {
    folder: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    heads: BTreeMap<String, Head>,
    /// Why they do.
    why: String,
    /// When the cluster is asked again.
    again_at: Option<Instant>,
}

/// Whether a webhook kept a Secret from being written, whatever was in it.
pub(crate) fn is_kept_out(failure: &Failure) -> bool {
    failure.reason == Reason::Webhook || failure.message.contains("denied the request")
}

/// Why a file can't be used.
enum Unread {
    /// It may be read later.
    Now(String),
    /// It will never be.
    Damaged(String),
}

impl Unread {
    fn failure(self) -> Failure {
        match self {
            Self::Now(why) => plain(Reason::Server, format!("a record that waits on the volume can't be read: {why}")),
            // What the cluster holds counts then: all of it is read anew.
            Self::Damaged(why) => {
                plain(Reason::Conflict, format!("a record that waited on the volume is damaged: {why}"))
            }
        }
    }
}

impl Aside {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_empty(&self) -> bool {
        let state = self.state();
        state.heads.is_empty() && state.why.is_empty()
    }

    /// Why records wait; empty where none do.
    pub(crate) fn why(&self) -> String {
        self.state().why.clone()
    }

    /// From now on records are kept here, for a while at least.
    pub(crate) fn begin(&self, refused: &Failure) {
        let mut state = self.state();
        if state.why.is_empty() {
            tracing::warn!(%refused, "the ledger waits on the volume until webhooks let it into the cluster");
        }
        state.why = refused.message.clone();
        state.again_at = Some(Instant::now() + Duration::from_secs(limits::LEDGER_ASIDE_SECS));
    }

    /// Whether the cluster is to be asked again.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_empty() && self.state().again_at.is_none_or(|at| at <= Instant::now())
    }

    /// The keys of what waits, in the order in which it is to be written: what others name comes before them.
    pub(crate) fn keys(&self) -> Vec<String> {
        let rank = |head: &Head| match (&head.digest, &*head.key) {
            (None, _) => 3,
            (_, ROOT_KEY) => 2,
            (_, key) if is_pack(key) => 0,
            _ => 1,
        };
        let mut keys: Vec<(u8, String)> = self.state().heads.values().map(|one| (rank(one), one.key.clone())).collect();
        keys.sort_unstable();
        keys.into_iter().map(|(_, key)| key).collect()
    }

    /// Keeps a record, or that it is removed, durably.
    ///
    /// # Errors
    /// The disk is full or fails.
    pub(crate) async fn keep(&self, key: &str, follows: Follows, value: Option<&[u8]>) -> Result<(), Failure> {
        let Follows { seen: Seen { uid, resource_version }, sent } = follows;
        let head = Head { key: key.into(), uid, resource_version, sent, digest: value.map(Digest::of) };
        // Writing a plain struct to memory has no way to fail.
        let mut bytes = serde_json::to_vec(&head).unwrap_or_default();
        bytes.push(b'\n');
        bytes.extend(value.unwrap_or_default());
        let (folder, name) = (self.folder.clone(), file_name(key));
        let written = tokio::task::spawn_blocking(move || volume::put(&folder, &name, &bytes)).await;
        let error = match written {
            Ok(Ok(())) => {
                self.state().heads.insert(key.to_owned(), head);
                return Ok(());
            }
            Ok(Err(error)) => error.to_string(),
            Err(ended) => ended.to_string(),
        };
        let (why, folder) = (self.why(), self.folder.display());
        Err(plain(Reason::Webhook, format!("{why}; and {folder} does not take the ledger meanwhile: {error}")))
    }

    /// A record that waits; `None` inside: it is removed.
    ///
    /// # Errors
    /// The file can't be read, or is damaged.
    pub(crate) fn value(&self, key: &str) -> Result<Option<Vec<u8>>, Failure> {
        read(&self.folder.join(file_name(key))).map(|(_, value)| value).map_err(Unread::failure)
    }

    /// Where nothing waits, the next record goes into the cluster.
    pub(crate) fn end_if_empty(&self) {
        let mut state = self.state();
        if state.heads.is_empty() {
            *state = State::default();
        }
    }

    /// A record needs to wait no more.
    pub(crate) fn forget(&self, key: &str) {
        let mut state = self.state();
        state.heads.remove(key);
        // One that stays is known by what the cluster holds then.
        let _ = fs::remove_file(self.folder.join(file_name(key)));
        if state.heads.is_empty() {
            tracing::info!("the ledger is in the cluster again");
        }
    }

    /// Puts what waits over what the cluster holds. Where somebody wrote there since, or something is damaged, nothing of it
    /// counts.
    ///
    /// # Errors
    /// A file can't be read now.
    pub(crate) fn lay_over(
        &self,
        places: &BTreeMap<String, Stored>,
        records: &mut BTreeMap<String, Vec<u8>>,
    ) -> Result<(), Failure> {
        let (mut found, mut is_good) = (Vec::new(), true);
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().ends_with(EXTENSION) {
                continue;
            }
            match read(&entry.path()) {
                Ok(one) => found.push(one),
                Err(Unread::Damaged(why)) => {
                    tracing::warn!(%why, "the ledger is that of the cluster: what waited beside it is damaged");
                    is_good = false;
                    let _ = fs::remove_file(entry.path());
                }
                Err(unread) => return Err(unread.failure()),
            }
        }
        let follows = |head: &Head, value: &Option<Vec<u8>>| {
            let seen = places.get(&head.key).map(|stored| stored.seen.clone()).unwrap_or_default();
            let is_next = (&seen.uid, &seen.resource_version) == (&head.uid, &head.resource_version);
            let there = records.get(&head.key);
            let was_sent = head.sent.is_some() && there.map(|bytes| Digest::of(bytes)) == head.sent;
            // It may have been written, and the file be left.
            is_next || was_sent || there == value.as_ref()
        };
        is_good &= found.iter().all(|(head, value)| follows(head, value));
        *self.state() = State::default();
        for (head, value) in found {
            if !is_good {
                let _ = fs::remove_file(self.folder.join(file_name(&head.key)));
                continue;
            }
            match value {
                Some(value) => records.insert(head.key.clone(), value),
                None => records.remove(&head.key),
            };
            let mut state = self.state();
            state.why = "a webhook kept it out of the cluster".into();
            state.heads.insert(head.key.clone(), head);
        }
        Ok(())
    }
}

fn file_name(key: &str) -> String {
    format!("{}{EXTENSION}", index_name(key))
}

fn read(path: &std::path::Path) -> Result<(Head, Option<Vec<u8>>), Unread> {
    let bytes = fs::read(path).map_err(|error| Unread::Now(format!("{}: {error}", path.display())))?;
    let damaged = || Unread::Damaged(path.display().to_string());
    let end = bytes.iter().position(|byte| *byte == b'\n').ok_or_else(damaged)?;
    let (head, value) = bytes.split_at(end);
    let head: Head = serde_json::from_slice(head).map_err(|_| damaged())?;
    let value = value.get(1..).unwrap_or_default();
    match head.digest {
        Some(digest) if Digest::of(value) != digest => Err(damaged()),
        Some(_) => Ok((head, Some(value.to_vec()))),
        None => Ok((head, None)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn follows(version: &str) -> Follows {
        Follows { seen: seen(version), sent: None }
    }

    fn seen(version: &str) -> Seen {
        Seen { uid: if version.is_empty() { String::new() } else { "u".into() }, resource_version: version.into() }
    }

    /// What the cluster holds: the ledger as it was written last.
    fn cluster(version: &str) -> (BTreeMap<String, Stored>, BTreeMap<String, Vec<u8>>) {
        let place = Stored { seen: seen(version), ..Stored::default() };
        let (root, old) = (ROOT_KEY.to_owned(), "bundle/main/old/1".to_owned());
        let places = BTreeMap::from([(root.clone(), place.clone()), (old.clone(), place)]);
        (places, BTreeMap::from([(root, b"before".to_vec()), (old, b"old".to_vec())]))
    }

    async fn filled(folder: &std::path::Path) -> Aside {
        let aside = Aside::new(folder.to_owned());
        aside.begin(&plain(Reason::Webhook, "failed calling webhook \"w\""));
        aside.keep("bundle/main/old/1", follows("7"), None).await.unwrap();
        aside.keep(ROOT_KEY, follows("7"), Some(b"after")).await.unwrap();
        aside.keep("bundle/main/new/1", follows(""), Some(b"new")).await.unwrap();
        aside
    }

    #[tokio::test]
    async fn what_waits_counts_after_a_restart_unless_somebody_wrote_since() {
        let dir = tempfile::tempdir().unwrap();
        let aside = filled(dir.path()).await;
        assert_eq!(aside.keys(), ["bundle/main/new/1", ROOT_KEY, "bundle/main/old/1"]);
        assert!(!aside.is_due() && aside.why().contains("failed calling"));
        let (places, mut records) = cluster("7");
        let again = Aside::new(dir.path().to_owned());
        again.lay_over(&places, &mut records).unwrap();
        let after = BTreeMap::from([
            (ROOT_KEY.to_owned(), b"after".to_vec()),
            ("bundle/main/new/1".to_owned(), b"new".to_vec()),
        ]);
        assert!(records == after && again.is_due() && again.keys() == aside.keys());
        // Half of it was written before the process ended.
        let (places, mut records) = cluster("8");
        records.insert(ROOT_KEY.to_owned(), b"after".to_vec());
        records.remove("bundle/main/old/1");
        again.lay_over(&places, &mut records).unwrap();
        assert!(records == after);
        let (places, mut records) = cluster("9");
        again.lay_over(&places, &mut records).unwrap();
        assert!(records == cluster("9").1 && again.is_empty(), "another spoke wrote the ledger");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn what_was_written_without_an_answer_is_followed_as_well() {
        let dir = tempfile::tempdir().unwrap();
        let aside = Aside::new(dir.path().to_owned());
        let sent = Some(Digest::of(b"between"));
        aside.keep(ROOT_KEY, Follows { seen: seen("7"), sent }, Some(b"after")).await.unwrap();
        let (places, mut records) = cluster("8");
        records.insert(ROOT_KEY.to_owned(), b"between".to_vec());
        aside.lay_over(&places, &mut records).unwrap();
        assert_eq!(records.get(ROOT_KEY).map(Vec::as_slice), Some(&b"after"[..]));
    }

    #[tokio::test]
    async fn a_damaged_record_makes_the_others_count_for_nothing() {
        let dir = tempfile::tempdir().unwrap();
        filled(dir.path()).await;
        fs::write(dir.path().join(file_name(ROOT_KEY)), "{}").unwrap();
        let (places, mut records) = cluster("7");
        let again = Aside::new(dir.path().to_owned());
        again.lay_over(&places, &mut records).unwrap();
        assert!(records == cluster("7").1 && again.is_empty());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "it harms nobody again");
    }
}
