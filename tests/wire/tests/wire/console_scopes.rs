//! The console's pages, and the queries that exist for them, as a viewer whose role covers one of two clusters.

use anyhow::{Result, ensure};
use serde_json::json;
use tests_tools::fleet::wait_for;
use tests_wire::hub::config_map;
use tests_wire::web::WebHub;

const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: paris, labels: {region: europe}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: tokyo, labels: {region: asia, seismic: high}}
spec: {variables: {size: SIZE}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: staged}
spec: {waves: [{name: first, maxConcurrent: 1}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: staged, variables: {size: {default: small}}, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: vault}
spec: {path: vault, namespace: shop, targets: [{selector: {matchLabels: {region: asia}}}]}
---
apiVersion: drover.dev/v1alpha1
kind: RoleBinding
metadata: {name: europe}
spec: {role: viewer, subjects: [{kind: Token, name: eve}], clusters: {selector: {matchLabels: {region: europe}}}}
";

const HIDDEN: [&str; 5] = ["tokyo", "asia", "seismic", "vault", "enormous"];

fn release(web: &WebHub, version: &str, size: &str) -> Result<String> {
    let repo = &web.hub.fleet.repo;
    let secret =
        format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\nstringData: {{key: hunter-{version}}}\n");
    repo.write("drover.yaml", &DECLARATIONS.replace("SIZE", size))?;
    repo.write("web/web.yaml", &format!("{}---\n{secret}", config_map("web", &format!("{version} ${{size}}"))))?;
    repo.write("vault/vault.yaml", &config_map("vault", version))?;
    repo.commit(&format!("Release {version}"))
}

#[test]
#[ignore = "slow end-to-end test"]
fn pages_show_nothing_outside_the_scope_and_no_secret() -> Result<()> {
    let mut web = WebHub::start()?;
    let first = release(&web, "one", "large")?;
    web.hub.fleet.wait("the clusters are declared", |status| status["sources"][0]["commit"] == *first)?;
    web.hub.fleet.join_all(&["paris", "tokyo"])?;
    web.hub.fleet.drover(&["wait", "--commit", &first, "--timeout", "3m"])?;
    let second = release(&web, "two", "enormous")?;
    web.hub.fleet.drover(&["wait", "--commit", &second, "--timeout", "3m"])?;
    let token = web.api_token("eve", "ROLE_UNSPECIFIED")?;
    let mut eve = web.sign_in_with(&token)?;
    let url = web.url.clone();
    wait_for("the role binding", || Ok(eve.get(&url)?.status == 200))?;

    let mut seen_by_admin = String::new();
    let tabs = ["objects", "diff", "variables", "history"].map(|tab| format!("/clusters/paris?tab={tab}"));
    let paths = "/ /?by=region /clusters?q=a /clusters/paris /rollouts /rollouts/main/web /bundles /bundles/main/web \
                 /images /sources /audit?kind=all /audit/export /search?q=a /search?q=o /hub \
                 /versions?by=region /versions?tab=clusters";
    for path in paths.split(' ').chain(tabs.iter().map(String::as_str)) {
        let page = eve.get(&format!("{url}{path}"))?;
        let leaked: Vec<_> = HIDDEN.iter().filter(|word| page.text.contains(**word)).collect();
        ensure!(page.status == 200 && leaked.is_empty(), "{path} has {leaked:?}: {page:?}");
        seen_by_admin += &web.admin.get(&format!("{url}{path}"))?.text;
    }
    ensure!(HIDDEN.iter().all(|word| seen_by_admin.contains(word)), "the pages lack the words that the test looks for");
    ensure!(!seen_by_admin.contains("hunter") && seen_by_admin.contains("/stringData/key"), "a Secret is not masked");
    let changes = eve.get(&format!("{url}/rollouts/main/web"))?.text;
    ensure!(changes.contains("two ${size}</ins>") && changes.contains("Release two"), "{changes}");
    for path in ["/clusters/tokyo", "/bundles/main/vault", "/rollouts/main/vault", "/actions/pause?bundle=main/vault"] {
        ensure!(eve.get(&format!("{url}{path}"))?.status == 404, "{path} is not hidden");
    }

    let call = |method: &str, request| web.call(&token, &format!("status.v1.StatusService/{method}"), &request);
    ensure!(call("GetRolloutChanges", json!({"bundle": "main/vault"}))?.0 == 404);
    let (_, rollback) = call("GetRolloutChanges", json!({"bundle": "web", "rollbackTo": ""}))?;
    ensure!(
        rollback["commit"] == *first && rollback["changeSets"][0]["exampleClusters"] == json!(["paris"]),
        "{rollback}"
    );
    // The commit's event names both bundles, but not for this caller.
    let events = |search: &str| {
        anyhow::Ok(call("ListEvents", json!({"search": search}))?.1["events"].as_array().map_or(0, Vec::len))
    };
    ensure!(events("ACCEPTED main/web")? > 0 && events("vault")? == 0);
    ensure!(call("ListEvents", json!({"search": "a".repeat(257)}))?.0 == 400);
    Ok(())
}
