//! What operators do to rollouts.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use proto_model::{Digest, limits};
use roaring::RoaringBitmap;

use super::{Bundle, Fleet, Refused, Release, stored_text};
use crate::state::command::{Order, Pair};
use crate::state::rollout::{Rollout, Said, State};

fn gone_on(bundle: &str) -> Refused {
    Refused::Because(format!(
        "{bundle} has gone on since it was shown; look again with `drover rollout describe {bundle}`"
    ))
}

impl Fleet {
    /// Carries out what somebody wants, if it is still about `goal` ([`Self::subject`]): nothing else was looked at.
    pub(super) fn order(&mut self, name: &str, goal: Digest, order: &Order, said: Said) -> Result<String, Refused> {
        let known = self.bundles.get(name).ok_or_else(|| Refused::unknown("bundle", name))?;
        let mut bundle = (**known).clone();
        match order {
            Order::RollBack { .. } if goal != self.subject(&bundle, order) => return Err(gone_on(name)),
            Order::RollBack { to } => return self.roll_back(name, bundle, *to, said),
            Order::Unpin => return self.unpin(name, bundle),
            _ => {}
        }
        let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.goal == goal);
        let mut rollout = rollout.cloned().ok_or_else(|| gone_on(name))?;
        let clusters = self.those(&bundle, &rollout, order)?;
        if matches!((order, &rollout.state), (Order::Resume, State::Running)) {
            // After that nobody doubts it any more.
            self.trusts_silence_until = self.clock_millis + limits::IMPAIRED_SECS_MAX * 1_000;
        }
        let asks_again = matches!(order, Order::Retry { cluster: None }) && clusters.is_empty();
        if asks_again && rollout.is_back && bundle.next.is_some() && bundle.pinned.is_none() {
            return Ok(self.try_again(name, bundle));
        }
        let message = rollout.order(order, &clusters, said, self.clock_millis).map_err(Refused::Because)?;
        match order {
            Order::Abort => self.reject(&mut bundle, &known.goal, &rollout),
            // On the way back it is that which is tried again.
            Order::Retry { cluster: None } if !rollout.is_back => bundle.let_try_again(),
            Order::Supersede if bundle.pinned.is_some() => {
                let why = format!("{name} is held at a release; `drover rollback {name} --unpin` lets it follow Git");
                return Err(Refused::Because(why));
            }
            _ => {}
        }
        bundle.rollout = Some(Arc::new(rollout));
        if matches!(order, Order::Supersede) && bundle.next.is_none() {
            return Err(Refused::Because(format!("nothing newer waits for the rollout of {name}")));
        }
        self.follow_up(&mut bundle);
        self.bundles.insert(name.into(), Arc::new(bundle));
        Ok(stored_text::rollout_result(name, &message))
    }

    /// What clusters were taken back from is given to them once more.
    fn try_again(&mut self, name: &str, mut bundle: Bundle) -> String {
        bundle.let_try_again();
        self.follow_up(&mut bundle);
        let sets_out = bundle.next.is_none();
        self.bundles.insert(name.into(), Arc::new(bundle));
        stored_text::retried_after_rollback(name, sets_out)
    }

    fn unpin(&mut self, name: &str, mut bundle: Bundle) -> Result<String, Refused> {
        let pinned = bundle.pinned.take();
        let (release, _) = pinned.ok_or_else(|| Refused::Because(format!("{name} follows Git already")))?;
        self.follow_up(&mut bundle);
        self.bundles.insert(name.into(), Arc::new(bundle));
        Ok(stored_text::unpinned(name, release))
    }

    /// Takes a bundle back to a release that is kept.
    fn roll_back(&mut self, name: &str, mut bundle: Bundle, to: Digest, said: Said) -> Result<String, Refused> {
        let Some(release) = bundle.kept(&to).cloned() else {
            let short = to.short();
            let why = format!("{name} has no release {short}; `drover history {name}` shows those that are kept");
            return Err(Refused::Because(why));
        };
        if bundle.rollout.is_none() {
            let why = format!("{name} reaches all clusters at once, without a rollout; revert the commit");
            return Err(Refused::Because(why));
        }
        let goal = self.as_of(&bundle, &release);
        if let Some(rollout) = bundle.rollout.clone().filter(|rollout| !rollout.is_back) {
            let brought = bundle.goal.clone();
            self.reject(&mut bundle, &brought, &rollout);
        }
        let goal: OrdMap<u32, u32> =
            goal.into_iter().map(|(cluster, pair)| (cluster, self.pairs.intern(pair))).collect();
        self.set_back(&mut bundle, goal);
        bundle.pinned = Some((to, said));
        self.bundles.insert(name.into(), Arc::new(bundle));
        Ok(stored_text::rolled_back(name, to, &release.commit))
    }

    /// What clusters would run of a bundle if it went back to a release: what they had of it, where that is remembered,
    /// and else its content with the variables of now.
    #[must_use]
    pub fn as_of(&self, bundle: &Bundle, release: &Release) -> Vec<(u32, Pair)> {
        let back = |(cluster, pair): (&u32, &u32)| {
            let was = release.clusters.iter().find(|(_, clusters)| clusters.contains(*cluster));
            // A cluster that joined since takes what all had, where there was but one, and else keeps what it has.
            let only = release.variants.first().filter(|_| release.variants.len() == 1);
            let now = self.pairs.pair(*pair)?;
            let Some(variant) = was.map(|(variant, _)| variant).or(only) else {
                return Some((*cluster, self.pairs.pair(*bundle.assigned.get(cluster)?)?));
            };
            let before = bundle.rollout.as_ref().and_then(|rollout| rollout.before.get(cluster)?.as_ref());
            let known = before.into_iter().chain(bundle.proved.get(cluster)).chain(bundle.assigned.get(cluster));
            let known = known.filter_map(|pair| self.pairs.pair(*pair)).find(|pair| pair.variant == *variant);
            Some((*cluster, known.unwrap_or(Pair { variant: *variant, ..now })))
        };
        bundle.wanted().0.iter().filter_map(back).collect()
    }

    /// The clusters that an order is about.
    fn those(&self, bundle: &Bundle, rollout: &Rollout, order: &Order) -> Result<Vec<u32>, Refused> {
        match order {
            Order::Skip { cluster } | Order::Retry { cluster: Some(cluster) } => {
                let known = self.clusters.get(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
                if !bundle.goal.contains_key(&known.number) && !bundle.is_in(known.number) {
                    return Err(Refused::Because(format!("{cluster} has nothing of this bundle, and should not")));
                }
                Ok(vec![known.number])
            }
            Order::Retry { cluster: None } => Ok(rollout.failed.0.iter().collect()),
            _ => Ok(Vec::new()),
        }
    }

    /// What a rollout brought that ended badly is not tried again by itself: what clusters had, or were to get by its goal,
    /// in which it failed, and where somebody ended it, all that it was to bring.
    pub(super) fn reject(&self, bundle: &mut Bundle, goal: &OrdMap<u32, u32>, rollout: &Rollout) {
        let was_moved = |cluster: u32| rollout.moved.contains(cluster);
        let brought =
            |cluster: u32| if was_moved(cluster) { bundle.assigned.get(&cluster) } else { goal.get(&cluster) };
        let clusters = match &rollout.state {
            State::Failed(_) => rollout.failed.0.clone(),
            State::Aborted(_) => goal.keys().copied().filter(|one| goal.get(one) != bundle.assigned.get(one)).collect(),
            _ => RoaringBitmap::new(),
        };
        let clusters = if matches!(rollout.state, State::Failed(_)) { clusters } else { clusters | &rollout.moved.0 };
        let found: Vec<(u32, u32)> = clusters.iter().filter_map(|one| Some((one, *brought(one)?))).collect();
        let variant = |pair: u32| self.pairs.pair(pair).map(|pair| pair.variant);
        // What others run is not what was wrong.
        let others = bundle.assigned.iter().filter(|(cluster, _)| !clusters.contains(**cluster));
        let others: BTreeSet<Digest> = others.filter_map(|(_, pair)| variant(*pair)).collect();
        let variants = found.iter().filter_map(|(_, pair)| variant(*pair)).filter(|one| !others.contains(one));
        bundle.rejected.extend(variants);
        found.into_iter().for_each(|(cluster, pair)| bundle.reject_in(cluster, pair));
    }

    /// Whether a goal would bring back what was rejected: to a cluster in which that ended badly, or to others. It is
    /// something new where a cluster in which it ended badly gets it with other variables, and so shows whether they mend it.
    pub(super) fn is_rejected(&self, bundle: &Bundle, goal: &OrdMap<u32, u32>) -> bool {
        let there = || bundle.rejected_in.iter().filter_map(|(cluster, pair)| Some((*pair, *goal.get(cluster)?)));
        if there().any(|(bad, now)| bad == now) {
            return true;
        }
        let variant = |pair: u32| self.pairs.pair(pair).map(|pair| pair.variant);
        let anew = there().filter(|(bad, now)| variant(*bad) == variant(*now)).filter_map(|(bad, _)| variant(bad));
        let anew: BTreeSet<Digest> = anew.collect();
        let is_bad = |variant: Digest| bundle.rejected.contains(&variant) && !anew.contains(&variant);
        !bundle.rejected.is_empty() && goal.values().filter_map(|pair| variant(*pair)).any(is_bad)
    }
}

impl Bundle {
    /// Somebody wants it, whatever failed before.
    fn let_try_again(&mut self) {
        self.rejected.clear();
        self.rejected_in = OrdSet::new();
    }

    /// A release that the bundle can go back to. One may be kept more than once, for other clusters: the newest counts.
    #[must_use]
    pub fn kept(&self, release: &Digest) -> Option<&Release> {
        self.releases.iter().rev().find(|one| one.release == *release && !one.variants.is_empty())
    }
}

impl Rollout {
    /// Clusters that failed have all their time again, whatever they say until then.
    fn wait_anew(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        self.failed.0 -= clusters;
        self.forgiven.0 -= clusters;
        let has_it = clusters & &self.moved.0;
        self.retried.0 |= &has_it;
        self.late.extend(has_it.iter().map(|cluster| (cluster, now_millis)));
    }

    /// Tries clusters again that failed or were left out.
    fn retry(&mut self, clusters: &[u32], now_millis: u64) -> Result<String, String> {
        if clusters.is_empty() {
            return Err("no cluster failed".into());
        }
        for cluster in clusters {
            if self.skipped.0.remove(*cluster) {
                continue;
            }
            if !self.failed.contains(*cluster) {
                return Err("this cluster did not fail, and nobody left it out".into());
            }
            self.wait_anew(&RoaringBitmap::from([*cluster]), now_millis);
        }
        if matches!(self.state, State::Failed(_)) {
            self.state = State::Running;
        }
        Ok(stored_text::clusters_retried(clusters.len()))
    }

    /// Carries an order out, and says what was done; or why not.
    fn order(&mut self, order: &Order, clusters: &[u32], said: Said, now_millis: u64) -> Result<String, String> {
        let is_over = !self.is_under_way();
        match (order, &self.state) {
            (Order::Retry { cluster: None }, State::Aborted(_)) => {
                self.state = State::Running;
                let late: RoaringBitmap = self.late.keys().copied().collect();
                self.wait_anew(&(&self.failed.0 | &late), now_millis);
                return Ok(stored_text::RETRIED_AFTER_ABORT.into());
            }
            (_, State::Done) if !matches!(order, Order::Retry { .. } | Order::Skip { .. }) => {
                return Err("its rollout is done".into());
            }
            (_, State::Aborted(_)) => {
                return Err("its rollout was aborted; `drover rollout retry` begins it again".into());
            }
            _ => {}
        }
        Ok(match order {
            Order::Pause => {
                self.state = State::Paused(said);
                stored_text::PAUSED.into()
            }
            Order::Resume if self.state == State::Running => stored_text::resumed_while_impaired(),
            Order::Resume => {
                let had_failed = matches!(self.state, State::Failed(_));
                self.state = State::Running;
                if !had_failed {
                    return Ok(stored_text::RESUMED.into());
                }
                self.forgiven.0 |= &self.failed.0;
                stored_text::RESUMED_AFTER_FAILURE.into()
            }
            // The last one is that of the clusters that match none.
            Order::Approve { wave } if *wave as usize > self.policy.waves.len() => {
                return Err(format!("its policy has no wave {}", u64::from(*wave) + 1));
            }
            Order::Approve { wave } => {
                self.approved.insert(*wave, said);
                stored_text::wave_approved(*wave)
            }
            Order::Retry { .. } => self.retry(clusters, now_millis)?,
            Order::Skip { cluster } => {
                self.skipped.0.extend(clusters);
                stored_text::cluster_skipped(cluster)
            }
            Order::Expedite => {
                self.expedited = Some(said);
                if matches!(self.state, State::Paused(_)) {
                    return Ok(stored_text::EXPEDITED_WHILE_PAUSED.into());
                }
                self.state = State::Running;
                stored_text::EXPEDITED.into()
            }
            Order::Abort | Order::Supersede if !is_over => {
                self.state = State::Aborted(said);
                stored_text::ABORTED.into()
            }
            Order::Abort | Order::Supersede | Order::RollBack { .. } | Order::Unpin => {
                return Err("its rollout is over".into());
            }
        })
    }
}
