//! Tests the defects of references that would be deployed as they are, of invalid labels, and of misplaced markers.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use crate::sample::Sample;

fn sample() -> Result<Sample> {
    let sample = Sample::new("variables: {region: {}}")?;
    sample.declare("Cluster", "one", "", "variables: {storeId: 142, region: eu, NAMESPACE: shop}")?;
    Ok(sample)
}

/// The defects of a bundle with these objects.
fn defects(sample: &Sample, objects: &[Json]) -> Result<String> {
    sample.write("app/a.yaml", &Vec::from_iter(objects.iter().map(Json::to_string)).join("\n---\n"))?;
    let tree = sample.as_on_hub()?;
    let found = Vec::from_iter(tree.lint().into_iter().filter(|defect| !defect.note).map(|defect| defect.message));
    ensure!(found.is_empty() == tree.render("app", "one").is_ok(), "the hub disagrees with {found:?}");
    Ok(found.join("\n"))
}

fn settings(key: &str, value: &str) -> Json {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {key: value}})
}

fn deployment(template: &Json) -> Json {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": template}})
}

fn container(container: &Json) -> Json {
    deployment(&json!({"spec": {"containers": [container]}}))
}

pub(crate) fn an_unlisted_variable_is_a_defect() -> Result<()> {
    let sample = sample()?;
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"a": "JHtzdG9yZUlkfQ=="}});
    for (object, expected) in [
        (settings("store", "${storeId}"), "add `storeId: {}`"),
        (settings("app.properties", "a=1\nstoreId=${storeId}\n"), "add `storeId: {}`"),
        (settings("run.sh", "#!/bin/sh\necho ${storeId}"), "add `storeId: {}`"),
        (settings("NAMESPACE", "${NAMESPACE}"), "add `NAMESPACE: {}`"),
        (secret, "add `storeId: {}`"),
        (settings("a", "${cluster.labels.zone}"), "add `cluster: {}`"),
        (settings("a", "${regoin}"), "write ${region}"),
        (settings("a", "${size|int}"), "add `size: {}`"),
        (settings("a", "${region:=eu}"), "set `variableSyntax: flux`"),
        (container(&json!({"image": "web:${tag}"})), "add `tag: {}`"),
        (container(&json!({"args": ["--namespace=${NAMESPACE}"]})), "add `NAMESPACE: {}`"),
    ] {
        let found = defects(&sample, &[object])?;
        ensure!(found.contains(expected), "{expected}: {found}");
    }
    sample.bundle("app", "render: {helm: {chart: ../chart, values: {a: '${storeId}'}}}")?;
    sample.chart("chart", "1.0.0", "", "echo {{ .Values.a }}")?;
    ensure!(defects(&sample, &[])?.contains("add `storeId: {}`"));
    Ok(())
}

pub(crate) fn programs_keep_their_own_references() -> Result<()> {
    let sample = sample()?;
    let mut unbound = settings("a", "${storeId}");
    unbound["metadata"]["annotations"] = json!({"drover.dev/bind": "disabled"});
    let with_environment = container(&json!({"env": [{"name": "NAMESPACE", "valueFrom": {}}]}));
    for objects in [
        vec![settings("a", "${HOME} ${server.port} ${env:POD_IP} $${storeId} ${REGION}")],
        vec![settings("run.sh", "kubectl -n ${NAMESPACE} get pods ${region:-eu}")],
        vec![settings("run", "for storeId in 1 2; do echo ${storeId}; done")],
        vec![settings("run", "#!/bin/sh\nstoreId=$(hostname)\necho ${storeId}")],
        vec![settings("board.json", r#"{"panels": [{"title": "${storeId}"}]}"#)],
        vec![settings("fluent-bit.conf", "Record namespace ${NAMESPACE}"), with_environment],
        vec![container(&json!({"command": ["sh", "-c", "ls /${NAMESPACE}"]}))],
        vec![unbound],
    ] {
        let found = defects(&sample, &objects)?;
        ensure!(found.is_empty(), "{objects:?}: {found}");
    }
    sample.bundle("app", "render: {helm: {chart: ../chart}}")?;
    sample.chart("chart", "1.0.0", "", "echo ${storeId} ${NAMESPACE}")?;
    ensure!(defects(&sample, &[])?.is_empty());
    Ok(())
}

pub(crate) fn an_invalid_label_is_a_defect() -> Result<()> {
    let sample = Sample::new("variables: {tag: {default: '1.5.0@sha256:0a'}, size: 2}")?;
    let labelled = |labels: Json| deployment(&json!({"metadata": {"labels": labels}}));
    let object = |api_version: &str, kind: &str, labels: Json, spec: Json| json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "a", "labels": labels}, "spec": spec});
    let expression = json!({"podSelector": {"matchExpressions": [{"key": "a", "operator": "In", "values": ["a b"]}]}});
    for (object, expected) in [
        (object("a.io/v1", "Widget", json!({"version": "1.5.0@sha256:0a"}), json!({})), "keep the image's digest out"),
        (labelled(json!({"version": "v${tag}"})), "\"version\" in spec.template.metadata.labels has an invalid value"),
        (labelled(json!({"a b": "c"})), "is not a valid key"),
        (labelled(json!({"a": "a".repeat(64)})), "has an invalid value"),
        (labelled(json!({"a": 1})), "must be a string"),
        (labelled(json!({"a": "${size|int}"})), "must be a string"),
        (labelled(json!({"a": "${other}"})), "add its variable"),
        (object("v1", "Service", json!({}), json!({"selector": {"app": "web-"}})), "in spec.selector"),
        (object("networking.k8s.io/v1", "NetworkPolicy", json!({}), expression), "has an invalid value"),
        (labelled(json!({"a": "${size}", "b.io/c": "", "d": null})), ""),
        (
            object("a.io/v1", "Widget", json!({}), json!({"template": {"metadata": {"labels": {"a": "{{ name }}"}}}})),
            "",
        ),
    ] {
        let found = defects(&sample, &[object])?;
        ensure!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{expected}: {found}");
    }
    Ok(())
}

pub(crate) fn a_marker_that_protects_nothing_is_a_defect() -> Result<()> {
    let sample = Sample::new("")?;
    for (field, key, value, is_defect) in [
        ("labels", "drover.dev/prune", "keep", true),
        ("labels", "drover.dev/order", "1", true),
        ("labels", "drover.dev/prnue", "keep", true),
        ("labels", "helm.sh/resource-policy", "keep", true),
        ("annotations", "drover.io/prune", "keep", true),
        ("annotations", "drover/prune", "keep", true),
        ("annotations", "Drover.dev/prune", "keep", true),
        ("annotations", "drover.dev.prune", "keep", true),
        ("annotations", "helm.sh/resource-policy", "kep", true),
        ("annotations", "argocd.argoproj.io/sync-option", "Prune=false", true),
        ("annotations", "argocd.argoproj.io/sync-options", "Validate=false,Prune=fasle", true),
        ("annotations", "kustomize.toolkit.fluxcd.io/prune", "disable", true),
        ("labels", "kustomize.toolkit.fluxcd.io/prune", "disabled", false),
        ("labels", "drover.dev/backend", "ansible", false),
        ("annotations", "kustomize.toolkit.fluxcd.io/prune", "enabled", false),
        ("annotations", "drover.dev/prune", "keep", false),
    ] {
        let mut object = settings("a", "a");
        object["metadata"][field] = json!({key: value});
        ensure!(defects(&sample, &[object])?.contains(key) == is_defect, "{field} {key}: {value}");
    }
    let misplaced = deployment(&json!({"metadata": {"annotations": {"drover.dev/prune": "keep"}}}));
    ensure!(defects(&sample, &[misplaced])?.contains("has no effect on a template"));
    Ok(())
}
