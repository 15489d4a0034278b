//! Tests of promotion through the stages dev, staging and prod, which run in the clusters `a`, `b` and `c`.

use hub_core::state::Eligibility;
use hub_core::state::command::Entry;
use hub_desired::goal::StageRole;

use super::*;
use crate::limits;

const DEV: &str = "main/dev";
const STAGING: &str = "main/staging";
const PROD: &str = "main/prod";
const PLAIN: &str = r#"{"waves": [{}]}"#;
const GATED: &str = r#"{"waves": [{"approval": "required"}]}"#;
const SOAKED: &str = r#"{"waves": [{"soak": "1h"}]}"#;

struct Pipeline {
    hub: Hub,
    head: publish::Head,
}

fn sha(commit: u32) -> String {
    format!("{commit:08}").repeat(5)
}

fn content_name(stage: &str, version: u32) -> String {
    format!("{}{version}", stage.replace('/', "-"))
}

fn content(stage: &str, version: u32) -> Pair {
    pair(&content_name(stage, version))
}

fn approve(commit: u32) -> RolloutAction {
    RolloutAction::Promote { commit: sha(commit), wave: None }
}

fn hotfix(commit: u32) -> RolloutAction {
    RolloutAction::Hotfix { commit: sha(commit) }
}

impl Pipeline {
    /// All stages run version 1, and the next commit gives them these policies.
    fn new(policies: [&str; 3]) -> Self {
        let mut head = publish::Head { source: "main".into(), ..Default::default() };
        let roles = [StageRole::First, StageRole::After(DEV.into()), StageRole::After(STAGING.into())];
        for ((name, role), cluster) in [DEV, STAGING, PROD].into_iter().zip(roles).zip(0_u32..) {
            let goal = vec![(content(name, 1), [cluster].into())];
            head.bundles.insert(name.to_owned(), DesiredBundle { goal, stage: Some(role), ..Default::default() });
        }
        let mut pipeline = Self { hub: Hub::empty(), head };
        pipeline.publish(1).runs([1, 0, 0]).pass(0).runs([1, 1, 1]);
        for (name, policy) in [DEV, STAGING, PROD].into_iter().zip(policies) {
            pipeline.git(name).policy = Some(Arc::new(serde_json::from_str(policy).unwrap()));
        }
        pipeline
    }

    fn git(&mut self, name: &str) -> &mut DesiredBundle {
        self.head.bundles.get_mut(name).unwrap()
    }

    fn publish(&mut self, commit: u32) -> &mut Self {
        self.head.commit = sha(commit);
        self.head.bundles.keys().for_each(|stage| self.hub.replica.add_bodies(&content_name(stage, commit)));
        for command in publish::publish(&self.hub.fleet, &self.head) {
            self.hub.queue.push(command);
        }
        self.hub.advance(0);
        assert_eq!(publish::publish(&self.hub.fleet, &self.head), [], "publishing again changes nothing");
        self
    }

    /// Commit `version` gives these stages that version.
    fn change(&mut self, version: u32, stages: &[&str]) -> &mut Self {
        for name in stages {
            self.git(name).goal[0].0 = content(name, version);
        }
        self.publish(version)
    }

    fn release(&mut self, version: u32) -> &mut Self {
        self.change(version, &[DEV, STAGING, PROD]).pass(0)
    }

    /// A commit that returns all stages to an earlier version.
    fn revert(&mut self, commit: u32, version: u32) -> &mut Self {
        for name in [DEV, STAGING, PROD] {
            self.git(name).goal[0].0 = content(name, version);
        }
        self.publish(commit).pass(0)
    }

    /// Lets time pass while every assignment becomes healthy.
    fn pass(&mut self, minutes: u64) -> &mut Self {
        self.hub.settle().advance(minutes).settle();
        self
    }

    fn request(&self, name: &str, action: RolloutAction) -> OperatorAction {
        let goal = self.hub.fleet.action_digest(&self.hub.fleet.bundles()[name], &action);
        OperatorAction::Rollout { bundle: name.into(), goal, action }
    }

    fn act(&mut self, name: &str, action: RolloutAction) -> &mut Self {
        let request = self.request(name, action);
        self.hub.operate(request);
        self.pass(0)
    }

    fn roll_back(&mut self, name: &str, commit: u32) -> &mut Self {
        let to = self.hub.fleet.find_rollback_target(&self.hub.fleet.bundles()[name], &sha(commit)).unwrap();
        self.act(name, RolloutAction::RollBack { to })
    }

    #[track_caller]
    fn refuses(&mut self, name: &str, action: RolloutAction, text: &str) -> &mut Self {
        let action = self.request(name, action);
        let request = OperatorRequest {
            groups: Vec::new(),
            request: "refused".into(),
            actor: "ann".into(),
            reason: "why".into(),
            action,
        };
        let entry =
            Entry { parent: self.hub.fleet.revision(), at_unix_millis: 0, commands: vec![Command::Operator(request)] };
        let entry = self.hub.fleet.decide(entry);
        let refusal = self.hub.fleet.apply(&entry).unwrap_err().to_string();
        assert!(refusal.contains(text), "{refusal}");
        self
    }

    /// The version that each stage's cluster is assigned; 0 for none.
    #[track_caller]
    fn runs(&mut self, versions: [u32; 3]) -> &mut Self {
        let fleet = &self.hub.fleet;
        let found = [(DEV, 0), (STAGING, 1), (PROD, 2)].map(|(name, cluster)| {
            let assigned = fleet.bundles().get(name).and_then(|bundle| fleet.assigned(bundle, cluster));
            (1..100).find(|version| assigned == Some(content(name, *version))).unwrap_or(0)
        });
        assert_eq!(found, versions, "{:#?}", stages(fleet));
        self
    }

    /// The answer of `wait --bundle prod`.
    #[track_caller]
    fn answers(&mut self, commit: u32, state: CommitState, text: &str) -> &mut Self {
        let query = CommitQuery { commit: sha(commit), bundles: vec![PROD.into()], ..CommitQuery::default() };
        let status = self.hub.ask(&query).unwrap();
        assert!(status.state == state && status.message.contains(text), "{status:?}");
        self
    }
}

#[test]
fn commit_passes_through_the_stages_in_order() {
    let mut pipeline = Pipeline::new([SOAKED, SOAKED, PLAIN]);
    pipeline.release(2).runs([2, 1, 1]).answers(2, InProgress, "waiting for main/dev").answers(1, Succeeded, "");
    let views = clusters(&pipeline.hub.fleet, &pipeline.hub.replica, &["c".into()], &[]);
    let view = &views[0].bundles[0];
    assert_eq!((view.hold.as_ref().unwrap().kind, view.newest_commit.clone()), (HoldKind::Promotion, Some(sha(1))));
    pipeline.pass(60).runs([2, 2, 1]).answers(2, InProgress, "waiting for main/staging");
    // A new leader has only the snapshot.
    pipeline.hub.fleet = Fleet::decode(&pipeline.hub.fleet.encode()).unwrap();
    pipeline.hub.queue = ProposalQueue::new();
    pipeline.pass(59).runs([2, 2, 1]).pass(1).runs([2, 2, 2]).answers(2, Succeeded, "");
}

#[test]
fn pending_approval_stays_and_an_operator_can_name_another_commit() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    pipeline.release(2).release(3).release(4).release(5).runs([5, 5, 1]).answers(3, InProgress, "eligible");
    let view = stage(&pipeline.hub.fleet, PROD).unwrap();
    assert_eq!((view.commit, view.next, view.depth, view.candidates.len()), (Some(sha(2)), Some(sha(5)), 2, 3));
    pipeline.act(PROD, approve(2)).runs([5, 5, 2]).answers(2, Succeeded, "").answers(5, InProgress, "approval");
    pipeline.act(PROD, approve(4)).runs([5, 5, 4]).answers(3, Succeeded, "").answers(5, InProgress, "approval");
    pipeline.refuses(PROD, approve(3), "not a candidate").refuses(DEV, approve(5), "no promotedFrom");
    pipeline.release(6).act(PROD, RolloutAction::Supersede).act(PROD, RolloutAction::Approve { wave: 0 }).runs([6; 3]);
}

#[test]
fn first_stage_keeps_a_pending_approval_but_takes_a_fix() {
    let mut pipeline = Pipeline::new([GATED, PLAIN, PLAIN]);
    pipeline.release(2).release(3).act(DEV, RolloutAction::Approve { wave: 0 }).runs([2; 3]);
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    pipeline.release(2).hub.report("a", DEV, Sync::Applied, Health::Degraded);
    pipeline.release(3).runs([3, 1, 1]).refuses(STAGING, approve(2), "replaced").pass(60).runs([3; 3]);
}

#[test]
fn candidates_are_bounded_and_the_soaking_one_survives() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    for version in 2..80 {
        pipeline.change(version, &[DEV, STAGING, PROD]);
    }
    let fleet = &pipeline.hub.fleet;
    for bundle in fleet.bundles().values() {
        assert!(bundle.goals.stage().as_ref().unwrap().candidates.len() <= limits::CANDIDATES_KEPT);
    }
    assert!(fleet.referenced().contains(&content(PROD, 2).variant));
    pipeline.pass(60).runs([79, 2, 2]).pass(60).runs([79; 3]);
}

#[test]
fn sweeping_pairs_keeps_those_of_candidates() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    let fleet = &mut pipeline.release(2).hub.fleet;
    let mut unused = 100;
    while !fleet.pairs().wants_sweep() {
        fleet.edit_for_test().pairs.intern(content(PROD, unused));
        unused += 1;
    }
    let referenced = pipeline.release(3).hub.fleet.referenced();
    assert_eq!([2, 3, 100].map(|version| referenced.contains(&content(PROD, version).variant)), [true, true, false]);
}

#[test]
fn rollback_in_any_earlier_stage_withdraws_the_commits_that_it_undoes() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    pipeline.release(2).release(3).roll_back(DEV, 1).runs([1, 3, 1]);
    for commit in [2, 3] {
        pipeline.refuses(PROD, approve(commit), "rolled back in main/dev").answers(
            commit,
            Failed,
            "rolled back in main/dev",
        );
    }
    pipeline.refuses(PROD, RolloutAction::Approve { wave: 0 }, "aborted");
    pipeline.refuses(PROD, RolloutAction::Retry { cluster: None }, "rolled back in main/dev");
    pipeline.change(4, &[PROD]).act(DEV, RolloutAction::Unpin).refuses(PROD, approve(4), "rolled back");
    pipeline.act(DEV, RolloutAction::Retry { cluster: None }).act(PROD, approve(4)).runs([3, 3, 4]);
}

#[test]
fn aborted_stage_suggests_no_retry_once_its_commit_is_withdrawn() {
    let suggests_retry = |pipeline: &Pipeline| {
        let summaries = rollout_summaries(&pipeline.hub.fleet, &pipeline.hub.replica);
        let production = summaries.into_iter().find(|summary| summary.bundle == PROD).unwrap();
        assert_eq!(production.state, RolloutState::Aborted);
        production.message.to_string().contains("drover rollout retry")
    };
    for is_force_pushed in [false, true] {
        let mut pipeline = Pipeline::new([SOAKED, PLAIN, SOAKED]);
        pipeline.release(2).pass(61).runs([2; 3]).act(PROD, RolloutAction::Abort);
        assert!(suggests_retry(&pipeline));

        let refusal = if is_force_pushed {
            pipeline.hub.apply(Command::Rewind { source: "main".into(), commit: sha(3) });
            pipeline.release(3);
            "a force-push replaced this commit"
        } else {
            pipeline.roll_back(STAGING, 1);
            "rolled back in main/staging"
        };
        pipeline.refuses(PROD, RolloutAction::Retry { cluster: None }, refusal);
        assert!(!suggests_retry(&pipeline), "{refusal}");
    }
}

#[test]
fn hotfix_warns_that_an_earlier_stage_has_rolled_its_commit_back() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    pipeline.release(2).roll_back(STAGING, 1).roll_back(DEV, 1).act(PROD, hotfix(2)).runs([1, 1, 1]);
    let fleet = &pipeline.hub.fleet;
    let notes = Vec::from_iter(review_notes(fleet, PROD, &fleet.bundles()[PROD]).into_iter().map(String::from));
    assert_eq!(notes, ["warning: an earlier stage has rolled this commit back"]);
}

#[test]
fn failed_commit_is_not_promoted_whatever_the_policy() {
    for (action, state) in
        [("pause", Eligibility::Failed), ("rollback", Eligibility::RolledBack), ("continue", Eligibility::Waiting)]
    {
        let mut pipeline = Pipeline::new([&format!(r#"{{"waves": [{{}}], "onFailure": "{action}"}}"#), PLAIN, PLAIN]);
        pipeline.change(2, &[DEV, STAGING, PROD]).hub.report("a", DEV, Sync::Applied, Health::Degraded).advance(16);
        assert_eq!(stage(&pipeline.hub.fleet, STAGING).unwrap().candidates[0].state, state);
        // The fix concerns only dev's own values.
        pipeline.change(3, &[DEV]).pass(0).runs([3, 2, 2]);
    }
}

#[test]
fn change_of_a_later_stage_alone_waits_only_for_earlier_commits() {
    let mut pipeline = Pipeline::new([SOAKED, SOAKED, PLAIN]);
    pipeline.change(2, &[PROD]).pass(0).runs([1, 1, 2]);
    pipeline.change(3, &[DEV]).answers(3, Succeeded, "").change(4, &[PROD]).pass(0).runs([3, 1, 2]);
    pipeline.pass(60).runs([3, 1, 4]);
}

#[test]
fn hotfix_passes_the_earlier_stages_and_older_commits_do_not_follow_it() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, GATED]);
    pipeline.release(2).release(3).refuses(PROD, approve(3), "not eligible").act(PROD, hotfix(3)).runs([2, 1, 1]);
    assert!(pipeline.hub.fleet.audit().back().unwrap().action.ends_with("in main/prod as a hotfix"));
    pipeline.act(PROD, approve(3)).runs([2, 1, 3]).answers(3, Succeeded, "").pass(60).runs([3, 2, 3]);
    pipeline.release(4).act(STAGING, hotfix(4)).act(PROD, approve(4)).runs([3, 4, 4]);
}

#[test]
fn upstream_without_a_healthy_cluster_proves_nothing() {
    let mut pipeline = Pipeline::new([PLAIN; 3]);
    pipeline.hub.offline(&["a"]);
    pipeline.release(2).pass(60).runs([1; 3]).hub.offline(&[]);
    pipeline.pass(0).runs([2; 3]).git(DEV).goal.clear();
    pipeline.change(3, &[STAGING, PROD]).pass(60).answers(3, InProgress, "main/dev, which targets no cluster");
}

#[test]
fn stage_that_lost_its_clusters_does_not_reuse_its_last_proof() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    pipeline.git(STAGING).goal.clear();
    pipeline.change(2, &[DEV, PROD]).pass(60).answers(2, InProgress, "main/staging, which targets no cluster");
}

#[test]
fn held_stage_lends_its_old_content_to_no_commit() {
    let mut pipeline = Pipeline::new([PLAIN; 3]);
    pipeline.head.held = [DEV.to_owned()].into();
    pipeline.change(2, &[PROD]).pass(0).runs([1; 3]).answers(2, InProgress, "main/dev, which has a defect");
    pipeline.head.held.clear();
    pipeline.publish(2).pass(0).runs([1, 1, 2]).head.held = [PROD.to_owned()].into();
    pipeline.release(3).runs([3, 3, 2]).refuses(PROD, hotfix(3), "still rendering for some clusters");
    pipeline.head.held = [DEV.to_owned()].into();
    pipeline.head.unchanged = [DEV.to_owned()].into();
    pipeline.publish(4).pass(0).runs([3; 3]);
}

#[test]
fn new_cluster_gets_the_promoted_commit_or_waits() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    let labels = ["a", "b", "c", "d", "e"].map(|name| (name.to_owned(), BTreeMap::new()));
    let declare = publish::declare(&pipeline.hub.fleet, "main", &labels.into()).unwrap();
    pipeline.release(2).hub.apply(declare);
    pipeline.git(PROD).goal = vec![(content(PROD, 2), [2, 3].into()), (pair("own/values"), [4].into())];
    let fleet = &pipeline.publish(2).hub.fleet;
    assert_eq!([3, 4].map(|cluster| fleet.assigned(&fleet.bundles()[PROD], cluster)), [Some(content(PROD, 1)), None]);
}

#[test]
fn objects_that_an_unpromoted_commit_declares_are_not_deleted() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    let renamed = pipeline.release(2).head.bundles.remove(PROD).unwrap();
    pipeline.head.bundles.insert("main/renamed".into(), renamed);
    pipeline.publish(3).pass(0).runs([2, 1, 1]);
    let views = clusters(&pipeline.hub.fleet, &pipeline.hub.replica, &["c".into()], &[PROD.into()]);
    let message = &views[0].bundles[0].hold.as_ref().unwrap().message;
    assert!(message.contains("main/renamed is waiting for the commit's promotion"), "{message}");
    pipeline.pass(60).runs([2, 2, 0]);
}

#[test]
fn pause_rollback_unpin_and_retry_deploy_nothing_unproven() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, SOAKED]);
    pipeline.release(2).pass(60).release(3).act(PROD, RolloutAction::Pause).pass(60).runs([3, 3, 2]);
    pipeline.release(4).roll_back(PROD, 1).runs([4, 3, 1]).refuses(PROD, hotfix(4), "pinned");
    assert!(pipeline.hub.fleet.find_rollback_target(&pipeline.hub.fleet.bundles()[PROD], &sha(4)).is_err());
    pipeline.act(PROD, RolloutAction::Unpin).runs([4, 3, 3]).act(PROD, RolloutAction::Abort);
    pipeline.act(PROD, RolloutAction::Retry { cluster: None }).runs([4, 3, 3]);
}

#[test]
fn link_can_be_removed_added_and_changed_on_a_running_bundle() {
    let mut pipeline = Pipeline::new([SOAKED, GATED, PLAIN]);
    pipeline.release(2).git(PROD).stage = None;
    pipeline.publish(3).pass(0).runs([2, 1, 2]).git(PROD).stage = Some(StageRole::After(STAGING.into()));
    pipeline.release(4).pass(60).pass(60).runs([4, 1, 2]).git(PROD).stage = Some(StageRole::After(DEV.into()));
    pipeline.publish(5).pass(0).runs([4, 1, 4]);
}

#[test]
fn force_push_drops_the_waiting_commits() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    pipeline.release(2).hub.apply(Command::Rewind { source: "main".into(), commit: sha(3) });
    pipeline.pass(30).release(3).runs([3, 1, 1]).pass(31).runs([3, 1, 1]).pass(30).runs([3; 3]);
}

#[test]
fn recovered_hub_promotes_only_commits_that_it_has_read_since() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    let hub = &mut pipeline.release(2).hub;
    hub.fleet = hub.fleet.clone().recovered(hub.unix_millis);
    for name in CLUSTERS {
        let (cluster, generation) = (name.to_owned(), hub.fleet.clusters()[name].generation);
        let (held, gone) = (Vec::new(), Vec::new());
        hub.apply(Command::Recount(ResyncedCluster {
            cluster,
            session: 0,
            generation,
            held,
            gone,
            is_last: true,
            returned: None,
        }));
    }
    hub.operate(OperatorAction::ResumeHub);
    assert!(
        pipeline.pass(60).runs([2, 1, 1]).release(3).pass(59).runs([3, 1, 1]).hub.fleet.bundles()[PROD].goals.stale()
    );
    pipeline.pass(2).runs([3; 3]);
}

#[test]
fn stopped_stage_starts_only_a_later_commit_by_itself() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, SOAKED]);
    pipeline.release(2).release(3).act(PROD, RolloutAction::Abort).runs([3, 3, 2]);
    pipeline.answers(3, Failed, "before this stage stopped").release(4).runs([4; 3]);
    pipeline.release(5).hub.report("c", PROD, Sync::Applied, Health::Degraded).advance(16);
    pipeline.runs([5, 5, 4]).act(PROD, approve(5)).runs([5; 3]);
}

#[test]
fn withdrawn_commit_stays_failed_after_a_fix() {
    let mut pipeline = Pipeline::new([PLAIN, SOAKED, PLAIN]);
    pipeline.release(2).roll_back(STAGING, 1).release(3).act(STAGING, RolloutAction::Unpin).pass(60).runs([3; 3]);
    pipeline.answers(2, Failed, "rolled back in main/staging").answers(3, Succeeded, "");
}

#[test]
fn repeated_approval_leaves_the_next_commit_alone() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    let before = pipeline.release(2).release(3).act(PROD, approve(2)).hub.fleet.bundles()[PROD].past.rollouts().len();
    pipeline.act(PROD, approve(2)).act(PROD, hotfix(2)).runs([3, 3, 2]).answers(3, InProgress, "approval");
    assert_eq!(pipeline.hub.fleet.bundles()[PROD].past.rollouts().len(), before);
}

#[test]
fn commit_that_was_never_approved_is_no_rollback_target() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    let fleet = &pipeline.pass(1).release(2).release(3).act(PROD, approve(3)).release(4).hub.fleet;
    let is_target = |commit| fleet.find_rollback_target(&fleet.bundles()[PROD], &sha(commit)).is_ok();
    assert_eq!([1, 2, 4].map(is_target), [true, false, false]);
}

#[test]
fn revert_replaces_an_approved_rollout_that_a_freeze_holds() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    freeze_tests::freeze(&mut pipeline.hub, "name=c");
    pipeline.release(2).act(PROD, approve(2)).runs([2, 2, 1]).revert(3, 1).answers(2, Failed, "reverted");
    pipeline.pass(180).runs([1; 3]).answers(3, Succeeded, "");
}

#[test]
fn commit_that_is_approved_after_its_revert_is_deployed() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, GATED]);
    pipeline.release(2).pass(60).revert(3, 1).act(PROD, approve(2)).runs([1, 2, 2]).answers(2, Succeeded, "");
}

#[test]
fn revert_ends_a_rollout_that_awaits_approval_or_is_paused() {
    for is_paused in [false, true] {
        let mut pipeline = Pipeline::new([SOAKED, PLAIN, GATED]);
        pipeline.release(2).pass(60);
        if is_paused {
            pipeline.act(PROD, RolloutAction::Pause);
        }
        for minutes in [0, 60] {
            let hub = &if minutes == 0 { pipeline.revert(3, 1) } else { pipeline.pass(minutes) }.hub;
            let summaries = rollout_summaries(&hub.fleet, &hub.replica);
            assert!(summaries.iter().all(|row| row.state != RolloutState::AwaitingApproval), "{summaries:#?}");
        }
        pipeline.runs([1; 3]).answers(2, Failed, "reverted").answers(3, Succeeded, "");
    }
}

/// Staging has the clusters `b`, which goes first, and `c`. Production has none.
fn with_two_clusters_in_staging() -> Pipeline {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"name": "b"}}}, {"name": "stores"}]}"#;
    let mut pipeline = Pipeline::new([PLAIN, policy, PLAIN]);
    pipeline.git(STAGING).goal[0].1.insert(2);
    pipeline.release(2);
    pipeline
}

fn in_staging(pipeline: &Pipeline) -> [Option<Pair>; 2] {
    let fleet = &pipeline.hub.fleet;
    [1, 2].map(|cluster| fleet.assigned(&fleet.bundles()[STAGING], cluster))
}

#[test]
fn freeze_of_the_last_wave_spares_the_earlier_waves_of_a_stage() {
    let mut pipeline = with_two_clusters_in_staging();
    pipeline.head.bundles.remove(PROD);
    freeze_tests::freeze(&mut pipeline.hub, "name=c");
    for version in [3, 4] {
        pipeline.change(version, &[DEV, STAGING]).pass(0);
        assert_eq!(in_staging(&pipeline), [version, 2].map(|version| Some(content(STAGING, version))));
    }
    assert_eq!(in_staging(pipeline.pass(120)), [Some(content(STAGING, 4)); 2]);
}

#[test]
fn frozen_cluster_does_not_keep_its_stage_from_proving_a_commit() {
    let mut pipeline = with_two_clusters_in_staging();
    pipeline.git(PROD).goal[0].1 = [0].into();
    freeze_tests::freeze(&mut pipeline.release(3).hub, "name=c");
    let fleet = &pipeline.release(4).hub.fleet;
    assert_eq!(fleet.assigned(&fleet.bundles()[PROD], 0), Some(content(PROD, 4)));
    assert_eq!(in_staging(&pipeline)[1], Some(content(STAGING, 3)));
}

#[test]
fn stage_starts_while_one_of_its_clusters_is_not_rendered() {
    let mut pipeline = with_two_clusters_in_staging();
    pipeline.git(STAGING).goal = vec![(content(STAGING, 3), [1].into()), (pair("pending/3"), [2].into())];
    pipeline.change(3, &[DEV]).pass(0);
    assert_eq!(in_staging(&pipeline), [3, 2].map(|version| Some(content(STAGING, version))));
    let number = |hub: &Hub| hub.fleet.bundles()[STAGING].rollout.as_ref().unwrap().number;
    let before = number(&pipeline.hub);
    pipeline.hub.apply(Command::Fill { bundle: STAGING.into(), pairs: vec![(2, content(STAGING, 3))] });
    pipeline.git(STAGING).goal = vec![(content(STAGING, 3), [1, 2].into())];
    assert_eq!(in_staging(pipeline.publish(3).pass(0)), [Some(content(STAGING, 3)); 2]);
    assert_eq!(number(&pipeline.hub), before);
}

#[test]
fn reverted_commit_never_counts_as_deployed() {
    let mut pipeline = Pipeline::new([PLAIN, PLAIN, GATED]);
    pipeline.release(2).release(3).revert(4, 2).act(PROD, approve(2)).runs([2; 3]);
    pipeline.answers(2, Succeeded, "").answers(3, Failed, "reverted").answers(4, Succeeded, "");
    pipeline.release(5).revert(6, 2).release(7).act(PROD, approve(7)).runs([7; 3]);
    pipeline.answers(3, Failed, "reverted").answers(5, Failed, "reverted").answers(7, Succeeded, "");
}

#[test]
fn frozen_rollout_warns_of_a_revert_that_is_not_eligible_yet() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, GATED]);
    freeze_tests::freeze(&mut pipeline.release(2).pass(60).hub, "name=c");
    let hub = &pipeline.act(PROD, approve(2)).revert(3, 1).runs([1, 2, 1]).hub;
    let prod = rollout_summaries(&hub.fleet, &hub.replica).into_iter().find(|row| row.bundle == PROD).unwrap();
    assert!(prod.message.contains("freeze") && prod.message.contains("was reverted by"), "{}", prod.message);
}

#[test]
fn commit_that_an_earlier_stage_rolled_back_never_succeeds() {
    let mut pipeline = Pipeline::new([SOAKED, PLAIN, PLAIN]);
    pipeline.release(2).roll_back(DEV, 1).release(3).act(DEV, RolloutAction::Unpin).pass(61).runs([3, 3, 3]);
    let query = CommitQuery { commit: sha(2), bundles: vec![PROD.into()], ..CommitQuery::default() };
    for version in 4..18 {
        let status = pipeline.release(version).pass(61).hub.ask(&query).unwrap();
        assert!(status.state == Failed && status.message.contains("rolled back"), "{version}: {status:?}");
    }
}

#[test]
fn cluster_that_the_rollout_did_not_wait_for_proves_nothing_when_it_recovers() {
    let ways: [fn(&mut Pipeline); 2] = [
        |pipeline| {
            let skip = pipeline.request(DEV, RolloutAction::Skip { cluster: "a".into() });
            pipeline.hub.operate(skip).advance(61);
        },
        |pipeline| {
            pipeline.hub.report("a", DEV, Sync::Applied, Health::Degraded).advance(16).advance(61);
        },
    ];
    for leave_behind in ways {
        for cluster in [None, Some("a".to_owned())] {
            let mut pipeline = Pipeline::new([r#"{"waves": [{"soak": "1h"}], "onFailure": "continue"}"#, PLAIN, PLAIN]);
            leave_behind(pipeline.change(2, &[DEV, STAGING, PROD]));
            pipeline.pass(0).pass(120).runs([2, 1, 1]).answers(2, InProgress, "`drover rollout retry main/dev`");
            pipeline
                .act(DEV, RolloutAction::Retry { cluster })
                .pass(59)
                .runs([2, 1, 1])
                .pass(2)
                .pass(0)
                .runs([2, 2, 2]);
        }
    }
}
