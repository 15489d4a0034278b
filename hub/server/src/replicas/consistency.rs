//! Detects state divergence: replicas periodically compare digests of Fleet at the same revision.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use proto_model::{Digest, limits};
use proto_wire::peer;
use tokio::task::spawn_blocking;
use tracing::error;

use crate::app::{Hub, stopping};

const ALONE: &str = "this replica's state differs from the majority's after applying the same log entries. Its disk or memory is \
     faulty, or this is a bug in drover-hub; remove the replica and join a new one";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    revision: u64,
    version: String,
    digest: Digest,
}

/// This replica's latest state digests, oldest first.
#[derive(Debug, Default)]
pub(super) struct Marks(Mutex<VecDeque<Mark>>);

impl Marks {
    pub(super) fn newest(&self) -> Option<Mark> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).back().cloned()
    }

    fn all(&self) -> Vec<Mark> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    fn add(&self, mark: Mark) {
        let mut marks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        marks.push_back(mark);
        while marks.len() > limits::AGREE_MARKS {
            marks.pop_front();
        }
    }
}

impl From<Mark> for peer::Mark {
    fn from(mark: Mark) -> Self {
        Self { revision: mark.revision, digest: mark.digest.0.to_vec().into(), version: mark.version }
    }
}

impl Mark {
    pub(super) fn of(mark: &peer::Mark) -> Option<Self> {
        let digest = Digest(mark.digest.as_ref().try_into().ok()?);
        Some(Self { revision: mark.revision, version: mark.version.clone(), digest })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    /// Another replica's state differs, but no majority contradicts this one.
    Differs,
    /// A majority agrees on a different state.
    Alone,
}

/// Compares this replica's digests with the latest one from each other replica. `replicas` is the size of the hub.
fn compare(own: &[Mark], others: &[Mark], replicas: usize) -> Verdict {
    let is_other = |other: &&Mark| {
        let same = own.iter().find(|mark| (mark.revision, &mark.version) == (other.revision, &other.version));
        same.is_some_and(|mark| mark.digest != other.digest)
    };
    let differing: Vec<&Mark> = others.iter().filter(is_other).collect();
    let count_equal = |one: &&Mark| differing.iter().filter(|other| *other == one).count();
    match differing.iter().map(count_equal).max() {
        None => Verdict::Same,
        Some(together) if together > replicas / 2 => Verdict::Alone,
        Some(_) => Verdict::Differs,
    }
}

/// Compares digests until the hub stops. Stops this replica if a majority contradicts it, because it would serve a
/// state that was never agreed.
pub async fn agree(hub: Arc<Hub>) {
    let (mut changes, mut applied, mut stop) = (hub.node.changes(), hub.applied.clone(), hub.stop.clone());
    let mut before = Verdict::Same;
    loop {
        applied.mark_unchanged();
        changes.mark_unchanged();
        let marks = &hub.replicas.marks;
        let is_new = |revision| marks.newest().is_none_or(|mark| mark.revision != revision);
        if let Some(fleet) = hub.state().marked().filter(|fleet| is_new(fleet.revision)) {
            let revision = fleet.revision;
            // Encoding the whole state is slow for a large fleet.
            if let Ok(digest) = spawn_blocking(move || Digest::of(&fleet.encode())).await {
                marks.add(Mark { revision, version: env!("CARGO_PKG_VERSION").to_owned(), digest });
                hub.node.notify();
            }
        }
        let verdict = compare(&marks.all(), &hub.node.others().marks(), hub.replicas.members().len());
        hub.metrics.diverged.set(i64::from(verdict != Verdict::Same));
        if verdict != before && verdict != Verdict::Same {
            error!(
                "state divergence: this replica and another one computed different states from the same log; \
                     this is not replication lag"
            );
        }
        if verdict == Verdict::Alone {
            return hub.raft.end(ALONE);
        }
        before = verdict;
        tokio::select! {
            _ = applied.changed() => {}
            _ = changes.changed() => {}
            () = stopping(&mut stop) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(revision: u64, state: &str) -> Mark {
        Mark { revision, version: "1".into(), digest: Digest::of(state.as_bytes()) }
    }

    #[test]
    fn minority_replica_is_outvoted() {
        let own = [mark(1000, "a"), mark(2000, "b")];
        let verdict = |others: &[Mark], replicas| compare(&own, others, replicas);
        assert_eq!(verdict(&[], 3), Verdict::Same);
        assert_eq!(verdict(&[mark(1000, "a"), mark(2000, "b")], 3), Verdict::Same);
        assert_eq!(verdict(&[mark(3000, "c"), mark(3000, "c")], 3), Verdict::Same, "this replica is only behind");
        assert_eq!(
            verdict(&[mark(2000, "x"), mark(2000, "b")], 3),
            Verdict::Differs,
            "the other replica is in the minority"
        );
        assert_eq!(verdict(&[mark(2000, "x"), mark(2000, "x")], 3), Verdict::Alone);
        assert_eq!(verdict(&[mark(2000, "x"), mark(2000, "y")], 3), Verdict::Differs, "no majority");
        assert_eq!(verdict(&[mark(2000, "x")], 2), Verdict::Differs);
        assert_eq!(verdict(&[mark(2000, "x"), mark(2000, "x")], 5), Verdict::Differs, "two of five");
        let later = Mark { version: "2".into(), ..mark(2000, "x") };
        assert_eq!(verdict(&[later.clone(), later], 3), Verdict::Same, "in the middle of an upgrade");
    }

    #[test]
    fn keeps_only_the_latest_digests() {
        let marks = Marks::default();
        (1..=20).for_each(|revision| marks.add(mark(revision, "a")));
        assert_eq!((marks.all().len(), marks.newest()), (limits::AGREE_MARKS, Some(mark(20, "a"))));
        assert_eq!(Mark::of(&mark(20, "a").into()), Some(mark(20, "a")));
        assert_eq!(Mark::of(&peer::Mark::default()), None);
    }
}
