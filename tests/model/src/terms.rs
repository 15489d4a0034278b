//! The terms that the model, the world and the checker share: what goes into a hub, and what comes out.

use std::rc::Rc;

pub type Cluster = usize;
pub type Stage = usize;
/// A release's position among those of its application.
pub type Number = usize;
pub type Label = u8;
/// One object, or one variable. All applications share the numbers, so an object can move between them.
pub type Field = usize;
/// 0 means that the field is absent.
pub type Value = u16;

pub const FIELDS: usize = 8;
/// The last field holds the version of the hub's renderer.
pub const RENDERING: Field = FIELDS - 1;

/// One application's content for one cluster.
pub type Content = [Value; FIELDS];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Commit {
    pub number: usize,
    pub ancestors: Vec<usize>,
    /// The labels of each cluster.
    pub labels: Vec<Vec<Label>>,
    pub applications: Vec<Rc<Declaration>>,
}

/// The bundles that declare one `application`, in all its stages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Declaration {
    pub name: String,
    pub replaces: Vec<String>,
    /// A later setting overrides an earlier one.
    pub settings: Vec<Setting>,
    /// The waves of all stages, in order.
    pub waves: Vec<Wave>,
    pub dependencies: Vec<Dependency>,
    /// It has `watch: all`, or changes cluster-scoped objects or `kube-system`.
    pub watches_all: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Setting {
    pub field: Field,
    pub value: Value,
    pub selector: Vec<Label>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Wave {
    pub name: &'static str,
    pub stage: Stage,
    pub selector: Vec<Label>,
    pub take: Option<Amount>,
    /// The wave takes one cluster with each of these labels.
    pub cover: Vec<Label>,
    pub approvals: usize,
    pub soak_secs: Option<u32>,
    pub grace_secs: u32,
    pub max_concurrent: Option<Amount>,
    pub budget: Amount,
    pub has_metric_gate: bool,
    pub has_windows: bool,
    pub on_failure: OnFailure,
    pub offline: Offline,
    pub reverts_at_site: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Amount {
    pub number: usize,
    pub is_percent: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnFailure {
    #[default]
    Pause,
    RollBack,
    RollBackBeforeHooks,
    Continue,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Offline {
    #[default]
    Skip,
    Wait,
    Fail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Obstacle {
    /// The cluster lacks a value, or its spoke is too old.
    Unfit,
    /// Its rendering or its images are not ready.
    Preparing,
    /// The deletion guard or `may.rollouts` needs a person.
    Refused,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Dependency {
    pub name: String,
    pub selector: Vec<Label>,
    pub until_current: bool,
    /// With `sameLabel`, the values of that label. Otherwise the dependency is in the same cluster.
    pub sites: Vec<Label>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Site {
    /// Its spoke has joined, and does not only observe.
    pub is_managed: bool,
    pub is_online: bool,
    pub is_suspended: bool,
    pub is_frozen: bool,
    pub is_window_open: bool,
    /// It keeps the releases of this commit and later ones from the cluster.
    pub obstacle: Option<(Obstacle, usize)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Verdict {
    #[default]
    Starting,
    Passing,
    /// Also for an update that is still starting at its deadline.
    Failing,
    NoEvidence,
    /// The update cut the site off, so its spoke undid it.
    Undone,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Metrics {
    #[default]
    NoData,
    Good,
    Bad,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    Approve {
        release: Number,
        wave: usize,
    },
    /// Lets the release and all newer ones past the stage's stops.
    Unpin(Number),
    Pause,
    /// Ends a pause, and the holds of a restore.
    Resume,
    Retry(Number),
    /// The cluster is left out of this release and older ones.
    Skip(Cluster, Number),
    Supersede,
    Hotfix(Number),
    Expedite {
        release: Number,
        passes_freezes: bool,
    },
    /// Withdraws the releases after `base`, up to `last`.
    Abort {
        base: Option<Number>,
        last: Number,
    },
    RollBack {
        base: Option<Number>,
        last: Number,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Version {
    /// `None` for content that the cluster brought along, from another stage or from before a restore.
    pub release: Option<Number>,
    pub content: Content,
}

/// Why a cluster does not run the newest release. A hold that names a cluster waits for that cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Defect,
    Recovery,
    Observing,
    Offline,
    Suspended,
    Frozen,
    Withdrawn,
    Failed,
    Stopped,
    Approval,
    EmptyStage,
    Wave(Option<Cluster>),
    Skipped,
    Paused,
    Doubt(Cluster),
    Untried(Cluster),
    Obstacle(Obstacle),
    Dependency,
    Window,
    Slot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub app: usize,
    pub cluster: Cluster,
    pub version: Version,
    /// The position of the cluster's wave in the policy of the release. `None` for a rollback.
    pub wave: Option<usize>,
}

#[must_use]
pub fn matches(selector: &[Label], labels: &[Label]) -> bool {
    selector.iter().all(|label| labels.contains(label))
}

/// The fields in which two contents differ.
pub fn changes(from: Content, to: Content) -> impl Iterator<Item = Field> {
    (0..FIELDS).filter(move |field| from[*field] != to[*field])
}

impl Amount {
    #[must_use]
    pub fn count(number: usize) -> Self {
        Self { number, is_percent: false }
    }

    #[must_use]
    pub fn percent(number: usize) -> Self {
        Self { number, is_percent: true }
    }

    #[must_use]
    pub fn of(self, total: usize) -> usize {
        if self.is_percent { total * self.number / 100 } else { self.number }
    }
}

impl Wave {
    #[must_use]
    pub fn continues(&self) -> bool {
        self.on_failure == OnFailure::Continue
    }
}

impl Site {
    #[must_use]
    pub fn obstacle_to(self, commit: usize) -> Option<Obstacle> {
        self.obstacle.filter(|(_, first)| *first <= commit).map(|(obstacle, _)| obstacle)
    }
}

impl Declaration {
    #[must_use]
    pub fn render(&self, labels: &[Label], renderer: Value) -> Content {
        let mut content = Content::default();
        for setting in self.settings.iter().filter(|setting| matches(&setting.selector, labels)) {
            content[setting.field] = setting.value;
            content[RENDERING] = renderer;
        }
        content
    }

    #[must_use]
    pub fn declares(&self, field: Field) -> bool {
        self.settings.iter().any(|setting| setting.field == field)
    }
}
