//! What is remembered of releases and rollouts that others took the place of.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Digest, ObjectProblem, Report, Sync, limits};
use serde::{Deserialize, Serialize};

use super::{Bundle, Fleet};
use crate::state::command::{Bits, Pair, Seen};
use crate::state::rollout::{Rollout, Said, State, title};

/// Clusters that failed and are named in a record; the rest are counted.
pub const FAILED_NAMED_MAX: usize = 50;

/// A release that was the goal once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Its address.
    pub release: Digest,
    /// The commit that first brought it.
    pub commit: String,
    /// Its variants.
    pub variants: BTreeSet<Digest>,
    /// The clusters that should run each of them.
    #[serde(default)]
    pub clusters: BTreeMap<Digest, Bits>,
    /// The variants with which clusters took objects over from other bundles while it was the newest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub took: BTreeMap<Digest, Bits>,
    /// When.
    pub at_unix_millis: u64,
}

/// A rollout as it ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Past {
    /// Its number among those of the bundle.
    pub number: u64,
    /// The release that it brought.
    pub release: Digest,
    /// The commit that asked for it; empty: that was not kept.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Whether it took clusters back.
    pub is_back: bool,
    /// How it was when it ended, or when another one took its place.
    pub state: State,
    /// When that was, in milliseconds since 1970; 0: it is under way.
    pub ended_unix_millis: u64,
    /// The waves that began, in this order.
    pub waves: Vec<PastWave>,
    /// Clusters that it moved.
    pub moved: u64,
    /// Those that failed, and what they had said last.
    pub failed: Vec<Failed>,
    /// Failed clusters beyond those.
    pub failed_more: u64,
}

/// A cluster that failed: its name, what Fleet had seen of it, and what its spoke had said of that.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failed(pub String, pub Seen, #[serde(default)] pub String);

impl Failed {
    /// Why it failed, as far as that is remembered.
    #[must_use]
    pub fn why(&self) -> String {
        if self.2.is_empty() { state_of(self.1) } else { self.2.clone() }
    }
}

/// A wave that began.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PastWave {
    /// As people know it, with its group.
    pub title: String,
    /// When, in milliseconds since 1970.
    pub began_unix_millis: u64,
    /// When the turn of the next one came, or the rollout ended; 0: not yet, or it is not known.
    #[serde(default)]
    pub ended_unix_millis: u64,
    /// Who agreed to it, where somebody had to.
    pub approved: Option<Said>,
}

impl Fleet {
    /// What is remembered of a rollout of a bundle, which ended in this moment. 0: it has not.
    #[must_use]
    pub fn past(&self, bundle: &Bundle, rollout: &Rollout, ended_unix_millis: u64) -> Past {
        let last = rollout.entered.len().saturating_sub(1);
        let wave = |(at, (place, began)): (usize, &(crate::state::rollout::Place, u64))| PastWave {
            title: title(&rollout.policy, place),
            began_unix_millis: *began,
            ended_unix_millis: if at == last { ended_unix_millis } else { rollout.left.get(at).copied().unwrap_or(0) },
            approved: rollout.approved.get(&place.wave).cloned(),
        };
        let named = rollout.failed.0.iter().take(FAILED_NAMED_MAX).filter_map(|cluster| {
            let (name, _) = self.by_number(cluster)?;
            let seen = rollout.failed_as.get(&cluster).copied().unwrap_or_else(|| bundle.seen(cluster));
            let words = rollout.failed_words.get(&cluster).cloned();
            Some(Failed(name.to_owned(), seen, words.unwrap_or_default()))
        });
        Past {
            number: rollout.number,
            release: rollout.release,
            commit: rollout.commit.clone(),
            is_back: rollout.is_back,
            state: rollout.state.clone(),
            ended_unix_millis,
            waves: rollout.entered.iter().enumerate().map(wave).collect(),
            moved: rollout.moved.0.len(),
            failed: named.collect(),
            failed_more: rollout.failed.0.len().saturating_sub(FAILED_NAMED_MAX as u64),
        }
    }

    /// Writes down the last rollout of a bundle: another one takes its place.
    pub(super) fn write_down(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.clone().filter(|last| !last.entered.is_empty()) else { return };
        let ended = if last.ended_unix_millis > 0 { last.ended_unix_millis } else { self.at_unix_millis };
        bundle.past.push_back(self.past(bundle, &last, ended));
        while bundle.past.len() > limits::RELEASES_KEPT {
            bundle.past.pop_front();
        }
    }

    /// The release that a bundle's present goal is.
    pub(super) fn release_of(&self, bundle: &Bundle) -> Digest {
        let variant = |pair: &u32| self.pairs.pair(*pair).map(|Pair { variant, .. }| variant);
        let variants: BTreeSet<Digest> = bundle.goal.values().filter_map(variant).collect();
        Digest::of_parts(variants.iter().map(|digest| &digest.0[..]))
    }
}

/// What was seen of a bundle in a cluster, in a word.
fn state_of(Seen(sync, health, _): Seen) -> String {
    if sync == Sync::Applied { health.to_string() } else { sync.to_string() }
}

impl Bundle {
    /// What is wrong with the bundle in a cluster, in the words of its spoke where its last report has any.
    #[must_use]
    pub fn in_words(&self, cluster: u32, report: Option<&Report>) -> String {
        let seen = self.seen(cluster);
        let report = report.filter(|report| !self.is_late(cluster, report.generation));
        match report.and_then(|report| report.problems.first()) {
            Some(ObjectProblem { object: Some(object), message, .. }) => {
                format!("{}: {object} {message}", state_of(seen))
            }
            Some(problem) => format!("{}: {}", state_of(seen), problem.message),
            None => state_of(seen),
        }
    }

    /// Begins a release, unless it is the present one; the end of a bundle is the empty release.
    pub(super) fn note_release(&mut self, release: Digest, commit: &str, at_unix_millis: u64) {
        if self.release == release {
            return;
        }
        self.release = release;
        self.releases.push_back(Release {
            release,
            commit: commit.into(),
            variants: BTreeSet::new(),
            clusters: BTreeMap::new(),
            took: BTreeMap::new(),
            at_unix_millis,
        });
        let goes_back = self.goes_back();
        while self.releases.len() > limits::RELEASES_KEPT {
            let Some(gone) = self.releases.pop_front() else { return };
            let is_kept = |variant: &Digest| self.releases.iter().any(|release| release.variants.contains(variant));
            self.rejected.retain(|variant| !gone.variants.contains(variant) || is_kept(variant));
            // However many commits come, what the guard holds of a way back stays held.
            for (variant, clusters) in gone.took.into_iter().filter(|_| goes_back) {
                clusters.0.iter().for_each(|cluster| self.note_took(variant, cluster));
            }
        }
    }

    /// Remembers that it takes objects over from another bundle in a cluster, or may have.
    pub(super) fn note_took(&mut self, variant: Digest, cluster: u32) {
        if let Some(newest) = self.releases.back_mut() {
            newest.took.entry(variant).or_default().0.insert(cluster);
        }
    }

    /// The variants with which it took objects over from other bundles in a cluster, as far back as releases are kept.
    pub(crate) fn took_over_with(&self, cluster: u32) -> impl Iterator<Item = Digest> {
        let all = self.releases.iter().flat_map(|release| &release.took);
        all.filter(move |(_, clusters)| clusters.contains(cluster)).map(|(variant, _)| *variant)
    }

    /// Remembers that a pair ended badly in a cluster: of each cluster as many as releases are kept, and of those that are
    /// too many the oldest goes.
    pub(super) fn reject_in(&mut self, cluster: u32, pair: u32) {
        self.rejected_in.insert((cluster, pair));
        let there = || self.rejected_in.range((cluster, 0)..=(cluster, u32::MAX));
        if there().count() > limits::RELEASES_KEPT
            && let Some(oldest) = there().find(|(_, one)| *one != pair).copied()
        {
            self.rejected_in.remove(&oldest);
        }
    }

    /// The commit that asked last for a release; empty: it is not kept.
    pub(super) fn commit_of(&self, release: &Digest) -> String {
        let found = self.releases.iter().rev().find(|one| one.release == *release);
        found.map(|one| one.commit.clone()).unwrap_or_default()
    }

    /// The release to go back to from the present one: what came round last before it, else what was there before anybody
    /// counted waves, else what was tried last. What waited and never began has been nowhere.
    fn release_before(&self, present: &Digest) -> Option<Digest> {
        let is_kept = |release: &Digest| release != present && self.kept(release).is_some();
        let others = || self.past.iter().rev().filter(|one| is_kept(&one.release));
        let came_round = others().find(|one| one.state == State::Done).map(|one| one.release);
        let is_tried = |release: &Digest| release == present || self.past.iter().any(|one| one.release == *release);
        let uncounted = || self.releases.iter().map(|one| one.release).take_while(|release| !is_tried(release));
        came_round.or_else(|| uncounted().filter(is_kept).last()).or_else(|| others().next().map(|one| one.release))
    }

    /// Whether the present rollout changes nothing but variables of what came round last.
    fn has_other_variables(&self, rollout: &Rollout) -> bool {
        let same = self.past.iter().rev().take_while(|one| one.release == rollout.release && !one.is_back);
        rollout.before.values().any(Option::is_some) && same.into_iter().any(|one| one.state == State::Done)
    }

    /// A release that is kept: by its address or a commit that brought it, or the beginning of either. Of several commits
    /// that brought the same the last counts. An empty text: what clusters had before the present rollout, or go back to.
    ///
    /// # Errors
    /// None is meant, or several, in words that say what to do.
    pub fn find_release(&self, text: &str) -> Result<Digest, String> {
        if text.is_empty() {
            let present = self
                .rollout
                .as_deref()
                .ok_or("it reaches all clusters at once, without a rollout; revert the commit")?;
            let stays = present.is_back || self.has_other_variables(present);
            let same = Some(present.release).filter(|release| stays && self.kept(release).is_some());
            let before = same.or_else(|| self.release_before(&present.release));
            return before.ok_or_else(|| "no release before this one is kept".into());
        }
        let releases = self.releases.iter().map(|one| (one.release, &one.commit));
        let rollouts = self.past.iter().map(|one| (one.release, &one.commit));
        let present = self.rollout.iter().map(|one| (one.release, &one.commit));
        let is_meant =
            |(release, commit): &(Digest, &String)| release.to_string().starts_with(text) || commit.starts_with(text);
        // The end of a bundle is no release to go back to.
        let meant = releases.chain(rollouts).chain(present).filter(is_meant).map(|(release, _)| release);
        let found: BTreeSet<Digest> = meant.filter(|release| self.kept(release).is_some()).collect();
        match found.len() {
            0 => Err(format!("no release {text} is kept; `drover history` shows those that are")),
            1 => found.into_iter().next().ok_or_else(String::new),
            _ => Err(format!("{text} may be several releases; write more of it")),
        }
    }
}
