//! Combines what this replica and the others know about each member.

use proto_wire::peer::Link;

use super::Replicas;

impl Replicas {
    /// The other members, as this replica sees them.
    pub(super) fn own_links(&self) -> Vec<Link> {
        let others = self.others().into_iter();
        others.map(|member| Link { replica: member.id, has_lost_entries: member.has_lost_entries }).collect()
    }

    /// The links of this replica and of the reachable ones, each with the id of the replica that reports it.
    fn links(&self) -> Vec<(u64, Link)> {
        let own = self.own_links().into_iter().map(|link| (self.own_id(), link));
        own.chain(self.status.remote().links()).collect()
    }

    pub(super) fn has_lost_entries(&self, id: u64) -> bool {
        self.links().iter().any(|(_, link)| link.replica == id && link.has_lost_entries)
    }
}
