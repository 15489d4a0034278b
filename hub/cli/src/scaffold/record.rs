//! The record of the last import, `drover/TOOL.imported`: its options, and its files before anybody edited them.
//!
//! It is JSON under another extension, so that neither tool takes it for a manifest.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use hub_import::{Cause, Generated, Held, Layout, Level, OUTPUT_FOLDER, Translation};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    format: u32,
    /// Set if an import of format 1 chose the form of the bundles.
    #[serde(default, rename = "perClusterLayout", skip_serializing_if = "std::ops::Not::not")]
    has_per_cluster_layout: bool,
    /// Set if an import of format 1 or 2 grouped the applications.
    #[serde(default, rename = "keepsGroups", skip_serializing_if = "std::ops::Not::not")]
    keeps_groups: bool,
    /// The files that keep the meaning which such an import gave their settings.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    outdated: BTreeSet<String>,
    /// The applications that stay disabled, because such an import did not enable them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    held: BTreeSet<String>,
    /// The clusters that have an enabled application.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    deployed: BTreeSet<String>,
    pub(super) options: Choices,
    /// The number of skipped and disabled findings in each of the old tool's files.
    pub(super) failures: BTreeMap<String, usize>,
    pub(super) files: BTreeMap<String, File>,
}

/// The options that a later import repeats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Choices {
    /// A cluster and the file or folder at which the old tool starts there, with the values files of a chart
    /// (repeatable); no other roots are then looked for
    #[arg(long = "cluster", value_name = "NAME=PATH[,VALUES]")]
    pub(super) clusters: Vec<String>,
    /// A URL under which the old tool knows this repository, besides its Git remotes (repeatable)
    #[arg(long = "repo", value_name = "URL")]
    pub(super) urls: Vec<String>,
    /// The branch or tag that the hub will follow (repeatable; default: main and master); applications that follow
    /// another one are disabled
    #[arg(long = "ref", value_name = "REF")]
    pub(super) refs: Vec<String>,
    /// Disable this bundle, or leave out the applications that this file or FOLDER/ defines (repeatable); with --finish,
    /// leave them in Git if they have no bundle
    #[arg(long, value_name = "BUNDLE|PATH")]
    pub(super) skip: Vec<String>,
    /// Remove this bundle's objects from other bundles that have them too (repeatable; earlier ones win)
    #[arg(long, value_name = "BUNDLE")]
    pub(super) prefer: Vec<String>,
    /// Set takeOverHelmRelease for each Helm release of Flux or Fleet
    #[arg(long)]
    pub(super) take_over_helm_releases: bool,
    /// The folder that CI pushes as Flux's OCI artifact, at which the paths of Kustomizations start (default: detected)
    #[arg(long, value_name = "PATH")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) artifact_folder: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) kind: String,
    pub(super) disabled: bool,
    pub(super) applications: BTreeSet<String>,
    /// One entry per line, so that Git can merge records.
    pub(super) lines: Vec<String>,
}

impl File {
    pub(super) fn text(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }
}

impl Choices {
    /// Takes each option that was not given from `earlier`.
    pub(super) fn or(&self, earlier: &Self) -> Self {
        let pick = |own: &[String], earlier: &[String]| if own.is_empty() { earlier.to_vec() } else { own.to_vec() };
        Self {
            clusters: pick(&self.clusters, &earlier.clusters),
            urls: pick(&self.urls, &earlier.urls).iter().map(|url| hub_import::public_url(url)).collect(),
            refs: pick(&self.refs, &earlier.refs),
            skip: pick(&self.skip, &earlier.skip),
            prefer: pick(&self.prefer, &earlier.prefer),
            take_over_helm_releases: self.take_over_helm_releases || earlier.take_over_helm_releases,
            artifact_folder: self.artifact_folder.clone().or_else(|| earlier.artifact_folder.clone()),
        }
    }
}

impl Record {
    pub(super) fn layout(&self) -> Layout {
        if self.format == 1 || self.has_per_cluster_layout { Layout::PerCluster } else { Layout::Shared }
    }

    pub(super) fn is_from_earlier_version(&self) -> bool {
        (1..FORMAT).contains(&self.format)
    }

    pub(super) fn keeps_groups(&self) -> bool {
        self.keeps_groups || self.is_from_earlier_version()
    }

    /// The files whose settings an update must not correct.
    pub(super) fn outdated(&self, is_released: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let paths = self.files.keys().filter(|path| self.is_from_earlier_version() || self.outdated.contains(*path));
        paths.filter(|path| !is_released(path)).cloned().collect()
    }

    /// The applications that an update must not enable. `is_released` gets the path of a bundle's file.
    pub(super) fn held(&self, is_released: impl Fn(&str) -> bool) -> Held {
        let released = self.files.iter().filter(|(path, _)| is_released(path)).flat_map(|(_, file)| &file.applications);
        if self.is_from_earlier_version() {
            Held::AllNew
        } else {
            Held::Only(&self.held - &released.cloned().collect())
        }
    }

    /// The record that follows this one.
    pub(super) fn next(&self, options: Choices, Translation { import, outdated }: &Translation) -> Self {
        let mut record = Self {
            format: FORMAT,
            has_per_cluster_layout: self.layout() == Layout::PerCluster,
            keeps_groups: self.keeps_groups(),
            outdated: outdated.clone(),
            held: import.held.clone(),
            options,
            ..Self::default()
        };
        let enabled = import.applications.iter().filter(|application| application.cause.is_none());
        record.deployed = enabled.filter_map(|application| application.cluster.clone()).collect();
        for finding in import.findings.iter().filter(|finding| finding.level <= Level::Disabled) {
            if !matches!(finding.cause, Cause::Unreached | Cause::Excluded | Cause::OldTool | Cause::Held) {
                *record.failures.entry(finding.place.file.clone()).or_default() += 1;
            }
        }
        for file in &import.files {
            let (lines, applications) = (file.text.lines().map(str::to_owned).collect(), file.applications.clone());
            let entry = File { kind: file.kind.to_owned(), disabled: file.is_disabled, applications, lines };
            record.files.insert(file.path.clone(), entry);
        }
        record
    }

    /// The clusters that have lost all their applications since this import, each with the file that declared it.
    pub(super) fn deserted<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = (&'a str, String)> {
        self.deployed
            .difference(&next.deployed)
            .map(|name| (name.as_str(), format!("{OUTPUT_FOLDER}/clusters/{name}.drover.yaml")))
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let format = serde_json::from_str::<serde_json::Value>(text)?["format"].as_u64();
        ensure!(format <= Some(FORMAT.into()), "a newer version of drover wrote it");
        let record: Self = serde_json::from_str(text)?;
        for path in record.files.keys() {
            let mut parts = path.split('/');
            let is_inside = parts.next() == Some(OUTPUT_FOLDER) && parts.all(|part| !matches!(part, "" | "." | ".."));
            ensure!(is_inside, "{path:?} is not in {OUTPUT_FOLDER}/");
        }
        Ok(record)
    }

    pub(super) fn text(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }

    pub(super) fn generated(&self) -> BTreeMap<String, Generated> {
        let generated = |file: &File| Generated {
            text: file.text(),
            is_disabled: file.disabled,
            applications: file.applications.clone(),
        };
        self.files.iter().map(|(path, file)| (path.clone(), generated(file))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records are committed, so this text must stay readable.
    const FORMAT_1: &str = r#"{"format": 1, "failures": {"a.yaml": 2},
        "options": {"clusters": ["prod=a"], "urls": [], "refs": [], "skip": [], "prefer": [], "takeOverHelmReleases": true},
        "files": {"drover/a": {"kind": "Bundle", "disabled": false, "applications": ["prod//a/chart"], "lines": ["a", "b"]}}}"#;

    #[test]
    fn reads_format_1_and_refuses_paths_outside_its_folder() -> Result<()> {
        let record = Record::parse(FORMAT_1)?;
        assert_eq!((record.files["drover/a"].text(), record.options.take_over_helm_releases), ("a\nb\n".into(), true));
        assert_eq!(Record::parse(&record.text()?)?, record);
        for (from, to) in [("drover/a", "drover/../a"), ("drover/a", "/drover/a"), (": 1,", ": 4,")] {
            assert!(Record::parse(&FORMAT_1.replace(from, to)).is_err(), "{to}");
        }
        Ok(())
    }
}
