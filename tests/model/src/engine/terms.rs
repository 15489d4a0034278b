//! Translates between the model's terms and the engine's.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hub_releases::commands::Command;
use hub_releases::facts::{Application, Cell, Clusters, Metrics, Release, Rendering, Verdict, Version};
use hub_releases::obstacles::{Direction, Obstacle, Obstacles};
use hub_releases::policy::{Amount, Declaration, Dependency, Grouping, Offline, OnFailure, Sample, Selector, Wave};
use hub_releases::rules::commits::Head;
use hub_releases::rules::holds::Hold;

use crate::rules::Hub;
use crate::terms::{self, Cluster, Content, Label, matches};

pub(super) fn clusters(all: impl IntoIterator<Item = Cluster>) -> Clusters {
    all.into_iter().map(|cluster| cluster as u32).collect()
}

/// Each label is one character.
fn text(labels: &[Label]) -> String {
    labels.iter().copied().map(char::from).collect()
}

fn labels(text: &str) -> Vec<Label> {
    text.chars().map(|label| label as Label).collect()
}

fn grouping(labels: &[Label]) -> Option<Grouping> {
    (!labels.is_empty()).then(|| Grouping(text(labels)))
}

pub(super) fn rendering(contents: impl IntoIterator<Item = (u32, Content)>) -> Rendering {
    let mut cells: BTreeMap<Cell, Clusters> = BTreeMap::new();
    for (cluster, content) in contents {
        for (field, value) in (0..).zip(content).filter(|(_, value)| *value != 0) {
            cells.entry((field, value.into())).or_default().insert(cluster);
        }
    }
    Rendering {
        cells: cells.into_iter().map(|(cell, clusters)| (cell, clusters.into())).collect(),
        ..Rendering::default()
    }
}

pub(super) fn declaration(declaration: &terms::Declaration) -> Arc<Declaration> {
    let dependencies = declaration.dependencies.iter().map(|dependency| Dependency {
        name: dependency.name.clone(),
        stage: None,
        selector: Selector(text(&dependency.selector)),
        until_current: dependency.until_current,
        sites: grouping(&dependency.sites),
    });
    Arc::new(Declaration {
        name: declaration.name.clone(),
        upstream: declaration.waves.iter().filter_map(|wave| Some((wave.stage, wave.stage.checked_sub(1)?))).collect(),
        waves: declaration.waves.iter().map(wave).collect(),
        dependencies: dependencies.collect(),
        watches_all: declaration.watches_all,
    })
}

fn wave(wave: &terms::Wave) -> Wave {
    Wave {
        name: wave.name.into(),
        stage: wave.stage,
        selector: Selector(text(&wave.selector)),
        sample: wave.take.map(|take| Sample { take: amount(take), cover: grouping(&wave.cover) }),
        approvals: wave.approvals,
        soak_secs: wave.soak_secs.map(u64::from),
        grace_secs: wave.grace_secs.into(),
        max_concurrent: wave.max_concurrent.map(amount),
        budget: amount(wave.budget),
        has_metric_gate: wave.has_metric_gate,

        on_failure: match wave.on_failure {
            terms::OnFailure::Pause => OnFailure::Pause,
            terms::OnFailure::RollBack => OnFailure::RollBack,
            terms::OnFailure::RollBackBeforeHooks => OnFailure::RollBackBeforeHooks,
            terms::OnFailure::Continue => OnFailure::Continue,
        },
        offline: match wave.offline {
            terms::Offline::Skip => Offline::Skip,
            terms::Offline::Wait => Offline::Wait,
            terms::Offline::Fail => Offline::Fail,
        },
        reverts_at_site: wave.reverts_at_site,
    }
}

fn amount(amount: terms::Amount) -> Amount {
    if amount.is_percent { Amount::Percent(amount.number as u64) } else { Amount::Count(amount.number as u64) }
}

fn obstacle(obstacle: Obstacle) -> terms::Obstacle {
    match obstacle {
        Obstacle::Unfit => terms::Obstacle::Unfit,
        Obstacle::Preparing => terms::Obstacle::Preparing,
        Obstacle::Refused => terms::Obstacle::Refused,
    }
}

/// The sites of the model.
#[derive(Clone, Debug, Default)]
pub(super) struct Sites {
    pub(super) all: Vec<terms::Site>,
    /// The policy of each release, by application.
    policies: Vec<Vec<Rc<terms::Declaration>>>,
}

impl Sites {
    pub(super) fn of(model: &Hub) -> Self {
        let policies =
            model.apps.iter().map(|app| app.releases.iter().map(|one| Rc::clone(&one.declaration)).collect());
        Self { all: model.sites.clone(), policies: policies.collect() }
    }

    fn having(&self, among: &Clusters, has: impl Fn(&terms::Site) -> bool) -> Clusters {
        among.iter().filter(|cluster| has(&self.all[*cluster as usize])).collect()
    }
}

impl Obstacles for Sites {
    fn find(
        &self,
        kind: Obstacle,
        app: &Application,
        (_, version): (Direction, Version),
        among: &Clusters,
    ) -> Clusters {
        let Some(number) = version.release else { return Clusters::new() };
        let commit = app.releases[number].commit as usize;
        self.having(among, |site| site.obstacle_to(commit) == Some(obstacle(kind)))
    }

    fn suspended(&self, _: &Application, among: &Clusters) -> Clusters {
        self.having(among, |site| site.is_suspended)
    }

    fn frozen(&self, _: &Application, among: &Clusters) -> Clusters {
        self.having(among, |site| site.is_frozen)
    }

    fn outside_window(&self, app: &Application, (release, wave): (&Release, usize), among: &Clusters) -> Clusters {
        let has_windows = self.policies[app.id][release.number].waves[wave].has_windows;
        self.having(among, |site| has_windows && !site.is_window_open)
    }
}

pub(super) fn command(command: terms::Command) -> Command {
    match command {
        terms::Command::Approve { release, wave } => Command::Approve { release, wave },
        terms::Command::Unpin(release) => Command::Unpin(release),
        terms::Command::Pause => Command::Pause,
        terms::Command::Resume => Command::Resume,
        terms::Command::Retry(release) => Command::Retry(release),
        terms::Command::Skip(cluster, release) => Command::Skip(clusters([cluster]), release),
        terms::Command::Supersede => Command::Supersede,
        terms::Command::Hotfix(release) => Command::Hotfix(release),
        terms::Command::Expedite { release, passes_freezes } => Command::Expedite { release, passes_freezes },
        terms::Command::Abort { base, last } => Command::Abort { base, last },
        terms::Command::RollBack { base, last } => Command::RollBack { base, last },
    }
}

pub(super) fn verdict(verdict: terms::Verdict) -> Verdict {
    match verdict {
        terms::Verdict::Starting => Verdict::Starting,
        terms::Verdict::Passing => Verdict::Passing,
        terms::Verdict::Failing => Verdict::Failing,
        terms::Verdict::NoEvidence => Verdict::NoEvidence,
        terms::Verdict::Undone => Verdict::Undone,
    }
}

pub(super) fn metrics(metrics: terms::Metrics) -> Option<Metrics> {
    match metrics {
        terms::Metrics::NoData => None,
        terms::Metrics::Good => Some(Metrics::Good),
        terms::Metrics::Bad => Some(Metrics::Bad),
    }
}

pub(super) fn hold(hold: Hold) -> terms::Hold {
    match hold {
        Hold::Defect => terms::Hold::Defect,
        Hold::Recovery => terms::Hold::Recovery,
        Hold::Observing => terms::Hold::Observing,
        Hold::Offline => terms::Hold::Offline,
        Hold::Suspended => terms::Hold::Suspended,
        Hold::Frozen => terms::Hold::Frozen,
        Hold::Withdrawn => terms::Hold::Withdrawn,
        Hold::Failed => terms::Hold::Failed,
        Hold::Stopped => terms::Hold::Stopped,
        Hold::Approval => terms::Hold::Approval,
        Hold::EmptyStage => terms::Hold::EmptyStage,
        Hold::Skipped => terms::Hold::Skipped,
        Hold::Paused => terms::Hold::Paused,
        Hold::Dependency => terms::Hold::Dependency,
        Hold::Window => terms::Hold::Window,
        Hold::Slot => terms::Hold::Slot,
        Hold::Obstacle(kind) => terms::Hold::Obstacle(obstacle(kind)),
        Hold::Wave(cluster) => terms::Hold::Wave(cluster.map(|cluster| cluster as usize)),
        Hold::Doubt(cluster) => terms::Hold::Doubt(cluster as usize),
        Hold::Untried(cluster) => terms::Hold::Untried(cluster as usize),
    }
}

/// The head that the model has.
pub(super) struct Git<'a>(pub(super) &'a Hub);

impl Git<'_> {
    fn matching(&self, selector: &[Label]) -> Clusters {
        let declared = self.0.head.labels.iter().enumerate().filter(|(_, labels)| !labels.is_empty());
        clusters(declared.filter(|(_, labels)| matches(selector, labels)).map(|(cluster, _)| cluster))
    }
}

impl Head for Git<'_> {
    fn includes(&self, commit: u64) -> bool {
        commit == self.0.head.number as u64 || self.0.head.ancestors.contains(&(commit as usize))
    }

    fn select(&self, selector: &Selector) -> Clusters {
        self.matching(&labels(&selector.0))
    }

    fn group(&self, grouping: &Grouping) -> Vec<Clusters> {
        labels(&grouping.0).into_iter().map(|label| self.matching(&[label])).collect()
    }

    fn remembered(&self) -> usize {
        self.0.remembered
    }
}
