//! Walks the import's table of settings, and tests the settings whose meaning shows only after the import.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use hub_desired::source::yaml;
use serde_json::{Value as Json, json};

use crate::import::Checkout;
use crate::import_sharing::{application, config_map};

#[path = "../../../../hub/import/src/settings/table.rs"]
mod table;

/// One object of each kind, for all three tools.
pub(crate) const OBJECTS: &str = include_str!("import/settings.in");
pub(crate) const RELEASE: &str = include_str!("import/flux-meaning.in");

fn parse(text: &str) -> Result<Json> {
    Ok(yaml::read(text.as_bytes())?.first().context("no document")?.root.to_json())
}

fn merge(target: &mut Json, patch: &Json) {
    match patch.as_object().filter(|_| target.is_object()) {
        Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut target[key], value)),
        None => *target = patch.clone(),
    }
}

fn has(json: &Json, path: &str) -> bool {
    match (json, path.split_once('.')) {
        (Json::Array(items), _) => items.iter().any(|item| has(item, path)),
        (_, Some((key, rest))) => has(&json[key], rest),
        (_, None) => json.get(path).is_some(),
    }
}

/// The tool of a kind, and the file of its object.
fn origin(kind: &str) -> (&'static str, String) {
    match kind {
        "Application" | "ApplicationSet" => ("argocd", format!("argocd/{kind}.yaml")),
        "GitRepo" => ("fleet", "GitRepo.yaml".into()),
        table::FLEET_FILE => ("fleet", "web/fleet.yaml".into()),
        _ => ("flux", format!("clusters/one/{kind}.yaml")),
    }
}

/// The output and the written files after a case has changed the object of `kind`, without quotes and line breaks.
fn imported(files: &str, kind: &str, case: &Json) -> Result<String> {
    let (tool, file) = origin(kind);
    let checkout = Checkout::new(files, str::to_owned)?;
    let mut object = parse(&checkout.read(&file)?)?;
    for (part, patch) in ["metadata", "spec"].into_iter().filter_map(|part| Some((part, case.get(part)?))) {
        merge(if kind == table::FLEET_FILE { &mut object } else { &mut object[part] }, patch);
    }
    checkout.repo.write(&file, &object.to_string())?;
    checkout.repo.commit("Change a setting")?;
    let mut text = checkout.exits(0, &format!("import --from {tool} --offline"))?;
    text.extend(
        checkout.new_files()?.into_iter().filter(|(path, _)| !path.ends_with(".imported")).map(|(_, text)| text),
    );
    Ok(text.replace('"', "").split_whitespace().map(|word| format!("{word} ")).collect())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn each_setting_becomes_what_the_table_says() -> Result<()> {
    let mut cases: BTreeMap<String, Json> =
        serde_json::from_value(parse(&fs::read_to_string(crate::import::case("settings", "cases"))?)?)?;
    let mut failures = Vec::new();
    for section in table::SECTIONS {
        let kind = section.kinds[0];
        let plain = imported(OBJECTS, kind, &json!({}))?;
        for row in section.rows {
            let name = format!("{kind} {}", row.paths().next().context("no setting")?);
            let case = cases.remove(&name).with_context(|| format!("settings.cases lacks {name}"))?;
            for path in row.paths() {
                let places = [&case, &case["spec"], &case["spec"]["targets"]];
                ensure!(places.iter().any(|place| has(place, &path)), "the case {name} does not set {path}");
            }
            let text = imported(OBJECTS, kind, &case).context(name.clone())?;
            let expected: Vec<String> = serde_json::from_value(case["gives"].clone())?;
            let missing =
                expected.iter().map(String::as_str).filter(|part| !text.contains(part) || plain.contains(part));
            let refusals = ["on drift is not known", "unknown field", "(disabled)"].into_iter();
            let unexpected = refusals.filter(|part| text.contains(part) && !expected.iter().any(|own| own == part));
            let wrong: Vec<&str> = missing.chain(unexpected).collect();
            failures.extend((!wrong.is_empty()).then(|| format!("{name}: {wrong:?} in {text}")));
        }
    }
    ensure!(cases.is_empty(), "the table lacks {:?}", cases.keys());
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_reference_prints_the_table() -> Result<()> {
    const START: &str = "<!-- The rest is generated from hub/import/src/settings/table.rs. -->\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/import.md");
    let mut page = fs::read_to_string(&path)?.split_once(START).context("no generated part")?.0.to_owned() + START;
    for section in table::SECTIONS {
        page += &format!("\n| {} | Becomes | Next commit | Drift |\n|---|---|---|---|\n", section.kinds.join(", "));
        for table::Row { settings, becomes, commit, drift } in section.rows {
            let names: Vec<String> =
                settings.split(' ').map(|group| format!("`{}`", group.replace(',', ", "))).collect();
            page += &format!("| {} | {becomes} | {commit} | {drift} |\n", names.join(", "));
        }
    }
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &page)?;
    }
    assert_eq!(page, fs::read_to_string(path)?, "rerun with UPDATE=1 to rewrite the reference");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_setting_without_an_equivalent_is_reported() -> Result<()> {
    let mark = json!({"helm.toolkit.fluxcd.io/driftDetection": "disabled"});
    let files = json!({"valueFiles": ["$ARGOCD_APP_NAME.yaml"], "ignoreMissingValueFiles": true});
    for (kind, spec, expected) in [
        ("Application", json!({"syncPolicy": {"later": true}}), "spec.syncPolicy.later: unknown field"),
        ("Application", json!({"source": {"path": "chart", "helm": files}}), "expands its variables and globs"),
        ("Application", json!({"ignoreDifferences": [{"kind": "Job", "jsonPointers": ["/spec"]}]}), "needs the group"),
        ("Application", json!({"ignoreDifferences": [{"kind": "Secret", "jsonPointers": ["/data/*"]}]}), "`*` matches"),
        ("HelmRelease", json!({"values": {"labels": mark}}), "also corrects the objects marked"),
        (
            "HelmRelease",
            json!({"driftDetection": {"ignore": [{"paths": [""], "target": {"name": "a[12]"}}]}}),
            "corrects no drift",
        ),
    ] {
        let text = imported(OBJECTS, kind, &json!({"spec": spec}))?;
        ensure!(text.contains(expected), "{expected}: {text}");
    }
    let case = json!({"metadata": {"labels": {"kustomize.toolkit.fluxcd.io/prune": "disabled"}}});
    ensure!(imported(OBJECTS, "HelmRelease", &case)?.contains("set `onRemoval: orphan`"));
    let files = format!("{OBJECTS}-- values.yaml --\ncm:\n  resource.exclusions: '[]'\n");
    ensure!(imported(&files, "Application", &json!({}))?.contains("values.yaml:2: untranslated: resource.exclusions"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_setting_that_the_old_tool_overrules_has_no_effect() -> Result<()> {
    let case = json!({"spec": {"source": {"path": "built", "directory": {"recurse": false}}}});
    let text = imported(OBJECTS, "Application", &case)?;
    ensure!(text.contains("render: kustomize:") && !text.contains("(disabled)"), "{text}");
    let files = OBJECTS.replace("correctDrift:", "serviceAccount: limited, correctDrift:");
    let case = json!({"spec": {"serviceAccount": "admin", "correctDrift": {"enabled": false}}});
    let text = imported(&files, table::FLEET_FILE, &case)?;
    ensure!(text.contains("/limited") && !text.contains("/admin") && !text.contains("drift: report"), "{text}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_new_image_passes_a_diff_rule() -> Result<()> {
    let rule = "diff: {comparePatches: [{apiVersion: apps/v1, kind: Deployment, name: web, namespace: shop, \
                operations: [{op: remove, path: /spec/template/spec/containers}]}]}\ndefaultNamespace:";
    let checkout = Checkout::new(&OBJECTS.replace("defaultNamespace:", rule), str::to_owned)?;
    checkout.exits(0, "import --from fleet")?;
    checkout.repo.commit("Import")?;
    checkout.edit("web/web.yaml", "web:1.0", "web:1.1")?;
    let plan = checkout.exits(0, "plan --against HEAD")?;
    ensure!(plan.contains("web:1.1") && !plan.contains("is not applied"), "{plan}");
    checkout.edit("drover/bundles/web.drover.yaml", "driftOnly: true", "driftOnly: false")?;
    let plan = checkout.exits(0, "plan --against HEAD")?;
    ensure!(plan.contains("is not applied"), "{plan}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_variable_leaves_the_script_of_a_chart() -> Result<()> {
    let checkout = Checkout::new(RELEASE, str::to_owned)?;
    checkout.exits(0, "import --from flux")?;
    let expected = json!({"owner": "team-shop", "run.sh": "for TEAM in a b; do echo ${TEAM}; done"});
    assert_eq!(checkout.data("web", "one")?["web"], expected);

    let from_secret = RELEASE.replace("substitute: {TEAM: shop}", "substituteFrom: [{kind: Secret, name: team}]");
    let output = Checkout::new(&from_secret, str::to_owned)?.exits(0, "import --from flux")?;
    ensure!(output.contains("(disabled)") && output.contains("map.yaml has its own ${TEAM}"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_source_that_a_plugin_may_discover_is_disabled() -> Result<()> {
    let command = "{find: {command: [./detect.sh]}}";
    for (rule, generate, source, is_disabled) in [
        (command, "fill-in-secrets", json!({}), true),
        (command, "fill-in-secrets", json!({"directory": {"recurse": true}}), false),
        (command, "kustomize, build", json!({"path": "built"}), false),
        ("{fileName: './w*.yaml'}", "fill-in-secrets", json!({}), true),
        ("{find: {glob: '**/helmfile.yaml'}}", "helmfile", json!({}), false),
        ("{}", "fill-in-secrets", json!({}), false),
    ] {
        let files = format!(
            "{OBJECTS}-- plugin.yaml --\nkind: ConfigMap\ndata:\n  plugin.yaml: |\n    metadata: {{name: vault}}\n    \
             spec: {{discover: {rule}, generate: {{command: [{generate}]}}}}\n"
        );
        let text = imported(&files, "Application", &json!({"spec": {"source": source}}))?;
        assert_eq!(text.contains("web.drover.yaml (disabled)"), is_disabled, "{rule} {source}: {text}");
        assert_eq!(text.contains("web: spec.source: the `discover` rule of the plugin vault"), is_disabled, "{text}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_discover_command_disables_only_the_folders_in_which_it_finds_something() -> Result<()> {
    let vault = r#"find . -name '*.yaml' | xargs -I {} grep "<path\|avp\.kubernetes\.io" {} | grep ."#;
    let all = ["notes", "plain", "stack", "vault"];
    let mut files = "-- stack/deep/helmfile.yaml --\nreleases: []\n-- notes/readme.txt --\n<PATH:a>\n".to_owned();
    for name in all {
        files += &application(&format!("root/{name}"), "east", &format!("path: {name}"));
        files += &config_map(name, name, if name == "vault" { "key: '<path:a#b>'" } else { "" });
    }
    let script = |text: &str| json!({"command": ["sh", "-c"], "args": [text]});
    for (find, expected) in [
        (json!({"command": ["find", ".", "-name", "helmfile.yaml"]}), &["stack"][..]),
        (json!({"command": ["find", ".", "-maxdepth", "1", "-name", "helmfile.*"]}), &[]),
        (json!({"command": ["grep", "-rli", "<path:", "."]}), &["notes", "vault"]),
        (script(vault), &["vault"]),
        (script("find . -name 'Chart.yaml' && find . -name '*.txt' | head -n 1"), &["notes"]),
        (script(r"find . -type f \( -name '*.yml' -o -name '*.yaml' \) -exec grep -E 'x.*z|<path' {} \;"), &["vault"]),
        (script("find . -name helmfile.yaml | wc -l"), &all),
        (script("find . -name helmfile.yaml || echo yes"), &all),
        (script("find . -name \"$FILE\""), &all),
        (script("find . ! -name helmfile.yaml"), &all),
        (script("grep -rL '<path' ."), &all),
    ] {
        let plugin = format!(
            "-- plugin/plugin.yaml --\nmetadata: {{name: any}}\nspec:\n  discover: {{find: {find}}}\n  generate: {{command: [run]}}\n"
        );
        let output = Checkout::new(&(plugin + &files), str::to_owned)?.exits(0, "import --from argocd --offline")?;
        let disabled = all.iter().filter(|name| output.contains(&format!("/{name}.drover.yaml (disabled)")));
        assert_eq!(disabled.copied().collect::<Vec<_>>(), expected, "{find}: {output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_parameter_in_a_list_is_refused_beside_a_published_charts_own_values_file() -> Result<()> {
    let helm = "valueFiles: [values.yaml], parameters: [{name: 'users[0].role', value: admin}]";
    let case = application("apps/web", "east", &format!("chart: web, targetRevision: 1.0.0, helm: {{{helm}}}"));
    let output = Checkout::new(&case, str::to_owned)?.exits(0, "import --from argocd --offline")?;
    ensure!(output.contains("values replace a list from a file"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_parameter_in_a_list_is_refused_only_if_a_values_file_has_that_list() -> Result<()> {
    let chart = "-- chart/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n-- chart/templates/map.yaml --\n\
        apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  logins: {{ join \" \" .Values.logins }}\n";
    for (file, inline, expected) in [
        ("replicas: 3", "", Some("new")),
        ("logins: [a, b]", "valuesObject: {logins: [c, d]}, ", Some("new d")),
        ("logins: [a, b]", "", None),
    ] {
        let helm = format!("valueFiles: [prod.yaml], {inline}parameters: [{{name: 'logins[0]', value: new}}]");
        let case = application("apps/web", "east", &format!("path: chart, helm: {{{helm}}}"));
        let checkout = Checkout::new(&format!("{case}{chart}-- chart/prod.yaml --\n{file}\n"), str::to_owned)?;
        let output = checkout.exits(0, "import --from argocd --offline")?;
        assert_eq!(output.contains("chart/prod.yaml has this one"), expected.is_none(), "{output}");
        if let Some(logins) = expected {
            assert_eq!(checkout.data("web", "east")?["web"]["logins"], logins);
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_remote_folder_is_refused_only_for_a_glob_that_differs() -> Result<()> {
    for (glob, is_disabled) in [("drafts/**", false), ("**/draft.yaml", true)] {
        let source = format!("path: east, directory: {{recurse: true, exclude: '{glob}'}}");
        let case = application("apps/web", "east", &source).replace("fleet.git", "settings.git");
        let output = Checkout::new(&case, str::to_owned)?.exits(0, "import --from argocd --offline")?;
        assert_eq!(output.contains("web.drover.yaml (disabled)"), is_disabled, "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_source_with_only_values_files_gets_no_bundle() -> Result<()> {
    let repository = "repoURL: 'https://git.example.com/acme/fleet.git'";
    let case = format!(
        "-- apps/web.yaml --\napiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: web}}\nspec:\n  \
         destination: {{name: east, namespace: shop}}\n  sources:\n  \
         - {{{repository}, path: chart, helm: {{valueFiles: [$own/settings/prod.yaml]}}}}\n  \
         - {{{repository}, path: settings, ref: own}}\n\
         -- chart/Chart.yaml --\n{{apiVersion: v2, name: web, version: 1.0.0}}\n-- settings/prod.yaml --\nreplicas: 3\n{}",
        config_map("chart/templates", "web", "a: b")
    );
    for (more, has_bundle) in [(String::new(), false), (config_map("settings", "extra", "a: b"), true)] {
        let checkout = Checkout::new(&format!("{case}{more}"), str::to_owned)?;
        let output = checkout.exits(0, "import --from argocd --offline")?;
        assert_eq!(
            checkout.new_files()?.contains_key("drover/bundles/web-settings.drover.yaml"),
            has_bundle,
            "{output}"
        );
        ensure!(!checkout.exits(0, "lint")?.contains("has no manifests"));
    }
    Ok(())
}
