//! Generates chains of overlays with generators, patches, components and transformers.

use super::{Source, Subject};
use crate::dice::Dice;
use crate::repositories::config_map;

const TRANSFORMER: &str = "{apiVersion: builtin, kind: PatchTransformer, metadata: {name: patch}, path: patch.yaml, target: {kind: ConfigMap}}";
const REPLACER: &str =
    "{apiVersion: builtin, kind: ReplacementTransformer, metadata: {name: copy}, replacements: [path: copy.yaml]}";

/// Files that each layer has, whether or not it uses them. `LAYER` is its name.
const FILES: [(&str, &str); 10] = [
    ("patch.yaml", "- {op: add, path: /data/patched-LAYER, value: 'yes'}\n"),
    ("merge.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: LAYER}, data: {'0.99': '${word}'}}"),
    (
        "copy.yaml",
        "{source: {name: LAYER}, targets: [{select: {kind: ConfigMap}, fieldPaths: [data.copy], options: {create: true}}]}",
    ),
    ("settings.env", "A=${word}\nB=${other}\n"),
    ("run.sh", "echo ${word} \"$$\"# note\n\tdone\n"),
    ("transformer.yaml", TRANSFORMER),
    ("replacer.yaml", REPLACER),
    ("plugins/kustomization.yaml", "resources: [transformer.yaml]\n"),
    ("plugins/transformer.yaml", TRANSFORMER),
    (
        "part/kustomization.yaml",
        "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, commonAnnotations: {LAYER: part}}",
    ),
];

const ENTRIES: [&str; 17] = [
    "namePrefix: LAYER-",
    "namespace: \"shop\"# note",
    "labels: [{pairs: {Path: LAYER}}]",
    "patches: [{path: patch.yaml, target: {kind: ConfigMap}}]",
    "patches: [Path: merge.yaml]",
    "patchesStrategicMerge: [merge.yaml]",
    "replacements: [path: copy.yaml]",
    "components: [part]",
    "transformers: [transformer.yaml]",
    "transformers: [replacer.yaml]",
    "transformers: [plugins]",
    "configMapGenerator: [{name: LAYER-env, envs: [settings.env]}]",
    "configmapgenerator: [{name: LAYER-file, Files: [start=run.sh]}]",
    "secretGenerator: [{name: LAYER-secret, literals: ['a=${word}', b=c]}]",
    "generatorOptions: {disableNameSuffixHash: true}",
    "commonAnnotations: {greeting: '${word}'}",
    "patches: [path: missing.yaml]",
];

pub(super) fn generate(dice: &mut Dice) -> Source {
    let mut source = Source::new(Subject::Kustomization);
    source.add("drover.unread", "*/merge.yaml");
    let layers = &["app", "middle", "base"][..=dice.below(3)];
    for (index, layer) in layers.iter().enumerate() {
        let base = layers.get(index + 1).map(|base| format!(", ../{base}")).unwrap_or_default();
        let field = dice.pick(&["resources", "resources", "resources", "Resources", "---\nresources"]);
        let mut text = format!("{field}: [own.yaml{base}]\n");
        for _ in 0..dice.below(4) {
            text += &format!("{}\n", dice.pick(&ENTRIES));
        }
        let name = dice.pick(&["kustomization.yaml", "kustomization.yml", "Kustomization"]);
        for (path, text) in FILES.into_iter().chain([(name, &*text), ("own.yaml", &*config_map(layer, "${word}"))]) {
            source.add(&format!("{layer}/{path}"), &text.replace("LAYER", layer));
        }
    }
    source
}
