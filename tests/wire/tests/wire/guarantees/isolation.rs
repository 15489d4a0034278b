//! One cluster's problem holds only that cluster.

use anyhow::{Result, ensure};
use tests_tools::fleet::{self, Backend};

use super::shop::{AUTOMATIC, CLUSTERS, Shop, cluster, single};

#[test]
#[ignore = "slow end-to-end test"]
fn joiner_without_a_value_holds_only_itself() -> Result<()> {
    let shop = Shop::new(&single("variables: {id: {}}"))?;
    shop.version("1 in ${id}")?;
    let mut shop = shop.start(AUTOMATIC)?;
    shop.fleet.join_with("s3", Backend::Memory, &["--label=env=prod"])?;
    fleet::wait_for("the join", || Ok(shop.fleet.cluster("s3").is_ok_and(|new| new["connected"] == true)))?;
    let commit = shop.release("2 in ${id}")?;
    shop.reaches(&["s1"], "2 in s1")?;
    shop.await_output("explain s3 web", "variable id has no value")?;
    shop.await_output(&format!("wait --commit {commit} --timeout 1s"), "variable id has no value")?;

    shop.write("s3.drover.yaml", &cluster("s3", "prod"))?;
    shop.push()?;
    shop.installs("s3", "2 in s3")
}

/// `check` is a template that cannot handle the id `bad`.
fn bad_value_holds_only_its_store(variable: &str, check: &str, cause: &str) -> Result<()> {
    let fields = format!("variables: {{id: {variable}}}, render: {{helm: {{values: {{id: '${{id}}'}}}}}}");
    let mut shop = Shop::new(&single(&fields))?;
    shop.chart("web", "")?;
    shop.version("1 in {{ .Values.id }}")?;
    let shop = shop.start(AUTOMATIC)?;
    shop.edit(CLUSTERS, "id: s2", "id: bad")?;
    shop.release(&format!("2 in {{{{ .Values.id }}}}{{{{ if eq .Values.id `bad` }}}}{check}{{{{ end }}}}"))?;
    shop.reaches(&["s1"], "2 in s1")?;
    shop.keeps(&["s2"], "1 in s2")?;
    // A commit that leaves the bundle alone must not lose the cause.
    shop.push()?;
    shop.await_output("explain s2 web", cause)?;
    shop.await_output("get sources -o json", cause)?;

    let linted = shop.in_checkout(&["lint"]);
    ensure!(linted.as_ref().is_err_and(|error| error.to_string().contains(cause)), "{linted:?}");

    shop.edit(CLUSTERS, "id: bad", "id: good")?;
    shop.push()?;
    shop.reaches(&["s2"], "2 in good")
}

#[test]
#[ignore = "needs Helm"]
fn failed_rendering_holds_only_its_store() -> Result<()> {
    bad_value_holds_only_its_store("{}", "{{ fail `unknown store` }}", "unknown store")
}

#[test]
#[ignore = "needs Helm"]
fn late_value_that_does_not_render_holds_only_its_store() -> Result<()> {
    bad_value_holds_only_its_store("{late: true}", "{{ fail `unknown store` }}", "unknown store")
}

#[test]
#[ignore = "needs Helm"]
fn late_value_that_renders_differently_holds_only_its_store() -> Result<()> {
    bad_value_holds_only_its_store("{late: true}", "!", "cannot be bound late")
}

#[test]
#[ignore = "slow end-to-end test"]
fn suspension_on_site_fails_no_release() -> Result<()> {
    // A rollout that waited for the suspended store's deadline would not end during the test.
    let policy = "deadline: 1h, onFailure: rollback, waves: [{name: all, maxConcurrent: 100%}]";
    let shop = Shop::new(&single(""))?.start(policy)?;
    let on_site = |args: &[&str]| {
        let mut command = shop.fleet.command("drover-spoke");
        command.args(args).arg("--dir").arg(shop.fleet.spoke_dir("s2"));
        fleet::run(command)
    };
    on_site(&["suspend", "main/web", "--for=1h", "--reason=repair"])?;
    shop.await_output("explain s2 web", "repair")?;
    shop.come_to_rest()?;
    shop.release("2")?;
    shop.reaches(&["dev", "s1"], "2")?;
    let is_over = || Ok(shop.json("rollout describe web")?["state"] == "done" || shop.value("s1", "web")? != "2");
    shop.until("the rollout to end", is_over, |is_over| *is_over)?;
    shop.keeps(&["dev", "s1"], "2")?;
    shop.keeps(&["s2"], "1")?;
    on_site(&["resume", "main/web"])?;
    shop.reaches(&["s2"], "2")
}
