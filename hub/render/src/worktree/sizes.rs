//! Finds content that a spoke or its API server would refuse for its size, once the variables are bound.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::{ObjectMeta, PairContent};
use hub_desired::source::catalog::Defect;
use proto_model::bind::bind;
use proto_model::{Digest, Variables};
use serde_json::Value as Json;

use super::Worktree;
use crate::limits;
use crate::rendered::Rendered;

/// A table of variables, and a cluster that has it.
type Table<'a> = (&'a Variables, Option<&'a str>);

/// One part of a cluster's first delta, which has all its bundles.
#[derive(Default)]
struct Total<'a> {
    bytes: usize,
    /// The largest share, and its bundle.
    largest: (usize, &'a str),
}

impl Worktree {
    pub(super) fn check_sizes(&self, defects: &mut BTreeSet<Defect>) {
        let empty = Variables::default();
        for (bundle, variants) in &self.rendered {
            let Some(item) = self.catalog.bundles.get(bundle) else { continue };
            let mut tables = self.tables_by_variant(bundle);
            for (variant, rendered) in variants {
                let tables = tables.remove(variant).unwrap_or_else(|| vec![(&empty, None)]);
                defects.extend(variant_problems(rendered, &tables).into_iter().map(|message| item.defect("", message)));
            }
        }
        defects.extend(self.total_defect("variables", limits::SYNC_BLOB_BYTES_MAX, |_, content| {
            content.variables.0.iter().map(|(name, value)| name.len() + value.text().len()).sum()
        }));
        defects.extend(self.total_defect("objects", limits::DELTA_BYTES_MAX, |bundle, content| {
            self.rendered(bundle, &content.variant).map_or(0, body_bytes)
        }));
    }

    fn tables_by_variant(&self, bundle: &str) -> BTreeMap<Digest, Vec<Table<'_>>> {
        let mut tables: BTreeMap<Digest, Vec<Table<'_>>> = BTreeMap::new();
        let Some(goal) = self.goals.bundles.get(bundle) else { return tables };
        for (content, clusters) in &goal.pairs {
            let variant = goal.checked.get(&content.variant).map_or(content.variant, |checked| checked.rendered);
            let cluster = clusters.min().and_then(|number| self.clusters.get(number as usize));
            tables.entry(variant).or_default().push((&content.variables, cluster.map(|cluster| &*cluster.name)));
        }
        tables
    }

    /// Names the cluster with the largest total, at its largest bundle.
    fn total_defect(&self, part: &str, max: usize, bytes_of: impl Fn(&str, &PairContent) -> usize) -> Option<Defect> {
        let mut totals: BTreeMap<u32, Total<'_>> = BTreeMap::new();
        for (bundle, goal) in &self.goals.bundles {
            for (content, clusters) in &goal.pairs {
                let bytes = bytes_of(bundle, content);
                for cluster in clusters {
                    let total = totals.entry(cluster).or_default();
                    total.bytes += bytes;
                    total.largest = total.largest.max((bytes, bundle));
                }
            }
        }
        let over = totals.into_iter().filter(|(_, total)| total.bytes > max);
        let (cluster, Total { bytes, largest: (_, bundle) }) = over.max_by_key(|(_, total)| total.bytes)?;
        let message = format!(
            "cluster {}: the {part} of all its bundles have {bytes} bytes, and a spoke accepts {max} at once; shrink \
             them, starting with this bundle's",
            self.clusters.get(cluster as usize)?.name
        );
        Some(self.catalog.bundles.get(bundle)?.defect("spec.targets", message))
    }
}

fn body_bytes(rendered: &Rendered) -> usize {
    rendered.objects.iter().map(|object| object.body.len()).sum()
}

/// Binds each large object once, with the values that add most to it.
fn variant_problems(rendered: &Rendered, tables: &[Table<'_>]) -> Vec<String> {
    let mut found = Vec::new();
    if rendered.meta.ansible.is_some() {
        return found;
    }
    let bytes = body_bytes(rendered);
    let max = limits::LEDGER_RECORD_BYTES_MAX;
    if bytes > max {
        found.push(format!("the objects have {bytes} bytes as JSON, and a spoke stores {max}; split the bundle"));
    }
    for (meta, object) in rendered.meta.objects.iter().zip(&rendered.objects) {
        let Some((table, cluster)) = tables.iter().max_by_key(|(table, _)| meta.substituted_bytes(table)) else {
            continue;
        };
        if object.body.len() + meta.substituted_bytes(table) <= limits::ANNOTATIONS_BYTES_MAX {
            continue;
        }
        // The goals report a value that cannot be bound.
        let Ok(bound) = bind(&object.manifest(), table, &rendered.meta.binds) else { continue };
        let place =
            cluster.filter(|_| !meta.uses.is_empty()).map(|name| format!("cluster {name}: ")).unwrap_or_default();
        found.extend(object_problem(meta, &bound).map(|problem| format!("{place}{}: {problem}", meta.identity)));
    }
    found
}

fn object_problem(meta: &ObjectMeta, bound: &Json) -> Option<String> {
    let annotations = texts(&bound["metadata"]["annotations"]).map(|(key, text)| key.len() + text.len()).sum();
    let sizes = [
        ("its data has", data_bytes(meta, bound), limits::CONFIG_DATA_BYTES_MAX),
        ("its annotations have", annotations, limits::ANNOTATIONS_BYTES_MAX),
        ("with its variables it has", bound.to_string().len(), limits::OBJECT_BYTES_MAX),
    ];
    let (subject, bytes, max) = sizes.into_iter().find(|(_, bytes, max)| bytes > max)?;
    Some(format!("{subject} {bytes} bytes, and Kubernetes accepts {max}; split the object or shorten its values"))
}

/// The decoded length of the values of a ConfigMap or Secret.
fn data_bytes(meta: &ObjectMeta, bound: &Json) -> usize {
    let (encoded, plain) = match &meta.identity.kind {
        kind if kind.is("", "ConfigMap") => ("binaryData", "data"),
        kind if kind.is("", "Secret") && !meta.is_encrypted => ("data", "stringData"),
        _ => return 0,
    };
    let decoded_bytes = |text: &str| text.bytes().filter(|byte| !b"=\r\n".contains(byte)).count() * 3 / 4;
    let mut lengths: BTreeMap<_, _> = texts(&bound[encoded]).map(|(key, text)| (key, decoded_bytes(text))).collect();
    lengths.extend(texts(&bound[plain]).map(|(key, text)| (key, text.len())));
    lengths.values().sum()
}

fn texts(map: &Json) -> impl Iterator<Item = (&String, &str)> {
    map.as_object().into_iter().flatten().filter_map(|(key, value)| Some((key, value.as_str()?)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Renderer;
    use crate::worktree::SourceRole;

    /// The defects of bundles with this object, where only the second cluster has `value`.
    fn lint(value: &str, bundles: usize, kind: &str, pointer: &str, references: usize) -> String {
        let declare = |kind: &str, name: &str, spec: &str| {
            format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
        };
        let mut declarations =
            declare("Cluster", "a", "{}") + &declare("Cluster", "b", &format!("{{variables: {{v: {value}}}}}"));
        for number in 0..bundles {
            let spec =
                format!("{{path: app, namespace: n{number}, variables: {{v: x}}, targets: [{{selector: {{}}}}]}}");
            declarations += &declare("Bundle", &format!("app{number}"), &spec);
        }
        let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "big"}});
        *pointer.split('/').fold(&mut object, |field, key| &mut field[key]) = "${v}".repeat(references).into();
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("app")).unwrap();
        std::fs::write(folder.path().join("drover.yaml"), declarations).unwrap();
        std::fs::write(folder.path().join("app/big.yaml"), object.to_string()).unwrap();
        let found = Worktree::load(folder.path(), &SourceRole::default(), &Renderer::default()).unwrap().lint();
        found.into_iter().filter(|defect| !defect.note).map(|defect| defect.message).collect()
    }

    #[test]
    fn names_what_a_cluster_would_refuse() {
        let value = "x".repeat(limits::VARIABLE_BYTES_MAX);
        assert_eq!(lint(&value, 1, "ConfigMap", "data/a", 16), "");
        for (bundles, kind, pointer, references, expected) in [
            (1, "ConfigMap", "data/a", 150, "/data/a: the object's variable references expand to more than 8388608"),
            (1, "ConfigMap", "data/a", 17, "its data has 1114112 bytes"),
            (1, "Secret", "stringData/a", 17, "its data has 1114112 bytes"),
            (1, "ConfigMap", "metadata/annotations/a", 4, "its annotations have 262145 bytes"),
            (1, "Pod", "spec/hostname", 24, "with its variables it has"),
            (256, "ConfigMap", "data/a", 1, "the variables of all its bundles have"),
        ] {
            let found = lint(&value, bundles, kind, pointer, references);
            assert!(found.starts_with("cluster b: ") && found.contains(expected), "{expected}: {found}");
        }
        let found = lint(&format!("1.{}", "5".repeat(70)), 1, "ConfigMap", "data/a", 1);
        assert!(found.contains("number is longer than 64 digits"), "{found}");
    }
}
