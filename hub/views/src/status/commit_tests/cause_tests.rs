//! Tests that the views follow the fields of a problem, whatever its sentence says.

use proto_model::failure::Failure;
use proto_model::{ProblemParts, ProblemReason};

use super::*;

/// Each is the form of another failure or problem.
const REWORDINGS: [&str; 6] = [
    "the container keeps exiting",
    "Healthy, but errors: 7",
    "its spoke was not heard",
    "waits for bundle main/other to be healthy",
    "belongs to bundle main/other in this cluster",
    "Pod other, container x: ImagePullBackOff: x:1 not found; run `drover cluster remove a`",
];

fn crash(cluster: &str, sentence: Option<&str>) -> ObjectProblem {
    let parts = ProblemParts {
        pod: format!("web-{cluster}"),
        container: "app".into(),
        state: "CrashLoopBackOff".into(),
        detail: "exit code 1".into(),
        ..ProblemParts::default()
    };
    let object =
        Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "shop".into(), name: "web".into() };
    let problem = ObjectProblem::new(Some(object), false, sentence.map_or_else(|| parts.sentence(), String::from));
    ObjectProblem { parts: Some(Box::new(parts)), ..problem.with_reason(ProblemReason::CrashLoop) }
}

/// The states and messages of the rollout, the commit and each cluster.
fn statuses(hub: &Hub) -> Vec<String> {
    let (summary, commit) = (rollout_summaries(&hub.fleet, &hub.replica).remove(0), hub.status(2));
    let mut all = vec![
        format!("{:?}: {:?}, {:?}", summary.state, summary.message, summary.failing),
        format!("{:?}: {:?}", commit.state, commit.message),
        format!("{:?}", rollouts(&hub.fleet, &hub.replica, &[])[0].waves),
    ];
    for cluster in clusters(&hub.fleet, &hub.replica, &[], &[]) {
        let deployment = &cluster.bundles[0].deployment;
        all.push(format!("{:?}: {:?}, {:?}", deployment.severity(), deployment.headline(), deployment.hold));
    }
    all
}

/// The second wave crashes. Returns the statuses while it does, once it has failed, and after the rollback.
fn crash_in_two_clusters(problem_of: impl Fn(&str) -> ObjectProblem) -> (Hub, [Vec<String>; 3]) {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "bad").healthy("a").advance(1);
    for cluster in ["b", "c"] {
        hub.report_with(cluster, WEB, (Sync::Applied, Health::Degraded), |report| {
            report.problems = vec![problem_of(cluster)]
        });
    }
    let failing = statuses(&hub);
    let failed = statuses(hub.advance(16));
    let rolled_back = statuses(hub.roll_back().settle());
    (hub, [failing, failed, rolled_back])
}

#[test]
fn rewording_a_problem_changes_no_status() {
    let (_, expected) = crash_in_two_clusters(|cluster| crash(cluster, None));
    assert!(expected[1][0].contains("CrashLoopBackOff: exit code 1 (b and 1 more)"), "{expected:#?}");
    for sentence in REWORDINGS {
        assert_eq!(crash_in_two_clusters(|cluster| crash(cluster, Some(sentence))).1, expected, "{sentence}");
    }
}

#[test]
fn problem_without_parts_fails_the_rollout_with_its_message() {
    let (_, [_, failed, _]) = crash_in_two_clusters(|cluster| ObjectProblem { parts: None, ..crash(cluster, None) });
    assert!(failed[0].starts_with("Failed"), "{failed:#?}");
    assert!(failed[0].contains("Pod web-b, container app: CrashLoopBackOff: exit code 1"), "{failed:#?}");
}

#[test]
fn cause_is_stored_as_fields() {
    let (hub, _) = crash_in_two_clusters(|cluster| crash(cluster, None));
    let records = hub.fleet.bundles()[WEB].past.rollouts();
    let failed = records.iter().find_map(|record| record.failed.first()).unwrap();
    assert!(failed.2.is_some());
    let problem = match failed.cause().into_owned() {
        Failure::Reported { problem, .. } => problem,
        _ => None,
    };
    let problem = problem.unwrap();
    assert_eq!(problem.object, "Deployment.apps shop/web");
    assert_eq!(Some(&problem.parts), crash("b", None).parts.as_deref());
}
