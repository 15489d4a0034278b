//! Tests that `lint` names a declaration without effect, and the real cause of a refusal.

use anyhow::{Result, ensure};

use crate::repositories::config_map;
use crate::sample::{Sample, has};

fn plain(spec: &str) -> Result<Sample> {
    let sample = Sample::new(spec)?;
    sample.declare("Cluster", "one", "region: eu, country: de", "")?;
    sample.write("app/a.yaml", &config_map("app", "a"))?;
    Ok(sample)
}

pub(crate) fn notes_gates_without_effect() -> Result<()> {
    let sample = plain("overrides: [selector: {matchLabels: {contry: de}}]")?;
    let policy = |waves: &str| sample.declare("RolloutPolicy", "careful", "", &format!("waves: [{waves}]"));
    policy("{approval: required}")?;
    sample.check(&[
        "note no bundle uses RolloutPolicy careful",
        "note \"contry\" of this selector; did you mean \"country\"?",
    ])?;
    sample.bundle("app", "rollout: careful")?;
    sample.check(&[])?;
    policy("{groupBy: regoin}")?;
    sample.check(&["note \"regoin\" of this groupBy; did you mean \"region\"?"])?;
    policy("{name: all}, {approval: required}")?;
    sample.check(&["note its approval gates no cluster: earlier waves take all"])?;
    sample.declare("Cluster", "two", "", "variabels: {}")?;
    sample.check(&["defect did you mean \"variables\""])
}

pub(crate) fn refusals_name_their_cause() -> Result<()> {
    for (spec, cause) in [
        ("overrides: [{selector: }]", "selector has no value; write {matchLabels: {KEY: VALUE}}, or {} to select all"),
        ("overrides: [selector: env=prod]", "expected a map such as {matchLabels: …}, but found \"env=prod\""),
        ("dependsOn: [db]", "expected a map such as {bundle: …}, but found \"db\""),
        ("dependsOn: [bundle: api]", "unknown bundle \"api\"; none is defined"),
    ] {
        plain(spec)?.check(&[&format!("defect {cause}")])?;
    }
    let sample = plain("")?;
    sample.declare("RolloutPolicy", "default", "", "wavs: []")?;
    sample.check(&["defect default.drover.yaml:4: unknown field \"wavs\""; 2])?;
    sample.write("default.drover.yaml", "{apiVersion: drover.dev/v1, kind: Cluster, metadata: {name: two}}")?;
    sample.check(&["defect does not know; write drover.dev/v1alpha1"])
}

pub(crate) fn notes_slips_in_objects() -> Result<()> {
    let sample = plain("variables: {replicas: 2}")?;
    sample
        .write("app/a.yaml", &config_map("app", "${replicas} ${replicas | int}").replace("ConfigMap", "CONFIGMAP"))?;
    sample.check(&["note has spaces, so it is not replaced; write ${replicas|int}", "note write `kind: ConfigMap`"])
}

pub(crate) fn explains_charts() -> Result<()> {
    let sample = Sample::new("")?;
    sample.chart("app/chart", "1.0.0", "", "{{ .Release.IsUpgrade }}")?;
    sample.check(&["defect set render.helm.chart to ./chart"])?;
    sample.bundle("app", "render: {helm: {chart: ./chart}}")?;
    sample.check(&["note app/chart/templates/a.yaml:6: the chart reads .Release.IsUpgrade"])?;
    sample.write("app/chart/templates/a.yaml", &(config_map("app", "info") + "{{- \"\" -}}\n# note"))?;
    sample.check(&[&has("app", "info")])
}

pub(crate) fn drops_the_revision_of_an_exported_deployment() -> Result<()> {
    let sample = Sample::new("")?;
    let metadata = "{name: web, annotations: {deployment.kubernetes.io/revision: '7'}}";
    sample.write("app/a.yaml", &format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {metadata}}}"))?;
    ensure!(sample.as_on_hub()?.render("app", "one")?[0]["metadata"].get("annotations").is_none());
    Ok(())
}

pub(crate) fn notes_label_values_that_no_cluster_has() -> Result<()> {
    let sample = plain("")?;
    sample.declare("Cluster", "one", "env: prod", "")?;
    let note = "note has the value \"production\" for the label \"env\" of this selector; did you mean \"prod\"?";
    let selector = "selector: {matchExpressions: [{key: env, operator: NotIn, values: [production]}]}";
    sample.declare("Bundle", "app", "", &format!("path: app, targets: [{selector}]"))?;
    sample.check(&[note])?;
    sample.bundle("app", "overrides: [selector: {matchLabels: {env: production}}]")?;
    sample.check(&[note])?;
    sample.bundle("app", "")?;
    for (kind, spec) in [
        ("VariableSet", selector.to_owned()),
        ("RolloutPolicy", format!("waves: [{selector}]")),
        ("Freeze", format!("{selector}, reason: sale, until: 2999-01-01T00:00:00Z")),
    ] {
        sample.declare(kind, "default", "", &spec)?;
        sample.check(&[note])?;
    }
    sample.declare("Cluster", "one", "env: prod", "mayEnroll: [{names: [a], allowedLabels: {env: [pro*]}}]")?;
    sample.check(&[])
}

pub(crate) fn notes_kinds_that_match_nothing() -> Result<()> {
    let sample = plain("")?;
    let definition =
        "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: gears.a.io}}";
    sample.write(
        "app/b.yaml",
        &format!("{definition}\n---\n{{apiVersion: a.io/v1, kind: Widget, metadata: {{name: w}}}}"),
    )?;
    let protect = |kinds: &str| {
        sample.declare(
            "RolloutPolicy",
            "default",
            "",
            &format!("waves: [name: all], guard: {{protectedKinds: [{kinds}]}}"),
        )
    };
    protect("secrets, sts, Deployment.v1.apps, widgets.a.io, Gear.a.io, clusters.postgresql.cnpg.io")?;
    sample.check(&[])?;
    protect("Secert, apps/Deployment, wg")?;
    sample.check(&[
        "note \"Secert\" in protectedKinds protects nothing: it names no built-in kind, and none that this source deploys; did you mean \"Secret\"?",
        "note did you mean \"Deployment.apps\"?",
        "note \"wg\" in protectedKinds protects nothing",
    ])?;
    let octopus = "{apiVersion: sea.io/v1, kind: Octopus, metadata: {name: o}}";
    let definition =
        "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: octopi.sea.io}}";
    sample.write("app/d.yaml", &format!("{definition}\n---\n{octopus}"))?;
    protect("octopi.sea.io, widgets.a")?;
    sample.check(&["note did you mean \"Octopus.sea.io\"?"])?;
    protect("")?;
    let patch = |kind: &str| format!("patches: [{{target: {{kind: {kind}}}, patch: '- {{op: remove, path: /data}}'}}]");
    for (spec, note) in [
        ("ignore: [{target: {kind: widgets}, fields: [/spec]}]".to_owned(), ""),
        ("ignore: [{target: {kind: Widgte}, fields: [/spec]}]".into(), "note did you mean \"Widget\"?"),
        ("ignore: [{target: {group: app, kind: deploy}, fields: [/spec]}]".into(), "note write `group: \"apps\"`"),
        ("report: [{name: a, target: {kind: cm}, value: object.data.a}]".into(), ""),
        ("health: {checks: [{apiVersion: a.io/v1, kind: widgets, healthy: 'true'}]}".into(), ""),
        ("health: {checks: [{apiVersion: b.io/v1, kind: widgets, healthy: 'true'}]}".into(), "note matches no object"),
        (patch("cm"), "note Kustomize finds no object of kind \"cm\"; write `kind: ConfigMap`"),
        (patch("Config.*"), ""),
    ] {
        sample.bundle("app", &spec)?;
        sample.check(&[note])?;
    }
    sample.write("app/c.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: s}}")?;
    sample.bundle("app", "report: [{name: a, target: {kind: secrets}, value: object.data.a}]")?;
    sample.check(&["note the target of field a matches no object"])?;
    sample.bundle("app", "")?;
    let may = "may: {namespacedKinds: [widgets, gears.a.io, Deployment.apps]}";
    sample.declare("Source", "team", "", &format!("url: 'https://git.example.com/team.git', {may}"))?;
    sample.check(&["note \"widgets\" in namespacedKinds permits nothing"])
}

pub(crate) fn notes_kinds_that_no_cluster_serves() -> Result<()> {
    let sample = plain("")?;
    for (api_version, kind, note) in [
        (
            "apps/v1",
            "Deploymnet",
            "app/a.yaml:2: Deploymnet web: Kubernetes has no such kind in apps/v1; write `kind: Deployment`",
        ),
        ("v1", "Deployment", "write `apiVersion: apps/v1`"),
        ("extensions/v1beta1", "Ingress", "since 1.22; convert the object to networking.k8s.io/v1"),
        ("policy/v1beta1", "PodSecurityPolicy", "since 1.25; remove the object"),
    ] {
        sample.write("app/a.yaml", &format!("apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: web}}"))?;
        sample.check(&[&format!("note {note}")])?;
    }
    sample.write("app/a.yaml", "")?;
    sample.chart("app", "1.0.0", "", "a")?;
    sample.write("app/templates/b.yaml", "{apiVersion: batch/v1beta1, kind: CronJob, metadata: {name: old}}")?;
    sample.check(&["note since 1.25; update the chart, or set render.kubeVersion"])?;
    sample.bundle("app", "render: {kubeVersion: '1.24'}")?;
    sample.check(&[])
}

pub(crate) fn a_protected_kind_is_not_recreated() -> Result<()> {
    let sample = plain("")?;
    let metadata = "metadata: {name: db, annotations: {drover.dev/replace: recreate}}";
    sample.write("app/a.yaml", &format!("{{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, {metadata}}}"))?;
    sample.check(&["note its kind is protected and is never recreated"])
}

pub(crate) fn notes_manifests_that_nothing_reads() -> Result<()> {
    let sample = Sample::new("exclude: [spare/**]")?;
    sample.write("app/kustomization.yaml", "resources: [a.yaml]")?;
    for path in ["app/a.yaml", "app/spare/a.yaml", "docs/a.yaml", ".github/a.yaml", "each/a/a.yaml", "each/off/a.yaml"]
    {
        sample.write(path, &config_map(&path.replace(['/', '.'], "x"), "a"))?;
    }
    sample.declare(
        "Bundle",
        "each",
        "",
        "folders: {include: [each/*], exclude: [each/off]}, targets: [selector: {}]",
    )?;
    sample
        .write("flux/sync.yaml", "apiVersion: source.toolkit.fluxcd.io/v1\nkind: GitRepository\nmetadata: {name: a}")?;
    sample.check(&[])?;
    for path in ["new/deep/a.yaml", "new/b.yaml", "app/extra/a.yaml", "stray.yaml"] {
        sample.write(path, &config_map("a", "a"))?;
    }
    sample.check(&[
        "note new: no bundle reads the manifests of folder new, such as new/b.yaml; declare a Bundle",
        "note of folder app/extra, such as app/extra/a.yaml; add it to the bundle's",
        "note stray.yaml: looks like a manifest but is not deployed; declare a Bundle",
    ])
}

pub(crate) fn notes_a_name_with_the_revision() -> Result<()> {
    let sample = Sample::new("")?;
    sample.chart("app", "1.0.0", "", "{{ .Release.Revision }}")?;
    sample.write(
        "app/templates/_names.tpl",
        "{{ define \"job\" }}{{ printf \"migrate-%d\" $.Release.Revision }}{{ end }}",
    )?;
    let job = |metadata: &str| {
        sample
            .write("app/templates/job.yaml", &format!("apiVersion: batch/v1\nkind: Job\nmetadata:\n  name: {metadata}"))
    };
    for name in ["migrate-{{ .Release.Revision }}", "{{ include \"job\" . }}"] {
        job(name)?;
        sample.check(&["note app/templates/job.yaml: Job migrate-1: its name depends on .Release.Revision"])?;
    }
    for metadata in ["migrate-1", "{{ include \"job\" . }}\n  annotations: {helm.sh/hook: pre-upgrade}"] {
        job(metadata)?;
        sample.check(&[])?;
    }
    Ok(())
}

pub(crate) fn overrides_add_api_versions() -> Result<()> {
    let overrides = "overrides: [{selector: {matchLabels: {os: shift}}, apiVersions: [security.openshift.io/v1]}]";
    let sample = Sample::new(overrides)?;
    sample.declare("Cluster", "two", "os: shift", "")?;
    let value = r#"{{ .Capabilities.APIVersions.Has "security.openshift.io/v1" }}"#;
    let note = "note the chart checks for APIs that it does not find";
    sample.chart("app/charts/web", "1.0.0", "", value)?;
    sample.write("app/kustomization.yaml", "helmCharts: [{name: web}]")?;
    sample.check(&[note, &has("web", "false"), "render app two", &has("web", "true")])?;
    sample.bundle("app", &format!("{overrides}, render: {{helm: {{chart: charts/web}}}}"))?;
    sample.check(&[note, &has("web", "false"), "render app two", &has("web", "true")])?;
    sample.bundle("app", "overrides: [{selector: {}, apiVersions: ['a, b']}]")?;
    sample.check(&["defect invalid API version"])
}

pub(crate) fn finds_a_submodule_that_is_not_checked_out() -> Result<()> {
    let sample = Sample::new("render: {kustomize: {path: ../vendor/base}}")?;
    sample.write(".git/HEAD", "")?;
    sample.write(".gitmodules", "[submodule \"vendor\"]\n\tpath = vendor\n")?;
    std::fs::create_dir(sample.path().join("vendor"))?;
    sample.check(&["defect vendor/base is in a Git submodule"])
}
