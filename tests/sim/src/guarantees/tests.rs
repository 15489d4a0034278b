//! Small written-out histories. Each rule rejects a bad one, and accepts the good one beside it.

use std::rc::Rc;

use super::command::{Command, Verb};
use super::event::{DeploymentRow, Event, Exchange, Record, RolloutRow, SiteChange, Views, WaitResult, Workload};
use super::git::{App, Cluster, Commit, Env, Labels, Quality, Scope, Tree};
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
            rollout: None,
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
            rollout: Some(production(commit, "running")),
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
        let breaches = super::check(self.setup, &self.records).breaches;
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
    Story::pending().steer(Verb::APPROVE, 1).deploy("store2", 1).breaks(&["order", "wave-proof", "soak-witness"]);
    let story = Story::new().edit(Edit::ReleaseAll).steer(Verb::APPROVE, 1);
    story.clone().deploy("store1", 1).breaks(&["order", "stage-proof"]);
    story.steer(Verb::Hotfix(1), 1).deploy("store1", 1).passes();
}

#[test]
fn only_an_admin_passes_a_freeze() {
    let story = Story::past_canary().run(Command::Freeze(Scope::Env(Env::Prod)));
    story.clone().steer(Verb::Expedite, 1).deploy("store2", 1).breaks(&["freeze"]);
    story.steer(Verb::ExpediteThroughFreeze, 1).deploy("store2", 1).passes();
}

#[test]
fn a_restore_interrupts_a_soak() {
    let story = Story::new().then(Event::BackedUp).edit(Edit::ReleaseAll).deploy("dev", 1);
    let story = story.then(Event::Restored).soak().run(Command::ResumeHub);
    story.clone().deploy("stg", 1).breaks(&["stage-proof"]);
    story.soak().deploy("stg", 1).passes();
}

#[test]
fn an_unhealthy_cluster_proves_nothing() {
    let story = Story::new().edit(Edit::Release(App::Web, Place::Default, Quality::Bad));
    story.deploy("dev", 1).soak().deploy("stg", 1).breaks(&["stage-proof"]);
}

#[test]
fn only_a_rollback_goes_back_and_it_goes_nowhere_else() {
    Story::past_canary().deploy("store1", 0).breaks(&["back-unasked"]);
    Story::past_canary().steer(Verb::RollBack(None), 0).deploy("store1", 0).list(production(0, "rolled_back")).passes();
    Story::pending().steer(Verb::RollBack(Some(1)), 1).deploy("store1", 1).breaks(&["rollback-target"]);
}

#[test]
fn a_rollback_restores_or_names_each_cluster() {
    Story::past_canary().steer(Verb::RollBack(None), 1).list(production(1, "rolled_back")).breaks(&["rollback-moves"]);
    Story::past_canary().answer(Verb::RollBack(None), 1, Err("no earlier release")).breaks(&["rollback-history"]);
    let story = Story::past_canary().steer(Verb::RollBack(Some(0)), 0);
    story.clone().list(production(0, "rolling_back")).breaks(&["rollback-names"]);
    story.list(RolloutRow { not_rolled_back: vec!["store1".into()], ..production(0, "rolling_back") }).passes();
}

#[test]
fn a_withdrawn_release_needs_an_operator() {
    let aborted = Story::past_canary().steer(Verb::Abort, 1);
    aborted.clone().deploy("store2", 1).breaks(&["stopped"]);
    aborted.steer(Verb::Retry(None), 1).deploy("store2", 1).passes();
    Story::past_canary()
        .push(first_tree(&Setup::default()), vec![0])
        .deploy("store2", 1)
        .breaks(&["reverted", "force-pushed"]);
}

#[test]
fn a_restore_keeps_a_rolled_back_release_out() {
    let story = Story::pending().then(Event::BackedUp).steer(Verb::APPROVE, 1).deploy("store1", 1);
    let story = story.steer(Verb::RollBack(None), 0).deploy("store1", 0).then(Event::Restored).run(Command::ResumeHub);
    story.clone().deploy("store1", 1).breaks(&["gone-back"]);
    story.steer(Verb::Retry(None), 1).deploy("store1", 1).passes();
}

#[test]
fn approving_a_reverted_commit_warns() {
    let story = Story::pending().push(first_tree(&Setup::default()), vec![0, 1]);
    story.clone().steer(Verb::APPROVE, 1).breaks(&["revert-warning"]);
    story.answer(Verb::APPROVE, 1, Ok("approved; warning: a later commit reverts it")).passes();
}

#[test]
fn a_new_store_gets_what_its_peers_run() {
    let story = Story::pending().edit(Edit::AddCluster("store4", Labels::STORE));
    let story = story.then(Event::Site("store4", SiteChange::Joined));
    story.clone().deploy("store4", 0).soak().soak().soak().view(Views::default()).passes();
    story.clone().deploy("store4", 1).breaks(&["wave-proof", "first-install"]);
    story.soak().soak().soak().view(Views::default()).breaks(&["left-empty"]);
    Story::with(Setup { has_store_ids: true, ..Setup::default() }).breaks(&["own-values"]);
}

#[test]
fn a_problem_stays_in_its_cluster() {
    Story::new()
        .then(Event::Site("store4", SiteChange::Joined))
        .view(store(Some("defect")))
        .breaks(&["held-by-other", "true-cause"]);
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
    Story::pending().view(store(Some("suspended"))).breaks(&["true-cause"]);
    Story::pending().run(Command::Suspend("store1")).view(store(Some("suspended"))).passes();
    let rollouts = vec![production(1, "awaiting_approval")];
    Story::pending().view(Views { rollouts, ..store(Some("promotion")) }).breaks(&["same-cause"]);
    Story::pending().view(store(None)).breaks(&["up-to-date"]);
}

#[test]
fn success_means_deployed() {
    let waits = vec![WaitResult { commit: 1, has_succeeded: true, message: String::new() }];
    let success = Views { waits, ..Views::default() };
    let story = Story::past_canary().deploy("store2", 1);
    story.clone().view(success.clone()).then(Event::Ended).breaks(&["wait", "convergence"]);
    story.deploy("store3", 1).view(success).then(Event::Ended).passes();
    Story::pending().answer(Verb::APPROVE, 1, Err("no wave is waiting")).breaks(&["advice-refused"]);
}

#[test]
fn a_reverted_change_needs_a_new_approval() {
    let story = Story::past_canary().push(first_tree(&Setup::default()), vec![0, 1]);
    story.clone().deploy("store2", 1).breaks(&["reverted"]);
    story.answer(Verb::APPROVE, 1, Ok("approved; a later commit reverts it")).deploy("store2", 1).passes();
}

/// Commit 1 has reached the canary of a bundle without stages, and commit 2 has failed in the lab.
fn failed_in_the_lab() -> Story {
    let story = Story::with(Setup { web: Layout::Plain, rolls_back: true, ..Setup::default() }).edit(Edit::ReleaseAll);
    let story = story.deploy("dev", 1).deploy("stg", 1).soak().deploy("store1", 1).soak();
    story.edit(Edit::Release(App::Web, Place::Manifest, Quality::Bad)).deploy("dev", 2).soak().soak()
}

#[test]
fn an_automatic_rollback_undoes_only_the_failed_release() {
    failed_in_the_lab().deploy("dev", 1).passes();
    failed_in_the_lab().deploy("dev", 0).breaks(&["rollback-last"]);
    failed_in_the_lab().deploy("store1", 0).breaks(&["rollback-reach"]);
}

#[test]
fn a_rollback_gives_no_cluster_what_failed_there() {
    let story = Story::past_canary().edit(Edit::Release(App::Web, Place::Manifest, Quality::BadInStores));
    let story = story.steer(Verb::Hotfix(2), 2).steer(Verb::APPROVE, 2).deploy("store1", 2).soak().soak().soak();
    let story = story.edit(Edit::ReleaseAll).steer(Verb::Hotfix(3), 3).steer(Verb::APPROVE, 3).deploy("store1", 3);
    let story = story.steer(Verb::RollBack(Some(2)), 2);
    story.clone().deploy("store1", 2).breaks(&["failed-there"]);
    story.steer(Verb::Retry(Some("store1")), 2).deploy("store1", 2).passes();
}

#[test]
fn holds_without_a_cause_and_views_that_disagree_are_noticed() {
    for kind in ["paused", "skipped", "failed", "aborted", "window", "dependency", "recovery", "owner", "revoked"] {
        Story::pending().view(store(Some(kind))).breaks(&["true-cause"]);
    }
    Story::pending().view(Views { listed: store(None).deployments, ..Views::default() }).breaks(&["same-row"]);
    let row = RolloutRow { bundle: "web-prod".into(), status: "paused", ..RolloutRow::default() };
    let notifications =
        vec![super::event::Notification { bundle: row.bundle.clone(), event: "Succeeded".into(), text: String::new() }];
    Story::pending()
        .view(Views { rollouts: vec![row], notifications, ..Views::default() })
        .breaks(&["same-notification"]);
}

#[test]
fn the_labs_soak_does_not_replace_that_of_an_offline_canary() {
    let story = Story::with(Setup { web: Layout::Plain, ..Setup::default() });
    let story = story.then(Event::Site("store1", SiteChange::Disconnected)).edit(Edit::ReleaseAll);
    let story = story.deploy("dev", 1).deploy("stg", 1).soak();
    story.clone().deploy("store2", 1).breaks(&["soak-witness"]);
    story.run(Command::Steer { verb: Verb::Skip("store1"), bundle: "web".into() }).deploy("store2", 1).passes();
}

#[test]
fn a_repaired_fleet_needs_no_retry_unless_a_person_has_stopped_it() {
    let finish = |story: Story| {
        let command = Command::Steer { verb: Verb::Retry(None), bundle: "web-prod".into() };
        let retry = Exchange { command, operator: 0, answer: Ok(String::new()), is_suggested: true, rollout: None };
        let story = story.then(Event::Repaired).then(Event::Answered(retry));
        story.deploy("store2", 1).deploy("store3", 1).then(Event::Ended)
    };
    finish(Story::past_canary()).breaks(&["git-is-enough"]);
    finish(Story::past_canary().steer(Verb::Abort, 1)).passes();
}
