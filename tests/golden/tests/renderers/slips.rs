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
    let sample = plain("overrides: [selector: {matchLabels: {zone: de}}]")?;
    let policy = |waves: &str| sample.declare("RolloutPolicy", "careful", "", &format!("waves: [{waves}]"));
    policy("{approval: required}")?;
    sample.check(&[
        "note no bundle uses RolloutPolicy careful",
        "note \"zone\" of this selector; correct it, unless a join token sets it",
    ])?;
    sample.bundle("app", "rollout: careful")?;
    sample.check(&[])?;
    policy("{groupBy: regoin}")?;
    sample.check(&["defect \"regoin\" of this groupBy; write \"region\""])?;
    policy("{name: all}, {approval: required}")?;
    sample.check(&["defect wave 2 gates no cluster, because wave 1 takes all that are left"; 2])?;
    policy("{take: 1}, {approval: required}")?;
    sample.check(&["note its approval gates no cluster: earlier waves take all"])?;
    sample.declare("Cluster", "two", "", "variabels: {}")?;
    sample.check(&["defect did you mean \"variables\""])
}

pub(crate) fn refuses_gates_that_a_slip_removes() -> Result<()> {
    let window = "[{schedule: '0 2 * * *', duration: 0h}]";
    let not_in = "selector: {matchExpressions: [{key: contry, operator: NotIn, values: [de]}]}";
    for (kind, name, spec, defect) in [
        (
            "RolloutPolicy",
            "defualt",
            "waves: [approval: required]".to_owned(),
            "RolloutPolicy defualt, which seems meant",
        ),
        ("Cluster", "two", format!("maintenance: {window}"), "duration must be longer than 0"),
        ("RolloutPolicy", "night", format!("waves: [windows: {window}]"), "duration must be longer than 0"),
        (
            "Source",
            "team",
            format!("url: 'https://example.com/a.git', may: {{namespaces: [a], clusters: {{{not_in}}}}}"),
            "write \"country\"",
        ),
    ] {
        let sample = plain("")?;
        sample.declare(kind, name, "", &spec)?;
        sample.check(&[&format!("defect {defect}")])?;
    }
    let sample = plain("variables: {replicas: 1}")?;
    sample.declare("Cluster", "one", "", "variables: {replicsa: 3}")?;
    sample.check(&["defect no bundle has \"replicsa\" in spec.variables; write \"replicas\""])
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
    sample.write("app/a.yaml", &config_map("app", "${replicas} ${replicas | int}"))?;
    sample.check(&["defect ${replicas} has spaces, so it is not replaced"])?;
    sample.write("app/a.yaml", &config_map("app", "${replicas}").replace("ConfigMap", "CONFIGMAP"))?;
    sample.check(&["defect write `kind: ConfigMap`"])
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
    let note = "defect has the value \"production\" for the label \"env\" of this selector; write \"prod\"";
    let selector = "selector: {matchExpressions: [{key: env, operator: NotIn, values: [production]}]}";
    sample.declare("Bundle", "app", "", &format!("path: app, targets: [{selector}]"))?;
    sample.check(&[note])?;
    sample.bundle("app", "overrides: [selector: {matchLabels: {env: production}}]")?;
    sample.check(&[note])?;
    sample.bundle("app", "overrides: [selector: {matchLabels: {env: lab}}]")?;
    sample.check(&["note no declared cluster has the value \"lab\""])?;
    sample.bundle("app", "variables: {size: s}")?;
    sample.write("app/a.yaml", &config_map("app", "${size}"))?;
    for (kind, spec) in [
        ("VariableSet", format!("{selector}, variables: {{size: l}}")),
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
    protect("Secert, apps/Deployment, widgets.a.oi")?;
    sample.check(&[
        "defect \"Secert\" in protectedKinds protects nothing; write \"Secret\"",
        "defect write \"Deployment.apps\"",
        "defect write \"Widget.a.io\"",
    ])?;
    protect("wg")?;
    sample.check(&["note \"wg\" in protectedKinds protects nothing"])?;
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
        ("ignore: [{target: {kind: Widgte}, fields: [/spec]}]".into(), "defect write `kind: Widget`"),
        ("ignore: [{target: {group: app, kind: deploy}, fields: [/spec]}]".into(), "note write `group: \"apps\"`"),
        ("report: [{name: a, target: {kind: cm}, value: object.data.a}]".into(), ""),
        ("health: {checks: [{apiVersion: a.io/v1, kind: widgets, healthy: 'true'}]}".into(), ""),
        ("health: {checks: [{apiVersion: b.io/v1, kind: widgets, healthy: 'true'}]}".into(), "note matches no object"),
        (patch("cm"), "defect Kustomize finds no object of kind \"cm\"; write `kind: ConfigMap`"),
        (patch("Config.*"), ""),
    ] {
        sample.bundle("app", &spec)?;
        sample.check(&[note])?;
    }
    sample.write("app/c.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: s}}")?;
    sample.bundle("app", "report: [{name: a, target: {kind: secrets}, value: object.data.a}]")?;
    sample.check(&["note the target of field a matches no object"])?;
    sample.bundle("app", "")?;
    let may = "may: {namespaces: [team], namespacedKinds: [widgets, gears.a.io, Deployment.apps]}";
    sample.declare("Source", "team", "", &format!("url: 'https://git.example.com/team.git', {may}"))?;
    sample.check(&["note \"widgets\" in namespacedKinds permits nothing"])
}

pub(crate) fn notes_kinds_that_no_cluster_serves() -> Result<()> {
    let sample = plain("")?;
    for (api_version, kind, note) in [
        (
            "apps/v1",
            "Deploymnet",
            "defect app/a.yaml:2: Deploymnet web: Kubernetes has no such kind in apps/v1; write `kind: Deployment`",
        ),
        ("v1", "Deployment", "defect write `apiVersion: apps/v1`"),
        ("apps/v2", "Deployment", "note write `apiVersion: apps/v1`"),
        ("extensions/v1beta1", "Ingress", "note since 1.22; convert the object to networking.k8s.io/v1"),
        ("policy/v1beta1", "PodSecurityPolicy", "note since 1.25; remove the object"),
    ] {
        sample.write("app/a.yaml", &format!("apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: web}}"))?;
        sample.check(&[note])?;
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

pub(crate) fn long_path_names_its_limit() -> Result<()> {
    let sample = plain("")?;
    sample.write(&format!("app/{}a.yaml", format!("{}/", "d".repeat(180)).repeat(6)), &config_map("deep", "a"))?;
    sample.check(&["defect the path is longer than 1,024 bytes"])
}

pub(crate) fn an_empty_name_is_missing() -> Result<()> {
    let sample = plain("")?;
    sample.write("two.drover.yaml", "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata:\n  name:\n")?;
    sample.check(&["defect the value is missing; expected a string"])
}

pub(crate) fn suggests_no_label_for_its_prefix_alone() -> Result<()> {
    let sample = plain("overrides: [selector: {matchLabels: {cluster-group: a}}]")?;
    sample.declare("Cluster", "one", "cluster-profile: a", "")?;
    sample.check(&["note \"cluster-group\" of this selector; correct it, unless a join token sets it"])?;
    sample.bundle("app", "overrides: [selector: {matchLabels: {cluster-porfiel: a}}]")?;
    sample.check(&["note did you mean \"cluster-profile\"?"])
}

pub(crate) fn names_slips_of_pasted_text() -> Result<()> {
    let sample = plain("variables: {size: s}")?;
    sample.write("app/a.yaml", &config_map("app", "${size}"))?;
    sample.declare("Cluster", "one", "", "variables: {size: “large”}")?;
    sample.check(&["note the typographic quotes around size are part of its value"])?;
    let sample = plain("")?;
    sample
        .write("app/a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: app}\ndata:\n  a: b\nmode: fast\n")?;
    sample.check(&["note app/a.yaml:6: ConfigMap app: a ConfigMap has no field \"mode\""])?;
    sample.write("app/a.yaml", &config_map("app", "a").replace("ConfigMap", "ＣｏｎｆｉｇＭａｐ"))?;
    sample.check(&["defect the kind has characters that are not ASCII"])
}
