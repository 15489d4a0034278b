//! Variables marked `late: true` give the objects of early binding from one rendering, or are refused.

use anyhow::{Context as _, Result, ensure};
use hub_render::worktree::{SourceRole, Worktree};
use hub_render::{LateScope, Renderer};
use proto_model::bind::STAMP_ANNOTATION;
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::links::declare;
use crate::repositories::{config_map, renderer, write};

const SITE: &str = "variables: {site: {late: true}}, render: {helm: {values: {site: '${site}'}}}";
const ALL: &str = "variables: {cluster: {late: true}, site: {late: true}, size: {late: true}, own: x}, \
    render: {helm: {values: {name: '${cluster.name}', site: '${site}', size: '${size|int}'}}}";
const WORKLOAD: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: web-{{ .Values.name | trunc 50 }}}
spec:
  replicas: {{ .Values.size }}
  template:
    metadata:
      annotations: {checksum/config: {{ include "app/templates/config.yaml" . | sha256sum }}}
    spec:
      containers: [{name: web, args: [--size={{ .Values.size }}, '${HOME} ${own}', '${{ .Values.name }}']}]
---
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {url: {{ printf "https://%s.example" .Values.name | b64enc }}}
"#;

struct Source(TempDir, Renderer);

impl Source {
    fn new(spec: &str, files: &[(&str, &str)]) -> Result<Self> {
        let source = Self(tempfile::tempdir()?, renderer()?);
        declare(source.0.path(), spec)?;
        files.iter().try_for_each(|(path, text)| source.write(path, text))?;
        Ok(source)
    }

    fn chart(spec: &str, template: &str) -> Result<Self> {
        Self::new(
            spec,
            &[("Chart.yaml", "apiVersion: v2\nname: app\nversion: 1.0.0"), ("templates/config.yaml", template)],
        )
    }

    /// Keeps the full check from hiding a gap in the samples.
    fn only_sampled(mut self) -> Self {
        self.1.late_scope = LateScope::Cluster("none".into());
        self
    }

    fn write(&self, path: &str, text: &str) -> Result<()> {
        write(&self.0.path().join("app"), path, text)
    }

    /// Cluster `cN` has the Nth site, and the size N.
    fn load(&self, sites: &[&str]) -> Result<Worktree> {
        let cluster = |(n, site)| {
            let spec = format!("{{variables: {{site: '{site}', size: {n}}}}}");
            format!("---\n{{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {{name: c{n}}}, spec: {spec}}}\n")
        };
        write(self.0.path(), "drover.yaml", &sites.iter().enumerate().map(cluster).collect::<String>())?;
        Ok(Worktree::load(self.0.path(), &SourceRole::default(), &self.1)?)
    }

    fn refuses(&self, sites: &[&str], message: &str) -> Result<()> {
        let tree = self.load(sites)?;
        ensure!(
            tree.goals().held.contains_key("main/app") && lint(&tree).contains(message),
            "no {message}: {}",
            lint(&tree)
        );
        Ok(())
    }
}

fn lint(tree: &Worktree) -> String {
    tree.lint().iter().map(|defect| format!("{defect}\n")).collect()
}

fn object(tree: &Worktree, cluster: &str, kind: &str) -> Result<Json> {
    let objects = tree.render("app", cluster).with_context(|| lint(tree))?;
    objects.into_iter().find(|object| object["kind"] == kind).context("no such object")
}

fn take_annotation(workload: &mut Json, key: &str) -> Json {
    workload["spec"]["template"]["metadata"]["annotations"][key].take()
}

pub(crate) fn equals_early_binding() -> Result<()> {
    let (source, sites) = (Source::chart(ALL, &config_map("web", "{{ .Values.site }}"))?, ["a: b", "007", "007"]);
    source.write("templates/web.yaml", WORKLOAD)?;
    source.write("values.schema.json", r#"{"properties": {"name": {"pattern": "^c[0-2]$"}}}"#)?;
    let late = source.load(&sites)?;
    source.refuses(&["a", "b", "c", "d"], "cluster c3: ")?;
    source.write("templates/config.yaml", &config_map("web", "new {{ .Values.site }}"))?;
    let changed = take_annotation(&mut object(&source.load(&sites[..1])?, "c0", "Deployment")?, "checksum/config");
    source.write("templates/config.yaml", &config_map("web", "{{ .Values.site }}"))?;
    declare(source.0.path(), &ALL.replace("late: true", ""))?;
    let (early, mut checksums) = (source.load(&sites)?, Vec::new());
    for cluster in ["c0", "c1", "c2"] {
        for kind in ["ConfigMap", "Secret"] {
            assert_eq!(object(&late, cluster, kind)?, object(&early, cluster, kind)?);
        }
        let (mut own, mut expected) = (object(&late, cluster, "Deployment")?, object(&early, cluster, "Deployment")?);
        checksums.push(take_annotation(&mut own, "checksum/config"));
        take_annotation(&mut expected, "checksum/config");
        assert_eq!(own, expected);
    }
    ensure!(checksums[0] != checksums[1] && checksums[1] == checksums[2] && changed != checksums[0], "{checksums:?}");
    let pairs = &late.goals().bundles["main/app"].pairs;
    ensure!(pairs.len() == 3 && pairs.iter().all(|(pair, _)| pair.variant == pairs[0].0.variant));
    let rules = |tree: &Worktree| {
        let variant = tree.goals().bundles["main/app"].pairs[0].0.variant;
        tree.rendered("main/app", &variant).map(|rendered| rendered.variant.settings.clone())
    };
    assert_eq!(rules(&late), rules(&early), "a released spoke can apply it");
    Ok(())
}

pub(crate) fn refuses_computed_values() -> Result<()> {
    let template = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\n  annotations:\n    id: {{ sha256sum .Values.site }}\n\
        data:\n  copy: {{ .Values.site }}\n  encoded: {{ b64enc .Values.site }}\n  cut: {{ trunc 3 .Values.site }}\n  \
        {{ .Values.site }}: key\n{{ if eq .Values.site `north` }}\n---\n{apiVersion: v1, kind: Secret, metadata: {name: extra}}{{ end }}";
    let found = lint(&Source::chart(SITE, template)?.load(&["north"])?);
    for field in [
        "web: /metadata/annotations/id",
        "web: /data/encoded",
        "web: /data/cut",
        "web: /data/north",
        "extra: /metadata/name",
    ] {
        ensure!(found.contains(&format!("{field} cannot be bound late for cluster c0")), "{field}: {found}");
    }
    ensure!(!found.contains("/data/copy") && found.contains("remove `late: true` from variable site"), "{found}");
    let unbound = config_map("web\n  annotations: {drover.dev/bind: disabled}", "{{ .Values.site }}");
    Source::chart(SITE, &unbound)?.refuses(&["a"], "/data/a cannot be bound late")?;
    Source::chart(SITE, &config_map("{{ .Values.site }}", "a"))?.refuses(&["a"], "`identity: true`")?;
    Source::chart(SITE, &config_map("web", "{{ semver .Values.site }}"))?
        .refuses(&["1.2.3"], "a placeholder does not render")
}

pub(crate) fn finds_one_cluster_among_many() -> Result<()> {
    let template = config_map("web", "{{ has .Values.site .Values.special }} {{ .Values.site | trunc 20 }}");
    let source = Source::chart(SITE, &(template + "  b: {{ .Values.site }}\n"))?.only_sampled();
    source.write("values.yaml", "special: [s-1501]")?;
    let sites: Vec<String> = (0..1_100).map(|n| format!("s-{}", 1_000 + 2 * n)).collect();
    let sites: Vec<&str> = sites.iter().map(String::as_str).collect();
    assert_eq!(object(&source.load(&sites)?, "c7", "ConfigMap")?["data"]["a"], "false s-1014");
    for (site, field) in [("s-1501", "a"), ("s-15000000000000000000000", "a"), ("123456", "b"), ("", "b")] {
        source.refuses(
            &[&sites[..20], &[site, "s-2000"]].concat(),
            &format!("/data/{field} cannot be bound late for cluster c20"),
        )?;
    }
    declare(source.0.path(), &SITE.replace("late: true", ""))?;
    source.refuses(&sites, "the limit is 1000; set `late: true`")
}

pub(crate) fn binds_generators() -> Result<()> {
    let kustomization = "resources: [web.yaml]\nconfigMapGenerator: [{name: web, literals: ['site=${site}']}]\n\
        secretGenerator: [{name: login, files: [long.txt]}]\n";
    let web = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, \
        spec: {template: {spec: {containers: [{name: web, envFrom: [{configMapRef: {name: web}}]}]}}}}";
    let files = [("kustomization.yaml", kustomization), ("web.yaml", web), ("long.txt", &"${site}".repeat(40))];
    let source = Source::new("variables: {site: {late: true}}", &files)?;
    let tree = source.load(&["abc", "123"])?;
    let (config, mut web) = (object(&tree, "c1", "ConfigMap")?, object(&tree, "c1", "Deployment")?);
    assert_eq!(config["data"]["site"], "123");
    assert_eq!(object(&tree, "c0", "Secret")?["data"]["long.txt"], "YWJj".repeat(40));
    assert_eq!(
        web.pointer("/spec/template/spec/containers/0/envFrom/0/configMapRef/name"),
        config.pointer("/metadata/name")
    );
    assert_ne!(
        take_annotation(&mut web, STAMP_ANNOTATION),
        take_annotation(&mut object(&tree, "c0", "Deployment")?, STAMP_ANNOTATION)
    );
    source.write("kustomization.yaml", &format!("{kustomization}generatorOptions: {{immutable: true}}\n"))?;
    source.refuses(&["abc"], "/metadata/name cannot be bound late")?;
    declare(source.0.path(), "variables: {site: {}}")?;
    let found = lint(&source.load(&"abcdefghijklmnopqrst".matches(char::is_alphabetic).collect::<Vec<_>>())?);
    ensure!(
        found.contains("needs 20 renderings") && found.contains("set `late: true` in spec.variables.site"),
        "{found}"
    );
    Ok(())
}

pub(crate) fn binds_hooks_and_leaves_booleans_early() -> Result<()> {
    let job = "apiVersion: batch/v1\nkind: Job\nmetadata: {generateName: run-, annotations: {helm.sh/hook: pre-install}}\n\
        spec: {template: {spec: {hostname: '{{ if .Values.site }}{{ .Values.name }}{{ end }}'}}}\n---\n\
        {apiVersion: v1, kind: Pod, metadata: {name: 't{{ randAlpha 5 }}', annotations: {helm.sh/hook: test}}}";
    let tree = Source::chart(&ALL.replace("${site}", "${site|bool}"), job)?.load(&["true", "false"])?;
    for (cluster, expected) in [("c0", "c0"), ("c1", "")] {
        assert_eq!(object(&tree, cluster, "Job")?["spec"]["template"]["spec"]["hostname"], expected);
    }
    ensure!(lint(&tree).contains("variable site is bound early despite"), "{}", lint(&tree));
    Ok(())
}

pub(crate) fn samples_file_names_and_lengths() -> Result<()> {
    let sites = |odd| ["q", "qa", "qb", "qc", "qd", "qqqqqqqqqqqq", odd, "zx", "zy", "zz", "zzz"];
    let refusal = "/data/a cannot be bound late for cluster c6";
    let source = Source::chart(SITE, &config_map("web", "{{ eq (len .Values.site) 5 }}"))?.only_sampled();
    source.refuses(&sites("rrrrr"), refusal)?;
    source
        .write("templates/config.yaml", &config_map("web", "{{ .Files.Get (printf `sites/%s.txt` .Values.site) }}"))?;
    source.write("sites/rome.txt", "special")?;
    source.refuses(&sites("rome"), refusal)?;

    let inner = config_map("inner", "{{ .Files.Get (printf `rack%s.md` .Values.site) }}");
    let inner = Source::chart(SITE, &inner)?;
    inner.write("rackrome.md", "special")?;
    let spec = SITE.replace("{site: '${site}'}", "{app: {site: '${site}'}}");
    let outer =
        Source::new(&spec, &[("Chart.yaml", "apiVersion: v2\nname: outer\nversion: 1.0.0"), ("charts/app.tgz", "")])?;
    let mut tar = std::process::Command::new("tar");
    tar.arg("-C").arg(inner.0.path()).arg("-czf").arg(outer.0.path().join("app/charts/app.tgz")).arg("app");
    ensure!(tar.status()?.success());
    outer.only_sampled().refuses(&sites("rome"), refusal)
}

/// A Deployment that reads the Secret `login`, with a checksum over all values.
fn with_checksum(filter: &str) -> String {
    "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  template:\n    metadata:\n      \
     annotations:\n        checksum/v: {{ toYaml .Values | sha256sum | FILTER }}\n    \
     spec: {containers: [{name: web, envFrom: [{secretRef: {name: login}}]}]}\n"
        .replace("FILTER", filter)
}

pub(crate) fn follows_checksums_over_values() -> Result<()> {
    for (filter, digits) in [("trunc 63", 63), ("trunc 8 | quote", 8)] {
        let source = Source::chart(SITE, &with_checksum(filter))?;
        source.refuses(&["north", "south"], "would show variable site in plain text")?;
        source.write("templates/public.yaml", &config_map("public", "{{ .Values.site }}"))?;
        let tree = source.load(&["north", "south"])?;
        for (cluster, end) in [("c0", " site=north"), ("c1", " site=south")] {
            let checksum = take_annotation(&mut object(&tree, cluster, "Deployment")?, "checksum/v");
            assert_eq!(checksum.as_str().and_then(|text| text.get(digits..)), Some(end));
        }
    }
    Ok(())
}

pub(crate) fn keeps_secrets_out_of_checksums() -> Result<()> {
    let source = Source::chart(SITE, &with_checksum("quote"))?;
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\ndata:\n  a: {{ b64enc .Values.site }}\n";
    source.write("templates/secret.yaml", secret)?;
    let tree = source.load(&["north", "south"])?;
    let (mut north, mut south) = (object(&tree, "c0", "Deployment")?, object(&tree, "c1", "Deployment")?);
    ensure!(!north.to_string().contains("north") && !lint(&tree).contains("show variable"), "{north} {}", lint(&tree));
    assert_ne!(take_annotation(&mut north, STAMP_ANNOTATION), take_annotation(&mut south, STAMP_ANNOTATION));

    // Without a stamp, only the checksum can restart the pods.
    for (setting, name) in [("false", "login"), ("true", "unread")] {
        declare(source.0.path(), &format!("restartOnChange: {setting}, {SITE}"))?;
        source.write("templates/secret.yaml", &secret.replace("login", name))?;
        source.refuses(&["north", "south"], "would show variable site in plain text")?;
    }
    Ok(())
}

pub(crate) fn explains_refusals_without_values() -> Result<()> {
    for (reference, filter, site, cause) in [
        ("${site}", "print", "north #1", "add `| quote`"),
        ("${site|int}", "quote", "2000000", "add `| int64`"),
        ("${site}", "lower", "North", "changes this one"),
        ("${site}", "quote", "north${site}", "contains a variable reference"),
        ("${site}", "sha256sum", "north", "hashes"),
    ] {
        let template = format!("{}  b: {{{{ .Values.site | {filter} }}}}\n", config_map("web", "a"));
        let found = lint(&Source::chart(&SITE.replace("${site}", reference), &template)?.load(&[site])?);
        ensure!(found.contains(cause) && !found.contains(site), "{cause}: {found}");
    }
    Ok(())
}

pub(crate) fn binds_the_output_of_early_values_again() -> Result<()> {
    let source = Source::chart(&SITE.replace("late: true", ""), &config_map("web", "{{ .Values.site }}"))?;
    assert_eq!(object(&source.load(&["m${site}"])?, "c0", "ConfigMap")?["data"]["a"], "mm${site}");
    Ok(())
}

/// Each field singles out a store in a way that no sample foresees.
pub(crate) fn checks_every_store() -> Result<()> {
    let conditions = [
        ("c6", "regexMatch .Values.pilot .Values.site"),
        ("c3", "has (trimPrefix `store-` .Values.site) .Values.pilots"),
        ("c4", "hasKey .Values.byName (replace `-` `_` .Values.site)"),
        ("c5", "hasKey .Values.byName (printf `x%sx` .Values.site)"),
        ("c7", "eq (mod (trimPrefix `store-` .Values.site | atoi) 13) 8"),
    ];
    let fields =
        conditions.map(|(cluster, condition)| format!("  {cluster}: {{{{ ternary `new` `old` ({condition}) }}}}\n"));
    let source = Source::chart(SITE, &(config_map("web", "a") + &fields.concat()))?;
    source.write("values.yaml", "{pilot: '^store-0[7]$', pilots: ['04'], byName: {store_05: a, xstore-06x: a}}")?;
    let sites = Vec::from_iter((1..=12).map(|number| format!("store-{number:02}")));
    let found = lint(&source.load(&Vec::from_iter(sites.iter().map(String::as_str)))?);
    for (cluster, _) in conditions {
        ensure!(found.contains(&format!("/data/{cluster} cannot be bound late for cluster {cluster}:")), "{found}");
    }
    assert_eq!(found.matches("cannot be bound late").count(), conditions.len());
    Ok(())
}

pub(crate) fn checks_every_value_of_a_large_bundle() -> Result<()> {
    let mut source = Source::chart(SITE, &config_map("web", "{{ regexMatch .Values.pilot .Values.site }}"))?;
    source.write("values.yaml", "pilot: '^s-1[5]7$'")?;
    let sites = Vec::from_iter((100..=200).map(|number| format!("s-{number}")));
    let sites = Vec::from_iter(sites.iter().map(String::as_str));
    source.refuses(&sites, "cannot be bound late for cluster c57")?;
    source.1.late_scope = LateScope::Cluster("c57".into());
    source.refuses(&sites, "cannot be bound late for cluster c57")
}
