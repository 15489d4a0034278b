//! Tests of rollouts, driven by publishes, reports and time.

use proto_model::variant::Until;

use super::*;
use crate::state::command::RolloutAction;
use crate::state::rollout::State;

const MINUTE: u64 = 60_000;

/// One cluster first, then the others after ten minutes.
pub(super) const CANARY: &str = r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#;

/// Three clusters that run `web`, and a monotonic clock.
pub(super) struct RolloutFixture {
    pub(super) hub: Hub,
    mono: u64,
}

impl RolloutFixture {
    pub(super) fn new(policy: &str) -> (Self, Pair) {
        let mut hub = Hub::new(&["a", "b", "c"]);
        let first = hub.facts.variant("ConfigMap", &names(2));
        hub.publish("c1", &[("web", first)]);
        hub.policy = Some(Arc::new(serde_json::from_str(policy).unwrap()));
        let mut fixture = Self::over(hub);
        fixture.advance(0);
        ["a", "b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, first));
        (fixture, first)
    }

    pub(super) fn over(hub: Hub) -> Self {
        Self { hub, mono: 0 }
    }

    pub(super) fn advance(&mut self, minutes: u64) {
        self.mono += minutes * MINUTE;
        let _ = self.hub.queue.poll_timers(&self.hub.fleet, self.hub.now, self.mono);
        self.hub.run();
    }

    /// Marks exactly these clusters as offline.
    pub(super) fn set_offline(&mut self, clusters: &[&str]) {
        let numbers = clusters.iter().filter_map(|name| self.hub.fleet.clusters().get(*name));
        let offline: roaring::RoaringBitmap = numbers.map(|known| known.number).collect();
        let connectivity =
            crate::planner::Connectivity { disconnected: offline.clone(), offline, ..Default::default() };
        self.hub.queue.update_inputs(&self.hub.fleet, connectivity, Arc::default(), Some(0));
        self.advance(0);
    }

    /// Clusters that are assigned a pair.
    pub(super) fn clusters_with(&self, pair: Pair) -> Vec<&str> {
        let bundle = self.hub.bundle("web");
        let has = |(_, known): &(&String, &Cluster)| self.hub.fleet.assigned(&bundle, known.number) == Some(pair);
        self.hub.fleet.clusters().iter().filter(has).map(|(name, _)| name.as_str()).collect()
    }

    pub(super) fn report_healthy(&mut self, cluster: &str, pair: Pair) {
        let generation = self.hub.generation(cluster);
        self.hub.report(cluster, "web", generation, Some(pair));
    }

    pub(super) fn publish(&mut self, commit: &str, names: usize) -> Pair {
        let pair = self.hub.facts.variant("ConfigMap", &super::names(names));
        self.hub.publish(commit, &[("web", pair)]);
        pair
    }

    pub(super) fn rollout(&self) -> crate::state::rollout::Rollout {
        (**self.hub.bundle("web").rollout.as_ref().unwrap()).clone()
    }
}

#[test]
fn commit_reaches_the_canary_and_the_rest_after_the_soak() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first: Vec<String> = fixture.clusters_with(two).into_iter().map(str::to_owned).collect();
    assert_eq!(first.len(), 1);
    fixture.advance(1);
    fixture.report_healthy(&first[0], two);
    fixture.advance(9);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.advance(1);
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn fix_supersedes_a_failed_first_wave() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let bad = fixture.publish("c2", 3);
    fixture.advance(15);
    assert!(matches!(fixture.rollout().state, State::Failed(_)));
    assert_eq!(fixture.clusters_with(bad).len(), 1);
    let fix = fixture.publish("c3", 4);
    assert_eq!((fixture.clusters_with(fix).len(), fixture.clusters_with(bad).len()), (1, 0));
    assert_eq!(fixture.rollout().number, 2);
}

#[test]
fn commit_during_a_later_wave_is_queued() {
    let policy = r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#;
    let (mut fixture, _) = RolloutFixture::new(policy);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    assert_eq!(fixture.clusters_with(two).len(), 2, "the second wave has begun");
    let three = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(three), Vec::<&str>::new());
    let newest = fixture.publish("c4", 5);
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, two);
    }
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, two);
    }
    assert_eq!(
        (fixture.clusters_with(newest).len(), fixture.clusters_with(three).len(), fixture.clusters_with(two).len()),
        (1, 0, 2)
    );
    let revision = fixture.hub.fleet.revision();
    fixture.publish("c4", 5);
    assert_eq!(fixture.hub.fleet.revision(), revision, "the same goal is already known");
}

#[test]
fn time_without_a_leader_does_not_count() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    fixture.advance(6);
    fixture.hub.queue = ProposalQueue::new();
    fixture.advance(60);
    fixture.advance(3);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.advance(10);
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn new_leader_continues_the_soak() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    for _ in 0..9 {
        fixture.advance(1);
    }
    fixture.hub.queue = ProposalQueue::new();
    fixture.advance(60);
    fixture.advance(1);
    assert_eq!(fixture.clusters_with(two).len(), 3, "the soak time from before the leader change counts");
}

impl RolloutFixture {
    pub(super) fn act(&mut self, order: RolloutAction) -> Result<String, Refused> {
        let goal = self.hub.fleet.action_digest(&self.hub.bundle("web"), &order);
        let request = format!("request-{}", self.hub.fleet.revision());
        let action = OperatorAction::Rollout { bundle: "main/web".into(), goal, action: order };
        let operator_request =
            OperatorRequest { groups: Vec::new(), request, actor: "ann".into(), reason: "it hurts".into(), action };
        assert!(self.hub.queue.push_request(operator_request));
        let next = self.hub.queue.next(&self.hub.fleet, &self.hub.facts, &Guard::default(), self.hub.now).unwrap();
        let answers = self.hub.fleet.apply(&next.entry)?;
        self.hub.run();
        match answers.iter().rfind(|answer| matches!(answer, CommandOutput::Operator { .. })) {
            Some(CommandOutput::Operator { message, .. }) => Ok(message.clone()),
            _ => panic!("{answers:?}"),
        }
    }
}

#[test]
fn pause_stops_the_rollout_until_resumed() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.act(RolloutAction::Pause).unwrap();
    fixture.report_healthy(&first, two);
    fixture.advance(60);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.act(RolloutAction::Resume).unwrap();
    fixture.advance(0);
    assert_eq!(fixture.clusters_with(two).len(), 3);
    let last_line = fixture.hub.fleet.audit().iter().map(|line| (&*line.action, &*line.reason)).next_back();
    assert_eq!(
        last_line,
        Some(("resumed the rollout of main/web: number 1, release a329adda1911, wave 1", "it hurts"))
    );
}

#[test]
fn aborted_content_is_not_redeployed_automatically() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let bad = fixture.publish("c2", 3);
    fixture.act(RolloutAction::Abort).unwrap();
    let good = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(good).len(), 1, "different content starts rolling out");
    fixture.publish("c4", 3);
    assert_eq!(fixture.clusters_with(bad), Vec::<&str>::new());
    assert!(matches!(fixture.rollout().state, State::Aborted(_)));
    fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
    assert_eq!(fixture.clusters_with(bad).len(), 1);
}

#[test]
fn retry_restarts_the_deadline_and_resume_accepts_the_failure() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.advance(15);
    fixture.act(RolloutAction::Retry { cluster: Some(first.clone()) }).unwrap();
    assert_eq!(fixture.rollout().state, State::Running);
    fixture.advance(15);
    assert!(matches!(fixture.rollout().state, State::Failed(_)));
    fixture.act(RolloutAction::Resume).unwrap();
    fixture.advance(10);
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn supersede_starts_the_queued_commit() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    assert!(fixture.act(RolloutAction::Supersede).is_err(), "nothing is queued");
    let three = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(three).len(), 0);
    fixture.act(RolloutAction::Supersede).unwrap();
    assert_eq!(fixture.clusters_with(three).len(), 1);
}

#[test]
fn expedite_skips_the_soak() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.act(RolloutAction::Expedite).unwrap();
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn on_failure_rollback_restores_the_previous_release() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(bad)[0].to_owned();
    fixture.report_healthy(&canary, bad);
    assert_eq!(fixture.clusters_with(bad).len(), 3);
    fixture.advance(15);
    assert!(fixture.clusters_with(bad).is_empty());
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, first);
    }
    assert_eq!(fixture.clusters_with(first).len(), 3);
    fixture.report_healthy(&canary, first);
    fixture.advance(60);
    assert_eq!(fixture.clusters_with(first).len(), 3, "it is not tried again");
    assert!(matches!(fixture.rollout().state, State::Aborted(_)));
    let fix = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(fix).len(), 1);
}

#[test]
fn rollback_stays_pinned_until_unpinned() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    fixture.hub.policy = Some(Arc::new(serde_json::from_str(r#"{"waves": [{"maxConcurrent": 9}]}"#).unwrap()));
    let two = fixture.publish("c2", 3);
    let three = fixture.publish("c3", 4);
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, three);
    }
    let kept =
        |hub: &Hub| hub.bundle("web").past.releases().iter().find(|one| one.commit == "c2").map(|one| one.release);
    let release = kept(&fixture.hub).unwrap();
    let result = fixture.act(RolloutAction::RollBack { to: release }).unwrap();
    assert!(result.contains("of commit c2"), "{result}");
    assert_eq!(fixture.clusters_with(two).len(), 3);
    let four = fixture.publish("c4", 5);
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, two);
    }
    fixture.advance(60);
    assert_eq!((fixture.clusters_with(two).len(), fixture.clusters_with(four).len()), (3, 0));
    fixture.act(RolloutAction::Unpin).unwrap();
    assert_eq!(fixture.clusters_with(four).len(), 3);
}

/// The variables of a rollback target are checked only once, before the request is proposed.
#[test]
fn rollback_digest_covers_the_reviewed_variables() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let release = fixture.hub.bundle("web").past.releases()[0].release;
    // The third commit supersedes the second before it is proven.
    fixture.publish("c2", 3);
    let three = Pair { variables: Digest::of(b"none"), ..fixture.hub.facts.variant("ConfigMap", &names(4)) };
    fixture.hub.publish("c3", &[("web", three)]);
    let action = RolloutAction::RollBack { to: release };
    let seen = |hub: &Hub| {
        let bundle = hub.bundle("web");
        let pairs = hub.fleet.delivery().rollback_pairs(&bundle, bundle.past.retained_release(&release).unwrap());
        (pairs[0].1, hub.fleet.action_digest(&bundle, &action))
    };
    let (had, shown) = seen(&fixture.hub);
    assert_eq!(had, first);
    ["a", "b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, three));
    let four = Pair { variables: Digest::of(b"later"), ..fixture.hub.facts.variant("ConfigMap", &names(5)) };
    fixture.hub.publish("c4", &[("web", four)]);
    let (would_have, about) = seen(&fixture.hub);
    assert_eq!(would_have, Pair { variables: four.variables, ..first }, "the old variables are no longer known");
    assert_ne!(about, shown);
}

/// A cluster that catches up and never becomes healthy fails, and the release then goes to no other.
#[test]
fn deadline_applies_to_clusters_that_catch_up() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}], "deadline": "15m"}"#);
    fixture.set_offline(&["b", "c"]);
    let two = fixture.publish("c2", 3);
    let first = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&first, two);
    assert_eq!(
        (fixture.rollout().state, fixture.clusters_with(two).len()),
        (State::Done, 1),
        "the other clusters are offline"
    );
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(two).len(), 2);
    fixture.advance(14);
    assert!(fixture.rollout().catch_ups.failed().is_empty());
    fixture.advance(1);
    assert_eq!((fixture.rollout().catch_ups.failed().len(), fixture.clusters_with(two).len()), (1, 2));
}

#[test]
fn deadline_starts_once_dependencies_are_ready() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}], "deadline": "15m"}"#);
    let (web, db) = (fixture.hub.facts.variant("ConfigMap", &names(3)), fixture.hub.facts.variant("Secret", &names(1)));
    let first = Dependency { bundle: "main/db".into(), until: Until::Installed };
    fixture.hub.facts.1.insert(web.variant, vec![first]);
    fixture.hub.publish("c2", &[("web", web), ("db", db)]);
    fixture.advance(14);
    assert_eq!(fixture.rollout().blocked.0.len(), 3);
    for cluster in ["a", "b", "c"] {
        let generation = fixture.hub.generation(cluster);
        fixture.hub.report(cluster, "db", generation, Some(db));
    }
    assert!(fixture.rollout().blocked.is_empty());
    fixture.advance(14);
    assert_eq!(fixture.rollout().state, State::Running);
    fixture.advance(1);
    assert!(matches!(fixture.rollout().state, State::Failed(_)));
}

#[test]
fn new_cluster_gets_the_proven_release_during_a_rollout() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.publish("c2", 3);
    assert!(fixture.clusters_with(first).contains(&"d"), "{:?}", fixture.clusters_with(first));
    assert_eq!(
        (fixture.clusters_with(first).len(), fixture.clusters_with(two).len()),
        (3, 1),
        "no other cluster moves"
    );
}

#[test]
fn reconnected_cluster_gets_the_proven_release() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(two)[0].to_owned();
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|one| *one != canary).collect();
    fixture.set_offline(&others[..1]);
    for cluster in [&canary, others[1]] {
        fixture.report_healthy(cluster, two);
        fixture.advance(10);
    }
    assert_eq!((fixture.rollout().state.clone(), fixture.clusters_with(first)), (State::Done, vec![others[0]]));
    let three = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(three), [canary.as_str()]);
    fixture.set_offline(&[]);
    assert_eq!(
        (fixture.clusters_with(first).len(), fixture.clusters_with(two).len(), fixture.clusters_with(three).len()),
        (0, 2, 1)
    );
    // The cluster has caught up on the proven release.
    assert!(fixture.hub.bundle("web").proofs.missed().is_empty());
}

#[test]
fn fallback_deletes_nothing() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let less = fixture.publish("c2", 1);
    let canary = fixture.clusters_with(less)[0].to_owned();
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|one| *one != canary).collect();
    fixture.set_offline(&others[..1]);
    for cluster in [&canary, others[1]] {
        fixture.report_healthy(cluster, less);
        fixture.advance(10);
    }
    fixture.publish("c3", 4);
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(first), [others[0]]);
}

#[test]
fn resume_overrides_hub_impairment() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let impair = |fixture: &mut RolloutFixture| {
        let connectivity =
            crate::planner::Connectivity { is_impaired: true, ..crate::planner::Connectivity::default() };
        fixture.hub.queue.update_inputs(&fixture.hub.fleet, connectivity, Arc::default(), Some(0));
        fixture.advance(1);
    };
    impair(&mut fixture);
    let two = fixture.publish("c2", 3);
    impair(&mut fixture);
    assert_eq!(fixture.clusters_with(two).len(), 0);
    let result = fixture.act(RolloutAction::Resume).unwrap();
    assert!(result.contains("for 10 minutes silence counts for what it is"), "{result}");
    impair(&mut fixture);
    assert_eq!(fixture.clusters_with(two).len(), 1);
}

#[test]
fn recovery_restarts_soaks_and_deadlines() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 2, "soak": "10m"}, {}]}"#);
    let two = fixture.publish("c2", 3);
    let [healthy, late] =
        <[String; 2]>::try_from(fixture.clusters_with(two).into_iter().map(str::to_owned).collect::<Vec<_>>()).unwrap();
    fixture.report_healthy(&healthy, two);
    fixture.advance(8);
    fixture.hub.fleet = fixture.hub.fleet.clone().recovered(fixture.hub.now + 1);
    // Any entry will do to record the elapsed time.
    fixture.act(RolloutAction::Approve { wave: 1 }).unwrap();
    fixture.advance(8);
    fixture.hub.request(OperatorAction::ResumeHub).unwrap();
    let (clock, rollout) = (fixture.hub.fleet.clock_millis(), fixture.rollout());
    let late = rollout.unhealthy.get(&fixture.hub.fleet.clusters()[&late].number).copied();
    assert!(clock > 0 && (rollout.soak_start, late) == (clock, Some(clock)), "{rollout:?}");
}

#[test]
fn deferred_cluster_without_a_goal_is_cleared_on_reconnect() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.set_offline(&["d"]);
    let two = fixture.publish("c2", 3);
    assert_eq!(fixture.rollout().deferred.0.len(), 1);
    fixture.hub.publish_to("c3", &[("web", two)], &["a", "b", "c"]);
    fixture.set_offline(&[]);
    let Hub { fleet, queue: waiting, facts, .. } = &fixture.hub;
    let (mut nothing, guard) = (crate::planner::PlannerIndex::default(), Guard::default());
    let all = crate::planner::plan(&mut nothing, fleet, facts, &guard, waiting.inputs(), fleet.bundles().keys());
    assert_eq!((all.groups, fixture.rollout().deferred.0.len()), (Vec::new(), 0));
}

#[test]
fn deferred_cluster_found_at_its_goal_is_cleared() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = fixture.publish("c2", 3);
    ["a", "b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, two));
    assert_eq!(fixture.rollout().state, State::Done);
    let mut edit = fixture.hub.fleet.edit_for_test();
    let bundle = Arc::make_mut(&mut edit.bundles["main/web"]);
    Arc::make_mut(bundle.rollout.as_mut().unwrap()).deferred.0.insert(0);
    drop(edit);
    fixture.hub.queue.plan_all();
    fixture.advance(0);
    assert!(fixture.rollout().deferred.is_empty());
}

#[test]
fn wave_ends_with_its_soak_while_the_next_awaits_approval() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {"approval": "required"}]}"#);
    let two = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&canary, two);
    fixture.hub.now += 10 * MINUTE;
    fixture.advance(10);
    let soaked = fixture.hub.fleet.at_unix_millis();
    fixture.hub.now += 60 * MINUTE;
    fixture.act(RolloutAction::Approve { wave: 1 }).unwrap();
    let past = fixture.hub.fleet.rollout_record(&fixture.hub.bundle("web"), &fixture.rollout(), 0);
    let [canary, rest] = &past.waves[..] else { panic!("{past:?}") };
    assert!(canary.began_unix_millis < soaked && rest.began_unix_millis >= soaked + 60 * MINUTE, "{past:?}");
    assert_eq!((canary.ended_unix_millis, rest.ended_unix_millis), (soaked, 0));
}

/// The bundles of each entry with moves, when `web` is rolled back right after a commit has changed `db`.
fn moved_after_a_rollback(db_objects: usize) -> Vec<Vec<String>> {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let hub = &mut fixture.hub;
    hub.policy = Some(Arc::new(serde_json::from_str(r#"{"waves": [{"maxConcurrent": 9}]}"#).unwrap()));
    let (web, db) = (hub.facts.variant("ConfigMap", &names(3)), hub.facts.variant("Service", &names(2)));
    hub.publish("c2", &[("web", web), ("db", db)]);
    for cluster in ["a", "b", "c"] {
        hub.report(cluster, "web", hub.generation(cluster), Some(web));
        hub.report(cluster, "db", hub.generation(cluster), Some(db));
    }
    let db = hub.facts.variant("Service", &names(db_objects));
    hub.commands("c3", &[("web", web), ("db", db)], &["a", "b", "c"]).into_iter().for_each(|one| hub.queue.push(one));
    let (mut entries, mut is_requested) = (Vec::new(), false);
    while let Some(next) = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now) {
        hub.fleet.apply(&next.entry).unwrap();
        let moved = next.entry.commands.iter().filter_map(|command| match command {
            Command::Move(moves) if !moves.clusters.is_empty() => Some(moves.bundle.clone()),
            _ => None,
        });
        entries.extend(Some(Vec::from_iter(moved)).filter(|names| !names.is_empty()));
        if !std::mem::replace(&mut is_requested, true) {
            let action = RolloutAction::RollBack { to: hub.bundle("web").past.releases()[0].release };
            let goal = hub.fleet.action_digest(&hub.bundle("web"), &action);
            hub.queue.push(operator("undo", OperatorAction::Rollout { bundle: "main/web".into(), goal, action }));
        }
    }
    entries
}

#[test]
fn rollback_is_planned_ahead_of_a_rollout_that_removes_nothing() {
    assert_eq!(moved_after_a_rollback(3), [["main/web"], ["main/db"]]);
    assert_eq!(moved_after_a_rollback(1), [["main/web", "main/db"]]);
}
