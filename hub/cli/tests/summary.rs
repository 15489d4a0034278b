//! Compares the output of `drover status --summary` and of the overview with the files in `golden`.

use hub_cli::fleet::summary::{self, GroupBy};
use hub_cli::output;
use hub_cli::output::summary::Summary;
use proto_wire::status as wire;

use crate::common::{DISPLAY, HEAD, NOW, OLD, golden};

/// Clusters with two bundles each. One bundle is Degraded in `degraded` of them.
fn counts(clusters: u32, degraded: u32, offline: u32) -> Option<wire::Counts> {
    let deployments = clusters * 2;
    let holds = [(wire::HoldKind::Offline, offline * 2), (wire::HoldKind::SpokeTooOld, degraded / 100)];
    let holds = holds.into_iter().filter(|(_, count)| *count > 0);
    let commit = |commit: &str, deployments| wire::CommitCount { commit: commit.into(), deployments };
    Some(wire::Counts {
        clusters,
        unhealthy_clusters: degraded + offline,
        connection: Some(wire::ConnectionCounts { connected: clusters - offline, offline, ..Default::default() }),
        deployments,
        health: Some(wire::HealthCounts {
            healthy: deployments - degraded - offline * 2,
            progressing: 0,
            degraded,
            unknown: offline * 2,
        }),
        sync: Some(wire::SyncCounts { applied: deployments, ..Default::default() }),
        drifted: 0,
        up_to_date: deployments - offline,
        holds: holds.map(|(kind, deployments)| wire::HoldCount { kind: kind.into(), deployments }).collect(),
        commits: vec![commit(HEAD, clusters - offline), commit(OLD, clusters + offline)],
    })
}

fn pages() -> Vec<wire::GetSummaryResponse> {
    let group = |name: &str, counts| wire::Group { name: name.into(), counts, ..Default::default() };
    let error = |message: &str, clusters, examples: &[&str]| wire::ErrorCount {
        bundle: "main/web".into(),
        message: message.into(),
        clusters,
        example_clusters: examples.iter().map(|name| (*name).to_owned()).collect(),
        reason: String::new(),
        cause: String::new(),
        hint: (clusters == 412).then(|| wire::ErrorHint {
            message: format!("410 of 415 with main/mesh at {HEAD:.8} fail, 2 of 1576 others; 8 more are waiting"),
            bundle: "main/mesh".into(),
            commit: HEAD.into(),
            failing: 410,
            clusters: 415,
            other_failing: 2,
            other_clusters: 1576,
            waiting: 8,
            ..Default::default()
        }),
    };
    let first = wire::GetSummaryResponse {
        total: counts(2000, 413, 8),
        groups: vec![group("eu", counts(1200, 413, 0)), group("us", counts(790, 0, 8))],
        errors: vec![error("ImagePullBackOff", 412, &["s-1", "s-2", "s-3"]), error("forged\nline\x1b[2J", 1, &["s-9"])],
        errors_omitted: 2,
        ..Default::default()
    };
    vec![first, wire::GetSummaryResponse { groups: vec![group("", counts(10, 0, 0))], ..Default::default() }]
}

#[test]
fn summary_folds_errors_and_joins_pages() {
    let sources = [wire::SourceDetails {
        name: "main".into(),
        commit: HEAD.into(),
        error: "timed out".into(),
        ..Default::default()
    }];
    let summary = Summary { recovering: true, ..Summary::new(pages(), &sources) };
    golden("summary.txt", &summary::text(&summary, &sources, Some(&GroupBy::Label("region".into())), DISPLAY));
    golden("summary.json", &output::json(&summary).unwrap());
}

#[test]
fn overview_lists_only_deployments_that_need_attention() {
    let assessed = |severity: wire::Severity, text: &str| {
        let headline = Some(wire::Headline { text: text.into(), ..Default::default() });
        Some(wire::DeploymentAssessment { severity: severity.into(), headline })
    };
    let healthy = wire::BundleDeployment {
        assessment: assessed(wire::Severity::Settled, ""),
        cluster: "s-7".into(),
        bundle: "main/web".into(),
        sync: wire::SyncState::Applied.into(),
        health: wire::Health::Healthy.into(),
        up_to_date: true,
        change_time: proto_wire::timestamp(NOW - 90_000),
        ..Default::default()
    };
    let assessment = assessed(wire::Severity::Behind, "the rollout has failed");
    let held = wire::BundleDeployment { cluster: "s-4".into(), assessment, ..healthy.clone() };
    let degraded = wire::BundleDeployment {
        cluster: "s-1".into(),
        health: wire::Health::Degraded.into(),
        assessment: assessed(wire::Severity::Degraded, "ImagePullBackOff"),
        ..held.clone()
    };
    let all_well = vec![wire::GetSummaryResponse { total: counts(2000, 0, 0), ..Default::default() }];
    let texts = [
        summary::overview(&Summary::new(pages(), &[]), &[], &[degraded, held, healthy.clone()], DISPLAY),
        summary::overview(&Summary::new(all_well, &[]), &[], &[healthy], DISPLAY),
    ];
    golden("overview.txt", &texts.join("--\n"));
}

#[test]
fn group_by_takes_bundle_or_a_label_key() {
    assert_eq!("bundle".parse(), Ok(GroupBy::Bundle));
    assert_eq!("label:bundle".parse(), Ok(GroupBy::Label("bundle".into())));
    assert!("region=eu".parse::<GroupBy>().is_err() && "".parse::<GroupBy>().is_err());
}

#[test]
fn deployments_behind_a_failed_wave_are_not_called_failed() {
    let mut summary = Summary::new(pages(), &[]);
    summary.total.holds = [(wire::HoldKind::Failed.name(), 239), (wire::HoldKind::Pinned.name(), 6)].into();
    let text = summary::text(&summary, &[], None, DISPLAY);
    assert!(text.contains("Holds:       239 behind a failed wave, 6 pinned\n"), "{text}");
}
