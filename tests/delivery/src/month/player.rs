//! Turns the steps of a generated month into commits, commands and outages.

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;

use super::checks::{Observed, Record};
use super::tree::{BASE, Folder, Tree};
use super::{Setup, Step};
use crate::fleet::{Fleet, MINUTE};
use crate::log::Backup;

const FOLDERS_MAX: usize = 4;
const CLUSTERS_MAX: usize = 4;
/// How often the team answers the hub at the end of a month.
const ANSWER_ROUNDS_MAX: usize = 10;
const APPROVE: Verb = Verb::Approve { commit: None, wave: None };

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Commit(Edit),
    Command(Order),
    Cluster(Change),
    BackUp,
    Restore,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Image,
    BadImage,
    AddObject,
    RemoveObject,
    MoveObject,
    Revert,
    Rename,
    AddBundle,
    RemoveBundle,
    ToggleApplication,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    Approve,
    ApproveDeletions,
    RollBack,
    Abort,
    Unpin,
    Retry,
    Pause,
    Resume,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    ToggleOffline,
    ToggleSuspended,
    Join,
    Replace,
    Relabel,
}

/// The common ones are listed twice.
pub(super) const ACTIONS: [Action; 29] = [
    Action::Commit(Edit::Image),
    Action::Commit(Edit::Image),
    Action::Commit(Edit::BadImage),
    Action::Commit(Edit::AddObject),
    Action::Commit(Edit::RemoveObject),
    Action::Commit(Edit::MoveObject),
    Action::Commit(Edit::MoveObject),
    Action::Commit(Edit::Revert),
    Action::Commit(Edit::Rename),
    Action::Commit(Edit::AddBundle),
    Action::Commit(Edit::RemoveBundle),
    Action::Commit(Edit::ToggleApplication),
    Action::Command(Order::Approve),
    Action::Command(Order::Approve),
    Action::Command(Order::ApproveDeletions),
    Action::Command(Order::RollBack),
    Action::Command(Order::RollBack),
    Action::Command(Order::Abort),
    Action::Command(Order::Unpin),
    Action::Command(Order::Retry),
    Action::Command(Order::Pause),
    Action::Command(Order::Resume),
    Action::Cluster(Change::ToggleOffline),
    Action::Cluster(Change::ToggleSuspended),
    Action::Cluster(Change::Join),
    Action::Cluster(Change::Replace),
    Action::Cluster(Change::Relabel),
    Action::BackUp,
    Action::Restore,
];

#[derive(Debug, Default)]
pub(super) struct Player {
    pub(super) story: Vec<String>,
    fleet: Fleet,
    tree: Tree,
    /// The tree before the last commit, if that changed no declaration.
    revertible: Option<Tree>,
    /// The folder of each bundle that a command can name, including removed ones.
    bundles: BTreeMap<String, String>,
    /// In the order of joining.
    clusters: Vec<(String, Observed)>,
    offline: BTreeSet<String>,
    suspended: BTreeSet<String>,
    has_typos: bool,
    record: Record,
    backup: Option<Backup>,
    /// The number of steps so far, for tags and names.
    pub(super) counter: usize,
}

fn pick<T>(items: impl IntoIterator<Item = T>, choice: usize) -> Option<T> {
    let mut items = Vec::from_iter(items);
    (!items.is_empty()).then(|| items.swap_remove(choice % items.len()))
}

/// Names that differ in more than a number, so that one object does not count as the successor of another.
fn letters(number: usize) -> String {
    number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'k')).collect()
}

impl Player {
    /// `db` and `web` are gated, and `api` is not.
    pub(super) fn start(&mut self, setup: Setup) {
        let on_failure = if setup.rolls_back { "rollback" } else { "pause" };
        let revert = if setup.reverts_if_cut_off { "revertIfCutOff: 2m" } else { "" };
        self.has_typos = setup.has_typos;
        let canary = "{name: canary, selector: {matchLabels: {ring: canary}}, soak: 2m}";
        for (policy, approval) in [("default", ""), ("gated", "approval: required")] {
            let spec = format!(
                "waves: [{canary}, {{name: rest, {approval}}}], onFailure: {on_failure}, deadline: 5m, {revert}"
            );
            self.fleet.policy(policy, &spec);
        }
        self.join("canary", true);
        self.join("a", false);
        let mut tree = Tree { has_stages: setup.has_stages, ..Tree::default() };
        for name in [BASE, "web", "api"] {
            let is_dependent = setup.has_dependency && name == "web";
            tree.folders.insert(name.into(), Folder { is_dependent, ..Folder::new(name, "0".into(), name != "api") });
            tree.objects.extend(["claim", "text"].map(|kind| (format!("{kind}-{name}"), name.to_owned())));
        }
        self.record.permanent = tree.all_objects().into_keys().collect();
        self.commit(tree, None);
        for bundle in [BASE, "web"] {
            self.fleet.run(5 * MINUTE).approve(bundle);
        }
        self.fleet.run(5 * MINUTE);
    }

    pub(super) fn step(&mut self, Step { action, choices, pause_secs }: Step) -> Result<(), String> {
        self.counter += 1;
        self.story.push(format!("{action:?}"));
        let outcome = match action {
            Action::Commit(edit) => self.edit(edit, choices),
            Action::Command(order) => self.order(order, choices[0]),
            Action::Cluster(change) => self.change_cluster(change, choices[0]),
            Action::BackUp => {
                self.backup = Some(self.fleet.fail_over().log().backup());
                Some(String::new())
            }
            Action::Restore => self.backup.as_ref().map(|backup| {
                self.fleet.restore(backup).resume_hub();
                String::new()
            }),
        };
        self.fleet.run(pause_secs);
        let outcome = outcome.unwrap_or_else(|| "(nothing)".into());
        let result = format!(" {outcome}; {pause_secs}s later: {}", self.summary());
        self.story.last_mut().unwrap().push_str(&result);
        self.check()
    }

    /// Ends all outages, pushes good images, and answers whatever the hub asks.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.story.push("All clusters are online, all images are new, and the team approves and resumes".into());
        self.offline.iter().for_each(|cluster| self.fleet.site(cluster).set_offline(false));
        self.suspended.iter().for_each(|cluster| self.fleet.site(cluster).set_suspended(false));
        self.counter += 1;
        let mut tree = self.tree.clone();
        tree.folders.values_mut().for_each(|folder| folder.tag = self.counter.to_string());
        self.commit(tree, None);
        let mut differences = Vec::new();
        for _ in 0..ANSWER_ROUNDS_MAX {
            self.fleet.run(6 * MINUTE).fail_over();
            self.check()?;
            differences = self.fleet.troubles();
            for (cluster, observed) in &self.clusters {
                let own = observed.differences(self.fleet.site(cluster), &self.record, &self.tree);
                differences.extend(own.into_iter().map(|difference| format!("{cluster}: {difference}")));
            }
            if differences.is_empty() {
                return Ok(());
            }
            for order in [Order::Resume, Order::Approve, Order::ApproveDeletions] {
                (0..self.bundles.len()).for_each(|choice| _ = self.order(order, choice));
            }
            // No newer commit can follow a removal that was aborted or rolled back.
            for (choice, (bundle, folder)) in self.bundles.clone().into_iter().enumerate() {
                let is_stopped = self
                    .clusters
                    .iter()
                    .any(|(name, _)| matches!(self.fleet.hold(&bundle, name), Some(Hold::Withdrawn | Hold::Failed)));
                if is_stopped && !self.tree.folders.contains_key(&folder) {
                    self.order(Order::Retry, choice);
                }
            }
        }
        Err(format!("the fleet does not reach the head: {}\n     {}", differences.join("; "), self.holds()))
    }

    fn check(&mut self) -> Result<(), String> {
        for (cluster, observed) in &mut self.clusters {
            observed.check(self.fleet.site(cluster), &self.record).map_err(|error| format!("{cluster}: {error}"))?;
        }
        Ok(())
    }

    fn summary(&self) -> String {
        Vec::from_iter(self.tree.folders.keys().map(|name| format!("{name} [{}]", self.fleet.tags(name)))).join(" ")
    }

    fn holds(&self) -> String {
        let pairs = self.bundles.keys().flat_map(|bundle| self.clusters.iter().map(move |(name, _)| (bundle, name)));
        let holds = pairs
            .filter_map(|(bundle, name)| Some(format!("{bundle} in {name}: {:?}", self.fleet.hold(bundle, name)?)));
        Vec::from_iter(holds).join("; ")
    }

    /// `typo` is a folder that gets an invalid file, until the next commit.
    fn commit(&mut self, tree: Tree, typo: Option<&str>) {
        tree.write(&self.tree, &mut self.fleet);
        let objects = tree.all_objects();
        self.record.permanent.retain(|name| objects.contains_key(name));
        self.record.objects.extend(objects.into_keys());
        self.record.has_removed_bundle |= self.tree.folders.keys().any(|folder| !tree.folders.contains_key(folder));
        // A rename that a typo holds leaves the bundle under its former name.
        self.bundles.retain(|_, folder| typo.is_some() || !tree.folders.contains_key(folder));
        for (name, folder) in &tree.folders {
            self.bundles
                .extend([true, false].map(|is_canary| (tree.stage_name(&folder.bundle, is_canary), name.clone())));
            if folder.is_gated {
                self.record.approved_tags.entry(name.clone()).or_default();
            }
        }
        self.tree = tree;
        typo.iter().for_each(|folder| _ = self.fleet.write(&format!("{folder}/typo.yaml"), "kind: ["));
        let errors = self.fleet.push_with_errors();
        assert!(errors.is_empty() || typo.is_some(), "{errors}");
    }

    /// Returns what it has done.
    fn edit(&mut self, edit: Edit, [first, second]: [usize; 2]) -> Option<String> {
        let mut tree = self.tree.clone();
        let name = pick(tree.folders.keys(), first)?.clone();
        let object = pick(tree.objects.keys(), second).cloned();
        let folder = tree.folders.get_mut(&name)?;
        let number = self.counter;
        let outcome = match edit {
            Edit::Image | Edit::BadImage => {
                folder.tag = if matches!(edit, Edit::Image) { number.to_string() } else { format!("bad{number}") };
                format!("{name}:{}", folder.tag)
            }
            Edit::AddObject | Edit::MoveObject => {
                let new = format!("{}-{}", ["claim", "text"][second % 2], letters(number));
                let object = if matches!(edit, Edit::AddObject) { new } else { object? };
                let from = tree.objects.insert(object.clone(), name.clone());
                format!("{object} from {} to {name}", from.as_deref().unwrap_or("nowhere"))
            }
            Edit::RemoveObject => format!("{:?}", tree.objects.remove_entry(&object?)?),
            Edit::Revert => {
                tree = self.revertible.take()?;
                String::new()
            }
            Edit::Rename => {
                folder.replaces.push(std::mem::replace(&mut folder.bundle, format!("{name}{number}")));
                format!("to {}", folder.bundle)
            }
            Edit::ToggleApplication if folder.is_gated => {
                folder.is_in_application = !folder.is_in_application;
                format!("{name}: {}", folder.is_in_application)
            }
            Edit::AddBundle if self.tree.folders.len() < FOLDERS_MAX => {
                let name = format!("new{number}");
                tree.folders.insert(name.clone(), Folder::new(&name, number.to_string(), second % 2 == 0));
                format!("{name}, gated: {}", second % 2 == 0)
            }
            Edit::RemoveBundle if name != BASE => {
                tree.folders.remove(&name);
                tree.objects.retain(|_, folder| *folder != name);
                name
            }
            Edit::ToggleApplication | Edit::AddBundle | Edit::RemoveBundle => return None,
        };
        let is_structural =
            matches!(edit, Edit::Rename | Edit::ToggleApplication | Edit::AddBundle | Edit::RemoveBundle);
        self.revertible = (!is_structural).then(|| self.tree.clone());
        let has_typo = self.has_typos && (first + second) % 4 == 0;
        let typo = pick(tree.folders.keys(), first / 7).filter(|_| has_typo).cloned();
        self.commit(tree, typo.as_deref());
        Some(outcome + &typo.map(|folder| format!(" with a typo in {folder}")).unwrap_or_default())
    }

    fn order(&mut self, order: Order, choice: usize) -> Option<String> {
        let (bundle, folder) = pick(self.bundles.clone(), choice)?;
        let verb = match order {
            Order::ApproveDeletions => return self.approve_deletions(&bundle),
            Order::Approve => APPROVE,
            Order::RollBack => Verb::RollBack { to: None },
            Order::Abort => Verb::Abort,
            Order::Unpin => Verb::Unpin,
            Order::Retry => Verb::Retry { cluster: None },
            Order::Pause => Verb::Pause,
            Order::Resume => Verb::Resume,
        };
        if let Some(refusal) = self.fleet.refusal(&bundle, &verb) {
            return Some(format!("{bundle} (refused: {refusal})"));
        }
        self.record.has_resumed |= verb == Verb::Resume;
        if verb == APPROVE {
            // A folder that has left Git may have been in the application.
            let is_member = |name: &str| self.tree.folders.get(name).is_none_or(|folder| folder.is_in_application);
            for (name, approved) in &mut self.record.approved_tags {
                if *name == folder || is_member(name) && is_member(&folder) {
                    *approved = self.counter;
                }
            }
        }
        Some(bundle)
    }

    fn approve_deletions(&mut self, bundle: &str) -> Option<String> {
        let shown = self.fleet.held_deletions(bundle);
        if shown.split(' ').all(|objects| objects == "-") {
            return None;
        }
        for (objects, (_, observed)) in shown.split(' ').zip(&mut self.clusters) {
            observed.approved_deletions.extend(objects.split(',').map(str::to_owned));
        }
        self.fleet.approve_deletions(bundle);
        Some(format!("{bundle} [{shown}]"))
    }

    fn join(&mut self, name: &str, is_canary: bool) {
        self.fleet.cluster(name, if is_canary { "ring: canary" } else { "ring: rest" });
        self.clusters.push((name.into(), Observed::new(is_canary)));
    }

    fn change_cluster(&mut self, change: Change, choice: usize) -> Option<String> {
        let count = self.clusters.len();
        let (name, observed) = pick(&mut self.clusters, choice)?;
        let mut name = name.clone();
        match change {
            Change::ToggleOffline => {
                let is_offline = !self.offline.remove(&name) && self.offline.insert(name.clone());
                self.fleet.site(&name).set_offline(is_offline);
            }
            Change::ToggleSuspended => {
                let is_suspended = !self.suspended.remove(&name) && self.suspended.insert(name.clone());
                self.fleet.site(&name).set_suspended(is_suspended);
            }
            Change::Replace => {
                self.suspended.remove(&name);
                *observed = Observed::new(observed.is_canary);
                self.offline.remove(&name);
                self.fleet.replace_cluster(&name);
            }
            // The first two stay, so that no wave or stage is ever empty.
            Change::Relabel if choice % count >= 2 => {
                observed.is_canary = !observed.is_canary;
                observed.was_canary = true;
                self.fleet
                    .cluster(&name, if observed.is_canary { "ring: canary" } else { "ring: rest" })
                    .push_with_errors();
            }
            Change::Join if count < CLUSTERS_MAX => {
                name = format!("c{count}");
                self.join(&name, false);
                self.fleet.push_with_errors();
            }
            Change::Relabel | Change::Join => return None,
        }
        Some(name)
    }
}
