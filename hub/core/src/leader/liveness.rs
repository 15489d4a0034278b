//! Who is heard, and whether silence may be the hub's own fault.
//!
//! A cluster that says nothing for a moment changes its replica, or its network is bad; after a grace it is silent. Where
//! many fall silent together, or a replica is lost with those that it served, the cause is more likely here than there:
//! then rollouts stand still for a while instead of calling a fleet broken.
//!
//! Soft state of the leader: it is made from what replicas report, and never in the log.

use std::collections::BTreeMap;

use proto_model::limits;
use roaring::RoaringBitmap;

use crate::planner::Heard;

const GRACE_MILLIS: u64 = limits::SILENCE_GRACE_SECS * 1_000;

/// What is known of the connection of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    /// Its stream stands.
    Here,
    /// It was lost so many milliseconds ago; `None`: nobody remembers when.
    Lost(Option<u64>),
    /// It never joined.
    Never,
}

/// Many clusters that fell silent together.
#[derive(Debug)]
struct Loss {
    since: u64,
    missing: RoaringBitmap,
    /// How many may stay away for it to be over.
    tolerated: u64,
}

/// What a leader remembers of silence. Times are those of its monotonic clock, in milliseconds.
#[derive(Debug, Default)]
pub struct Hearing {
    begun: Option<u64>,
    gone: BTreeMap<u32, u64>,
    loss: Option<Loss>,
    /// Since when a replica is lost.
    replica_lost: Option<u64>,
}

impl Hearing {
    /// Listens once more. `explained`: clusters that were given something new and are not well on it yet, whose silence
    /// speaks against that and not against the hub.
    pub fn listen(
        &mut self,
        contacts: impl IntoIterator<Item = (u32, Contact)>,
        explained: impl IntoIterator<Item = u32>,
        is_replica_lost: bool,
        now_millis: u64,
    ) -> Heard {
        let begun = *self.begun.get_or_insert(now_millis);
        let (mut gone, mut unjoined, mut clusters) = (BTreeMap::new(), RoaringBitmap::new(), 0_u64);
        for (cluster, contact) in contacts {
            clusters += 1;
            match contact {
                Contact::Here => {}
                Contact::Lost(ago) => {
                    let since = ago.map_or(begun, |ago| now_millis.saturating_sub(ago));
                    gone.insert(cluster, self.gone.get(&cluster).copied().unwrap_or(since));
                }
                Contact::Never => {
                    unjoined.insert(cluster);
                }
            }
        }
        self.gone = gone;
        let away: RoaringBitmap = self.gone.keys().copied().collect();
        let is_lately = |since: &u64| now_millis.saturating_sub(*since) < GRACE_MILLIS;
        let lately: RoaringBitmap =
            self.gone.iter().filter(|(_, since)| is_lately(since)).map(|(cluster, _)| *cluster).collect();
        // Who leads since a moment ago has not heard everybody yet.
        let silent = if is_lately(&begun) { RoaringBitmap::new() } else { &away - &lately };
        self.replica_lost = is_replica_lost.then(|| self.replica_lost.unwrap_or(now_millis));
        // It explains those that it served. Whoever goes dark later was served by another one.
        let tolerated = if self.replica_lost.as_ref().is_some_and(is_lately) { 0 } else { tolerated(clusters) };
        let explained: RoaringBitmap = explained.into_iter().collect();
        self.mind_losses(&away, lately - explained, tolerated, now_millis);
        Heard { away: away | &unjoined, silent: silent | &unjoined, unjoined, is_impaired: self.loss.is_some() }
    }

    fn mind_losses(&mut self, away: &RoaringBitmap, lately: RoaringBitmap, tolerated: u64, now_millis: u64) {
        match &mut self.loss {
            Some(loss) => {
                loss.missing |= lately;
                loss.missing &= away;
                loss.tolerated = loss.tolerated.min(tolerated);
                let is_long = now_millis.saturating_sub(loss.since) >= limits::IMPAIRED_SECS_MAX * 1_000;
                if is_long || loss.missing.len() <= loss.tolerated {
                    self.loss = None;
                }
            }
            None if lately.len() > tolerated => {
                self.loss = Some(Loss { since: now_millis, missing: lately, tolerated });
            }
            None => {}
        }
    }
}

/// How many clusters may fall silent within one grace without a doubt about the hub.
fn tolerated(clusters: u64) -> u64 {
    (clusters * limits::IMPAIRED_PERCENT / 100).max(limits::IMPAIRED_CLUSTERS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000;

    /// A hundred clusters, of which some are away since a time.
    struct Fleet {
        hearing: Hearing,
        gone: BTreeMap<u32, u64>,
        explained: RoaringBitmap,
        now: u64,
    }

    impl Fleet {
        fn new() -> Self {
            let mut fleet = Self {
                hearing: Hearing::default(),
                gone: BTreeMap::new(),
                explained: RoaringBitmap::new(),
                now: 1_000_000,
            };
            fleet.after(0);
            fleet.after(120);
            fleet
        }

        fn after(&mut self, secs: u64) -> Heard {
            self.hears(secs, false)
        }

        fn hears(&mut self, secs: u64, is_replica_lost: bool) -> Heard {
            self.now += secs * SECOND;
            let (now, gone) = (self.now, &self.gone);
            let contacts = (0..100).map(|cluster| {
                (cluster, gone.get(&cluster).map_or(Contact::Here, |since| Contact::Lost(Some(now - since))))
            });
            self.hearing.listen(contacts, &self.explained, is_replica_lost, now)
        }

        fn lose(&mut self, clusters: std::ops::Range<u32>) {
            self.gone.extend(clusters.map(|cluster| (cluster, self.now)));
        }
    }

    #[test]
    fn a_cluster_is_silent_after_a_grace() {
        let mut fleet = Fleet::new();
        fleet.lose(0..1);
        let heard = fleet.after(59);
        assert_eq!((heard.away.len(), heard.silent.len(), heard.is_impaired), (1, 0, false));
        assert_eq!(fleet.after(1).silent.len(), 1);
        fleet.gone.clear();
        assert_eq!(fleet.after(1), Heard::default());
    }

    #[test]
    fn who_never_joined_is_silent_and_nobody_wonders() {
        let contacts = (0..100).map(|cluster| (cluster, if cluster < 50 { Contact::Never } else { Contact::Here }));
        let heard = Hearing::default().listen(contacts, [], false, 0);
        assert_eq!((heard.away.len(), heard.silent.len(), heard.is_impaired), (50, 50, false));
        assert_eq!(heard.unjoined, (0..50).collect());
    }

    #[test]
    fn many_that_fall_silent_together_speak_against_the_hub_for_a_while() {
        let mut fleet = Fleet::new();
        fleet.lose(0..6);
        assert!(fleet.after(1).is_impaired);
        assert!(fleet.after(300).is_impaired, "they are not back");
        assert!(!fleet.after(300).is_impaired, "silence is silence after ten minutes");
        assert_eq!(fleet.after(1).silent.len(), 6);
        fleet.lose(10..16);
        assert!(fleet.after(1).is_impaired);
        fleet.gone.retain(|cluster, _| *cluster < 12);
        assert!(!fleet.after(1).is_impaired, "most are back");
    }

    #[test]
    fn a_few_at_a_time_are_just_gone() {
        let mut fleet = Fleet::new();
        for hour in 0..10 {
            fleet.lose(hour * 5..hour * 5 + 5);
            assert!(!fleet.after(1).is_impaired);
            fleet.after(3_600);
        }
        assert_eq!(fleet.after(1).silent.len(), 50);
    }

    #[test]
    fn a_lost_replica_explains_those_that_it_served() {
        let mut fleet = Fleet::new();
        assert!(!fleet.hears(1, true).is_impaired, "it served nobody");
        fleet.lose(0..1);
        assert!(fleet.hears(1, true).is_impaired);
        fleet.gone.clear();
        assert!(!fleet.hears(1, true).is_impaired);
        // It may stay lost for days, while sites go dark as ever.
        fleet.hears(3_600, true);
        fleet.lose(1..2);
        assert!(!fleet.hears(1, true).is_impaired);
    }

    #[test]
    fn those_that_a_lost_replica_served_are_waited_for_longer_than_it_explains_others() {
        let mut fleet = Fleet::new();
        fleet.lose(0..3);
        assert!(fleet.hears(1, true).is_impaired);
        assert!(fleet.hears(300, true).is_impaired, "they are not back");
        assert!(!fleet.hears(300, true).is_impaired, "silence is silence after ten minutes");
        assert_eq!(fleet.hears(1, true).silent.len(), 3);
    }

    #[test]
    fn a_release_that_silences_its_clusters_speaks_against_itself() {
        let mut fleet = Fleet::new();
        fleet.explained = (0..30).collect();
        fleet.lose(0..30);
        assert!(!fleet.after(1).is_impaired);
        assert_eq!(fleet.after(60).silent.len(), 30);
    }

    #[test]
    fn who_begins_to_lead_calls_nobody_silent_at_once_and_knows_who_was_before() {
        let mut fleet = Fleet::new();
        fleet.lose(0..50);
        fleet.now += 3_600 * SECOND;
        fleet.hearing = Hearing::default();
        let heard = fleet.after(0);
        assert_eq!(
            (heard.away.len(), heard.silent.len(), heard.is_impaired),
            (50, 0, false),
            "they were dark for an hour"
        );
        assert_eq!(fleet.after(60).silent.len(), 50);
    }
}
