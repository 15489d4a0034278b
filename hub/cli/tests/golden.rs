//! Compares status, explain, diff and `drover up` output with the files in `golden`, and the JSON schemas with
//! docs/schemas/cli. `UPDATE=1` rewrites the files.

use crate::common;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::Path;

use common::{DISPLAY, HEAD, NOW, OLD, golden};
use hub_cli::fleet::{diff, explain, get, status};
use hub_cli::output::table::DisplayOptions;
use hub_cli::output::{self, detail, document, plan, record, rollout};
use hub_cli::up::clusters::{self, Kubeconfig, SpokeSpec};
use hub_cli::up::{event, reporter, settled};
use proto_wire::status::{
    BundleDetails, ClusterAssessment, ClusterDetails, Connection, Defect, DeploymentAssessment, DeploymentDetails,
    FleetStatus, Headline, Health, Hold, HoldKind, Problem, Recovery, Severity, SourceDetails, Suspension, SyncState,
    VariableOrigin, VariableValue,
};
use proto_wire::timestamp;

fn headline(text: &str) -> Option<Headline> {
    (!text.is_empty()).then(|| Headline { text: text.into(), cause: text.into(), ..Headline::default() })
}

fn assessed(severity: Severity, text: &str) -> Option<DeploymentAssessment> {
    Some(DeploymentAssessment { severity: severity.into(), headline: headline(text) })
}

fn assessed_cluster(severity: Severity, health: Health, text: &str) -> Option<ClusterAssessment> {
    let assessment = ClusterAssessment {
        severity: severity.into(),
        health: health.into(),
        headline: headline(text),
        ..<_>::default()
    };
    Some(ClusterAssessment { connection: Connection::Connected.into(), ..assessment })
}

/// Adds the hub's judgement to [`unassessed_fleet`].
fn failing_fleet() -> FleetStatus {
    let mut fleet = unassessed_fleet();
    let invalid = "Deployment shop/web: is invalid: spec.replicas";
    let deployments = [
        (Severity::Behind, ""),
        (Severity::Degraded, invalid),
        (Severity::Behind, "drifted: an object was changed outside Drover"),
        (Severity::Progressing, ""),
        (Severity::Unknown, ""),
        (Severity::Unknown, ""),
    ];
    for (deployment, (severity, text)) in
        fleet.clusters.iter_mut().flat_map(|cluster| &mut cluster.deployments).zip(deployments)
    {
        deployment.assessment = assessed(severity, deployment.hold.as_ref().map_or(text, |hold| &hold.message));
    }
    fleet.clusters[0].assessment =
        assessed_cluster(Severity::Degraded, Health::Degraded, &format!("main/web: {invalid}"));
    fleet.clusters[1].assessment =
        assessed_cluster(Severity::Unknown, Health::Unknown, "main/web: waiting for main/platform to be installed");
    let offline = assessed_cluster(Severity::Unknown, Health::Unknown, "the spoke is not connected");
    fleet.clusters[2].assessment =
        offline.map(|rest| ClusterAssessment { connection: Connection::Offline.into(), ..rest });
    fleet
}

fn bundle(name: &str, age_secs: u64) -> DeploymentDetails {
    DeploymentDetails {
        bundle: format!("main/{name}"),
        newest_commit: HEAD.into(),
        variant: "ab".repeat(32),
        goal_variant: "ab".repeat(32),
        sync: SyncState::Applied.into(),
        health: Health::Healthy.into(),
        objects: 4,
        assessment: assessed(Severity::Settled, ""),
        change_time: timestamp(NOW - age_secs * 1000),
        ..DeploymentDetails::default()
    }
}

fn cluster(name: &str, mut deployments: Vec<DeploymentDetails>) -> ClusterDetails {
    deployments.iter_mut().for_each(|bundle| bundle.up_to_date = bundle.variant == bundle.goal_variant);
    ClusterDetails {
        name: name.into(),
        connected: true,
        generation: 7,
        acked_generation: 7,
        deployments,
        labels: [("tier".to_owned(), "store".to_owned())].into(),
        last_seen_time: timestamp(NOW - 2000),
        spoke_version: "0.5.0".into(),
        declared: true,
        incarnation: 1,
        assessment: assessed_cluster(Severity::Settled, Health::Healthy, ""),
        ..ClusterDetails::default()
    }
}

fn source() -> SourceDetails {
    SourceDetails {
        name: "main".into(),
        commit: HEAD.into(),
        url: "https://git.example.com/fleet".into(),
        r#ref: "main".into(),
        fetch_time: timestamp(NOW - 1000),
        fetched_commit: String::new(),
        fetch_age_millis: None,
        ..SourceDetails::default()
    }
}

/// A fleet in which every bundle is Applied and Healthy.
fn healthy_fleet() -> FleetStatus {
    let bundles = || vec![bundle("platform", 300), bundle("storefront", 20)];
    FleetStatus {
        applied_index: 41,
        sources: vec![source()],
        clusters: vec![cluster("store-a", bundles()), cluster("store-b", bundles())],
        ..FleetStatus::default()
    }
}

fn hold(kind: HoldKind, message: &str) -> Hold {
    Hold { kind: kind.into(), message: message.into(), ..Hold::default() }
}

fn problem(object: &str, is_final: bool, message: &str) -> Problem {
    Problem { object: object.into(), r#final: is_final, message: message.into(), ..Problem::default() }
}

/// A source with a fetch error, a pending history rewrite, a defect and a note.
fn failing_source() -> SourceDetails {
    let defect = |file: &str, line, message: &str, note| Defect {
        file: file.into(),
        line,
        message: message.into(),
        bundle: String::new(),
        note,
        reason: String::new(),
    };
    let unknown = defect("web/drover.yaml", 7, "unknown field `replica`, did you mean `replicas`?", false);
    SourceDetails {
        error: "timed out after 300 s".into(),
        rewind_commit: OLD.into(),
        defects: vec![
            Defect { bundle: "main/web".into(), ..unknown },
            defect("fleet.drover.yaml", 0, "web has no clusters", true),
        ],
        defects_omitted: 3,
        ..source()
    }
}

/// A fleet with one example of each kind of problem.
fn unassessed_fleet() -> FleetStatus {
    let failed = DeploymentDetails {
        sync: SyncState::Failed.into(),
        health: Health::Degraded.into(),
        problems: vec![
            problem("Deployment shop/web", true, "is invalid: spec.replicas"),
            problem("", false, "webhook unreachable"),
        ],
        problems_omitted: 1,

        ..bundle("web", 90)
    };
    let guard = Hold {
        start_time: timestamp(NOW - 60_000),
        objects: vec!["ConfigMap shop/a".into(), "ConfigMap shop/b".into()],
        objects_total: 12,
        ..hold(HoldKind::Guard, "12 objects would be deleted; run `drover rollout approve main/db --deletions`")
    };
    let held = DeploymentDetails {
        goal_variant: String::new(),
        newest_commit: OLD.into(),
        hold: Some(guard),
        ..bundle("db", 4000)
    };
    let offline = hold(HoldKind::Offline, "the spoke is not connected");
    let outdated = DeploymentDetails {
        goal_variant: "cd".repeat(32),
        newest_commit: OLD.into(),
        hold: Some(offline.clone()),
        ..bundle("web", 90_000)
    };
    let waiting = DeploymentDetails {
        sync: SyncState::Waiting.into(),
        health: Health::Unknown.into(),
        hold: Some(hold(HoldKind::Dependency, "waiting for main/platform to be installed")),
        problems: vec![problem("", false, "waiting for main/platform to be installed")],
        ..bundle("web", 5)
    };
    let (sync, health) = (SyncState::Applying.into(), Health::Progressing.into());
    let busy = DeploymentDetails { sync, health, change_time: None, ..bundle("platform", 0) };
    let drifted = DeploymentDetails { drifted: true, ..bundle("db", 30) };
    let disconnected = ClusterDetails { connected: false, hold: Some(offline), ..cluster("store-c", vec![outdated]) };
    FleetStatus {
        applied_index: 42,
        sources: vec![failing_source()],
        clusters: vec![
            cluster("store-a", vec![held, failed]),
            cluster("store-b", vec![drifted, busy, waiting]),
            disconnected,
            cluster("store-d", Vec::new()),
        ],
        recovery: Some(Recovery {
            start_time: timestamp(NOW),
            state_time: timestamp(NOW - 7_000_000),
            unreported_clusters: 2,
        }),
    }
}

#[test]
fn status_lists_worst_first() {
    let status = failing_fleet();
    golden("status.txt", &status::tables(&status, &[], DISPLAY));
    golden("status-wide.txt", &status::tables(&status, &[], DisplayOptions { is_wide: true, ..DISPLAY }));
    golden("status-narrow.txt", &status::tables(&status, &[], DisplayOptions { width: Some(80), ..DISPLAY }));
    golden("status.json", &output::json(&document::Status::from(&status)).unwrap());
    golden("status.yaml", &output::yaml(&document::Status::from(&healthy_fleet())).unwrap());
    golden("status-empty.txt", &status::tables(&FleetStatus::default(), &[], DISPLAY));
}

#[test]
fn get_lists_worst_first() {
    let status = failing_fleet();
    let summary = |name: &str, healthy, failed| BundleDetails {
        name: format!("main/{name}"),
        newest_commit: HEAD.into(),
        path: name.into(),
        clusters: 3,
        up_to_date: 3,
        applied: healthy,
        healthy,
        failed,
        assessment: Some(proto_wire::status::BundleAssessment {
            severity: if failed > 0 { Severity::Degraded } else { Severity::Settled }.into(),
            headline: (failed > 0).then(|| Headline { text: "store-a: webhook unreachable".into(), ..<_>::default() }),
            ..<_>::default()
        }),
        ..BundleDetails::default()
    };
    let mut text = get::clusters_table(&status.clusters, DisplayOptions { is_wide: true, ..DISPLAY }).text(DISPLAY);
    text += "\n";
    text += &get::bundles_table(&[summary("stable", 3, 0), summary("broken", 2, 1)]).text(DISPLAY);
    text += "\n";
    text += &get::sources_table(&status.sources, DISPLAY).text(DISPLAY);
    golden("get.txt", &text);
}

#[test]
fn explain_shows_problems_holds_and_variable_origins() {
    let file = || "fleet/drover.yaml".to_owned();
    let variable = |name: &str, value: &str, origin: &str, line| VariableOrigin {
        bundle: "main/web".into(),
        name: name.into(),
        value: value.into(),
        origin: origin.into(),
        file: if line == 0 { String::new() } else { file() },
        line,
        ..VariableOrigin::default()
    };
    let hidden = |value: &str, origin: &str, line| VariableValue {
        value: value.into(),
        origin: origin.into(),
        file: file(),
        line,
    };
    let overridden = vec![hidden("debug", "VariableSet edge", 30), hidden("info", "default", 9)];
    let variables = [
        variable("cluster.name", "store-a", "the cluster itself", 0),
        VariableOrigin { overridden, ..variable("logLevel", "trace", "override 1", 12) },
        variable("storeId", "142", "Cluster store-a", 4),
        VariableOrigin { missing: true, ..variable("zone", "", "", 0) },
    ];
    let notes = [Defect {
        file: "web/templates/tests/ping.yaml".into(),
        message: "skipped Pod ping: it is a Helm test".into(),
        bundle: "main/web".into(),
        note: true,
        ..Defect::default()
    }];
    let status = failing_fleet();
    let texts: Vec<String> = status
        .clusters
        .iter()
        .map(|cluster| match cluster.name.as_str() {
            "store-a" => explain::text(cluster, &notes, Some(&variables), &[], DISPLAY),
            _ => explain::text(cluster, &[], None, &[], DISPLAY),
        })
        .collect();
    golden("explain.txt", &texts.join("--\n"));
    let never_seen = ClusterDetails {
        connected: false,
        acked_generation: 0,
        last_seen_time: None,
        ..cluster("store-z", Vec::new())
    };
    let is_behind =
        |cluster: &ClusterDetails| explain::text(cluster, &[], None, &[], DISPLAY).contains("has not received");
    assert!(!is_behind(&never_seen) && is_behind(&ClusterDetails { acked_generation: 6, ..never_seen.clone() }));
    let first = explain::text(&never_seen, &[], None, &[], DISPLAY).lines().next().map(str::to_owned);
    assert_eq!(
        first.as_deref(),
        Some("store-z, not connected"),
        "the acknowledged generation is unknown after a hub restart"
    );
}

#[test]
fn diff_lists_objects_and_fields() {
    let field = |pointer: &str, live: Option<&str>, bound: Option<&str>| detail::DiffField {
        pointer: pointer.into(),
        live: live.map(Into::into),
        desired: bound.map(Into::into),
    };
    let object = |object: &str, change: &str, fields: Vec<detail::DiffField>| detail::DiffObject {
        object: object.into(),
        change: change.into(),
        fields,
        fields_more: 0,
        message: None,
    };
    let fields = vec![field("/spec/replicas", Some("3"), Some("2")), field("/spec/paused", Some("true"), None)];
    let mut changed = object("Deployment.apps shop/web", "fields", fields);
    changed.fields_more = 2;
    let mut unknown = object("Widget.example.com shop/w", "unknown", Vec::new());
    unknown.message = Some("the cluster does not serve this kind".into());
    let objects = vec![
        changed,
        object("Secret shop/s", "fields", vec![field("/data/key", Some("***"), Some("***"))]),
        object("ConfigMap shop/new", "missing", Vec::new()),
        object("ConfigMap shop/old", "unwanted", Vec::new()),
        unknown,
    ];
    let (cluster, bundle) = ("store-a".to_owned(), "main/web".to_owned());
    let differs = detail::Diff { cluster, bundle, objects, in_sync: 4, unchecked: 1, ..Default::default() };
    let same = detail::Diff { objects: Vec::new(), unchecked: 0, ..differs.clone() };
    golden("diff.txt", &[diff::text(&differs, DISPLAY), diff::text(&same, DISPLAY)].join("--\n"));
}

#[test]
fn wide_output_is_not_truncated() {
    let display = DisplayOptions { width: Some(80), ..DISPLAY };
    let lines = |format| {
        let output = output::Output { format };
        let text = output.text(&(), |display| status::tables(&failing_fleet(), &[], display), display).unwrap();
        text.lines().map(str::len).max().unwrap()
    };
    assert!(lines(output::Format::Wide) > 120);
    let tables = status::tables(&failing_fleet(), &[], display);
    let rows = tables.split_once("\n\n").unwrap().1;
    assert!(rows.lines().all(|line| line.chars().count() <= 80), "{rows}");
}

#[test]
fn reports_why_each_cluster_is_unsettled() {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let mut text = String::new();
    let mut section = |title: &str, status: &FleetStatus, expected: &[&str], after: u64| {
        text.push_str(&format!("# {title}\n"));
        for reason in settled::unsettled_reasons(status, &names(expected), after) {
            text.push_str(&format!("{reason}\n"));
        }
    };
    let started = NOW - 5000;
    section("settled", &healthy_fleet(), &["store-a", "store-b"], started);
    section("a started cluster is unknown to the hub", &healthy_fleet(), &["store-a", "store-z"], started);
    section("the last fetch was before this run", &healthy_fleet(), &["store-a"], NOW);
    section("empty status", &FleetStatus::default(), &[], started);
    section("every kind of problem", &failing_fleet(), &["store-a", "store-b", "store-c", "store-d"], started);
    let modified = |change: &dyn Fn(&mut FleetStatus)| {
        let mut status = healthy_fleet();
        change(&mut status);
        status
    };
    section(
        "old commit",
        &modified(&|status| status.clusters[1].deployments[0].newest_commit = OLD.into()),
        &["store-b"],
        started,
    );
    section(
        "not assigned",
        &modified(&|status| status.clusters[0].deployments[1].up_to_date = false),
        &["store-a"],
        started,
    );
    section(
        "being removed",
        &modified(&|status| {
            status.clusters[0].deployments[1] = DeploymentDetails {
                variant: String::new(),
                goal_variant: String::new(),
                up_to_date: true,
                sync: SyncState::Removing.into(),
                ..bundle("storefront", 1)
            };
        }),
        &["store-a"],
        started,
    );
    section("not acknowledged", &modified(&|status| status.clusters[0].acked_generation = 6), &["store-a"], started);
    section("no commit", &modified(&|status| status.sources[0].commit.clear()), &["store-a"], started);
    section(
        "only a note",
        &modified(&|status| status.sources[0].defects = vec![Defect { note: true, ..Defect::default() }]),
        &["store-a"],
        started,
    );
    golden("settled.txt", &text);
}

#[test]
fn derives_events_from_status_changes() {
    let mut text = String::new();
    let mut section = |title: &str, before: &FleetStatus, after: &FleetStatus| {
        text.push_str(&format!("# {title}\n"));
        for event in event::changes(before, after, NOW) {
            text.push_str(&format!("{}{}\n", event.line(), if event.is_minor { "  (minor)" } else { "" }));
        }
    };
    section("first status", &FleetStatus::default(), &healthy_fleet());
    section("only timestamps changed", &healthy_fleet(), &{
        let mut later = healthy_fleet();
        later.applied_index += 1;
        later.clusters[0].deployments[0].change_time = timestamp(NOW);
        later
    });
    section("problems appear", &healthy_fleet(), &failing_fleet());
    section("problems are resolved", &failing_fleet(), &healthy_fleet());
    section("a new commit with the old content", &healthy_fleet(), &{
        let mut later = healthy_fleet();
        later.sources[0].commit = OLD.into();
        later.clusters[0].deployments[0].newest_commit = OLD.into();
        later
    });
    golden("events.txt", &text);
    let first = event::changes(&FleetStatus::default(), &healthy_fleet(), NOW);
    let lines: Vec<String> = first.iter().map(|event| serde_json::to_string(event).unwrap() + "\n").collect();
    golden("events.jsonl", &lines.concat());
}

#[test]
fn live_table_folds_healthy_bundles_to_fit() {
    let names: BTreeSet<String> = ["store-a", "store-b", "store-c", "store-d"].map(str::to_owned).into();
    let events: VecDeque<String> = ["22:13:20 ready hub".to_owned()].into();
    let healthy_names: BTreeSet<String> = ["store-a", "store-b"].map(str::to_owned).into();
    let frame = |status: &FleetStatus, names: &BTreeSet<String>, height| {
        reporter::frame(status, names, &events, &["edit it".to_owned()], height, DISPLAY)
    };
    let texts = [
        frame(&failing_fleet(), &names, 40),
        frame(&failing_fleet(), &names, 11),
        frame(&healthy_fleet(), &healthy_names, 9),
        frame(&healthy_fleet(), &healthy_names, 8),
        frame(&FleetStatus::default(), &BTreeSet::new(), 40),
    ];
    for (text, height) in texts.iter().zip([40, 11, 9, 8, 40]) {
        assert!(text.lines().count() <= height, "{text}");
    }
    golden("live.txt", &texts.join("--\n"));
}

#[test]
fn starts_spokes_for_declared_clusters_or_generates_local_ones() {
    let kubeconfig = |name: &str| Kubeconfig { file: name.into(), context: None };
    let names = |status: &FleetStatus, count, kubeconfigs: &[Kubeconfig]| {
        let wanted = clusters::wanted(status, |_| false, count, kubeconfigs).ok()??;
        Some(wanted.into_iter().collect::<Vec<(String, SpokeSpec)>>())
    };
    let mut undeclared = healthy_fleet();
    undeclared.clusters.clear();
    let start = |name: &str, is_declared, kubeconfig: Option<Kubeconfig>| {
        (name.to_owned(), SpokeSpec { kubeconfig, is_declared })
    };
    assert_eq!(names(&FleetStatus::default(), None, &[]), None, "no commit has been accepted yet");
    assert_eq!(
        names(&healthy_fleet(), Some(9), &[]),
        Some(vec![start("store-a", true, None), start("store-b", true, None)])
    );
    assert_eq!(
        names(&undeclared, Some(2), &[]),
        Some(vec![start("local-1", false, None), start("local-2", false, None)])
    );
    assert_eq!(
        names(&healthy_fleet(), None, &[kubeconfig("k1")]),
        Some(vec![start("store-a", true, Some(kubeconfig("k1")))])
    );
    assert_eq!(
        names(&undeclared, None, &[kubeconfig("k1")]),
        Some(vec![start("local-1", false, Some(kubeconfig("k1")))])
    );
    let three = [kubeconfig("1"), kubeconfig("2"), kubeconfig("3")];
    assert!(clusters::wanted(&healthy_fleet(), |_| false, None, &three).is_err(), "more kubeconfigs than clusters");
    let mut disabled = healthy_fleet();
    for cluster in &mut disabled.clusters {
        cluster.labels.insert("drover.dev/local".into(), "off".into());
    }
    assert_eq!(names(&disabled, None, &[]), Some(Vec::new()), "clusters are declared, so none is generated");
    let mut emptied = healthy_fleet();
    emptied.clusters.iter_mut().for_each(|cluster| cluster.declared = false);
    emptied.clusters.push(ClusterDetails { declared: false, ..cluster("local-1", Vec::new()) });
    let wanted = clusters::wanted(&emptied, |name| name != "store-b", None, &[]).unwrap().unwrap();
    let kept: Vec<&str> = wanted.keys().map(String::as_str).collect();
    assert_eq!(kept, ["store-a"], "removing the declarations does not generate local clusters");
}

#[test]
fn schemas_are_up_to_date() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schemas/cli");
    let schemas: BTreeMap<&str, schemars::Schema> = [
        ("status", schemars::schema_for!(document::Status)),
        ("summary", schemars::schema_for!(output::summary::Summary)),
        ("clusters", schemars::schema_for!(document::Clusters)),
        ("bundles", schemars::schema_for!(document::Bundles)),
        ("sources", schemars::schema_for!(document::Sources)),
        ("source-refresh", schemars::schema_for!(hub_cli::source::refresh::Refreshed)),
        ("suspend-dry-run", schemars::schema_for!(hub_cli::fleet::suspend::Preview)),
        ("tokens", schemars::schema_for!(record::Tokens)),
        ("credentials", schemars::schema_for!(output::access::Credentials)),
        ("credential-create", schemars::schema_for!(output::access::Created)),
        ("credential-revoke", schemars::schema_for!(output::access::Revoked)),
        ("secret-recipients", schemars::schema_for!(hub_cli::secret::recipients::Recipients)),
        ("secret-rekey", schemars::schema_for!(hub_cli::secret::rekey::Rekeyed)),
        ("whoami", schemars::schema_for!(output::access::Caller)),
        ("audit", schemars::schema_for!(record::AuditLog)),
        ("events", schemars::schema_for!(output::history::Events)),
        ("versions", schemars::schema_for!(output::versions::Versions)),
        ("images", schemars::schema_for!(output::images::Images)),
        ("freezes", schemars::schema_for!(output::freezes::Freezes)),
        ("fields", schemars::schema_for!(output::fields::Fields)),
        ("field-groups", schemars::schema_for!(output::fields::FieldGroups)),
        ("assignments", schemars::schema_for!(output::history::Assignments)),
        ("explain", schemars::schema_for!(document::Explain)),
        ("diff", schemars::schema_for!(detail::Diff)),
        ("compare", schemars::schema_for!(output::comparison::Comparison)),
        ("objects", schemars::schema_for!(output::objects::Objects)),
        ("cluster-objects", schemars::schema_for!(output::objects::ClusterObjects)),
        ("object", schemars::schema_for!(output::objects::LiveObject)),
        ("done", schemars::schema_for!(document::Done)),
        ("join-token", schemars::schema_for!(document::JoinToken)),
        ("lint", schemars::schema_for!(document::Lint)),
        ("import", schemars::schema_for!(output::scaffold::Imported)),
        ("init", schemars::schema_for!(output::scaffold::Initialized)),
        ("plan", schemars::schema_for!(plan::Plan)),
        ("hub-init", schemars::schema_for!(document::HubInitialized)),
        ("hub-status", schemars::schema_for!(record::Replicas)),
        ("hub-restore", schemars::schema_for!(record::HubRestored)),
        ("hub-add", schemars::schema_for!(document::ReplicaToken)),
        ("hub-rotate-ca", schemars::schema_for!(hub_cli::hub::rotate_ca::CaRotation)),
        ("up-event", schemars::schema_for!(event::Event)),
        ("rollouts", schemars::schema_for!(rollout::Rollouts)),
        ("rollout", schemars::schema_for!(rollout::Rollout)),
        ("rollout-diff", schemars::schema_for!(output::preview::Preview)),
        ("stages", schemars::schema_for!(output::stages::Stages)),
        ("wait", schemars::schema_for!(rollout::CommitStatus)),
        ("history", schemars::schema_for!(rollout::History)),
        ("simulation", schemars::schema_for!(rollout::Simulation)),
    ]
    .into();
    for (name, schema) in schemas {
        let actual = output::json(&schema).unwrap();
        let path = folder.join(format!("{name}.json"));
        if std::env::var_os("UPDATE").is_some() {
            fs::create_dir_all(&folder).unwrap();
            fs::write(&path, &actual).unwrap();
        }
        let expected = fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(actual, expected, "{} is out of date; rerun with UPDATE=1 to rewrite it", path.display());
    }
}

#[test]
fn shows_suspended_bundles_and_leaving_clusters() {
    let at_hub = Suspension {
        at_hub: true,
        whole_cluster: false,
        end_time: timestamp(NOW + 3_600_000),
        actor: "ada".into(),
        reason: "an audit".into(),
        message: "suspended until 2023-11-14T23:13:20Z by ada: an audit; `drover resume store-a main/web` ends it"
            .into(),
    };
    let local = Suspension {
        message:
            "suspended at the cluster until 2023-11-15T00:13:20Z by root: night; `drover-spoke resume` there ends it"
                .into(),
        ..Suspension::default()
    };
    let held = DeploymentDetails {
        suspended: true,
        assessment: assessed(Severity::Behind, &at_hub.message),
        hold: Some(Hold { start_time: timestamp(NOW - 60_000), ..hold(HoldKind::Suspended, &at_hub.message) }),
        goal_variant: "cd".repeat(32),
        suspensions: vec![at_hub.clone(), local],
        problems: vec![Problem {
            reason: "SuspendedLocally".into(),
            ..problem("", false, "is suspended until 2023-11-15T00:13:20Z by root: night")
        }],
        ..bundle("web", 90)
    };
    let settled = DeploymentDetails {
        suspended: true,
        assessment: assessed(Severity::Behind, &at_hub.message),
        suspensions: vec![at_hub],
        ..bundle("db", 30)
    };
    let message = "leaving the fleet: removing Drover's labels from its objects, which keep running";
    let (sync, health, goal_variant) = (SyncState::Removing.into(), Health::Unknown.into(), String::new());
    let removing = DeploymentDetails {
        assessment: assessed(Severity::Unknown, message),
        sync,
        health,
        goal_variant,
        hold: Some(hold(HoldKind::Leaving, message)),
        ..bundle("web", 5)
    };
    let leaving = ClusterDetails {
        hold: Some(hold(HoldKind::Leaving, message)),
        leaving: true,
        assessment: assessed_cluster(Severity::Unknown, Health::Unknown, message),
        declared: false,
        ..cluster("store-b", vec![removing])
    };
    let clusters = vec![cluster("store-a", vec![held, settled]), leaving];
    let status = FleetStatus { applied_index: 43, sources: vec![source()], clusters, ..FleetStatus::default() };
    let mut text = status::tables(&status, &[], DISPLAY);
    for cluster in &status.clusters {
        text += &format!("--\n{}", explain::text(cluster, &[], None, &[], DISPLAY));
    }
    golden("suspended.txt", &text);
    golden("suspended.json", &output::json(&document::Status::from(&status)).unwrap());
}

#[test]
fn message_cannot_forge_lines_or_control_the_terminal() {
    let message = "failed\x1b[2J\u{9b}\u{202e}\r\nmain/other: Applied, Healthy";
    let problems = vec![problem("Job.batch shop/j", false, message)];
    let web = DeploymentDetails {
        problems,
        hold: Some(hold(HoldKind::Guard, &format!("held: {message}"))),
        ..bundle("web", 1)
    };
    let status = FleetStatus { sources: vec![SourceDetails { error: message.into(), ..source() }], ..healthy_fleet() };
    for text in
        [explain::text(&cluster("a", vec![web]), &[], None, &[], DISPLAY), status::tables(&status, &[], DISPLAY)]
    {
        assert!(text.contains("failed [2J    main/other") && !text.contains("\nmain/other"), "{text:?}");
    }
}

#[test]
fn sanitizing_keeps_only_complete_colour_spans() {
    let text = "\x1b[31mbad\x1b[0m\n\x1b[8mhidden\x1b[0m\x1b[32mopen\x07\x1b";
    assert_eq!(output::sanitize(text, true), "\x1b[31mbad\x1b[0m\n [8mhidden [0m [32mopen  ");
    assert!(!output::sanitize(text, false).contains('\x1b'));
}

#[test]
fn outdated_spokes_are_named() {
    let outdated = |name| ClusterDetails { spoke_version: "0.4.0".into(), ..cluster(name, Vec::new()) };
    let clusters = [cluster("a", Vec::new()), outdated("b"), outdated("c")];
    let warning = "the spoke is older than 0.5.0, so rollouts can misjudge this cluster; upgrade the spoke";
    assert!(!explain::text(&clusters[0], &[], None, &[], DISPLAY).contains(warning));
    assert!(explain::text(&clusters[1], &[], None, &[], DISPLAY).contains(warning));
    let note = hub_cli::fleet::outdated_spokes_note;
    assert_eq!(note(&clusters[..1]), None);
    assert_eq!(note(&clusters[..2]), Some(format!("cluster b: {warning}")));
    assert!(note(&clusters).is_some_and(|note| note.contains("2 spokes are that old")));
}
