//! The history of a bundle's releases and rollouts, and the lookup of releases that have no revision.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::{Bits, Pair};
use hub_desired::waves::title;
use proto_model::{Digest, ObjectProblem, Report, Sync};
use serde::{Deserialize, Serialize};

use super::{Bundle, Fleet, stored_text};
use crate::limits;
use crate::state::command::Observed;
use crate::state::rollout::{Attribution, Rollout, State};

/// The maximum number of failed clusters named in a record; the rest are only counted.
pub const FAILED_NAMED_MAX: usize = 50;

/// A release that is or was the bundle's goal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub release: Digest,
    /// The first commit that produced it.
    pub commit: String,
    pub variants: BTreeSet<Digest>,
    /// The target clusters of each variant.
    #[serde(default)]
    pub clusters: BTreeMap<Digest, Bits>,
    /// The variants with which clusters took objects over from other bundles while this was the newest release.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "took")]
    pub took_over: BTreeMap<Digest, Bits>,
    pub at_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RolloutRecord {
    pub number: u64,
    pub release: Digest,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    #[serde(rename = "is_back")]
    pub is_rollback: bool,
    /// The state in which it ended or was superseded.
    pub state: State,
    /// 0 while it is in progress.
    pub ended_unix_millis: u64,
    /// The waves that started, in order.
    pub waves: Vec<WaveRecord>,
    /// The number of clusters that it updated.
    pub moved: u64,
    pub failed: Vec<FailedCluster>,
    /// The number of failed clusters not listed in `failed`.
    pub failed_more: u64,
    /// The id of the revision that it deployed. From level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Digest>,
    /// The number of clusters that a rollback did not restore. From level 9.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub unrestored: u64,
    /// The clusters that an unfinished rollout updated, or whose wave it passed. From level 10.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub reached: Bits,
}

/// A failed cluster: its name, last status and last status message.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailedCluster(pub String, pub Observed, #[serde(default)] pub String);

impl FailedCluster {
    pub fn was_offline(&self) -> bool {
        self.2 == stored_text::SPOKE_DISCONNECTED
    }

    /// The failure message, or the status if no message was stored.
    #[must_use]
    pub fn reason(&self) -> String {
        match self.2.as_str() {
            "" => status_name(self.1),
            _ if self.was_offline() => "the spoke was not connected".into(),
            message => message.into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaveRecord {
    /// The wave's name, with its group.
    pub title: String,
    pub began_unix_millis: u64,
    /// When the next wave was entered or the rollout ended; 0 if not yet or unknown.
    #[serde(default)]
    pub ended_unix_millis: u64,
    pub approved: Option<Attribution>,
}

impl Fleet {
    /// Builds the history record of a rollout. Pass 0 as the end time if it is still in progress.
    #[must_use]
    pub fn rollout_record(&self, bundle: &Bundle, rollout: &Rollout, ended_unix_millis: u64) -> RolloutRecord {
        let last = rollout.entered.len().saturating_sub(1);
        let wave = |(at, (group, began)): (usize, &(hub_desired::waves::WaveGroup, u64))| WaveRecord {
            title: title(&rollout.policy, group),
            began_unix_millis: *began,
            ended_unix_millis: if at == last { ended_unix_millis } else { rollout.left.get(at).copied().unwrap_or(0) },
            approved: rollout.approval_of(group.wave).cloned(),
        };
        let named = rollout.failed.0.iter().take(FAILED_NAMED_MAX).filter_map(|cluster| {
            let (name, _) = self.by_number(cluster)?;
            let status =
                rollout.failed_status.get(&cluster).copied().unwrap_or_else(|| bundle.observed_status(cluster));
            let message = rollout.failed_messages.get(&cluster).cloned();
            Some(FailedCluster(name.to_owned(), status, message.unwrap_or_default()))
        });
        RolloutRecord {
            number: rollout.number,
            release: rollout.release,
            commit: rollout.commit.clone(),
            is_rollback: rollout.is_rollback,
            state: rollout.state.clone(),
            ended_unix_millis,
            waves: rollout.entered.iter().enumerate().map(wave).collect(),
            moved: rollout.moved.0.len(),
            failed: named.collect(),
            failed_more: rollout.failed.0.len().saturating_sub(FAILED_NAMED_MAX as u64),
            revision: rollout.revision,
            unrestored: if rollout.is_rollback { bundle.unrestored.len() as u64 } else { 0 },
            reached: match rollout.approval_scope {
                Some(_) if rollout.state != State::Done && !rollout.is_rollback => {
                    let is_tested = !rollout.without_exempt(&rollout.moved.0).is_disjoint(&rollout.passed.0);
                    Bits(if is_tested { &rollout.moved.0 | &rollout.passed.0 } else { rollout.moved.0.clone() })
                }
                _ => Bits::default(),
            },
        }
    }

    /// Adds the bundle's rollout to its history, before another one replaces it.
    pub(super) fn archive_rollout(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.clone().filter(|last| !last.entered.is_empty()) else { return };
        let ended = if last.ended_unix_millis > 0 { last.ended_unix_millis } else { self.at_unix_millis };
        bundle.history.push_back(self.rollout_record(bundle, &last, ended));
        while bundle.history.len() > limits::RELEASES_KEPT {
            bundle.history.pop_front();
        }
    }

    /// The release digest of the bundle's current goal.
    pub(super) fn release_of(&self, bundle: &Bundle) -> Digest {
        let variant =
            |pair: &u32| self.pairs.pair(*pair).filter(|pair| !pair.is_withheld()).map(|Pair { variant, .. }| variant);
        let variants: BTreeSet<Digest> = bundle.goal.values().filter_map(variant).collect();
        Digest::of_parts(variants.iter().map(|digest| &digest.0[..]))
    }
}

fn status_name(Observed(sync, health, _): Observed) -> String {
    if sync == Sync::Applied { health.to_string() } else { sync.to_string() }
}

impl Bundle {
    /// The bundle's status in a cluster, with the first problem from the last report. The result is stored in history.
    #[must_use]
    pub fn status_message(&self, cluster: u32, report: Option<&Report>) -> String {
        let status = self.observed_status(cluster);
        let report = report.filter(|report| !self.is_stale_report(cluster, report.generation));
        match report.and_then(|report| report.problems.first()) {
            Some(ObjectProblem { object: Some(object), message, .. }) => {
                format!("{}: {object} {message}", status_name(status))
            }
            Some(problem) => format!("{}: {}", status_name(status), problem.message),
            None => status_name(status),
        }
    }

    /// Adds a release unless it is the current one. Removing a bundle adds the empty release.
    pub(super) fn record_release(&mut self, release: Digest, commit: &str, at_unix_millis: u64) {
        if self.release == release {
            return;
        }
        self.release = release;
        self.releases.push_back(Release {
            release,
            commit: commit.into(),
            variants: BTreeSet::new(),
            clusters: BTreeMap::new(),
            took_over: BTreeMap::new(),
            at_unix_millis,
        });
        let is_rolling_back = self.is_rolling_back();
        while self.releases.len() > limits::RELEASES_KEPT {
            let Some(oldest) = self.releases.pop_front() else { return };
            let is_kept = |variant: &Digest| self.releases.iter().any(|release| release.variants.contains(variant));
            self.rejected.retain(|variant| !oldest.variants.contains(variant) || is_kept(variant));
            // Carry transfers forward, so that the guard keeps holding a rollback's deletions however many commits
            // follow.
            for (variant, clusters) in oldest.took_over.into_iter().filter(|_| is_rolling_back) {
                clusters.0.iter().for_each(|cluster| self.record_takeover(variant, cluster));
            }
        }
    }

    /// Records that the bundle takes, or may have taken, objects over from another bundle in a cluster.
    pub(super) fn record_takeover(&mut self, variant: Digest, cluster: u32) {
        if let Some(newest) = self.releases.back_mut() {
            newest.took_over.entry(variant).or_default().0.insert(cluster);
        }
    }

    /// The variants with which the bundle took objects over in a cluster, within the retained releases.
    pub(crate) fn took_over_with(&self, cluster: u32) -> impl Iterator<Item = Digest> {
        let all = self.releases.iter().flat_map(|release| &release.took_over);
        all.filter(move |(_, clusters)| clusters.contains(cluster)).map(|(variant, _)| *variant)
    }

    /// Records that a pair failed or was aborted in a cluster. Keeps the newest `RELEASES_KEPT` pairs per cluster.
    pub(super) fn reject_in(&mut self, cluster: u32, pair: u32) {
        self.rejected_in.insert((cluster, pair));
        let pairs = || self.rejected_in.range((cluster, 0)..=(cluster, u32::MAX));
        if pairs().count() > limits::RELEASES_KEPT
            && let Some(oldest) = pairs().find(|(_, one)| *one != pair).copied()
        {
            self.rejected_in.remove(&oldest);
        }
    }

    /// The first commit of the newest release that has this variant.
    #[must_use]
    pub fn introducing_commit(&self, variant: &Digest) -> Option<&str> {
        Some(&self.releases.iter().rev().find(|release| release.variants.contains(variant))?.commit)
    }

    /// The last commit that produced a release; empty if the release is no longer retained.
    pub(super) fn commit_of(&self, release: &Digest) -> String {
        let found = self.releases.iter().rev().find(|one| one.release == *release);
        found.map(|one| one.commit.clone()).unwrap_or_default()
    }

    /// The default rollback target: the last release whose rollout completed, else the last one from before the bundle
    /// had rollouts, else the last one that was tried. A release that was only queued never ran, so it does not
    /// qualify.
    fn release_before(&self, current: &Digest) -> Option<Digest> {
        let is_kept = |release: &Digest| release != current && self.retained_release(release).is_some();
        let others = || self.history.iter().rev().filter(|one| is_kept(&one.release));
        let completed = others().find(|one| one.state == State::Done).map(|one| one.release);
        let is_tried = |release: &Digest| release == current || self.history.iter().any(|one| one.release == *release);
        let before_rollouts = || self.releases.iter().map(|one| one.release).take_while(|release| !is_tried(release));
        completed
            .or_else(|| before_rollouts().filter(is_kept).last())
            .or_else(|| others().next().map(|one| one.release))
    }

    /// Whether the rollout changes only the variables of the last completed release.
    fn changes_only_variables(&self, rollout: &Rollout) -> bool {
        let same = self.history.iter().rev().take_while(|one| one.release == rollout.release && !one.is_rollback);
        rollout.previous_pairs.values().any(Option::is_some) && same.into_iter().any(|one| one.state == State::Done)
    }

    /// Finds a retained release by a prefix of its digest or of a commit that produced it. An empty text selects the
    /// release before the current rollout, or the target of the current rollback.
    ///
    /// # Errors
    /// No release or several releases match. The text is meant for the operator.
    pub fn find_release(&self, text: &str) -> Result<Digest, String> {
        if text.is_empty() {
            let current = self
                .rollout
                .as_deref()
                .ok_or("the bundle has no rollout policy, so it cannot be rolled back; revert the commit instead")?;
            let keeps_release = current.is_rollback || self.changes_only_variables(current);
            let same =
                Some(current.release).filter(|release| keeps_release && self.retained_release(release).is_some());
            let before = same.or_else(|| self.release_before(&current.release));
            return before.ok_or_else(|| "the history has no earlier release to roll back to".into());
        }
        let releases = self.releases.iter().map(|one| (one.release, &one.commit));
        let rollouts = self.history.iter().map(|one| (one.release, &one.commit));
        let current = self.rollout.iter().map(|one| (one.release, &one.commit));
        let is_match =
            |(release, commit): &(Digest, &String)| release.to_string().starts_with(text) || commit.starts_with(text);
        // Exclude the empty release, which marks the bundle's removal.
        let matching = releases.chain(rollouts).chain(current).filter(is_match).map(|(release, _)| release);
        let found: BTreeSet<Digest> = matching.filter(|release| self.retained_release(release).is_some()).collect();
        match found.len() {
            0 => Err(format!(
                "no release or commit {text} is in the history; `drover history` lists the available releases"
            )),
            1 => found.into_iter().next().ok_or_else(String::new),
            _ => Err(format!("{text} matches several releases; give more characters")),
        }
    }
}
