//! Small written-out histories. Each rule rejects a bad one, and accepts the good one beside it.

use std::rc::Rc;

use super::command::{Command, Verb};
use super::event::{DeploymentRow, Event, Exchange, Record, RolloutRow, SiteChange, Views, WaitResult, Workload};
use super::git::{App, Cluster, Commit, Env, Quality, Scope, Tree};
use super::setup::{Dependency, Layout, SOAK_MILLIS, Setup};
use crate::team::{Edit, Place, first_tree};

#[derive(Clone, Default)]
struct Story {
    setup: Setup,
    trees: Vec<Tree>,
    records: Vec<Record>,
    now: u64,
}

fn production(commit: usize, status: &'static str) -> RolloutRow {
    RolloutRow { bundle: "web-prod".into(), commit: Some(commit), status, state: status, ..RolloutRow::default() }
}

fn store(hold: Option<&'static str>) -> Views {
    let bundle = "web-prod".into();
    let row =
        DeploymentRow { cluster: "store1", bundle, hold, is_up_to_date: hold.is_none(), ..DeploymentRow::default() };
    Views { deployments: vec![row], ..Views::default() }
}

impl Story {
    /// Three stages that all run commit 0.
    fn with(setup: Setup) -> Self {
        let tree = first_tree(&setup);
        let mut story = Self { setup, ..Self::default() }.push(tree.clone(), Vec::new()).steer(Verb::APPROVE, 0);
        for cluster in tree.clusters.keys() {
            story = story.then(Event::Site(cluster, SiteChange::Joined));
            story = setup.apps().iter().fold(story, |story, app| story.deploy_app(*app, cluster, 0)).soak();
        }
        story.list(production(0, "succeeded"))
    }

    /// Production needs an approval.
    fn new() -> Self {
        Self::with(Setup { approves_canary: true, ..Setup::default() })
    }

    /// Commit 1 has passed staging.
    fn pending() -> Self {
        Self::new().edit(Edit::ReleaseAll).deploy("dev", 1).soak().deploy("stg", 1).soak()
    }

    /// Commit 1 has also passed the canary.
    fn past_canary() -> Self {
        Self::pending().steer(Verb::APPROVE, 1).deploy("store1", 1).soak()
    }

    fn then(mut self, event: Event) -> Self {
        self.now += 3_000;
        self.records.push(Record { at_millis: self.now, event });
        self
    }

    fn soak(self) -> Self {
        Self { now: self.now + SOAK_MILLIS, ..self }
    }

    fn push(mut self, tree: Tree, ancestors: Vec<usize>) -> Self {
        let commit = Commit { number: self.trees.len(), ancestors, tree: tree.clone(), ..Commit::default() };
        self.trees.push(tree);
        self.then(Event::Pushed(Rc::new(commit)))
    }

    fn edit(self, edit: Edit) -> Self {
        let number = self.trees.len();
        let tree = edit.apply(self.trees[number - 1].clone(), &self.setup, number, self.now).unwrap_or_default();
        self.push(tree, (0..number).collect())
    }

    fn deploy(self, cluster: Cluster, commit: usize) -> Self {
        self.deploy_app(App::Web, cluster, commit)
    }

    fn deploy_app(self, app: App, cluster: Cluster, commit: usize) -> Self {
        let tree = &self.trees[commit];
        let owner = tree.name(self.setup.bundle(app, tree.labels(cluster).env));
        let workload = Workload { owner, revision: tree.revision(app, cluster), store_id: None };
        self.then(Event::Deployed(cluster, workload))
    }

    fn run(self, command: Command) -> Self {
        self.then(Event::Answered(Exchange {
            command,
            operator: 0,
            answer: Ok(String::new()),
            is_suggested: false,
            commit: None,
        }))
    }

    fn steer(self, verb: Verb, commit: usize) -> Self {
        self.answer(verb, commit, Ok("approved"))
    }

    fn answer(self, verb: Verb, commit: usize, answer: Result<&str, &str>) -> Self {
        self.then(Event::Answered(Exchange {
            command: Command::Steer { verb, bundle: "web-prod".into() },
            operator: 0,
            answer: answer.map(str::to_owned).map_err(str::to_owned),
            is_suggested: verb == Verb::APPROVE,
            commit: Some(commit),
        }))
    }

    fn view(self, views: Views) -> Self {
        self.then(Event::Viewed(Rc::new(views)))
    }

    fn list(self, row: RolloutRow) -> Self {
        self.view(Views { rollouts: vec![row], ..Views::default() })
    }

    #[track_caller]
    fn breaks(&self, rules: &[&str]) {
        let breaches = super::check(self.setup, &self.records);
        assert_eq!(breaches.iter().map(|breach| breach.rule).collect::<Vec<_>>(), rules, "{breaches:#?}");
    }

    #[track_caller]
    fn passes(&self) {
        self.breaks(&[]);
    }
}

#[test]
fn a_regional_change_needs_the_approval_of_a_wave_that_it_does_not_touch() {
    let story = Story::new().edit(Edit::Release(App::Web, Place::Value(Scope::Region("us")), Quality::Good));
    story.clone().deploy("store3", 1).breaks(&["approval"]);
    story.steer(Verb::APPROVE, 1).deploy("store3", 1).passes();
}

#[test]
fn waves_and_stages_keep_their_order() {
    Story::pending().steer(Verb::APPROVE, 1).deploy("store2", 1).breaks(&["soak"]);
    let story = Story::new().edit(Edit::ReleaseAll).steer(Verb::APPROVE, 1);
    story.clone().deploy("store1", 1).breaks(&["soak"]);
    story.steer(Verb::Hotfix(1), 1).deploy("store1", 1).passes();
}

#[test]
fn only_an_admin_passes_a_freeze() {
    let story = Story::past_canary().run(Command::Freeze(Scope::Env(Env::Prod)));
    story.clone().steer(Verb::Expedite, 1).deploy("store2", 1).breaks(&["freeze"]);
    story.steer(Verb::ExpediteThroughFreeze, 1).deploy("store2", 1).passes();
}

#[test]
fn an_unhealthy_cluster_proves_nothing() {
    let story = Story::new().edit(Edit::Release(App::Web, Place::Manifest, Quality::Bad));
    story.deploy("dev", 1).soak().deploy("stg", 1).breaks(&["soak"]);
}

#[test]
fn a_value_of_production_goes_to_one_store_first() {
    let edit = Edit::Release(App::Web, Place::Value(Scope::Env(Env::Prod)), Quality::Good);
    let story = Story::new().edit(edit).steer(Verb::APPROVE, 1).deploy("store2", 1);
    story.clone().deploy("store3", 1).breaks(&["untried"]);
    story.soak().deploy("store3", 1).passes();
}

#[test]
fn a_broken_store_protects_its_wave() {
    let story = Story::new().edit(Edit::Release(App::Web, Place::Manifest, Quality::BadInMostStores));
    let story = story.steer(Verb::APPROVE, 1).deploy("dev", 1).soak().deploy("stg", 1).soak();
    let story = story.deploy("store1", 1).soak().deploy("store2", 1);
    story.clone().deploy("store3", 1).passes();
    story.soak().soak().soak().deploy("store3", 1).breaks(&["harm"]);
}

#[test]
fn only_a_rollback_goes_back() {
    Story::past_canary().deploy("store1", 0).breaks(&["back-unasked"]);
    Story::past_canary().steer(Verb::RollBack(None), 1).deploy("store1", 0).passes();
    Story::new().then(Event::Deleted("dev", App::Web)).breaks(&["deleted"]);
}

#[test]
fn a_stopped_release_needs_an_operator() {
    let aborted = Story::past_canary().steer(Verb::Abort, 1);
    aborted.clone().deploy("store2", 1).breaks(&["stopped"]);
    aborted.steer(Verb::Retry(None), 1).deploy("store2", 1).passes();
}

#[test]
fn git_takes_a_release_back() {
    let story = Story::past_canary().push(first_tree(&Setup::default()), vec![0]);
    story.deploy("store2", 1).breaks(&["force-pushed"]);
    let story = Story::past_canary().edit(Edit::ReleaseAll).deploy("dev", 2).soak().deploy("stg", 2).soak();
    let earlier = story.trees[1].clone();
    story.steer(Verb::APPROVE, 2).push(earlier, vec![0, 1, 2]).deploy("store1", 2).breaks(&["reverted"]);
}

#[test]
fn each_store_gets_its_own_values() {
    Story::with(Setup { has_store_ids: true, ..Setup::default() }).breaks(&["own-values"]);
}

#[test]
fn a_suspended_cluster_fails_no_release() {
    let suspended = Story::past_canary().then(Event::Site("store2", SiteChange::SuspendedOnSite));
    suspended.list(production(1, "failed")).breaks(&["false-failure"]);
}

#[test]
fn a_dependency_goes_first() {
    let setup = Setup { db: Some(Layout::Stages), dependency: Some(Dependency::UntilCurrent), ..Setup::default() };
    let story = Story::with(setup).edit(Edit::ReleaseAll);
    story.clone().deploy("dev", 1).breaks(&["dependency"]);
    story.deploy_app(App::Db, "dev", 1).deploy("dev", 1).passes();
}

#[test]
fn views_tell_the_truth() {
    Story::pending().view(store(Some("suspended"))).breaks(&["true-hold"]);
    Story::pending().run(Command::Suspend("store1")).view(store(Some("suspended"))).passes();
    Story::pending().view(store(None)).breaks(&["false-success"]);
    Story::pending().answer(Verb::APPROVE, 1, Err("no wave waits")).breaks(&["advice-refused"]);
}

#[test]
fn success_means_deployed() {
    let waits = vec![WaitResult { commit: 1, has_succeeded: true, message: String::new() }];
    let success = Views { waits, ..Views::default() };
    let story = Story::past_canary().deploy("store2", 1);
    story.clone().view(success.clone()).then(Event::Ended).breaks(&["false-success", "convergence"]);
    story.deploy("store3", 1).view(success).then(Event::Ended).passes();
}
