//! No cluster gets a shared rendering that differs from Helm's for its late values, by any route.

use anyhow::Result;

use super::shop::{AUTOMATIC, MANUAL, Shop, cluster, single, stages};

const LATE: &str = "variables: {id: {late: true}}, render: {helm: {values: {id: '${id}', pilot: '^s[57]$'}}}";
/// No sample foresees it, and the objects do not show the value.
const BRANCH: &str = "{{ if regexMatch .Values.pilot .Values.id }} for pilots{{ end }}";
const REFUSAL: &str = "cannot be bound late for this cluster";

/// Version 1 has the branch.
fn with_pilots(bundles: &str, policy: &str) -> Result<Shop> {
    let mut shop = Shop::new(bundles)?;
    shop.chart("web", "")?;
    shop.version(&format!("1{BRANCH}"))?;
    shop.start(policy)
}

fn declare_stores(shop: &Shop, last: usize) -> Result<String> {
    shop.write(
        "more.drover.yaml",
        &String::from_iter((3..=last).map(|number| cluster(&format!("s{number}"), "prod"))),
    )?;
    shop.push()
}

#[test]
#[ignore = "needs Helm"]
fn pilot_among_twelve_stores_is_refused_by_each_leader() -> Result<()> {
    let mut shop = with_pilots(&single(LATE), AUTOMATIC)?;
    declare_stores(&shop, 12)?;
    shop.fleet.join_all(&["s6", "s7"])?;
    shop.await_output("explain s7", REFUSAL)?;
    shop.reaches(&["s6"], "1")?;
    shop.release(&format!("2{BRANCH}"))?;
    shop.reaches(&["s1", "s6"], "2")?;
    shop.await_output("explain s7", REFUSAL)?;

    shop.fleet.kill_hub();
    shop.fleet.start_hub()?;
    shop.edit("more.drover.yaml", "id: s6", "id: s5")?;
    shop.release(&format!("3{BRANCH}"))?;
    shop.reaches(&["s1"], "3")?;
    shop.await_output("explain s6", REFUSAL)?;
    shop.await_output("explain s7", REFUSAL)?;
    assert_eq!([shop.value("s6", "web")?, shop.value("s7", "web")?], ["2", ""]);
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn new_pilot_does_not_get_the_promoted_release_of_its_peers() -> Result<()> {
    let mut shop = with_pilots(&stages("web", LATE), MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.open_store("s7")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1")?;
    shop.keeps(&["s7"], "")?;
    shop.approve("web-prod")?;
    shop.reaches(&["s3", "s7"], "2")
}

#[test]
#[ignore = "needs Helm"]
fn rollback_takes_only_the_new_stores_that_pass_its_release() -> Result<()> {
    let mut shop = with_pilots(&single(LATE), AUTOMATIC)?;
    shop.release("2")?;
    shop.finish()?;
    shop.open_store("s7")?;
    shop.open_store("s3")?;
    shop.reaches(&["s3", "s7"], "2")?;
    shop.output("rollback web")?;
    shop.reaches(&["s1", "s3"], "1")?;
    shop.keeps(&["s7"], "2")
}

#[test]
#[ignore = "needs Helm"]
fn a_large_bundle_is_checked_and_its_rollback_waits_for_no_check() -> Result<()> {
    let shop = with_pilots(&single(&LATE.replace("[57]", "[x]")), AUTOMATIC)?;
    declare_stores(&shop, 1_000)?;
    shop.release("2")?;
    shop.reaches(&["s1"], "2")?;
    shop.await_output("rollout list -o wide", "late values are checked for")?;
    shop.run("rollback web")?;
    shop.reaches(&["s1"], "1")
}
