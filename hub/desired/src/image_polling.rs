//! Decides when the leader polls each image repository and when it updates each source's marked lines.
//!
//! Nothing here is replicated. The registry and Git hold the truth, so a new leader starts empty and reaches the same
//! result.
//!
//! **Invariant:** the work depends only on the declared policies, never on the clusters. A repository has at most one
//! poll in flight, and a source at most one write.

mod status;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::image_updates::{Image, PolicyReport};
use crate::limits;
use crate::source::catalog::spec::ImagePolicySpec;
use crate::source::image::Repository;
use crate::source::image::chart::Location;

pub use status::{PolicyState, PolicyStatus};
pub use writes::Write;

/// A repository and the way to reach it. Policies with an equal watch share its requests, even across sources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watch {
    pub repository: Repository,
    /// Part of the key, so that no policy sees tags through credentials that it does not name.
    pub credentials: Option<String>,
    pub is_plain_http: bool,
    /// Whether it is a chart repository. All of its charts share one download of the index.
    pub has_index: bool,
}

/// One poll of a repository.
#[derive(Clone, Debug)]
pub struct Poll {
    pub watch: Watch,
    pub queries: Vec<Query>,
}

#[derive(Clone, Debug)]
pub struct Query {
    pub source: String,
    pub name: String,
    pub spec: Arc<ImagePolicySpec>,
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    Image(Image),
    /// The newest image lacks the required signature.
    Unsigned(Image),
    /// The registry answered, but has no tag that the policy allows.
    NoTag(String),
    Failed(String),
}

/// The result of a [`Poll`].
#[derive(Clone, Debug, Default)]
pub struct Polled {
    /// In the order of the queries.
    pub found: Vec<Found>,
    /// The pause that the registry asked for.
    pub retry_after_millis: Option<u64>,
    pub at_unix_millis: u64,
}

/// All times are milliseconds on the caller's monotonic clock, unless they are named otherwise.
#[derive(Debug, Default)]
pub struct Scheduler {
    sources: BTreeMap<String, SourceState>,
    watches: BTreeMap<Watch, WatchState>,
    /// The end of a `Retry-After`, by host and credentials, because registries count requests per account.
    pauses: BTreeMap<(String, Option<String>), u64>,
}

#[derive(Debug, Default)]
struct SourceState {
    commit: String,
    /// Whether the source is being followed, with the permissions that its catalog was checked against.
    is_active: bool,
    policies: BTreeMap<String, Policy>,
    writes: writes::WriteState,
}

#[derive(Debug)]
struct Policy {
    spec: Arc<ImagePolicySpec>,
    watch: Watch,
    found: Option<Found>,
    /// The last image that was found, and when. Both outlive a failed poll.
    newest: Option<Image>,
    polled_unix_millis: u64,
    /// The last write's report, and the image that it was given.
    report: Option<(Option<Image>, PolicyReport)>,
}

#[derive(Debug, Default)]
struct WatchState {
    is_polling: bool,
    /// Set by a webhook. During a poll it causes another, because the list may already have been read.
    is_triggered: bool,
    finished_millis: Option<u64>,
    failures: u32,
}

impl Watch {
    fn account(&self) -> (String, Option<String>) {
        (self.repository.api_host().to_owned(), self.credentials.clone())
    }
}

impl Policy {
    fn new(spec: ImagePolicySpec) -> Option<Self> {
        let Location { repository, has_index, is_plain_http } = spec.location().ok()?;
        let watch = Watch { repository, credentials: spec.credentials.clone(), is_plain_http, has_index };
        Some(Self { spec: Arc::new(spec), watch, found: None, newest: None, polled_unix_millis: 0, report: None })
    }

    fn interval_millis(&self) -> u64 {
        self.spec.interval.map_or(limits::IMAGE_POLL_SECS_DEFAULT, |interval| interval.secs) * 1_000
    }
}

/// The interval, or a shorter, growing delay after failures.
fn delay_millis(interval_millis: u64, failures: u32) -> u64 {
    let backoff = |doublings: u32| (limits::IMAGE_RETRY_SECS_MIN * 1_000) << doublings.min(20);
    failures.checked_sub(1).map_or(interval_millis, |doublings| backoff(doublings).min(interval_millis))
}

impl Scheduler {
    /// Sets a source's policies. An unchanged policy keeps its results.
    pub fn declare(&mut self, source: &str, policies: impl IntoIterator<Item = (String, ImagePolicySpec)>) {
        let state = self.sources.entry(source.to_owned()).or_default();
        let mut before = std::mem::take(&mut state.policies);
        for (name, spec) in policies {
            let kept = before.remove(&name).filter(|known| *known.spec == spec);
            let Some(policy) = kept.or_else(|| Policy::new(spec)) else { continue };
            self.watches.entry(policy.watch.clone()).or_default();
            state.policies.insert(name, policy);
        }
        state.writes.request();
        self.drop_unused_watches();
    }

    /// Records a source's accepted commit, which may have moved or added markers.
    pub fn observe(&mut self, source: &str, commit: &str, is_active: bool) {
        let Some(state) = self.sources.get_mut(source) else { return };
        state.is_active = is_active;
        if state.commit != commit {
            commit.clone_into(&mut state.commit);
            state.writes.request();
        }
    }

    pub fn forget(&mut self, source: &str) {
        self.sources.remove(source);
        self.drop_unused_watches();
    }

    fn drop_unused_watches(&mut self) {
        let used: std::collections::BTreeSet<&Watch> =
            self.sources.values().flat_map(|source| source.policies.values()).map(|policy| &policy.watch).collect();
        self.watches.retain(|watch, state| state.is_polling || used.contains(watch));
    }

    #[must_use]
    pub fn is_watched(&self, watch: &Watch) -> bool {
        self.watches.contains_key(watch)
    }

    /// Requests a poll of the source's repositories that `is_pushed` selects. Returns whether there is one.
    pub fn trigger(&mut self, source: &str, is_pushed: impl Fn(&Repository) -> bool) -> bool {
        let policies = self.sources.get(source).into_iter().flat_map(|state| state.policies.values());
        let mut is_found = false;
        for policy in policies.filter(|policy| is_pushed(&policy.watch.repository)) {
            self.watches.entry(policy.watch.clone()).or_default().is_triggered = true;
            is_found = true;
        }
        is_found
    }

    /// The polls to start now. Each must be passed to [`Self::finish_poll`].
    pub fn start_polls(&mut self, now_millis: u64) -> Vec<Poll> {
        self.pauses.retain(|_, until| *until > now_millis);
        let mut users: BTreeMap<&Watch, Vec<(&String, &String, &Policy)>> = BTreeMap::new();
        for (source, state) in self.sources.iter().filter(|(_, state)| state.is_active) {
            for (name, policy) in &state.policies {
                users.entry(&policy.watch).or_default().push((source, name, policy));
            }
        }
        let mut busy: BTreeMap<String, usize> = BTreeMap::new();
        for (watch, _) in self.watches.iter().filter(|(_, state)| state.is_polling) {
            *busy.entry(watch.repository.api_host().to_owned()).or_default() += 1;
        }
        // The longest wait goes first, so that a busy registry serves every repository in turn.
        let mut idle: Vec<_> = self.watches.iter_mut().filter(|(_, state)| !state.is_polling).collect();
        idle.sort_by_key(|(_, state)| state.finished_millis);
        let mut polls = Vec::new();
        for (watch, state) in idle {
            let Some(users) = users.get(watch) else { continue };
            let interval = users.iter().map(|(_, _, policy)| policy.interval_millis()).min().unwrap_or_default();
            let is_urgent = state.is_triggered || users.iter().any(|(_, _, policy)| policy.found.is_none());
            let delay = if is_urgent { limits::IMAGE_POLL_MILLIS_MIN } else { delay_millis(interval, state.failures) };
            if state.finished_millis.is_some_and(|at| now_millis < at + delay) {
                continue;
            }
            let running = busy.entry(watch.repository.api_host().to_owned()).or_default();
            if *running >= limits::REGISTRY_POLLS_PER_HOST_MAX || self.pauses.contains_key(&watch.account()) {
                continue;
            }
            *running += 1;
            (state.is_polling, state.is_triggered) = (true, false);
            let query = |(source, name, policy): &(&String, &String, &Policy)| Query {
                source: (*source).clone(),
                name: (*name).clone(),
                spec: Arc::clone(&policy.spec),
            };
            polls.push(Poll { watch: watch.clone(), queries: users.iter().map(query).collect() });
        }
        polls
    }

    pub fn finish_poll(&mut self, poll: &Poll, polled: Polled, now_millis: u64) {
        if let Some(state) = self.watches.get_mut(&poll.watch) {
            let has_failed = polled.found.iter().any(|found| matches!(found, Found::Failed(_)));
            state.failures = if has_failed { state.failures.saturating_add(1) } else { 0 };
            (state.is_polling, state.finished_millis) = (false, Some(now_millis));
        }
        if let Some(millis) = polled.retry_after_millis {
            let until = self.pauses.entry(poll.watch.account()).or_default();
            *until = (now_millis + millis).max(*until);
        }
        for (query, found) in poll.queries.iter().zip(polled.found) {
            let Some(source) = self.sources.get_mut(&query.source) else { continue };
            // The answer for an earlier version of a policy may be outside its range, or not checked for a signature.
            let Some(policy) = source.policies.get_mut(&query.name).filter(|now| now.spec == query.spec) else {
                continue;
            };
            let before = policy.wanted().cloned();
            if let Found::Image(image) | Found::Unsigned(image) = &found {
                (policy.newest, policy.polled_unix_millis) = (Some(image.clone()), polled.at_unix_millis);
            }
            policy.found = Some(found);
            if policy.wanted().is_some_and(|wanted| Some(wanted) != before.as_ref()) {
                source.writes.request();
            }
        }
    }
}
