//! Detects state divergence: replicas periodically compare digests of Fleet at the same revision.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto_model::Digest;
use proto_wire::peer;
use tokio::task::spawn_blocking;
use tracing::error;

use super::Replicas;
use crate::limits;
use crate::metrics::Metrics;
use crate::runtime::{StopSignal, stopping};
use crate::status::{StateDigest, StatusStore};

const OUTVOTED: &str = "this replica's state differs from the majority's after applying the same log entries. Its disk or memory is \
     faulty, or this is a bug in drover-hub; remove the replica and join a new one";

/// This replica's latest state digests, oldest first.
#[derive(Debug, Default)]
pub(super) struct DigestHistory(Mutex<VecDeque<StateDigest>>);

impl DigestHistory {
    pub(super) fn newest(&self) -> Option<StateDigest> {
        self.0.lock().back().cloned()
    }

    fn all(&self) -> Vec<StateDigest> {
        self.0.lock().iter().cloned().collect()
    }

    fn add(&self, entry: StateDigest) {
        let mut digests = self.0.lock();
        digests.push_back(entry);
        while digests.len() > limits::CONSISTENCY_DIGESTS_KEPT {
            digests.pop_front();
        }
    }
}

impl From<StateDigest> for peer::Mark {
    fn from(entry: StateDigest) -> Self {
        Self { revision: entry.revision, digest: entry.digest.0.to_vec().into(), version: entry.version }
    }
}

impl StateDigest {
    pub(super) fn of(entry: &peer::Mark) -> Option<Self> {
        let digest = Digest(entry.digest.as_ref().try_into().ok()?);
        Some(Self { revision: entry.revision, version: entry.version.clone(), digest })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    /// Another replica's state differs, but no majority contradicts this one.
    Differs,
    /// A majority agrees on a different state.
    Outvoted,
}

/// Compares this replica's digests with the latest one from each other replica. `replicas` is the size of the hub.
fn compare(own: &[StateDigest], others: &[StateDigest], replicas: usize) -> Verdict {
    let is_other = |other: &&StateDigest| {
        let same = own.iter().find(|entry| (entry.revision, &entry.version) == (other.revision, &other.version));
        same.is_some_and(|entry| entry.digest != other.digest)
    };
    let differing: Vec<&StateDigest> = others.iter().filter(is_other).collect();
    let count_equal = |one: &&StateDigest| differing.iter().filter(|other| *other == one).count();
    match differing.iter().map(count_equal).max() {
        None => Verdict::Same,
        Some(together) if together > replicas / 2 => Verdict::Outvoted,
        Some(_) => Verdict::Differs,
    }
}

/// Compares digests until the hub stops. Stops this replica if a majority contradicts it, because it would serve a
/// state that was never agreed.
pub(crate) async fn run(replicas: Replicas, status: Arc<StatusStore>, metrics: Arc<Metrics>, mut stop: StopSignal) {
    let log = replicas.log();
    let (mut changes, mut applied) = (status.changes(), log.subscribe());
    let mut before = Verdict::Same;
    loop {
        applied.mark_unchanged();
        changes.mark_unchanged();
        let digests = &replicas.digests;
        let has_peers = !replicas.others().is_empty();
        if let Some(fleet) = log.state().take_checkpoint().filter(|_| has_peers) {
            let revision = fleet.revision();
            // Encoding the whole state is slow for a large fleet.
            if let Ok(Ok(digest)) = spawn_blocking(move || Digest::of_written(|out| fleet.write(out))).await {
                digests.add(StateDigest { revision, version: env!("CARGO_PKG_VERSION").to_owned(), digest });
                status.notify();
            }
        }
        let verdict = compare(&digests.all(), &status.remote().digests(), replicas.members().len());
        metrics.diverged.set(i64::from(verdict != Verdict::Same));
        if verdict != before && verdict != Verdict::Same {
            error!(
                "state divergence: this replica and another one computed different states from the same log; \
                     this is not replication lag"
            );
        }
        if verdict == Verdict::Outvoted {
            return replicas.raft.stop(OUTVOTED);
        }
        before = verdict;
        let changed = async {
            // Every report counts as a change, but other replicas send their digests no more often than this.
            tokio::time::sleep(Duration::from_millis(limits::STATUS_SYNC_MILLIS_MIN)).await;
            tokio::select! {
                _ = applied.changed() => {}
                _ = changes.changed() => {}
            }
        };
        tokio::select! {
            () = changed => {}
            () = stopping(&mut stop) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_at(revision: u64, state: &str) -> StateDigest {
        StateDigest { revision, version: "1".into(), digest: Digest::of(state.as_bytes()) }
    }

    #[test]
    fn minority_replica_is_outvoted() {
        let own = [digest_at(1000, "a"), digest_at(2000, "b")];
        let verdict = |others: &[StateDigest], replicas| compare(&own, others, replicas);
        assert_eq!(verdict(&[], 3), Verdict::Same);
        assert_eq!(verdict(&[digest_at(1000, "a"), digest_at(2000, "b")], 3), Verdict::Same);
        assert_eq!(
            verdict(&[digest_at(3000, "c"), digest_at(3000, "c")], 3),
            Verdict::Same,
            "this replica is only behind"
        );
        assert_eq!(
            verdict(&[digest_at(2000, "x"), digest_at(2000, "b")], 3),
            Verdict::Differs,
            "the other replica is in the minority"
        );
        assert_eq!(verdict(&[digest_at(2000, "x"), digest_at(2000, "x")], 3), Verdict::Outvoted);
        assert_eq!(verdict(&[digest_at(2000, "x"), digest_at(2000, "y")], 3), Verdict::Differs, "no majority");
        assert_eq!(verdict(&[digest_at(2000, "x")], 2), Verdict::Differs);
        assert_eq!(verdict(&[digest_at(2000, "x"), digest_at(2000, "x")], 5), Verdict::Differs, "two of five");
        let later = StateDigest { version: "2".into(), ..digest_at(2000, "x") };
        assert_eq!(verdict(&[later.clone(), later], 3), Verdict::Same, "in the middle of an upgrade");
    }

    #[test]
    fn keeps_only_the_latest_digests() {
        let digests = DigestHistory::default();
        (1..=20).for_each(|revision| digests.add(digest_at(revision, "a")));
        assert_eq!(
            (digests.all().len(), digests.newest()),
            (limits::CONSISTENCY_DIGESTS_KEPT, Some(digest_at(20, "a")))
        );
        assert_eq!(StateDigest::of(&digest_at(20, "a").into()), Some(digest_at(20, "a")));
        assert_eq!(StateDigest::of(&peer::Mark::default()), None);
    }
}
