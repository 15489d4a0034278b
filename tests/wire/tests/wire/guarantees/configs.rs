//! A changed ConfigMap or Secret is tried by the Pods that read it.

use anyhow::{Result, ensure};
use serde_json::Value as Json;

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, STORES, Shop, document, single};

/// A Deployment whose Pods read an object. `reference` is an entry of `envFrom`.
fn reader(name: &str, reference: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: {name}}}\nspec:\n  \
         selector: {{matchLabels: {{app: {name}}}}}\n  template:\n    metadata: {{labels: {{app: {name}}}}}\n    \
         spec: {{containers: [{{name: main, image: '{name}:1', envFrom: [{reference}]}}]}}\n"
    )
}

fn login(password: &str, label: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: login, labels: {{chart: {label}}}}}\n\
         stringData: {{password: {password}}}\n"
    )
}

impl Shop {
    fn pod_template(&self, cluster: &str, name: &str) -> Result<Json> {
        let template = self.object(cluster, "Deployment", name)?["spec"]["template"].take();
        ensure!(template.is_object(), "{cluster} has no Deployment {name}");
        Ok(template)
    }

    fn await_restart(&self, cluster: &str, name: &str, before: &Json) -> Result<Json> {
        let what = format!("{name} to restart in {cluster}");
        self.until(&what, || self.pod_template(cluster, name), |template| template != before)
    }
}

/// `web` depends on `db`, and reads its Secret. `db` updates all clusters without an approval.
fn with_database() -> Result<Shop> {
    let shop = Shop::new(&single("dependsOn: [{bundle: db}]"))?;
    shop.write("web/reader.yaml", &reader("web", "{secretRef: {name: login}}"))?;
    shop.write(
        "db/drover.yaml",
        &document("Bundle", "db", "namespace: shop, rollout: dev, targets: [{selector: {}}]"),
    )?;
    shop.write("db/login.yaml", &login("first", "v1"))?;
    Ok(shop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn changed_config_map_restarts_its_readers_wave_by_wave() -> Result<()> {
    let shop = Shop::new(&single(""))?;
    shop.write("web/reader.yaml", &reader("web", "{configMapRef: {name: web}}"))?;
    let shop = shop.start(DEV_FIRST)?;
    let before = shop.pod_template("dev", "web")?;
    shop.release("2")?;
    shop.await_restart("dev", "web", &before)?;
    shop.await_approval("web")?;
    ensure!(shop.pod_template("s1", "web")? == before, "a store restarted before its approval");
    shop.approve("web")?;
    shop.await_restart("s1", "web", &before).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn changed_secret_restarts_a_dependent_through_its_own_gates() -> Result<()> {
    let shop = with_database()?.start(DEV_FIRST)?;
    let [dev, store] = [shop.pod_template("dev", "web")?, shop.pod_template("s1", "web")?];
    ensure!(dev != store, "the stamp can be used to test guesses, because it is not keyed: {dev}");

    shop.write("db/login.yaml", &login("first", "v2"))?;
    shop.push()?;
    shop.finish()?;
    ensure!(shop.pod_template("dev", "web")? == dev, "a label restarted the dependent");

    shop.write("db/login.yaml", &login("second", "v2"))?;
    let plan = shop.in_checkout(&["plan", "--against", "HEAD", "--source"])?;
    ensure!(plan.contains("shop/web (restarts"), "{plan}");
    shop.push()?;
    shop.await_restart("dev", "web", &dev)?;
    shop.await_approval("web")?;
    ensure!(shop.pod_template("s1", "web")? == store, "a store restarted before its approval");
    let diff = shop.run("rollout diff web")?;
    ensure!(diff.contains("Secret/shop/login of a dependency: *** → ***"), "{diff}");
    shop.approve("web")?;
    shop.await_restart("s1", "web", &store).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn dependent_restarts_after_the_secret_has_changed() -> Result<()> {
    let shop = with_database()?.start(AUTOMATIC)?;
    let before = shop.pod_template("s1", "web")?;
    shop.policy("dev", DEV_FIRST)?;
    shop.write("db/login.yaml", &login("second", "v1"))?;
    shop.push()?;
    shop.await_approval("db")?;
    shop.come_to_rest()?;
    ensure!(shop.pod_template("s1", "web")? == before, "the dependent restarted with the old password");
    shop.approve("db")?;
    shop.finish()?;
    shop.await_restart("s1", "web", &before).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn reader_in_the_same_application_goes_back_with_the_secret() -> Result<()> {
    let shop = with_database()?;
    shop.edit(BUNDLES, "dependsOn", "application: shop, dependsOn")?;
    shop.edit("db/drover.yaml", "rollout: dev", "application: shop, rollout: prod")?;
    let shop = shop.start(AUTOMATIC)?;
    let before = shop.pod_template("s1", "web")?;
    shop.write("db/login.yaml", &login("second", "v1"))?;
    shop.push()?;
    shop.finish()?;
    let rotated = shop.await_restart("s1", "web", &before)?;

    shop.run("rollback db")?;
    ensure!(shop.await_restart("s1", "web", &rotated)? == before, "the dependent did not go back");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn defect_of_a_dependency_restarts_no_reader() -> Result<()> {
    let shop = with_database()?.start(AUTOMATIC)?;
    let before = shop.pod_template("dev", "web")?;
    shop.write("db/login.yaml", "kind: [")?;
    shop.push()?;
    shop.await_output("get sources -o json", "dependency main/db has a defect")?;
    shop.come_to_rest()?;
    ensure!(shop.pod_template("dev", "web")? == before, "the dependent restarted");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn bundle_can_keep_its_pods() -> Result<()> {
    let shop = with_database()?;
    shop.edit(BUNDLES, "dependsOn", "restartOnChange: false, dependsOn")?;
    let shop = shop.start(AUTOMATIC)?;
    let before = shop.pod_template("s1", "web")?;
    shop.write("db/login.yaml", &login("second", "v1"))?;
    shop.release("2")?;
    shop.finish()?;
    shop.keeps(&STORES, "2")?;
    ensure!(shop.pod_template("s1", "web")? == before, "the Pods restarted");
    Ok(())
}
