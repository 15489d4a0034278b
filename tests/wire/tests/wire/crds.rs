//! Runs `lint`, `render` and `plan` on charts that ship copies of one CRD.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use crate::import::Checkout;

fn crd(fields: &[&str]) -> String {
    let fields: Json = fields.iter().map(|name| (*name, json!({"type": "string"}))).collect();
    let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"kind": "Pool", "plural": "pools"}, "versions": [version]});
    format!(
        "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {{name: pools.example.com}}\nspec: {spec}\n"
    )
}

fn add_chart(checkout: &Checkout, folder: &str, fields: &[&str]) -> Result<()> {
    let name = folder.rsplit('/').next().unwrap_or(folder);
    let write = |path: &str, text: &str| checkout.repo.write(&format!("{folder}/{path}"), text);
    write("Chart.yaml", &format!("{{apiVersion: v2, name: {name}, version: 1.0.0}}"))?;
    write("templates/map.yaml", &format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n"))?;
    write("crds/pool.yaml", &crd(fields))
}

fn declare(checkout: &Checkout, name: &str, mut spec: Json) -> Result<()> {
    spec["targets"] = json!([{"selector": {}}]);
    let bundle =
        json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle", "metadata": {"name": name}, "spec": spec});
    checkout.repo.write(&format!("{name}/drover.yaml"), &bundle.to_string())
}

fn with_storage() -> Result<Checkout> {
    let cluster =
        "-- fleet.drover.yaml --\n{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: edge}, spec: {}}";
    let checkout = Checkout::new(cluster, str::to_owned)?;
    add_chart(&checkout, "storage", &["size", "zone"])?;
    declare(&checkout, "storage", json!({}))?;
    checkout.repo.commit("add storage")?;
    Ok(checkout)
}

#[test]
#[ignore = "slow end-to-end test"]
fn equal_copies_count_once_and_skip_crds_leaves_out_the_folders() -> Result<()> {
    let checkout = with_storage()?;
    let copies =
        || checkout.exits(0, "render storage --cluster edge").map(|text| text.matches("plural: pools").count());
    add_chart(&checkout, "storage/charts/disks", &["size", "zone"])?;
    checkout.repo.write("storage/templates/pool.yaml", &(crd(&["size", "zone"]) + "status: {}\n"))?;
    assert_eq!(copies()?, 1);
    declare(&checkout, "storage", json!({"patches": [{"patch": crd(&[]) + "$patch: delete\n"}]}))?;
    assert_eq!(copies()?, 0);

    declare(&checkout, "storage", json!({}))?;
    add_chart(&checkout, "storage/charts/disks", &["size"])?;
    ensure!(checkout.exits(1, "lint .")?.contains("the copies differ"));
    declare(&checkout, "storage", json!({"render": {"helm": {"skipCrds": true}}}))?;
    assert_eq!(copies()?, 1);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn lint_and_plan_name_the_fields_that_a_copy_lacks() -> Result<()> {
    let checkout = with_storage()?;
    let shared = || checkout.json("plan --against HEAD").map(|plan| plan["shared_crds"][0].clone());
    add_chart(&checkout, "backup", &["size"])?;
    declare(&checkout, "backup", json!({}))?;
    for command in ["lint .", "plan --against HEAD", "plan --against HEAD -o markdown"] {
        let text = checkout.exits(0, command)?;
        let expected = "in main/backup lacks v1.spec.zone, so it does not replace the copy of main/storage";
        ensure!(text.contains(expected) && !text.contains("transferred"), "{text}");
    }
    checkout.repo.commit("add backup")?;
    assert_eq!(shared()?, Json::Null);

    declare(&checkout, "storage", json!({"render": {"helm": {"skipCrds": true}}}))?;
    assert_eq!(shared()?["missing"], json!(["v1.spec.zone"]));
    let patch = "{kind: any, metadata: {name: any, annotations: {drover.dev/may-drop: v1.spec.zone}}}";
    declare(&checkout, "backup", json!({"patches": [{"target": {"name": "pools.example.com"}, "patch": patch}]}))?;
    assert_eq!(shared()?["approved"], true);

    declare(&checkout, "storage", json!({}))?;
    std::fs::remove_file(checkout.repo.dir().join("fleet.drover.yaml"))?;
    ensure!(checkout.exits(0, "lint .")?.contains("removes v1.spec.zone"), "lint needs no declared cluster");
    Ok(())
}
