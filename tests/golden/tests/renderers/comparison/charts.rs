//! Generates charts with dependencies, ignore files and values files. Each chart prints all that it can see.

use flate2::Compression;
use flate2::write::GzEncoder;
use hub_desired::desired::lock::{Lock, Locked, Origin, vendored_chart_path};
use proto_model::Digest;
use serde_json::{Value as Json, json};

use super::{Files, Source, Subject};
use crate::dice::Dice;

const TEMPLATE: &str = r#"apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Template.BasePath | replace "/" "-" }}
data:
  version: {{ .Chart.Version | quote }}
  values: {{ toJson .Values | quote }}
  files: "{{ range $path, $_ := .Files }}{{ if not (hasSuffix ".lock" $path) }}{{ $path }} {{ end }}{{ end }}"
  script: {{ .Files.Get "scripts/init.sh" | quote }}
"#;
const VERSIONS: [&str; 7] = ["1.0.0", "1.0.0", "1.0.1", "1.2", "v1.3.0", "2.0.0-rc.1", "0.1.0+build"];
const RANGES: [&str; 12] = [
    "1.0.0",
    "^1.0.0",
    "~1.0",
    "1.x",
    "*",
    ">=0.0.0-0",
    ">=1.0.1, <2",
    "0.1.x || 1.2",
    "1.0 - 1.2",
    "!=1.0.1",
    "^0.1",
    ">1.0",
];
const RULES: [&str; 14] = [
    "scripts/",
    "*.sh",
    "/scripts",
    "scripts/*.sh",
    "*.md",
    "/*.tgz",
    "docs",
    "# scripts/",
    "*.{md,sh}",
    "[!x]nit.sh",
    "[^x]nit.sh",
    " init.s? ",
    ".helmignore",
    "charts/*/docs/",
];
const VALUES: [&str; 14] = [
    "banner: ${word}",
    "banner: plain",
    "banner: a-${word}-${other}",
    "debug: ${flag}",
    "replicas: ${count|int}",
    "replicas: 5",
    "nested: {a: 1}",
    "nested: {b: [yes, 0644, 1e3, 12345678901]}",
    "nested: null",
    "0.99: \"x\"# note",
    "global:\n  zone: ${word}",
    "tags: {extra: false}",
    "enabled: ${flag}",
    "enabled: true",
];

/// An archive of these files.
pub(crate) fn pack(files: &Files) -> Vec<u8> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        assert!(archive.append_data(&mut header, format!("packed/{path}"), &bytes[..]).is_ok());
    }
    archive.into_inner().and_then(GzEncoder::finish).unwrap_or_default()
}

struct Generator<'a> {
    dice: &'a mut Dice,
    source: Source,
    /// The keys under which the top-level chart's dependencies get values.
    keys: Vec<String>,
}

#[derive(Clone, Copy)]
struct Chart<'a> {
    name: &'a str,
    version: &'a str,
    folder: &'a str,
    depth: usize,
    /// Whether it ends up in an archive, where nothing is built.
    is_packed: bool,
}

pub(super) fn generate(dice: &mut Dice) -> Source {
    let is_packed = dice.one_in(6);
    let mut generator = Generator { dice, source: Source::new(Subject::Chart), keys: Vec::new() };
    generator.chart(Chart { name: "app", version: "1.0.0", folder: "app/chart", depth: 0, is_packed });
    generator.source.spec["render"]["helm"]["chart"] = "chart".into();
    if is_packed {
        generator.publish();
    }
    generator.source.spec["render"]["helm"]["valuesFiles"] = generator.values_files("own");
    let files = generator.values_files("override");
    generator.source.spec["overrides"] = json!([{"selector": {}, "valuesFiles": files}]);
    generator.source
}

impl Generator<'_> {
    fn chart(&mut self, chart: Chart<'_>) {
        let Chart { name, version, folder, depth, is_packed } = chart;
        let count = self.dice.pick([&[0, 1, 1, 2][..], &[0, 0, 0, 1], &[0]][depth]);
        let dependencies: Vec<Json> =
            (0..count).flat_map(|index| self.dependency(chart, &format!("{name}{index}"))).collect();
        let is_old = self.dice.one_in(6);
        let mut metadata =
            format!("apiVersion: {}\nname: {name}\nversion: {version}\n", if is_old { "v1" } else { "v2" });
        if self.dice.one_in(15) {
            metadata += "description: a\ndescription: b\n";
        }
        let list = format!("dependencies: {}\n", json!(dependencies));
        let mut add = |path: &str, text: &str| self.source.add(&format!("{folder}/{path}"), text);
        if is_old {
            add("requirements.yaml", &list)
        } else {
            metadata += &list
        }
        add("Chart.yaml", &metadata);
        add("values.yaml", "{enabled: true, debug: true, replicas: 1, banner: default, nested: {c: 1}}\n");
        let extra = if self.dice.one_in(12) { "  kubernetes: {{ .Capabilities.KubeVersion.Version }}\n" } else { "" };
        add("templates/all.yaml", &format!("{TEMPLATE}{extra}"));
        add("scripts/init.sh", &format!("echo {}", self.dice.below(1_000)));
        add("docs/README.md", "");
        let mut rules: Vec<&str> = (0..self.dice.below(3)).map(|_| self.dice.pick(&RULES)).collect();
        if depth == 0 && dependencies.iter().any(|entry| entry["repository"] != "") && self.dice.one_in(25) {
            rules.push("*.tgz");
        }
        if folder == name && self.dice.one_in(40) {
            rules.push("**/docs");
        }
        add(".helmignore", &rules.join(self.dice.pick(&["\n", "\r\n"])));
        if self.dice.one_in(20) {
            add("charts/_old/Chart.yaml", "{apiVersion: v2, name: old, version: 1.0.0, dependencies: [name: gone]}");
        }
        if count == 0 && depth < 2 && self.dice.one_in(5) {
            self.archive(chart, "undeclared", "1.0.0");
        }
        if count > 0 && !is_packed {
            self.source.builds.push(folder.into());
        }
    }

    /// Adds a subchart, and returns its entries for the parent's dependencies.
    fn dependency(&mut self, parent: Chart<'_>, name: &str) -> Vec<Json> {
        let version = self.dice.pick(&VERSIONS);
        let chart = Chart { name, version, depth: parent.depth + 1, ..parent };
        let mut repository = String::new();
        if self.dice.one_in(3) {
            self.chart(Chart { folder: &format!("{}/charts/{name}", parent.folder), ..chart });
        } else if parent.is_packed {
            self.archive(parent, name, version);
        } else {
            self.chart(Chart { folder: name, ..chart });
            repository = format!("file://{}{name}", "../".repeat(parent.folder.split('/').count()));
            if parent.depth == 0 && self.dice.one_in(5) {
                let outdated = self.dice.pick(&[version, "0.9.0"]);
                self.archive(parent, name, outdated);
            }
        }
        // Below the top level, Helm checks a version only if someone builds that chart too.
        let is_checked = !repository.is_empty() || parent.depth == 0 && !parent.is_packed;
        let range = if is_checked && self.dice.one_in(3) { self.dice.pick(&RANGES) } else { version };
        let mut entries = Vec::new();
        for suffix in self.dice.pick(&[&[""][..], &[""], &["a"], &["a", "b"]]) {
            let key = format!("{name}{suffix}");
            let mut entry = json!({"name": name, "version": range, "repository": repository});
            if !suffix.is_empty() {
                entry["alias"] = json!(key);
            }
            match self.dice.below(5) {
                0 | 1 => entry["condition"] = json!(format!("{key}.enabled")),
                2 => entry["tags"] = json!(["extra"]),
                3 => entry["import-values"] = json!([{"child": "nested", "parent": format!("from-{key}")}]),
                _ => {}
            }
            entries.push(entry);
            self.keys.extend((parent.depth == 0).then_some(key));
        }
        entries
    }

    fn archive(&mut self, parent: Chart<'_>, name: &str, version: &str) {
        let folder = &format!("{}/charts/{name}-{version}.tgz", parent.folder);
        self.chart(Chart { name, version, folder, depth: parent.depth + 1, is_packed: true });
        let archive = self.take_packed(folder);
        self.source.files.insert(folder.clone(), archive);
    }

    fn take_packed(&mut self, folder: &str) -> Vec<u8> {
        let prefix = format!("{folder}/");
        let inside = self
            .source
            .files
            .iter()
            .filter_map(|(path, bytes)| Some((path.strip_prefix(&prefix)?.to_owned(), bytes.clone())));
        let archive = pack(&inside.collect());
        self.source.files.retain(|path, _| !path.starts_with(&prefix));
        archive
    }

    /// Makes the chart a published one, as after `drover lock --vendor-charts`.
    fn publish(&mut self) {
        let archive = self.take_packed("app/chart");
        let digest = Digest::of(&archive);
        let repo = "http://127.0.0.1:1";
        let origin = Origin { repo: Some(repo.into()), oci: None, chart: "app".into(), version: "1.0.0".into() };
        let lock = Lock { charts: vec![Locked { origin, digest, resolved: None }], ..Lock::default() };
        self.source.add("drover.lock", &lock.write());
        self.source.chart = vendored_chart_path(&digest);
        self.source.files.insert(self.source.chart.clone(), archive);
        self.source.spec["render"]["helm"] = json!({"repo": repo, "chart": "app", "version": "1.0.0"});
    }

    fn values_files(&mut self, prefix: &str) -> Json {
        let names: Vec<String> =
            (0..self.dice.pick(&[0, 1, 1, 2])).map(|index| format!("{prefix}-{index}.yaml")).collect();
        for path in names.iter().map(|name| format!("app/{name}")) {
            let documents: Vec<String> = (0..self.dice.pick(&[1, 1, 2, 3])).map(|_| self.values_document()).collect();
            let start = self.dice.pick(&["", "", "---\n", "# values\n---\n"]);
            self.source.add(&path, &format!("{start}{}", documents.join("---\n")));
            self.source.values_files.push(path);
        }
        names.into()
    }

    /// Keys can repeat.
    fn values_document(&mut self) -> String {
        let entries = (0..self.dice.below(3)).map(|_| {
            let entry = self.dice.pick(&VALUES);
            match self.keys.get(self.dice.below(4)) {
                Some(key) => format!("{key}:\n  {}\n", entry.replace('\n', "\n  ")),
                None => format!("{entry}\n"),
            }
        });
        entries.collect()
    }
}
