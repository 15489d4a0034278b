//! Tests that variables keep their meaning in Helm values.

use anyhow::Result;

use crate::repositories::config_map;
use crate::sample::{Sample, has};

const SWITCH: &str = "{{ if .Values.debug }}on{{ else }}off{{ end }}";

fn spec(variables: &str) -> String {
    format!("variables: {{{variables}}}, render: {{helm: {{valuesFiles: [own.yaml]}}}}")
}

pub(crate) fn binds_every_document() -> Result<()> {
    let sample = Sample::new(&spec("banner: hello"))?;
    sample.chart("app", "1.0.0", "", "{{ .Values.banner }} {{ .Values.replicas }}")?;
    sample.write("app/own.yaml", "banner: first\nbanner: ${banner}\n---\nreplicas: 3\n")?;
    sample.check(&[&has("app", "hello 3")])
}

pub(crate) fn false_is_false() -> Result<()> {
    let sample = Sample::new(&spec("debug: false"))?;
    sample.chart("app", "1.0.0", "", SWITCH)?;
    sample.write("app/own.yaml", "debug: ${debug}")?;
    sample.check(&["note own.yaml:1: debug gets a boolean, although the chart has no default", &has("app", "off")])?;
    for text in ["'no'", "'False'", "'off'", "0"] {
        sample.bundle("app", &spec(&format!("debug: {text}")))?;
        sample.check(&["defect own.yaml:1: debug gets text other than true or false"])?;
    }
    sample.bundle("app", &spec("debug: false"))?;
    sample.write("app/values.yaml", "debug: text")?;
    sample.check(&[&has("app", "on")])?;
    sample.write("app/values.yaml", "debug: true")?;
    sample.check(&[&has("app", "off")])?;
    sample.bundle("app", &spec("debug: 'false'"))?;
    sample.check(&["note the chart has one there; write ${debug|bool}", &has("app", "off")])?;
    for text in ["'no'", "'False'", "''", "0"] {
        sample.bundle("app", &spec(&format!("debug: {text}")))?;
        sample.check(&["defect own.yaml:1: debug gets text other than true or false"])?;
    }
    sample.bundle("app", &spec("debug: {default: 'off', late: true}"))?;
    sample.check(&["defect debug gets text other than true or false"])?;
    sample.bundle("app", &spec("debug: {default: false, late: true}"))?;
    sample.check(&["defect remove `late: true` from variable debug"])
}

pub(crate) fn false_from_any_source_is_false() -> Result<()> {
    let sample = Sample::new(&spec("cluster: {}"))?;
    sample.declare("Cluster", "one", "debug: 'false'", "")?;
    sample.chart("app", "1.0.0", "", SWITCH)?;
    sample.write("app/own.yaml", "debug: ${cluster.labels.debug}")?;
    sample.check(&["note debug gets a boolean", &has("app", "off")])?;
    sample.write("app/values.yaml", "debug: true")?;
    sample.check(&["note debug gets a boolean", &has("app", "off")])?;

    sample.bundle("app", &format!("{}, variableSyntax: envsubst", spec("debug: {}")))?;
    sample.write("app/own.yaml", "debug: ${debug:=false}")?;
    sample.check(&["note debug gets a boolean", &has("app", "off")])?;

    sample.bundle("app", &spec("debug: {}"))?;
    sample.write("app/own.yaml", "debug: ${debug}")?;
    sample.declare("VariableSet", "site", "", "selector: {}, fromCluster: [debug]")?;
    sample.check(&["note debug gets a boolean"])?;
    sample.declare("VariableSet", "site", "", "selector: {}, fromCluster: [debug], examples: {debug: 'false'}")?;
    sample.check(&["note debug gets a boolean", &has("app", "off")])
}

pub(crate) fn text_stays_where_a_chart_needs_it() -> Result<()> {
    let sample = Sample::new(&spec("flag: false, label: 'false', mode: auto, zero: '0', id: '123456789012'"))?;
    let compared = r#"{{ eq .Values.word "false" }} {{ if .Values.size }}some{{ end }} {{ .Values.id }}{{ if .Values.other.b }}!{{ end }}"#;
    sample.chart("app", "1.0.0", "", &format!("{compared} {{{{ toJson .Values.rest }}}}"))?;
    sample.write("app/values.yaml", "{size: 1, id: 1, other: {b: false}}")?;
    let schema = r#"{"properties": {"rest": {"properties": {"mode": {"type": ["boolean", "string"]}}}}}"#;
    sample.write("app/values.schema.json", schema)?;
    let rest = "{a: '${flag}', b: '${label}', env: [{value: '${flag}'}], mode: '${mode}', podLabels: {a: '${flag}'}}";
    sample.write("app/own.yaml", &format!("{{word: '${{label}}', size: '${{zero}}', id: '${{id}}', rest: {rest}}}"))?;
    let rest = r#"{"a":false,"b":"false","env":[{"value":"false"}],"mode":"auto","podLabels":{"a":"false"}}"#;
    let notes = ["note rest.a gets a boolean", "note size gets a number", "note id gets text"];
    sample.check(&[&notes.join("\n"), &has("app", &format!("true  123456789012 {rest}"))])
}

pub(crate) fn finds_types_in_schemas_and_subcharts() -> Result<()> {
    let sample = Sample::new(&spec("debug: false, size: 3"))?;
    sample.chart("app", "1.0.0", "{name: inner, version: 1.0.0, alias: db}", "{{ toJson .Values.flags }}")?;
    let schema = r##"{"properties": {"flags": {"items": {"$ref": "#/$defs/flag"}}}, "$defs": {"flag": {"type": ["null", "boolean"]}}}"##;
    sample.write("app/values.schema.json", schema)?;
    sample.chart("app/charts/inner", "1.0.0", "", "{{ toJson .Values }}")?;
    sample.write("app/charts/inner/values.yaml", "{debug: true, size: 1, global: {trace: true}}")?;
    sample.write(
        "app/own.yaml",
        "{flags: ['${debug}'], global: {trace: '${debug}'}, db: {debug: '${debug}', size: '${size}'}}",
    )?;
    sample.check(&[
        "note db.size gets a number, because the chart has one there; write ${size|int}",
        &has("app", "[false]"),
        &has("db", r#"{"debug":false,"global":{"trace":false},"size":3}"#),
    ])
}

pub(crate) fn switches_a_dependency_without_a_default() -> Result<()> {
    for (switch, values) in
        [("condition: 'a.b,cache'", "cache: ${debug}"), ("tags: [extra]", "tags: {extra: '${debug}'}")]
    {
        let sample = Sample::new(&spec("debug: false"))?;
        let dependency = format!("{{name: inner, version: 1.0.0, {switch}}}");
        sample.chart("app", "1.0.0", &dependency, "{{ len .Subcharts }} subcharts")?;
        sample.chart("app/charts/inner", "1.0.0", "", "inner")?;
        sample.write("app/own.yaml", values)?;
        sample.check(&[&has("app", "0 subcharts")])?;
    }
    Ok(())
}

pub(crate) fn values_only_leaves_scripts_alone() -> Result<()> {
    let own = spec("NAMESPACE: {default: shop, valuesOnly: true}");
    let sample = Sample::new(&own)?;
    sample.chart("app", "1.0.0", "", "{{ .Values.owner }}: ${NAMESPACE} ${A:-b} $$")?;
    sample.write("app/own.yaml", "owner: ${NAMESPACE} ${B:=c} $$")?;
    sample.check(&[&has("app", "shop ${B:=c} $$: ${NAMESPACE} ${A:-b} $$")])?;
    sample.bundle("app", &format!("{own}, variableSyntax: envsubst"))?;
    sample.check(&[&has("app", "shop c $: ${NAMESPACE} ${A:-b} $$")])?;
    sample.bundle("app", &spec("NAMESPACE: {default: shop, valuesOnly: true}, zone: eu"))?;
    sample.write("app/templates/a.yaml", &config_map("app", "${zone} ${NAMESPACE}"))?;
    sample.check(&[&has("app", "eu ${NAMESPACE}")])?;
    sample.bundle("app", &spec("NAMESPACE: {late: true, valuesOnly: true}"))?;
    sample.check(&["defect remove late or valuesOnly"])
}
