//! Decides whether a commit is deployed and healthy.
//!
//! **Invariant:** the answer is `Succeeded` only on evidence. Where `Fleet` cannot show that a cluster runs the commit
//! or a later one, the commit stays in progress or fails.

use std::collections::BTreeSet;

use hub_core::access::Coverage;
use hub_core::limits::HEADS_KEPT;
use hub_core::per_cluster::STILL_RENDERING;
use hub_core::publish::EarlierHead;
use hub_core::state::{Fleet, Source};
use hub_desired::source::catalog::{Defect, DefectReason};
use hub_desired::source::selector::Selector;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::commit_bundle::{BundleOutcome, Scope};
use super::commit_position::Position;
use super::context::Context;
use super::failing::Failing;
use super::message::Message;
use super::replica::StatusSource;
use super::words::count_clusters;

/// The maximum number of offline clusters that are named; the rest are only counted.
const OFFLINE_NAMED_MAX: usize = 20;

#[derive(Clone, Debug, Default)]
pub struct CommitQuery {
    /// A commit id, or a prefix of at least 7 digits.
    pub commit: String,
    /// Full names, or names within the commit's source. Empty selects all bundles of that source.
    pub bundles: Vec<String>,
    pub selector: Selector,
    /// How many selected clusters may be offline or not joined.
    pub max_offline: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitQueryError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitState {
    /// The hub has not accepted the commit, or no longer knows how it fared.
    #[default]
    Unknown,
    InProgress,
    Succeeded,
    Failed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitStatus {
    pub state: CommitState,
    /// The cause of a failure, or what the commit is waiting for.
    pub message: Message,
    /// The first source that has the commit; empty if none has.
    pub source: String,
    /// The full id; empty if the commit is unknown.
    pub commit: String,
    pub deployments: u64,
    pub deployments_ready: u64,
    pub offline: u64,
    pub offline_clusters: Vec<String>,
    /// Set only while the commit is in progress.
    pub failing: Option<Failing>,
}

/// The defects of a source's accepted head.
#[derive(Clone, Debug, Default)]
pub struct HeadDefects {
    pub defects: Vec<Defect>,
    /// Oldest first.
    pub earlier: Vec<EarlierHead>,
}

/// `read_defects` returns `None` while this replica lacks the body. The cost is one pass over the clusters, and set
/// operations for each selected bundle.
///
/// # Errors
/// The commit id is malformed or ambiguous, or a bundle does not exist in the commit's source.
pub fn commit_status(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    read_defects: impl Fn(&Digest) -> Option<HeadDefects>,
    query: &CommitQuery,
) -> Result<CommitStatus, CommitQueryError> {
    let reach = Reach { has_source: &|_| true, coverage: &|_| Coverage::Full };
    commit_status_of_parts(fleet, replica, read_defects, query, &reach)
}

/// Like [`commit_status`], without the other sources that follow the same branch.
pub fn commit_status_in(
    fleet: &Fleet,
    source: &str,
    replica: &dyn StatusSource,
    read_defects: impl Fn(&Digest) -> Option<HeadDefects>,
    query: &CommitQuery,
) -> Result<CommitStatus, CommitQueryError> {
    let reach = Reach { has_source: &|name| name == source, coverage: &|_| Coverage::Full };
    commit_status_of_parts(fleet, replica, read_defects, query, &reach)
}

/// The sources and bundles that a caller may see.
pub(super) struct Reach<'a> {
    pub(super) has_source: &'a dyn Fn(&str) -> bool,
    pub(super) coverage: &'a dyn Fn(&str) -> Coverage,
}

type Sources<'a> = [(&'a str, &'a Source)];

pub(super) fn commit_status_of_parts(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    read_defects: impl Fn(&Digest) -> Option<HeadDefects>,
    query: &CommitQuery,
    reach: &Reach<'_>,
) -> Result<CommitStatus, CommitQueryError> {
    let sources = fleet.sources().iter().map(|(name, source)| (name.as_str(), source));
    let sources = Vec::from_iter(sources.filter(|(name, _)| (reach.has_source)(name)));
    let Some(Found { origin, asked, commit }) = find_commit(&sources, &query.commit)? else {
        return Ok(CommitStatus { message: describe_unknown(&sources, replica).into(), ..CommitStatus::default() });
    };
    let context = Context::new(fleet, replica);
    let scope = Scope::new(&context, select_clusters(fleet, &query.selector));
    let mut findings = Findings::default();
    for (name, source, position) in sources_of(&sources, commit) {
        let prefix = format!("{name}/");
        let qualify = |bundle: &String| if bundle.contains('/') { bundle.clone() } else { format!("{prefix}{bundle}") };
        let named: BTreeSet<String> =
            query.bundles.iter().map(qualify).filter(|one| one.starts_with(&prefix)).collect();
        if named.is_empty() && !query.bundles.is_empty() {
            continue;
        }
        let Some(mut position) = position.filter(|_| !holds_rewind_to(source, commit)) else {
            findings.waits.push(describe_unaccepted(name, source, commit));
            continue;
        };
        let is_selected = |bundle: &str| {
            let is_asked = if named.is_empty() { bundle.starts_with(&prefix) } else { named.contains(bundle) };
            is_asked && (reach.coverage)(bundle) != Coverage::None
        };
        match source.head.as_ref().and_then(|head| read_defects(&head.defects)) {
            Some(defects) => findings.add_source(&context, &mut position, &defects, &is_selected),
            None => findings
                .waits
                .push(Message::new(format!("this replica has not received the commit of source {name} yet"))),
        }
        for (name, _) in fleet.bundles().filter(|(name, _)| is_selected(name)) {
            findings.names.insert(name.to_owned());
            let covered = if let Coverage::Part(covered) = (reach.coverage)(name) { Some(covered) } else { None };
            findings.bundles.extend(scope.outcome(&position, name, covered.as_ref(), !named.is_empty()));
        }
    }
    findings.check_names(origin, &query.bundles)?;
    let status = findings.conclude(fleet, &scope, query.max_offline);
    Ok(CommitStatus { source: origin.to_owned(), commit: asked.to_owned(), ..status })
}

struct Found<'a> {
    /// The first source that has the commit.
    origin: &'a str,
    /// The commit's full id.
    asked: &'a str,
    /// The same, or for a commit that was never a head, the head that first included it.
    commit: &'a str,
}

/// Finds a commit by a prefix among those that a source accepted, holds or skipped.
fn find_commit<'a>(sources: &Sources<'a>, text: &str) -> Result<Option<Found<'a>>, CommitQueryError> {
    if !(7..=64).contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let shown: String = text.chars().take(70).collect();
        return Err(CommitQueryError::Invalid(format!(
            "commit {shown:?} is not a commit id; give 7 to 64 hexadecimal digits, as printed by `git rev-parse HEAD`"
        )));
    }
    let prefix = text.to_ascii_lowercase();
    let all = sources.iter().flat_map(|&(name, source)| {
        let commits = source.heads.iter().chain(source.rewind.iter().map(|rewind| &rewind.commit));
        commits.map(move |commit| Found { origin: name, asked: commit, commit })
    });
    let skipped = sources.iter().flat_map(|&(name, source)| {
        let accepted = source.skipped.iter().filter(|(_, head)| source.heads.contains(head));
        accepted.map(move |(asked, commit)| Found { origin: name, asked, commit })
    });
    let mut matching = all.chain(skipped).filter(|found| found.asked.starts_with(&prefix));
    let Some(first) = matching.next() else { return Ok(None) };
    match matching.find(|found| found.asked != first.asked) {
        Some(_) => Err(CommitQueryError::Invalid(format!("{text} matches several commits; give more digits"))),
        None => Ok(Some(first)),
    }
}

fn holds_rewind_to(source: &Source, commit: &str) -> bool {
    source.rewind.as_ref().is_some_and(|rewind| rewind.commit == commit)
}

/// The sources that deploy a commit: those that have it, and those that follow the same branch and so will get it.
fn sources_of<'a>(sources: &Sources<'a>, commit: &'a str) -> Vec<(&'a str, &'a Source, Option<Position<'a>>)> {
    let index = |source: &Source| source.heads.iter().rposition(|head| head == commit);
    let has_commit = |source: &&Source| index(source).is_some() || holds_rewind_to(source, commit);
    let with_position = |&(name, source): &(&'a str, &'a Source)| {
        let mut origins = sources.iter().map(|(_, source)| *source).filter(has_commit);
        let origin = origins.find(|other| other.url == source.url && other.reference == source.reference)?;
        // Sources poll independently, so this one may have skipped to a later commit.
        let is_later =
            |head: &String| index(origin).is_some_and(|at| origin.heads.iter().skip(at).any(|one| one == head));
        let at = index(source).or_else(|| source.heads.iter().position(is_later));
        Some((name, source, at.map(|at| Position { name, source, commit, at, rendered_at: at })))
    };
    sources.iter().filter_map(with_position).collect()
}

fn describe_unknown(sources: &Sources<'_>, replica: &dyn StatusSource) -> String {
    let error = |(name, _): &(&str, _)| Some(format!("; source {name} reports: {}", replica.source_error(name)?));
    let error = sources.iter().find_map(error).unwrap_or_default();
    format!("the hub has not seen this commit among the last {HEADS_KEPT} heads of a source{error}")
}

fn describe_unaccepted(name: &str, source: &Source, commit: &str) -> Message {
    match &source.rewind {
        Some(rewind) if rewind.commit == commit && !rewind.approved => {
            Message::new(format!("the commit rewrites the history of source {name} and needs approval"))
                .advise_command("see ", "drover source approve")
        }
        _ => Message::new(format!("source {name} has not accepted the commit yet")),
    }
}

fn select_clusters(fleet: &Fleet, selector: &Selector) -> RoaringBitmap {
    if *selector == Selector::default() {
        return fleet.names().keys().copied().collect();
    }
    fleet.clusters().values().filter(|cluster| cluster.matches_filter(selector)).map(|one| one.number).collect()
}

#[derive(Default)]
struct Findings<'a> {
    /// Defects that fail the commit.
    failures: Vec<Message>,
    /// Reasons why the commit's goals are not all known yet.
    waits: Vec<Message>,
    bundles: Vec<BundleOutcome<'a>>,
    /// The selected bundles that exist, including new ones that have only a defect.
    names: BTreeSet<String>,
    /// Whether the commit had more errors than the hub has kept.
    lacks_errors: bool,
}

impl<'a> Findings<'a> {
    /// Adds what keeps the commit's releases from being complete, and sets [`Position::rendered_at`].
    fn add_source(
        &mut self,
        context: &Context<'_>,
        position: &mut Position<'_>,
        defects: &HeadDefects,
        is_selected: &dyn Fn(&str) -> bool,
    ) {
        if context.fleet.recovery().is_some() || !context.fleet.is_published(position.source) {
            self.waits.push(
                Message::new("the hub was recovered and does not deploy yet")
                    .advise_command("see ", "drover hub status"),
            );
        }
        let own = position.number(context.delivery(), position.at);
        for index in position.at..position.source.heads.len() {
            position.rendered_at = index;
            // A later head speaks only for the bundles for which the commit had no release yet.
            let is_open = |bundle: &str| {
                let mut releases = context.stage(bundle).into_iter().flat_map(|stage| stage.app.releases.iter());
                is_selected(bundle) && (index == position.at || releases.all(|release| release.commit != own))
            };
            if position.is_last(index) {
                return self.add_head(position, &defects.defects, &is_open);
            }
            let head = position.head(index);
            let Some(earlier) = defects.earlier.iter().rfind(|earlier| earlier.commit == head) else { return };
            for error in earlier.errors.iter().filter(|error| error.bundle.as_deref().is_none_or(is_open)) {
                self.names.extend(error.bundle.clone());
                self.failures.push(describe_defect(error, head, position.head(position.at)).into());
            }
            self.lacks_errors |= earlier.has_more_errors;
            if !earlier.is_unrendered {
                return;
            }
        }
    }

    /// Checks that the source's head is complete for the selected bundles.
    fn add_head(&mut self, position: &Position<'_>, defects: &[Defect], is_selected: &dyn Fn(&str) -> bool) {
        let Some(head) = &position.source.head else { return };
        let errors = || defects.iter().filter(|defect| !defect.note);
        for defect in errors().filter(|defect| defect.bundle.as_deref().is_none_or(is_selected)) {
            self.names.extend(defect.bundle.clone());
            match &defect.bundle {
                Some(bundle) if defect.reason == Some(DefectReason::Rendering) => {
                    self.waits.push(Message::new(format!("{bundle} {STILL_RENDERING}")));
                }
                _ => self.failures.push(describe_defect(defect, &head.commit, position.commit).into()),
            }
        }
        // A bundle that is held without a defect waits for a rendering that has not started.
        let held: BTreeSet<&String> = errors().filter_map(|defect| defect.bundle.as_ref()).collect();
        let is_incomplete = head.gap.as_ref().is_some_and(|gap| match &gap.only {
            Some(bundle) => is_selected(bundle) && !held.contains(bundle),
            None => held.len() < 2 || errors().any(|defect| defect.reason == Some(DefectReason::Rendering)),
        });
        if is_incomplete {
            self.waits.push(Message::new(format!("some bundles of source {} are not rendered yet", position.name)));
        }
    }

    /// A name is unknown only once the commit is complete, because the commit may add the bundle.
    fn check_names(&self, source: &str, requested: &[String]) -> Result<(), CommitQueryError> {
        if !self.waits.is_empty() || !self.failures.is_empty() {
            return Ok(());
        }
        let exists = |name: &String| {
            self.names.iter().any(|full| full == name || full.split_once('/').is_some_and(|(_, short)| short == name))
        };
        match requested.iter().find(|name| !exists(name)) {
            Some(name) => Err(CommitQueryError::NotFound(format!(
                "bundle {:?} not found in source {source}, which has this commit; list bundles with `drover get bundles`",
                name.chars().take(200).collect::<String>()
            ))),
            None => Ok(()),
        }
    }

    fn conclude(&self, fleet: &Fleet, scope: &Scope<'_, 'a>, max_offline: u64) -> CommitStatus {
        let deployments = self.bundles.iter().map(|bundle| bundle.deployments).sum();
        let deployments_ready = self.bundles.iter().map(|bundle| bundle.ready).sum();
        let offline = self.bundles.iter().fold(RoaringBitmap::new(), |all, bundle| all | &bundle.offline);
        let named = offline.iter().take(OFFLINE_NAMED_MAX).filter_map(|number| fleet.names().get(&number).cloned());
        let failure = self.failures.first().or_else(|| self.bundles.iter().find_map(|bundle| bundle.failure.as_ref()));
        let (state, message) = if let Some(failure) = failure {
            (CommitState::Failed, failure.clone())
        } else if let Some(wait) = self.waits.first().cloned().or_else(|| scope.describe_wait(&self.bundles)) {
            (CommitState::InProgress, wait)
        } else if deployments == 0 {
            let message = "no deployment matches: the selected bundles target none of the selected clusters";
            (CommitState::Failed, message.into())
        } else if offline.len() > max_offline {
            let offline = count_clusters(offline.len());
            (CommitState::InProgress, format!("{offline} offline or not joined; {max_offline} tolerated").into())
        } else if deployments_ready == 0 {
            (CommitState::InProgress, "all selected clusters are offline or not joined".into())
        } else if let Some(bundle) = self.bundles.iter().find(|bundle| bundle.is_forgotten) {
            let cause = "the commit is older than the bundle's history, so the hub cannot tell whether it arrived";
            (CommitState::Unknown, Message::new(cause).advise("wait for a newer commit").labelled(bundle.name))
        } else if self.lacks_errors {
            let cause =
                "the commit had more errors than the hub keeps, so it cannot tell whether these bundles had one";
            (CommitState::Unknown, Message::new(cause).advise("wait for a newer commit"))
        } else {
            (CommitState::Succeeded, "deployed and healthy".into())
        };
        CommitStatus {
            state,
            message,
            deployments,
            deployments_ready,
            offline: offline.len(),
            offline_clusters: named.collect(),
            failing: if state == CommitState::InProgress { scope.failing(&self.bundles) } else { None },
            ..CommitStatus::default()
        }
    }
}

fn describe_defect(Defect { file, line, message, .. }: &Defect, head: &str, commit: &str) -> String {
    let place = match line {
        _ if file.is_empty() => String::new(),
        0 => format!("{file}: "),
        _ => format!("{file}:{line}: "),
    };
    let newer = if head == commit { String::new() } else { format!(" at the newer commit {head:.8}") };
    format!("error in Git{newer}: {place}{message}")
}
