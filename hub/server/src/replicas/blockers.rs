//! Finds the conditions that keep the hub from deploying, as far as this replica knows them without the sources.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hub_core::limits::REPLICA_SLOW_SECS;
use hub_core::sync::blocker::Blocker;
use hub_raft::{Leader, Member};
use proto_wire::peer::ChangeRequest;
use tonic::Status;

use super::{Replicas, address};
use crate::limits;
use crate::status::RemoteStatus;

/// By replica id: the address that a second process has announced for it, and when it last did so.
pub(super) type Copies = BTreeMap<u64, (String, Instant)>;

impl Replicas {
    pub(crate) fn blockers(&self) -> Vec<Blocker> {
        let mut blockers = Vec::new();
        if self.status.planner_inputs().is_hub_outdated {
            blockers.push(Blocker::OldDirectory);
        }
        if self.log().state().fleet().recovery().is_some() {
            blockers.push(Blocker::AwaitingResume);
        }
        let copies = self.copies().into_iter().chain(self.status.remote().copies());
        let copies: BTreeMap<u64, String> = copies.map(|copy| (copy.replica, copy.address)).collect();
        blockers.extend(copies.iter().map(|(id, address)| copied(*id, address)));
        blockers.extend(self.unannounced_address());
        blockers.extend(self.lost_replicas());
        blockers.extend(self.broken_links());
        let remote = self.status.remote();
        blockers.extend(self.others().iter().filter_map(|member| slow_replica(remote, member.id, self.own_id())));
        blockers
    }

    /// The members at whose address another one answers.
    fn lost_replicas(&self) -> Vec<Blocker> {
        let answers =
            |member: &Member| member.id == self.own_id() || self.status.remote().progress(member.id).is_some();
        let (running, silent): (Vec<_>, Vec<_>) = self.members().into_iter().partition(answers);
        let lost = silent.iter().filter_map(|member| {
            let address = address::for_peers(&member.address);
            let successor = running.iter().find(|other| address::for_peers(&other.address) == address)?;
            Some(Blocker::ReplicaLost { replica: member.id, successor: successor.id, address: address.to_owned() })
        });
        lost.collect()
    }

    /// Set while this replica has a new address and knows no leader to tell.
    pub(crate) fn unannounced_address(&self) -> Option<Blocker> {
        let (replica, own) = (self.own_id(), self.own_address());
        let member = self.members().into_iter().find(|member| member.id == replica)?;
        let (listed, address) = (address::for_peers(&member.address), address::for_peers(&own));
        let is_stuck = listed != address && !listed.is_empty() && *self.leader().borrow() == Leader::Unknown;
        is_stuck.then(|| Blocker::AddressUnannounced { replica, listed: listed.into(), address: address.into() })
    }

    /// Refuses a new address for a replica that still runs with another one. A process never changes its address.
    pub(crate) fn refuse_copy(&self, id: u64, address: &str) -> Result<(), Status> {
        if !self.runs_elsewhere(id, address) {
            return Ok(());
        }
        self.copies.lock().insert(id, (address.to_owned(), Instant::now()));
        Err(Status::failed_precondition(copied(id, address).to_string()))
    }

    /// The announcements that this replica keeps refusing.
    pub(super) fn copies(&self) -> Vec<ChangeRequest> {
        let mut copies = self.copies.lock();
        let limit = Duration::from_secs(limits::REPLICA_COPY_SECS);
        copies.retain(|id, (address, at)| at.elapsed() < limit && self.runs_elsewhere(*id, address));
        copies.iter().map(|(id, (address, _))| ChangeRequest { replica: *id, address: address.clone() }).collect()
    }

    fn runs_elsewhere(&self, id: u64, address: &str) -> bool {
        let running = if id == self.own_id() { Some(self.own_address()) } else { self.status.remote().address(id) };
        running.is_some_and(|running| running != address)
    }
}

fn slow_replica(remote: &RemoteStatus, replica: u64, observer: u64) -> Option<Blocker> {
    let age_secs = remote.age_secs(replica)?;
    (age_secs >= REPLICA_SLOW_SECS).then_some(Blocker::ReplicaSlow { replica, observer, age_secs })
}

fn copied(replica: u64, address: &str) -> Blocker {
    Blocker::ReplicaCopied { replica, address: address::for_peers(address).to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_whose_status_is_delayed_is_slow_until_it_catches_up_or_is_unreachable() {
        let remote = RemoteStatus::default();
        let reason = || slow_replica(&remote, 2, 1).as_ref().map(Blocker::reason);
        assert_eq!(reason(), None);

        remote.set_clock(2, 1_000, REPLICA_SLOW_SECS * 1_000);
        assert_eq!(reason(), Some("ReplicaSlow"));
        let message = slow_replica(&remote, 2, 1).map(|slow| slow.to_string()).unwrap_or_default();
        assert!(message.starts_with("replica 0000000000000002 is slow, as seen from replica 0000000000000001"));

        remote.set_clock(2, 2_000, 0);
        assert_eq!(reason(), None);

        remote.set_clock(2, 3_000, REPLICA_SLOW_SECS * 1_000);
        remote.mark_unreachable(2);
        assert_eq!(reason(), None);
    }
}
