//! What the leader sees beside the log: who is heard, what time it is, and when clusters may be touched.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::liveness::{Contact, Hearing};
use hub_core::leader::proposals::Waiting;
use hub_core::planner;
use hub_core::source::catalog::Catalog;
use hub_core::state::{Bundle, Fleet};
use hub_core::status::Memory as _;
use proto_model::{Digest, limits};
use tracing::{info, warn};

use crate::bodies::Bodies;
use crate::node::{Node, unix_millis};
use crate::replicas::Replicas;

/// How often it looks while rollouts are under way.
pub(super) const OFTEN: Duration = Duration::from_secs(1);

/// What it remembers from one look to the next.
#[derive(Default)]
pub(super) struct Lookout {
    hearing: Hearing,
    looked: Option<Instant>,
    catalogs: BTreeMap<Digest, Arc<Catalog>>,
    /// Bundles in whose rollouts nothing that is seen changes anything, as they were when that was found out.
    quiet: BTreeMap<String, Arc<Bundle>>,
    was_impaired: bool,
    was_apart: bool,
}

impl Lookout {
    /// Looks, where rollouts are under way and the last look is a while ago. Whether they are.
    pub(super) fn look(
        &mut self,
        fleet: &Fleet,
        waiting: &mut Waiting,
        (node, replicas, bodies): (&Node, &Replicas, &Bodies),
        now_mono_millis: u64,
    ) -> bool {
        if !self.has_news(fleet) {
            self.looked = None;
            return false;
        }
        if self.looked.is_some_and(|at| at.elapsed() < OFTEN) {
            return true;
        }
        self.looked = Some(Instant::now());
        let rollouts = fleet.bundles.values().filter_map(|bundle| bundle.rollout.as_ref());
        let explained = rollouts.flat_map(|rollout| rollout.late.keys().copied());
        let now = unix_millis();
        let contacts = fleet.clusters.iter().map(|(name, known)| {
            let contact = match node.connection(name) {
                _ if known.key.is_none() => Contact::Never,
                Some(one) if one.connected => Contact::Here,
                Some(one) => Contact::Lost(Some(now.saturating_sub(one.seen_unix_millis))),
                None => Contact::Lost(None),
            };
            (known.number, contact)
        });
        let is_replica_lost = replicas.others().iter().any(|member| node.others().heard(member.id).is_none());
        let heard = self.hearing.listen(contacts, explained, is_replica_lost, now_mono_millis);
        self.say_impaired(heard.is_impaired, heard.away.len());
        // A clock that is behind the log, or far from the others, may be any.
        let most = limits::CLOCKS_APART_SECS_MAX * 1_000;
        let is_apart = fleet.at_unix_millis > now + most || node.others().clocks_apart_millis() > most;
        self.say_apart(is_apart);
        let minute = (!is_apart).then_some(now / 60_000);
        self.read(fleet, bodies);
        let maintenance = planner::maintenance(fleet, self.catalogs.values().map(|catalog| &**catalog));
        waiting.look_around(fleet, heard, Arc::new(maintenance), minute);
        true
    }

    /// Whether any rollout may change by what is seen. Only bundles that changed are looked into: it is asked with every entry.
    fn has_news(&mut self, fleet: &Fleet) -> bool {
        self.quiet.retain(|name, _| fleet.bundles.contains_key(name));
        fleet.bundles.iter().any(|(name, bundle)| {
            if self.quiet.get(name).is_some_and(|known| Arc::ptr_eq(known, bundle)) {
                return false;
            }
            let has_news = bundle.has_news();
            if !has_news {
                self.quiet.insert(name.clone(), Arc::clone(bundle));
            }
            has_news
        })
    }

    /// The catalogs of the present heads, as they are stored: Git may be down.
    fn read(&mut self, fleet: &Fleet, bodies: &Bodies) {
        let heads = || fleet.sources.values().filter_map(|source| Some(source.head.as_ref()?.catalog));
        self.catalogs.retain(|digest, _| heads().any(|head| head == *digest));
        for digest in heads().filter(|digest| !self.catalogs.contains_key(digest)).collect::<Vec<_>>() {
            let catalog = bodies.get(&digest).and_then(|body| Catalog::decode(&body).ok());
            self.catalogs.extend(catalog.map(|catalog| (digest, Arc::new(catalog))));
        }
    }

    fn say_impaired(&mut self, is_impaired: bool, away: u64) {
        if std::mem::replace(&mut self.was_impaired, is_impaired) == is_impaired {
            return;
        }
        if is_impaired {
            warn!(away, "many clusters fell silent together: rollouts wait, since it may be the hub's own fault");
        } else {
            info!(away, "rollouts go on: silence counts for what it is");
        }
    }

    fn say_apart(&mut self, is_apart: bool) {
        if !std::mem::replace(&mut self.was_apart, is_apart) && is_apart {
            warn!("the clocks of the hub differ: maintenance windows count as closed until they agree; mind NTP");
        }
    }
}

#[cfg(test)]
mod tests {
    use hub_core::source::catalog::spec::RolloutPolicySpec;
    use hub_core::state::rollout::{Rollout, State};

    use super::*;

    #[test]
    fn a_bundle_is_looked_into_again_once_it_changed() {
        let rollout = |state| Rollout {
            state,
            ..Rollout::new(1, Digest::default(), Digest::default(), RolloutPolicySpec::built_in())
        };
        let bundle = |state| Arc::new(Bundle { rollout: Some(Arc::new(rollout(state))), ..Bundle::new() });
        let (mut fleet, mut lookout) = (Fleet::new("h"), Lookout::default());
        fleet.bundles.insert("main/web".into(), bundle(State::Done));
        assert!(!lookout.has_news(&fleet) && !lookout.has_news(&fleet));
        fleet.bundles.insert("main/web".into(), bundle(State::Running));
        assert!(lookout.has_news(&fleet));
        fleet.bundles.remove("main/web");
        assert!(!lookout.has_news(&fleet) && lookout.quiet.is_empty());
    }
}
