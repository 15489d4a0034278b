//! Tests the rewriting. `tests/golden` runs the guards with Helm.

use super::*;

fn guarded_in(path: &str, template: &str, other_files: &[&str]) -> Option<String> {
    let mut files = rewrite(&[(path, template.as_bytes())].into(), other_files.iter().copied())?;
    Some(files.remove(path).unwrap_or_else(|| template.into()).replace("include \"drover.guard.", "\""))
}

fn guarded(template: &str) -> Option<String> {
    guarded_in("templates/a.yaml", template, &[])
}

#[test]
fn leaves_pure_templates_alone() {
    for template in [
        r#"now ä {{- /* {{ now }} */ -}} {{ $now := .Values.now | default "}} \" now" | cat `\` '"' }}"#,
        "{{ keys .a | sortAlpha }}{{ .a | keys | uniq | sortAlpha }}{{ len (keys (merge .a .b)) }}",
        r#"{{ .Capabilities.APIVersions.Has "v1" }}{{ (.Files.Glob "*").AsConfig }}"#,
    ] {
        assert_eq!(guarded(template).as_deref(), Some(template));
    }
}

#[test]
fn guards_calls_that_may_be_unstable() {
    for (template, expected) in [
        (
            "{{if .a}}{{now.Year}}{{ (genCA `a` 1).Cert }}{{end}}",
            "{{if .a}}{{fail.Year}}{{ (fail `a` 1).Cert }}{{end}}",
        ),
        ("{{ with .a }}{{ len (keys . | first) }}{{ end }}", "{{ with .a }}{{ len (fail . | first) }}{{ end }}"),
        ("{{ tpl (.a | toYaml) $ | quote }}", r#"{{ tpl ("text" (.a | toYaml | "data")) $ | quote }}"#),
        ("{{ . | tpl (get .a `b`).c -}}", r#"{{ . | tpl ("text" (get .a `b`).c) -}}"#),
        ("{{- toJson (.a | first) -}}", r#"{{- toJson (.a | first) | "data" -}}"#),
    ] {
        assert_eq!(guarded(template).as_deref(), Some(expected));
    }
    assert_eq!(guarded_in("charts/a/templates/a.yaml", "{{ uuidv4 }}", &[]).as_deref(), Some("{{ fail }}"));
}

#[test]
fn gives_up_where_a_run_would_prove_nothing() {
    for template in [
        "{{ if .a }}{{ else if .b }}{{ end }}{{ randAlpha 3 }}",
        "{{ if .a }}{{ uuidv7 }}{{ end }}",
        "{{ range .Capabilities.APIVersions }}{{ end }}",
        r#"{{ define "drover.guard.text" }}{{ . }}{{ end }}"#,
        "{{ tpl }}",
        "{{ .ä }}",
        "{{ \"",
        "{{ /*/ }}",
        "{{",
    ] {
        assert_eq!(guarded(template), None, "{template}");
    }
    let with_files = |files: &[&str]| guarded_in("templates/a.yaml", "{{ .Files.AsConfig }}", files).is_some();
    assert!(with_files(&["a/x", "charts/b/x"]));
    assert!(!with_files(&["a/x", "b/x"]) && !with_files(&["charts/b.tgz"]));
}
