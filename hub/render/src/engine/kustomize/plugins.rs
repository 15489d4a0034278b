//! Removes the generator plugins that Drover replaces. The files of KSOPS become resources, whose Secrets the spoke
//! decrypts, and charts are rendered like `helmCharts`.

use hub_desired::desired::{is_chart_generator, is_ksops};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{self, Node};
use serde_json::Value as Json;

use super::graph::{self, Kustomization};
use crate::engine::input::{Files, resolve};

/// Kustomize acts on these only in a generator's output, and the hash would need the plaintext.
const GENERATOR_ANNOTATIONS: [(&str, &str); 2] =
    [("kustomize.config.k8s.io/needs-hash", "false"), ("kustomize.config.k8s.io/behavior", "create")];

/// A kustomization without such a generator keeps its bytes.
pub(super) fn replace(files: &mut Files, root: &str) -> Result<(), Vec<Defect>> {
    for kustomization in graph::kustomizations(files, root) {
        let listed = kustomization.root.list("generators");
        let mut resources: Vec<Json> = kustomization.root.list("resources").iter().map(Node::to_json).collect();
        let mut others = Vec::new();
        for entry in listed {
            let text = entry.text().unwrap_or_default();
            let generators = documents(content(&kustomization, text, files).unwrap_or(text.as_bytes()));
            if generators.is_empty() || !generators.iter().all(|one| is_ksops(one) || is_chart_generator(one)) {
                others.push(entry.to_json());
                continue;
            }
            for generator in generators.iter().filter(|one| is_ksops(one)) {
                check(&kustomization, generator, files)
                    .map_err(|message| vec![Defect::new(&kustomization.path, entry.line, message)])?;
                resources.extend(generator.list("files").iter().map(Node::to_json));
            }
        }
        if others.len() < listed.len() {
            let mut rewritten = kustomization.root.to_json();
            (rewritten["generators"], rewritten["resources"]) = (others.into(), resources.into());
            files.insert(kustomization.path, rewritten.to_string().into_bytes().into());
        }
    }
    Ok(())
}

fn content<'a>(kustomization: &Kustomization, path: &str, files: &'a Files) -> Option<&'a [u8]> {
    files.get(&resolve(&kustomization.folder, path)?).map(AsRef::as_ref)
}

/// Unreadable documents are left for Kustomize to report.
fn documents(bytes: &[u8]) -> Vec<Node> {
    yaml::read(bytes).unwrap_or_default().into_iter().map(|one| one.root).filter(|root| !root.is_null()).collect()
}

fn check(kustomization: &Kustomization, generator: &Node, files: &Files) -> Result<(), String> {
    if generator.get("secretFrom").is_some() || generator.list("files").is_empty() {
        return Err("only `files` of a KSOPS generator is supported; write `secretFrom` as a secretGenerator".into());
    }
    for path in generator.list("files").iter().filter_map(Node::text) {
        let missing = || format!("{path}, which this KSOPS generator lists, is not a file in the source; correct it");
        for object in documents(content(kustomization, path, files).ok_or_else(missing)?) {
            for (name, default) in GENERATOR_ANNOTATIONS {
                if object.at(["metadata", "annotations", name]).is_some_and(|value| value.text() != Some(default)) {
                    return Err(format!(
                        "{path} has {name}, which needs KSOPS itself; use a secretGenerator or a patch"
                    ));
                }
            }
        }
    }
    Ok(())
}
