//! Freezes from Git, the CLI and the console, with a site that is offline when the first one starts.

use anyhow::{Result, ensure};
use tests_tools::fleet::{Fleet, bundle, wait_for};
use tests_wire::access::{Cli, binding, create_operator};
use tests_wire::hub::config_map;
use tests_wire::web::WebHub;

const SALE: &str = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: sale}\nspec:\n  \
                    selector: {matchLabels: {tier: store}}\n  until: 2099-01-01T00:00:00Z\n  reason: Black <Friday>\n  \
                    exceptBundles: [prices]\n";
const HELD: &str = "held by freeze sale until 2099-01-01T00:00:00Z: Black <Friday>";

/// The repository's default policy is `waves: [{}]`.
fn declarations() -> String {
    let documents = [
        "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: shop, targets: [{selector: {}}]}",
        "Bundle\nmetadata: {name: prices}\nspec: {path: prices, namespace: shop, targets: [{selector: {}}]}",
        "Cluster\nmetadata: {name: lab, labels: {tier: lab}}",
        "Cluster\nmetadata: {name: paris, labels: {tier: store}}",
    ];
    documents.map(|item| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {item}\n")).concat()
        + &binding("lab", "admin", "Operator eve", "clusters: {selector: {matchLabels: {tier: lab}}}")
}

/// Changes both bundles, and waits until the hub has read the commit.
fn release(fleet: &Fleet, version: &str, freeze: &str) -> Result<String> {
    fleet.repo.write("freeze.drover.yaml", freeze)?;
    for name in ["web", "prices"] {
        fleet.repo.write(&format!("{name}/{name}.yaml"), &config_map(name, version))?;
    }
    let commit = fleet.repo.commit(version)?;
    fleet.wait("the hub to read the commit", |status| status["sources"][0]["commit"] == *commit)?;
    Ok(commit)
}

/// Joins both clusters, and returns the commit once they run it.
fn deploy_first_version(fleet: &mut Fleet) -> Result<String> {
    fleet.repo.write("drover.yaml", &declarations())?;
    let first = release(fleet, "v-one", "")?;
    fleet.join_all(&["lab", "paris"])?;
    fleet.drover(&["wait", "--commit", &first, "--timeout", "3m"])?;
    Ok(first)
}

/// Asks the spoke, because the hub's assignment does not show what was delivered.
fn runs(fleet: &Fleet, cluster: &str, name: &str, version: &str) -> Result<()> {
    let object = format!("ConfigMap/{name}");
    wait_for(&format!("{name} to be {version} in {cluster}"), || {
        let live = fleet.drover(&["get", "objects", cluster, name, &object, "--manifest"]);
        Ok(live.inspect_err(|error| eprintln!("{error:#}")).is_ok_and(|text| text.contains(version)))
    })
}

#[test]
#[ignore = "slow end-to-end test"]
fn frozen_site_changes_only_by_exception_or_by_order_of_an_admin() -> Result<()> {
    let mut web = WebHub::start()?;
    let fleet = &mut web.hub.fleet;
    let first = deploy_first_version(fleet)?;
    for (name, role) in [("ann", "operator"), ("bob", "operator"), ("root", "admin"), ("eve", "none")] {
        create_operator(fleet, name, role)?;
    }
    fleet.kill_spoke("paris");
    release(fleet, "v-two", "")?;
    runs(fleet, "lab", "web", "v-two")?;
    let third = release(fleet, "v-three", SALE)?;
    fleet.start_spoke("paris")?;
    runs(fleet, "lab", "web", "v-three")?;
    runs(fleet, "paris", "prices", "v-three")?;
    runs(fleet, "paris", "web", "v-one")?;
    let [ann, root, eve] = ["ann", "root", "eve"].map(|name| Cli::new(&web.hub.fleet, name));
    let fleet = &web.hub.fleet;
    ann.expect("explain paris web -o json", 0, HELD)?;
    ann.expect(&format!("wait --commit {third} --timeout 3s"), 9, HELD)?;
    ann.expect("get freezes", 0, "tier=store")?;
    eve.expect("get freezes", 0, "No freezes")?;
    let simulate = format!("simulate {} --at 2098-12-31T22:00:00Z -o json", fleet.repo.dir().display());
    ensure!(ann.expect(&simulate, 0, HELD)?.1.contains("finished after 2h"));
    root.expect("unfreeze sale", 1, "declared in Git")?;
    ann.expect("rollout expedite web --through-freeze", 4, "requires admin")?;
    root.expect(&format!("rollout expedite web --through-freeze --commit {first}"), 1, "now deploys")?;
    root.expect("rollout expedite web --through-freeze", 0, "1 frozen cluster")?;
    runs(fleet, "paris", "web", "v-three")?;

    let thawed = release(fleet, "v-four", "")?;
    fleet.drover(&["wait", "--commit", &thawed, "--timeout", "3m"])?;
    check_commands(fleet)?;
    check_console(&mut web)?;

    release(&web.hub.fleet, "v-six", SALE)?;
    release(&web.hub.fleet, "v-seven", &SALE.replace("until", "untill"))?;
    web.hub.restart()?;
    for version in ["v-eight", "v-nine"] {
        release(&web.hub.fleet, version, &SALE.replace("Freeze", "Freez"))?;
        runs(&web.hub.fleet, "paris", "prices", version)?;
    }
    runs(&web.hub.fleet, "paris", "web", "v-five")
}

#[test]
#[ignore = "slow end-to-end test"]
fn revert_of_a_change_that_a_frozen_site_never_got_finishes() -> Result<()> {
    let mut web = WebHub::start()?;
    let fleet = &mut web.hub.fleet;
    deploy_first_version(fleet)?;
    fleet.kill_spoke("paris");
    release(fleet, "v-two", "")?;
    runs(fleet, "lab", "web", "v-two")?;
    release(fleet, "v-two", SALE)?;
    fleet.start_spoke("paris")?;
    runs(fleet, "paris", "prices", "v-two")?;
    release(fleet, "v-one", SALE)?;
    runs(fleet, "paris", "prices", "v-one")?;
    let thawed = release(fleet, "v-one", "")?;
    fleet.drover(&["wait", "--commit", &thawed, "--timeout", "1m"])?;
    runs(fleet, "paris", "web", "v-one")
}

fn check_commands(fleet: &Fleet) -> Result<()> {
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| Cli::new(fleet, name));
    ann.expect("freeze -l tier=stroe --for 2h --reason outage", 5, "no cluster matches")?;
    ann.expect("freeze --selector= --for 2h --reason outage", 1, "either a selector")?;
    ann.expect("freeze --all --for 31d --reason outage", 1, "30 days")?;
    ann.expect("freeze --all --for 2h --reason=", 1, "needs a reason")?;
    ann.expect("freeze --all --for 2h --reason outage --except wbe", 5, "not found")?;
    ann.expect("freeze -l tier,tier!=secret --for 2h --reason outage", 0, "froze 2 clusters until")?;
    ensure!(!eve.expect("get freezes -o json", 0, "\"clusters\": 1")?.0.contains("secret"));
    bob.expect("unfreeze -l tier,tier!=secret", 4, "or an admin")?;
    ann.expect("unfreeze -l tier,tier!=secret", 0, "ended freeze manual-")?;
    ann.expect("freeze --all --for 1s --reason blink", 0, "froze")?;
    wait_for("the freeze to expire", || Ok(!ann.expect("get freezes -o json", 0, "")?.0.contains("blink")))?;
    ann.expect("get audit -o json", 0, "expedited main/web through a freeze").map(drop)
}

/// Follows the link on a page that starts with `link`, and submits its form.
fn submit(web: &mut WebHub, path: &str, link: &str) -> Result<()> {
    let mut target = None;
    wait_for(link, || {
        let page = web.admin.get(&format!("{}{path}", web.url))?;
        target = page.text.split('"').find(|part| part.starts_with(link)).map(|part| part.replace("&amp;", "&"));
        Ok(target.is_some())
    })?;
    let form = web.admin.get(&format!("{}{}", web.url, target.unwrap_or_default()))?;
    let fields = [form.hidden_fields(), vec![("for", "2h"), ("reason", "a <b>test")]].concat();
    let done = web.admin.post(&format!("{}{link}", web.url), &fields)?;
    ensure!(done.status == 303, "{done:?}");
    Ok(())
}

fn check_console(web: &mut WebHub) -> Result<()> {
    submit(web, "/rollouts?selector=tier%3Dstore", "/actions/freeze")?;
    let page = web.admin.get(&web.url)?.text;
    ensure!(page.contains("holds 1 cluster") && page.contains("a &lt;b&gt;test"), "{page}");
    release(&web.hub.fleet, "v-five", "")?;
    submit(web, "/rollouts/main/web", "/actions/through-freeze")?;
    runs(&web.hub.fleet, "paris", "web", "v-five")?;
    let status = web.hub.fleet.status()?;
    ensure!(bundle(&status, "paris", "main/prices").is_some_and(|one| one["hold"]["kind"] == "frozen"), "{status}");
    submit(web, "/rollouts", "/actions/unfreeze")?;
    runs(&web.hub.fleet, "paris", "prices", "v-five")
}
