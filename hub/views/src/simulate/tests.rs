//! Tests of simulated rollouts that complete, fail or roll back.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

const POLICY: &str = r#"{"waves": [{"name": "canary", "selector": {"matchLabels": {"canary": "true"}}, "soak": "10m",
    "approval": "required"}, {"name": "rest", "maxConcurrent": 2}], "deadline": "5m"}"#;

fn run(policy: &str, change: impl Fn(usize, &mut SimulatedCluster)) -> Outcome {
    run_with(0..6, policy, change)
}

fn run_with(numbers: std::ops::Range<usize>, policy: &str, change: impl Fn(usize, &mut SimulatedCluster)) -> Outcome {
    let site = |number: usize| {
        let canary = if number == 0 { "true" } else { "false" };
        let mut site =
            SimulatedCluster { labels: [("canary".into(), canary.into())].into(), ..SimulatedCluster::default() };
        change(number, &mut site);
        (format!("c{number}"), site)
    };
    let clusters: BTreeMap<String, SimulatedCluster> = numbers.map(site).collect();
    let targets = vec![(Vec::new(), clusters.keys().cloned().collect())];
    let change = Change { policy: Arc::new(serde_json::from_str(policy).unwrap()), targets, ..Change::default() };
    let bundles = BTreeMap::from([("main/web".to_owned(), change)]);
    simulate(Scenario { clusters, bundles, freezes: Vec::new(), seed: 1, start_unix_millis: 1_700_000_000_000 })
        .unwrap()
}

fn messages(outcome: &Outcome) -> Vec<&str> {
    outcome.events.iter().map(|event| &*event.message).collect()
}

#[test]
fn good_release_reaches_every_cluster_wave_by_wave() {
    let outcome = run(POLICY, |_, _| {});
    assert_eq!(
        messages(&outcome),
        [
            "canary needs approval (granted in this simulation)",
            "canary starts: 1 cluster",
            "canary is healthy and soaking",
            "canary is done",
            "rest starts: 5 clusters, 2 at a time",
            "rest is done",
        ]
    );
    assert_eq!((outcome.stopped.clone(), outcome.reached, outcome.wanted), (None, 6, 6));
    assert!(outcome.ended_millis > 600_000 && outcome.ended_millis < 1_200_000, "{}", outcome.ended_millis);
    assert_eq!(run(POLICY, |_, _| {}), outcome, "the same seed gives the same outcome");
}

#[test]
fn failed_canary_stops_the_rollout() {
    let outcome = run(POLICY, |number, site| site.fails = number == 0);
    assert_eq!(outcome.reached, 1);
    assert!(messages(&outcome).contains(&"the rollout stops: too many clusters failed in canary"), "{outcome:?}");
    assert!(outcome.stopped.is_some());
    assert!(outcome.ended_millis < 600_000, "the rollout ends at its last event: {}", outcome.ended_millis);
}

#[test]
fn skips_offline_clusters_and_waits_for_windows() {
    let nights = r#"{"waves": [{"windows": "cluster"}]}"#;
    let outcome = run(nights, |number, site| {
        site.is_offline = number == 3;
        site.maintenance = vec![serde_json::from_str(r#"{"schedule": "0 2 * * *", "duration": "3h"}"#).unwrap()];
    });
    assert_eq!((outcome.stopped, outcome.reached, outcome.wanted), (None, 5, 6));
    assert!(outcome.ended_millis > 3 * 3_600_000, "the simulation starts at 22:13: {}", outcome.ended_millis);
}

#[test]
fn rollback_is_reported_as_stopped() {
    let policy = POLICY.replace("\"deadline\"", "\"onFailure\": \"rollback\", \"deadline\"");
    let outcome = run(&policy, |number, site| site.fails = number == 0);
    let ends = ["c0 failed", "too many clusters failed; rolling the updated clusters back"];
    assert!(messages(&outcome).ends_with(&ends), "{outcome:?}");
    assert_eq!(outcome.reached, 0);
    assert!(outcome.stopped.is_some_and(|reason| reason.contains("rolled back")));
    assert!(outcome.ended_millis < 600_000, "{}", outcome.ended_millis);
}

#[test]
fn good_release_meets_a_short_deadline() {
    let outcome = run(r#"{"waves": [{}], "deadline": "15s"}"#, |_, _| {});
    assert_eq!((outcome.stopped, outcome.reached), (None, 6));
}

#[test]
fn spokes_are_current_and_take_time_to_confirm() {
    let plain = run(r#"{"waves": [{"name": "all"}]}"#, |_, _| {});
    let confirmed = run(r#"{"waves": [{"name": "all"}], "revertIfCutOff": "4m"}"#, |_, _| {});
    assert_eq!((confirmed.reached, confirmed.ended_millis), (6, plain.ended_millis + 60_000));
}

/// Whether a fault of one kind gets past the first wave, in a fleet of 8 to 39 clusters of which a tenth is offline.
fn fault_escapes(seed: usize, cover: &str) -> bool {
    let draw = |number: usize| Digest::of(format!("{seed}/{number}").as_bytes()).0.map(usize::from);
    let labels = |number: usize| {
        let [hardware, cloud, ..] = draw(number);
        // Each kind of hardware is half as common as the one before.
        [("hardware", hardware.trailing_ones().to_string()), ("cloud", (cloud % 3).to_string())]
    };
    let first = seed * 100;
    let [.., size, key] = draw(first);
    // `take` alone chooses the first cluster.
    let last = first + 7 + size % 32;
    let faulty = &labels(last)[key % 2];
    let policy = format!(r#"{{"waves": [{{"take": 1, "soak": "1m"{cover}}}, {{"name": "rest"}}]}}"#);
    let outcome = run_with(first..last + 1, &policy, |number, site| {
        site.fails = labels(number).contains(faulty);
        site.is_offline = number != last && draw(number)[2] < 26;
        site.labels = labels(number).map(|(key, value)| (key.to_owned(), value)).into();
    });
    assert!(outcome.stopped.is_some(), "seed {seed}");
    messages(&outcome).iter().any(|message| message.starts_with("rest starts"))
}

#[test]
fn fault_of_a_covered_kind_never_leaves_the_first_wave() {
    let fleets = tests_sweep::sample_or_whole(3, tests_sweep::quick_or_full(30, 1_000));
    let escaped =
        Vec::from_iter((0..fleets).filter(|seed| fault_escapes(*seed, r#", "cover": ["hardware", "cloud"]"#)));
    assert!(escaped.is_empty(), "{escaped:?}");
    assert!((0..20).any(|seed| fault_escapes(seed, "")), "take alone misses some");
}

#[test]
fn an_offline_kind_holds_no_wave_and_is_named_to_the_approver() {
    let site = |number: usize, site: &mut SimulatedCluster| {
        site.labels.insert("hardware".into(), if number > 3 { "arm" } else { "x86" }.into());
        site.is_offline = number > 3;
    };
    for canary in [r#""take": 1, "cover": ["hardware"]"#, r#""selector": {"matchLabels": {"canary": "true"}}"#] {
        let outcome = run(&format!(r#"{{"waves": [{{{canary}}}, {{"approval": "required"}}]}}"#), site);
        assert_eq!((outcome.stopped.as_deref(), outcome.reached), (None, 4));
        let is_named = |text: &&str| text.starts_with("not yet run on hardware=arm, 2 clusters (offline)");
        assert!(messages(&outcome).iter().any(is_named), "{outcome:#?}");
    }
}

#[test]
fn a_wave_whose_clusters_are_all_offline_waits() {
    let outcome = run(POLICY, |number, site| site.is_offline = number == 0);
    assert_eq!((outcome.stopped.as_deref(), outcome.reached), (Some("canary is waiting for offline clusters: c0"), 0));
}
