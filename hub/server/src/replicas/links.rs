//! Combines what this replica and the others know about each member.

use std::collections::BTreeMap;

use hub_core::limits::LINK_BROKEN_SECS;
use hub_core::sync::blocker::Blocker;
use hub_core::sync::links::Link;
use hub_raft::Member;
use proto_wire::peer;

use super::{Replicas, address};

impl Replicas {
    /// The other members, as this replica sees them.
    pub(super) fn own_links(&self) -> Vec<peer::Link> {
        let link = |member: &Member| peer::Link {
            replica: member.id,
            has_lost_entries: member.has_lost_entries,
            is_up: self.status.remote().progress(member.id).is_some(),
        };
        self.others().iter().map(link).collect()
    }

    /// The links of this replica and of the reachable ones, each with the id of the replica that reports it.
    fn links(&self) -> Vec<(u64, peer::Link)> {
        let own = self.own_links().into_iter().map(|link| (self.own_id(), link));
        own.chain(self.status.remote().links()).collect()
    }

    pub(super) fn has_lost_entries(&self, id: u64) -> bool {
        self.links().iter().any(|(_, link)| link.replica == id && link.has_lost_entries)
    }

    /// Whether each link is up. An old report is left out, because it may show a stopped replica as running.
    pub(super) fn link_states(&self) -> BTreeMap<Link, bool> {
        let is_recent = |from: u64| self.status.remote().age_secs(from).is_none_or(|age| 2 * age < LINK_BROKEN_SECS);
        let recent = self.links().into_iter().filter(|(from, _)| is_recent(*from));
        recent.map(|(from, link)| (Link { from, to: link.replica }, link.is_up)).collect()
    }

    pub(super) fn broken_links(&self) -> Vec<Blocker> {
        let members = self.members();
        let blocker = |&Link { from, to }: &Link| {
            let target = members.iter().find(|member| member.id == to)?;
            Some(Blocker::LinkBroken { from, to, address: address::for_peers(&target.address).to_owned() })
        };
        self.broken_links.lock().iter().filter_map(blocker).collect()
    }
}
