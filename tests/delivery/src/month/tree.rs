//! What Git declares during a generated month.

use std::collections::BTreeMap;

use crate::fleet::Fleet;
use crate::yaml;

/// A folder with a Deployment of the same name.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    pub(super) bundle: String,
    /// All its former names.
    pub(super) replaces: Vec<String>,
    pub(super) tag: String,
    /// Whether the clusters after the canary need an approval.
    pub(super) is_gated: bool,
    /// Only gated bundles are in the application.
    pub(super) is_in_application: bool,
    /// Whether it depends on the bundle of [`BASE`].
    pub(super) is_dependent: bool,
}

/// The folder that is never removed.
pub(super) const BASE: &str = "db";

#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    /// Whether the canaries are a stage of their own, instead of a wave.
    pub(super) has_stages: bool,
    pub(super) folders: BTreeMap<String, Folder>,
    /// The folder of each ConfigMap and claim, by the object's name.
    pub(super) objects: BTreeMap<String, String>,
}

/// The name tells the kind.
pub(super) fn kind_of(object: &str) -> &'static str {
    match object.trim_end_matches(|letter: char| letter != '-') {
        "claim-" => "PersistentVolumeClaim",
        "text-" => "ConfigMap",
        _ => "Deployment",
    }
}

impl Folder {
    pub(super) fn new(name: &str, tag: String, is_gated: bool) -> Self {
        Self { bundle: name.into(), replaces: Vec::new(), tag, is_gated, is_in_application: false, is_dependent: false }
    }
}

impl Tree {
    /// The name of a bundle in the canaries, or in the other clusters.
    pub(super) fn stage_name(&self, bundle: &str, is_canary: bool) -> String {
        if self.has_stages && is_canary { format!("{bundle}-test") } else { bundle.into() }
    }

    /// The folder of each object, including the Deployments.
    pub(super) fn all_objects(&self) -> BTreeMap<String, String> {
        self.folders.keys().map(|name| (name.clone(), name.clone())).chain(self.objects.clone()).collect()
    }

    /// Replaces the files of `before`.
    pub(super) fn write(&self, before: &Self, fleet: &mut Fleet) {
        before.folders.keys().for_each(|name| _ = fleet.remove(name));
        for (name, folder) in &self.folders {
            let first_stage = if self.has_stages { self.declaration(folder, true) } else { String::new() };
            fleet.write(&format!("{name}/drover.yaml"), first_stage + &self.declaration(folder, false));
            fleet.image(name, &folder.tag);
        }
        for (name, folder) in &self.objects {
            let manifest =
                if kind_of(name) == "ConfigMap" { yaml::config_map(name, "1") } else { yaml::volume_claim(name) };
            fleet.write(&format!("{folder}/{name}.yaml"), manifest);
        }
    }

    fn declaration(&self, folder: &Folder, is_canary: bool) -> String {
        let name = |bundle: &str| self.stage_name(bundle, is_canary);
        let mut fields = Vec::new();
        if folder.is_in_application {
            fields.push("application: shop".to_owned());
        }
        if folder.is_gated && !is_canary {
            fields.push("rollout: gated".into());
        }
        if folder.is_dependent {
            fields.push(format!("dependsOn: [{{bundle: {}}}]", name(&self.folders[BASE].bundle)));
        }
        fields.push(format!(
            "replaces: [{}]",
            Vec::from_iter(folder.replaces.iter().map(|former| name(former))).join(", ")
        ));
        if self.has_stages {
            let ring = if is_canary { "canary" } else { "rest" };
            fields.push(format!("targets: [{{selector: {{matchLabels: {{ring: {ring}}}}}}}]"));
        }
        if self.has_stages && !is_canary {
            fields.push(format!("promotedFrom: {}", self.stage_name(&folder.bundle, true)));
        }
        yaml::bundle(&name(&folder.bundle), &fields.join(", "))
    }
}
