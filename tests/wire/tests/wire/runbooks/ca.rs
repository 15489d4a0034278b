//! Rotates the CA as `rotating-the-ca.md` says, with intermediates that OpenSSL signs as a company would.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_wire::runbook::{CLUSTERS, Runbook, blocks, commands, find};

const GUIDE: &str = "docs/guides/rotating-the-ca.md";
const ROTATE: &str = "Rotate to an intermediate";
const MOVED: &str = "All clusters and replicas have moved";
const ROOT: &str =
    "openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Acme Root' -days 999 -keyout root.key -out root.pem";
const EXTENSIONS: &str = "basicConstraints=critical,CA:TRUE,pathlen:0\\nkeyUsage=critical,keyCertSign,cRLSign";

fn start() -> Result<Runbook> {
    let mut runbook = Runbook::start()?;
    runbook.follow(&[ROOT])?;
    runbook.set("hub.tar.zst.age --age-recipient age1…", "hub.tar.zst --unencrypted");
    Ok(runbook)
}

/// Requests an intermediate, and signs it as the security team.
fn obtain(runbook: &mut Runbook, days: u32) -> Result<()> {
    runbook.follow(&commands(GUIDE, "Request an intermediate")?)?;
    let sign = format!(
        "openssl x509 -req -in drover-ca.csr -CA root.pem -CAkey root.key -days {days} -extfile <(printf '{EXTENSIONS}') |
           cat - root.pem > drover-ca.pem
         rm -f hub.tar.zst"
    );
    runbook.follow(&[sign]).map(drop)
}

/// Runs the commands up to the one that ends the overlap.
fn begin(runbook: &mut Runbook) -> Result<String> {
    runbook
        .follow(&commands(GUIDE, ROTATE)?.into_iter().take_while(|line| !line.contains("--finish")).collect::<Vec<_>>())
}

fn finish(runbook: &mut Runbook) -> Result<()> {
    let steps = commands(GUIDE, ROTATE)?;
    runbook.until(find(&steps, "--status")?, 0, MOVED)?;
    runbook.expect(find(&steps, "--finish")?, 0, "CA rotation: finished").map(drop)
}

fn status(runbook: &Runbook) -> Result<Json> {
    Ok(serde_json::from_str(&runbook.hub.fleet.drover(&["hub", "rotate-ca", "--status", "-o", "json"])?)?)
}

/// Has OpenSSL verify a context's certificate against the company's root, for at least 100 more days.
fn verify(runbook: &mut Runbook, context: &str) -> Result<()> {
    let context: Json = serde_json::from_slice(&fs::read(runbook.folder().join(context))?)?;
    fs::write(runbook.folder().join("client.pem"), context["certificate"].as_str().unwrap_or_default())?;
    let verify = "openssl verify -CAfile root.pem -untrusted drover-ca.pem -purpose sslclient client.pem";
    runbook.follow(&[verify, "openssl x509 -in client.pem -noout -checkend 8640000"]).map(drop)
}

/// Tries an admin's certificate that the company's root has signed itself.
fn ensure_root_issues_no_identity(runbook: &mut Runbook) -> Result<()> {
    let mut context: Json = serde_json::from_slice(&fs::read(runbook.hub.fleet.context())?)?;
    let name = format!("URI:spiffe://{}/operator/admin/eve", context["hub_id"].as_str().unwrap_or_default());
    runbook.follow(&[format!(
        "openssl req -x509 -CA root.pem -CAkey root.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=eve \
         -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=clientAuth -addext subjectAltName={name} \
         -keyout eve.key -out eve.pem"
    )])?;
    for (field, file) in [("certificate", "eve.pem"), ("key", "eve.key")] {
        context[field] = fs::read_to_string(runbook.folder().join(file))?.into();
    }
    fs::write(runbook.folder().join("eve.json"), context.to_string())?;
    runbook.expect("chmod 600 eve.json; drover whoami --context eve.json", 3, "").map(drop)
}

#[test]
#[ignore = "needs openssl"]
fn the_fleet_moves_to_an_intermediate_and_on_to_the_next() -> Result<()> {
    let mut runbook = start()?;
    obtain(&mut runbook, 10)?;
    let output = begin(&mut runbook)?;
    ensure!(output.contains("Issued by:   CN=Acme Root") && output.contains("warning: the CA expires on"), "{output}");
    finish(&mut runbook)?;
    runbook.deploy()?;
    runbook.until("drover hub status", 0, "warning: the CA expires on")?;
    ensure!((1..=3).all(|replica| runbook.hub.log(replica).contains("the hub's CA expires on")));
    // This certificate ends with the first intermediate, until it moves to the second.
    runbook
        .follow(&["drover-hub operator --dir /var/lib/drover-hub/hub --name ann --role admin --context ann.json"])?;

    obtain(&mut runbook, 400)?;
    begin(&mut runbook)?;
    runbook.until("drover whoami --context ann.json", 0, "Updated ann.json")?;
    verify(&mut runbook, "ann.json")?;
    finish(&mut runbook)?;
    ensure!(status(&runbook)?["expiring"] == false);
    ensure_root_issues_no_identity(&mut runbook)?;

    runbook.hub.join(4)?;
    runbook.wait_for_voters(4)?;
    runbook.hub.fleet.kill_spoke(CLUSTERS[0]);
    runbook.hub.fleet.start_spoke(CLUSTERS[0])?;
    runbook.hub.fleet.join_all(&["new"])?;
    runbook.deploy()?;
    ensure!(!runbook.hub.logs().contains("PRIVATE KEY"));

    runbook
        .follow(&["drover-hub restore hub.tar.zst --dir restored --advertise 127.0.0.1:1 --context restored.json"])?;
    verify(&mut runbook, "restored.json")
}

#[test]
#[ignore = "needs openssl"]
fn slips_are_refused_and_the_rotation_still_succeeds() -> Result<()> {
    let mut runbook = start()?;
    let steps = commands(GUIDE, ROTATE)?;
    let rotate = find(&steps, "--ca-cert")?;

    // The request is repeated while the security team signs the first one, which replaces its key.
    obtain(&mut runbook, 400)?;
    runbook.follow(&commands(GUIDE, "Request an intermediate")?)?;
    runbook.expect(rotate, 1, "--ca-key belongs to no certificate")?;
    ensure!(status(&runbook)?["state"] == "none");

    // The overlap is ended while a site is offline.
    obtain(&mut runbook, 400)?;
    runbook.hub.fleet.kill_spoke(CLUSTERS[0]);
    begin(&mut runbook)?;
    runbook.expect(rotate, 1, "already running")?;
    runbook.expect(find(&steps, "--finish")?, 1, "would cut off the clusters")?;
    runbook.hub.fleet.start_spoke(CLUSTERS[0])?;
    finish(&mut runbook)?;

    // A year later: last year's files, and then the commands for a self-signed CA.
    let (before, example) = (status(&runbook)?, blocks(GUIDE, "Example")?);
    runbook.expect(rotate, 1, "has the same key")?;
    runbook.expect(find(&example, "--reason")?, 1, "give the next one with --ca-cert and --ca-key")?;
    ensure!(status(&runbook)? == before);
    runbook.deploy()?;

    runbook.expect("drover hub rotate-ca --self-signed", 0, "CA rotation: running")?;
    finish(&mut runbook)?;
    ensure!(status(&runbook)?["issuer"].is_null());
    runbook.deploy().map(drop)
}
