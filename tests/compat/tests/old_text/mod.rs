//! The sentences in which releases before 0.5.0 have stored why a cluster failed.

use hub_migrate::old_text::{failure, failure_sentence};
use proto_model::failure::Failure;
use proto_model::{Health, ProblemParts, Sync};

fn parts(message: &str) -> ProblemParts {
    match failure(&format!("Degraded: Job s/j {message}")) {
        Failure::Reported { problem: Some(problem), .. } => problem.parts,
        _ => ProblemParts::default(),
    }
}

#[test]
fn stored_sentences_give_their_parts() {
    for (message, expected) in [
        ("Pod web-1, container app: CrashLoopBackOff: exit code 1", "web-1|app|||CrashLoopBackOff||exit code 1"),
        ("init container db: has not finished", "|db|||||has not finished"),
        ("Pod j-1, container c: ImagePullBackOff: web:typo not found", "j-1|c|||ImagePullBackOff|web:typo|not found"),
        ("container c: ImagePullBackOff: web:1: denied: no", "|c|||ImagePullBackOff|web:1|denied: no"),
        ("condition Ready is False: Late: no host: x", "||Ready|False|Late||no host: x"),
    ] {
        let mut found = parts(message);
        assert_eq!(found.sentence(), message);
        assert_eq!(found.texts_mut().map(|text| text.clone()).join("|"), expected);
    }
    for message in ["Pod db-1 is stuck on an abandoned revision; delete it", "is invalid: spec"] {
        assert_eq!(parts(message), ProblemParts::default());
    }
}

#[test]
fn stored_sentences_give_their_failures() {
    let crash = "Degraded: Job s/j Pod j-1, container c: CrashLoopBackOff: exit code 1";
    let Failure::Reported { health: Health::Degraded, problem: Some(problem), .. } = failure(crash) else {
        unreachable!("{:?}", failure(crash))
    };
    assert_eq!([&problem.object, &problem.parts.pod, &problem.parts.detail], ["Job s/j", "j-1", "exit code 1"]);
    let (bundle, cause) = (String::from("m/w"), Box::new(failure(crash)));
    for (sentence, expected) in [
        ("its spoke was not heard".into(), Failure::Offline),
        ("Healthy, but errors: 7".into(), Failure::MetricGate { reason: "errors: 7".into() }),
        ("Pending".into(), Failure::Reported { sync: Sync::Pending, health: Health::Unknown, problem: None }),
        (
            format!("unhealthy in its dependent m/w: {crash}"),
            Failure::InDependent { bundle: bundle.clone(), cause: cause.clone() },
        ),
        (
            format!("failing in m/w, which the same commit changed: {crash}"),
            Failure::InSameCommit { bundle: bundle.clone(), cause: Some(cause) },
        ),
        ("failing in m/w, which the same commit changed".into(), Failure::InSameCommit { bundle, cause: None }),
        ("it broke: somehow".into(), Failure::Undecoded { sentence: "it broke: somehow".into() }),
    ] {
        assert_eq!(failure(&sentence), expected);
        assert_eq!(failure_sentence(&expected), sentence);
    }
}
