//! Tests that Helm runs once only where a chart generates nothing.

use anyhow::{Result, ensure};

use crate::case::{Case, manifests, programs, to_error};

const MASKED: &str = "drover-generated-0000";
const VALUES: &str = r#"
plain: '{"a": {"b": "now"}}'
pure: '{{- /* now */ -}} {{ $.Chart.Name | upper | trunc 2 }}-{{ "now }}" }}'
random: "\x7b{ randAlphaNum 12 }}"
nested: '{{ tpl .Values.random . }}'
helper: '{{ include "random" . }}'
map: {b: 1, a: 2}
"#;

/// Each case has an expression, its value and the number of runs.
fn check(cases: &[(&str, &str, u64)]) -> Result<()> {
    let programs = programs()?;
    for (expression, expected, runs) in cases {
        let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: x}\nstringData:\n  word: {{ WORD | quote }}\n";
        let files = [
            ("app/Chart.yaml", "apiVersion: v2\nname: app\nversion: 0.1.0\n"),
            ("app/values.yaml", VALUES),
            ("app/text", "{{ randAlpha 12 }}"),
            ("app/templates/a.yaml", &secret.replace("WORD", expression)),
            ("app/charts/lib/Chart.yaml", "apiVersion: v2\nname: lib\nversion: 0.1.0\ntype: library\n"),
            ("app/charts/lib/templates/_a.tpl", r#"{{ define "random" }}{{ randAlpha 12 }}{{ end }}"#),
        ];
        programs.take_helm_runs();
        let objects = manifests(&Case::of(&files).helm("app", |_| {}).render(&programs).map_err(to_error)?);
        let (word, used) = (&objects[0]["stringData"]["word"], programs.take_helm_runs());
        ensure!(word == expected && used == *runs, "{expression} gave {word} in {used} runs");
    }
    Ok(())
}

pub(crate) fn runs_once_if_nothing_random_is_reached() -> Result<()> {
    check(&[
        ("tpl .Values.plain .", r#"{"a": {"b": "now"}}"#, 1),
        ("tpl .Values.pure .", "AP-now }}", 1),
        ("tpl (toYaml .Values.map) .", "a: 2\nb: 1", 1),
        ("keys .Values.map | sortAlpha | toJson", r#"["a","b"]"#, 1),
    ])
}

pub(crate) fn finds_hidden_random_calls() -> Result<()> {
    check(&[
        ("randAlpha 12", MASKED, 2),
        (r#"include "random" ."#, MASKED, 3),
        ("tpl .Values.random .", MASKED, 3),
        ("tpl .Values.nested .", MASKED, 3),
        ("tpl .Values.helper .", MASKED, 3),
        (r#"tpl (.Files.Get "text") ."#, MASKED, 3),
        (r#"tpl (print "{" "{rand" "Alpha 12}" "}") ."#, MASKED, 3),
        ("toJson . | empty", "false", 3),
    ])
}
