//! What the leader sees beside the log, and what every cluster that waits must have: a reason.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::leader::liveness::Contact;
use hub_core::planner::facts::Shelf;
use hub_core::planner::guard::{self, Facts, Identities};
use hub_core::planner::{Around, Maintenance};
use hub_core::state::Fleet;
use hub_core::state::command::Pair;
use hub_core::status::{self, BundleView, Connection, Memory};
use proto_model::Digest;
use proto_model::variant::Dependency;

use super::World;
use crate::bug::Bug;
use crate::repo;

/// Every other cluster may be touched every other minute.
pub(crate) fn maintenance(fleet: &Fleet) -> Maintenance {
    let some = fleet.clusters.values().map(|known| known.number).filter(|number| number % 2 == 1);
    vec![(vec![repo::window("*/2 * * * *")], some.collect())]
}

impl World {
    /// Clusters whose streams stand at replicas that a leader hears.
    fn heard_by(&self, leader: usize) -> BTreeSet<String> {
        let heard = self.hub.running().into_iter().filter(|one| self.hub.leader_of(*one) == Some(leader));
        let streams = heard.filter_map(|one| self.hub.node(one)).flat_map(|node| node.streams.values());
        streams.map(|served| served.cluster.clone()).collect()
    }

    /// The leader looks at who is heard.
    pub(super) fn looks_around(&mut self, replica: usize) {
        let (now, minute) = (self.now, self.hub_unix_millis(replica) / 60_000);
        // Windows are open every other minute.
        let minute = if self.bug == Some(Bug::WindowsTurned) { minute + 1 } else { minute };
        let here = self.heard_by(replica);
        let running = self.hub.running().into_iter().filter(|one| self.hub.leader_of(*one) == Some(replica)).count();
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.lead) else { return };
        let contacts = fleet.clusters.iter().map(|(name, known)| {
            let contact = match known.key {
                None => Contact::Never,
                Some(_) if here.contains(name) => Contact::Here,
                Some(_) => Contact::Lost(None),
            };
            (known.number, contact)
        });
        let rollouts = fleet.bundles.values().filter_map(|bundle| bundle.rollout.as_ref());
        let explained: Vec<u32> = rollouts.flat_map(|rollout| rollout.late.keys().copied()).collect();
        let heard = lead.hearing.listen(contacts, explained, running < super::hub::REPLICAS, now);
        lead.waiting.look_around(fleet, heard, Arc::new(maintenance(fleet)), Some(minute));
    }

    /// What a leader knows of its clusters, as far as people are told.
    fn desk(&self, leader: usize) -> Option<Desk<'_>> {
        let node = self.hub.node(leader)?;
        let around = node.lead.as_ref()?.waiting.around();
        Some(Desk { fleet: &node.fleet, shelf: &self.bodies.shelf, here: self.heard_by(leader), around })
    }

    /// What each cluster in which a bundle is off its goal waits for, as the leader would tell people.
    #[must_use]
    pub fn holds(&self, bundle: &str) -> Vec<String> {
        let Some(desk) = self.hub.leader().and_then(|leader| self.desk(leader)) else { return Vec::new() };
        let clusters = status::clusters(desk.fleet, &desk, &[], &[]);
        let off = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |one| (&cluster.cluster, one)));
        let off = off.filter(|(_, one)| one.bundle == bundle && !one.is_at_goal);
        off.map(|(cluster, one)| format!("{cluster}: {:?}", one.hold)).collect()
    }

    /// The wave of a bundle to which somebody should agree before its turn, as the leader tells people where others wait for it.
    pub(super) fn asked_early(&self, bundle: &str) -> Option<u32> {
        self.advice(&format!("`drover rollout approve {bundle} --wave "))?
            .split_once('`')?
            .0
            .parse::<u32>()
            .ok()?
            .checked_sub(1)
    }

    /// Whether the leader tells people that another bundle waits for the end of this one's rollout.
    pub(super) fn is_in_the_way(&self, bundle: &str) -> bool {
        self.advice(&format!("`drover rollout supersede {bundle}`")).is_some()
    }

    /// What follows some words in the hold of a bundle that waits for another one.
    fn advice(&self, words: &str) -> Option<String> {
        let desk = self.hub.leader().and_then(|leader| self.desk(leader))?;
        let clusters = status::clusters(desk.fleet, &desk, &[], &[]);
        let holds = clusters.iter().flat_map(|one| &one.bundles).filter_map(|one| one.hold.as_ref());
        holds.filter(|hold| hold.bundle.is_some()).find_map(|hold| Some(hold.message.split_once(words)?.1.to_owned()))
    }

    /// Clusters off their goal that have no reason, as the leader would tell people.
    pub(super) fn unexplained(&self, replica: usize) -> Vec<String> {
        let Some(desk) = self.desk(replica) else { return Vec::new() };
        let mut found = Vec::new();
        for cluster in status::clusters(desk.fleet, &desk, &[], &[]) {
            // What is on its way out is where it should be, as far as the hub can bring it.
            let is_going = |one: &&BundleView| one.variant.is_none() && one.goal_variant.is_none();
            let off = cluster.bundles.iter().filter(|one| !one.is_at_goal && !is_going(one));
            let waits = off.filter(|one| one.hold.is_none());
            found.extend(waits.map(|bundle| {
                let known = desk.fleet.bundles.get(&bundle.bundle);
                let rollout = known.and_then(|one| one.rollout.as_ref());
                let rollout = rollout.map(|one| (&one.state, &one.at, &one.late, &one.aside));
                let number = desk.fleet.clusters.get(&cluster.cluster).map_or(0, |one| one.number);
                let loss = known.and_then(|one| guard::loss(desk.fleet, (&bundle.bundle, one), number, &desk));
                format!("{} in {}, whose rollout is {rollout:?}, with {loss:?}", bundle.bundle, cluster.cluster)
            }));
        }
        found
    }
}

/// What the leader remembers, as far as reasons need it.
struct Desk<'a> {
    fleet: &'a Fleet,
    shelf: &'a Shelf,
    here: BTreeSet<String>,
    around: &'a Around,
}

impl Facts for Desk<'_> {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.shelf.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.shelf.depends_on(variant)
    }
}

impl Memory for Desk<'_> {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: self.here.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }

    fn around(&self) -> Around {
        self.around.clone()
    }
}
