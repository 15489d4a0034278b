//! Notes on rendered objects that are valid, but will probably not do what their author meant.

use std::collections::BTreeSet;

use hub_desired::source::catalog::Defect;
use proto_model::upgrade_path::UpgradeKind;
use serde_json::Value as Json;

use super::Worktree;
use super::service_notes::Backends;
use crate::rendered::Rendered;

/// Large kinds that no note reads.
const SKIPPED_KINDS: [&str; 3] = ["ConfigMap", "Secret", "CustomResourceDefinition"];

impl Worktree {
    pub(super) fn object_notes(&self, defects: &mut BTreeSet<Defect>) {
        let mut renderings = Vec::new();
        for (bundle, variants) in &self.rendered {
            let Some(item) = self.catalog.bundles.get(bundle) else { continue };
            for rendered in variants.values().filter(|rendered| rendered.meta.ansible.is_none()) {
                let mut backends = Backends::default();
                for (namespace, manifest) in manifests(rendered) {
                    defects.extend(channel_note(&manifest).map(|message| item.defect("", message).as_note()));
                    backends.add(namespace, manifest);
                }
                renderings.push((bundle, item, backends));
            }
        }
        for (bundle, item, backends) in &renderings {
            let others = renderings.iter().filter(|(other, ..)| other != bundle).map(|(.., backends)| backends);
            defects.extend(backends.notes(&others).into_iter().map(|message| item.defect("", message).as_note()));
        }
    }
}

/// Each unbound manifest with its namespace.
fn manifests(rendered: &Rendered) -> impl Iterator<Item = (&str, Json)> {
    let objects = rendered.meta.objects.iter().zip(&rendered.objects);
    let relevant = objects.filter(|(meta, _)| !SKIPPED_KINDS.contains(&meta.identity.kind.kind.as_str()));
    relevant.map(|(meta, object)| (meta.identity.namespace.as_str(), object.manifest()))
}

fn channel_note(manifest: &Json) -> Option<String> {
    let is_set = |field: &str| manifest["spec"][field].as_str().is_some_and(|value| !value.is_empty());
    let name = manifest["metadata"]["name"].as_str()?;
    (UpgradeKind::of(manifest) == Some(UpgradeKind::Plan) && is_set("channel") && !is_set("version")).then(|| {
        format!("Plan {name} follows a channel, so its clusters upgrade without waiting for their wave; set spec.version instead")
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::Renderer;
    use crate::worktree::SourceRole;

    fn lint(folder: &Path) -> Vec<Defect> {
        Worktree::load(folder, &SourceRole::default(), &Renderer::default()).unwrap().lint()
    }

    #[test]
    fn a_misspelt_selector_and_a_channel_are_notes() {
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/smoke-test");
        assert_eq!(lint(&example), []);
        let folder = tempfile::tempdir().unwrap();
        for name in ["fleet.drover.yaml", "web/drover.yaml", "web/web.yaml"] {
            let text =
                fs::read_to_string(example.join(name)).unwrap().replace("selector: {app: web}", "selector: {app: wbe}");
            fs::write(folder.path().join(name.trim_start_matches("web/")), text).unwrap();
        }
        let plan = "{apiVersion: upgrade.cattle.io/v1, kind: Plan, metadata: {name: k3s, namespace: up}, spec: {channel: stable}}";
        fs::write(folder.path().join("plan.yaml"), plan).unwrap();
        let found = lint(folder.path());
        for start in ["Plan k3s follows a channel", "Service web selects app=wbe"] {
            assert!(found.iter().any(|defect| defect.note && defect.message.contains(start)), "{found:?}");
        }
    }
}
