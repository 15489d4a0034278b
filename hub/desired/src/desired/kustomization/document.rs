//! Parses a kustomization as Kustomize does: Go's JSON decoder ignores the case of field names.

use std::collections::BTreeSet;

use crate::source::yaml::{self, Data, Node};

/// The fields that Drover reads, at any level. The content of all others stays as it is.
const FIELDS: &str = "additionalValuesFiles apiVersions bases chartHome components configMapGenerator configurations \
                      crds debug env envs files generators helmChartInflationGenerator helmCharts helmGlobals includeCRDs \
                      kubeVersion literals name namespace openapi patches patchesJson6902 patchesStrategicMerge path \
                      releaseName replacements repo resources secretGenerator skipHooks skipTests transformers \
                      validators valuesFile valuesInline valuesMerge version";

/// The first document that is not empty, with the usual spelling of its fields.
pub fn read_kustomization(bytes: &[u8]) -> Result<Option<Node>, yaml::Error> {
    let (documents, _) = yaml::read_lenient(bytes)?;
    let mut root = documents.into_iter().map(|document| document.root).find(|root| !root.is_null());
    root.iter_mut().for_each(normalize);
    Ok(root)
}

fn normalize(node: &mut Node) {
    match &mut node.data {
        Data::List(items) => items.iter_mut().for_each(normalize),
        Data::Map(entries) => {
            // Kustomize sorts the keys first, which decides between two spellings of one field.
            entries.sort_by_cached_key(|(key, _)| (key.text.to_lowercase(), key.text.clone()));
            for (key, value) in entries.iter_mut() {
                let Some(field) = FIELDS.split(' ').find(|field| field.eq_ignore_ascii_case(&key.text)) else {
                    continue;
                };
                key.text = field.into();
                if field != "valuesInline" {
                    normalize(value);
                }
            }
            entries.dedup_by(|(key, later), (earlier_key, earlier)| {
                let is_same = key.text == earlier_key.text;
                if is_same {
                    decode_over(earlier, later);
                }
                is_same
            });
        }
        _ => {}
    }
}

/// Go decodes a repeated field into the earlier value, so the members that it leaves out stay.
fn decode_over(earlier: &mut Node, later: &Node) {
    match (&mut earlier.data, &later.data) {
        (Data::List(old), Data::List(new)) => {
            old.resize(new.len(), Node { line: later.line, data: Data::Null });
            old.iter_mut().zip(new).for_each(|(old, new)| decode_over(old, new));
        }
        (Data::Map(old), Data::Map(new)) => {
            let replaced: BTreeSet<&str> = new.iter().map(|(key, _)| &*key.text).collect();
            old.retain(|(key, _)| !replaced.contains(&*key.text));
            old.extend(new.iter().cloned());
        }
        _ => earlier.clone_from(later),
    }
}
