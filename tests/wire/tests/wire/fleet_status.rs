//! Tests the CLI's fleet queries, name suggestions, completion and failover against real hubs and spokes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use proto_wire::status::GetFleetStatusRequest;
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Fleet, programs_dir};
use tests_tools::process;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::replicas::Replicas;

/// `store-berlin` and `store-paris` are in `eu` and get a broken `storefront`. `store-austin` is in `us`.
fn three_stores() -> Result<Hub> {
    let document = |kind: &str, metadata: Json, spec: Json| {
        json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}).to_string()
    };
    let cluster = |name: &str, region: &str| {
        let metadata = json!({"name": name, "labels": {"region": region}});
        document("Cluster", metadata, json!({"variables": {"region": region}}))
    };
    let bundle = |name: &str| {
        let spec =
            json!({"path": name, "namespace": "shop", "targets": [{"selector": {}}], "variables": {"region": {}}});
        document("Bundle", json!({"name": name}), spec)
    };
    let check =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "healthy": "true", "degraded": "object.data.key == 'eu'"});
    let declarations = [
        cluster("store-austin", "us"),
        cluster("store-berlin", "eu"),
        cluster("store-paris", "eu"),
        bundle("storefront"),
        bundle("platform"),
        document("HealthCheck", json!({"name": "broken"}), check),
    ];
    Hub::start_with(&[
        ("drover.yaml", &declarations.join("\n---\n")),
        ("storefront/a.yaml", &config_map("storefront", "${region}")),
        ("platform/a.yaml", &config_map("platform", "fine")),
    ])
}

struct Outcome {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

fn outcome(fleet: &Fleet, context: &Path, mut command: Command) -> Result<Outcome> {
    command.env("DROVER_CONTEXT", context).env("XDG_CACHE_HOME", fleet.dir().join("cache"));
    let output = process::output(command)?;
    let (stdout, stderr) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
    Ok(Outcome { code: output.status.code(), stdout, stderr })
}

fn drover_with(fleet: &Fleet, context: &Path, line: &str) -> Result<Outcome> {
    let mut command = fleet.command("drover");
    command.args(line.split(' ')).current_dir(fleet.dir());
    outcome(fleet, context, command)
}

fn drover(fleet: &Fleet, line: &str) -> Result<Outcome> {
    drover_with(fleet, &fleet.context(), line)
}

fn document(fleet: &Fleet, line: &str) -> Result<Json> {
    let Outcome { code, stdout, stderr } = drover(fleet, &format!("{line} -o json"))?;
    assert_eq!(code, Some(0), "{line}: {stderr}");
    Ok(serde_json::from_str(&stdout)?)
}

/// One field of every item of a list.
fn column(list: &Json, field: &str) -> Json {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[test]
#[ignore = "slow end-to-end test"]
fn filters_groups_and_folds_errors() -> Result<()> {
    let mut hub = three_stores()?;
    hub.fleet.join_all(&["store-austin", "store-berlin", "store-paris"])?;
    let fleet = &hub.fleet;
    fleet::wait_for("two deployments are Degraded and four are Healthy", || {
        let summary = document(fleet, "status --summary")?;
        let health = &summary["total"]["health"];
        Ok(health["Degraded"] == 2 && health["Healthy"] == 4 && summary["errors"][0]["clusters"] == 2)
    })?;
    let groups = &document(fleet, "status --group-by region")?["groups"];
    assert_eq!((column(groups, "name"), column(groups, "unhealthy_clusters")), (json!(["eu", "us"]), json!([2, 0])));
    let groups = &document(fleet, "status --group-by bundle -l region=eu")?["groups"];
    assert_eq!(column(groups, "name"), json!(["main/storefront", "main/platform"]));
    assert_eq!(column(groups, "deployments"), json!([2, 2]));
    let text = drover(fleet, "status --summary")?.stdout;
    assert!(text.contains("\n2 clusters: ") && text.contains("main/storefront on store-berlin, store-paris"), "{text}");
    assert!(drover(fleet, "status --group-by regoin")?.stderr.contains("has the label \"regoin\""));

    let clusters = &document(fleet, "status --unhealthy")?["clusters"];
    assert_eq!(column(clusters, "cluster"), json!(["store-berlin", "store-paris"]));
    assert_eq!(column(&clusters[0]["bundles"], "bundle"), json!(["main/storefront"]));
    assert_eq!(clusters[0]["labels"], json!({"region": "eu"}));
    assert_eq!(document(fleet, "status --unhealthy -l region=us")?["clusters"], json!([]));

    let clusters = &document(fleet, "get clusters")?["clusters"];
    assert_eq!(column(clusters, "health"), json!(["Healthy", "Degraded", "Degraded"]));
    assert!(clusters[1]["reason"].as_str().unwrap().starts_with("main/storefront: "), "{clusters}");
    assert_eq!(column(&document(fleet, "get clusters -l region!=eu")?["clusters"], "cluster"), json!(["store-austin"]));
    assert_eq!(
        column(&document(fleet, "get clusters --unhealthy")?["clusters"], "health"),
        json!(["Degraded", "Degraded"])
    );
    let invalid = drover(fleet, "status -l region=eu,")?;
    assert!(invalid.code == Some(2) && invalid.stderr.contains("invalid label selector"), "{}", invalid.stderr);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn suggests_completes_and_reports_unknown_names() -> Result<()> {
    let hub = three_stores()?;
    let fleet = &hub.fleet;
    for (line, suggestion) in [
        ("suspend store-berlin storfront --for 1h", "main/storefront"),
        ("resume store-berlin storfront", "main/storefront"),
        ("status --cluster store-berln", "store-berlin"),
        ("status --summary --bundle platfrom", "main/platform"),
        ("explain store-pari", "store-paris"),
        ("rollout status storfront", "main/storefront"),
    ] {
        let Outcome { code, stderr, .. } = drover(fleet, line)?;
        assert!(code == Some(5) && stderr.contains(&format!("did you mean {suggestion:?}")), "{line}: {stderr}");
    }
    let Outcome { code, stderr, .. } = drover(fleet, "cluster join-token --cluster store-berln --cluster store-paris")?;
    assert!(stderr.contains(r#""store-berln" is not declared in Git; did you mean "store-berlin"?"#), "{stderr}");
    assert_eq!((code, stderr.matches("warning").count()), (Some(0), 1));
    assert!(document(fleet, "get rollouts --request-timeout 1m")?["rollouts"].is_array());

    let script = r#"PATH=$1:$PATH; eval "$(drover completion bash)"
        try() { COMP_WORDS=(drover "$@"); COMP_CWORD=$#; _drover_with_names drover "${!#}" ""; echo "${COMPREPLY[*]}"; }
        try explain store-b; try explain store-berlin ""; try status --bundle main/p; try rollb"#;
    let mut bash = Command::new("bash");
    bash.args(["-c", script, "bash"]).arg(programs_dir()?);
    let completed = outcome(fleet, &fleet.context(), bash)?;
    assert_eq!(
        completed.stdout, "store-berlin\nplatform storefront\nmain/platform\nrollback\n",
        "{}",
        completed.stderr
    );

    let (clusters, bundles) = (vec!["store-paris".into(), "nowhere".into()], vec!["platform".into(), "nothing".into()]);
    let request = GetFleetStatusRequest { clusters, bundles, allow_missing: true, ..Default::default() };
    let status = tests_wire::status_client::fleet_status(&mut hub.status_client(Some(&hub.admin()))?, request).await?;
    assert_eq!(Vec::from_iter(status.clusters.iter().map(|cluster| &cluster.name)), ["store-paris"]);
    assert_eq!(Vec::from_iter(status.clusters[0].deployments.iter().map(|one| &one.bundle)), ["main/platform"]);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn fails_over_with_a_read_only_context_that_lists_one_replica() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    let mut context: Json = serde_json::from_slice(&fs::read(hub.fleet.context())?)?;
    context["addresses"] = json!([format!("127.0.0.1:{}", fs::read_to_string(hub.dir(1).join("port"))?)]);
    let path = hub.fleet.dir().join("one-replica.json");
    fs::write(&path, context.to_string())?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o400))?;
    assert_eq!(drover_with(&hub.fleet, &path, "status")?.code, Some(0));
    hub.kill(1);
    let Outcome { code, stderr, .. } = drover_with(&hub.fleet, &path, "status")?;
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(fs::read_to_string(&path)?, context.to_string());
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_never_changes_an_existing_context() -> Result<()> {
    let (hub, other) = (Hub::start()?, Fleet::new()?);
    let (fleet, address) = (&hub.fleet, hub.address()?);
    assert_eq!(drover(fleet, "hub backup --unencrypted hub.backup")?.code, Some(0));
    for (dir, context, advertise, message, is_kept) in [
        ("same", fleet.context(), address, "which belongs to this hub", true),
        ("moved", fleet.context(), "127.0.0.1:0", "lists none of the addresses", false),
        ("other", other.context(), address, "belongs to another hub", false),
    ] {
        let before = fs::read(&context)?;
        let line = format!("hub restore hub.backup --dir {dir} --advertise {advertise} -o json");
        let Outcome { code, stdout, stderr } = drover_with(fleet, &context, &line)?;
        assert!(code == Some(0) && stderr.contains(message), "{stderr}");
        let expected = if is_kept { context.display().to_string() } else { format!("{dir}/admin.context.json") };
        let reported = serde_json::from_str::<Json>(&stdout)?["context"].as_str().unwrap().to_owned();
        assert!(reported.ends_with(&expected) && fs::read(&context)? == before, "{reported}");
    }
    Ok(())
}
