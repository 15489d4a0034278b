//! Lists the images that a working tree's clusters need, for `drover render --images`.

use std::collections::BTreeSet;

use hub_desired::desired::PairContent;
use hub_desired::object_images::named_images;
use hub_desired::source::catalog::full_name;
use proto_model::bind::bind;
use proto_model::object::identity;
use proto_model::upgrade_path::{UpgradeKind, UpgradePath};
use serde_json::{Value as Json, json};

use super::{Worktree, WorktreeError};

#[derive(Debug, Default)]
pub struct ImageList {
    /// Each with its registry.
    pub images: BTreeSet<String>,
    /// Why images may be missing.
    pub warnings: BTreeSet<String>,
}

impl Worktree {
    /// The images of one bundle or all, in one cluster or all.
    pub fn images(&self, bundle: Option<&str>, cluster: Option<&str>) -> Result<ImageList, WorktreeError> {
        let cluster = cluster.map(|name| self.cluster(name)).transpose()?;
        let names: Vec<String> = match bundle {
            Some(bundle) => vec![full_name(&self.role.source, bundle)],
            None => self.catalog.bundles.keys().chain(self.catalog.held.keys()).cloned().collect(),
        };
        let mut list = ImageList::default();
        for name in names {
            self.check_renderable(&name)?;
            let pairs = self.goals.bundles.get(&name).into_iter().flat_map(|goal| &goal.pairs);
            let pairs: Vec<_> =
                pairs.filter(|(_, clusters)| cluster.is_none_or(|cluster| clusters.contains(cluster.number))).collect();
            match cluster {
                Some(cluster) if pairs.is_empty() && bundle.is_some() => {
                    return Err(WorktreeError::NotDeployed { bundle: name, cluster: cluster.name.clone() });
                }
                None if pairs.is_empty() => {
                    list.warnings.insert(format!("bundle {name} is left out; declare a Cluster that it targets"));
                }
                _ => pairs.iter().try_for_each(|(content, _)| self.add_images(&name, content, &mut list))?,
            }
        }
        Ok(list)
    }

    fn add_images(&self, bundle: &str, content: &PairContent, list: &mut ImageList) -> Result<(), WorktreeError> {
        let mut objects = self.bound(bundle, content)?;
        let settings = self.rendered(bundle, &content.variant).map(|rendered| &rendered.variant.settings);
        let Some(settings) = settings.filter(|settings| settings.ansible.is_none()) else { return Ok(()) };
        for image in self.catalog.bundles.get(bundle).into_iter().flat_map(|item| &item.spec.extra_images) {
            objects.push(bind(&json!({"spec": {"image": image}}), &content.variables, &settings.binds)?);
        }
        for object in &objects {
            let (images, mut is_incomplete) = named_images(object);
            for image in images.iter().map(|image| with_registry(image)) {
                let has_tag = image.rsplit('/').next().is_some_and(|name| name.contains(':'));
                if !has_tag && UpgradeKind::of(object) == Some(UpgradeKind::Plan) {
                    let tags = plan_tags(object);
                    is_incomplete |= tags.is_empty();
                    list.images.extend(tags.iter().map(|tag| format!("{image}:{tag}")));
                } else if has_tag || !is_incomplete {
                    list.images.insert(image);
                }
            }
            if is_incomplete {
                let place = identity(object).map_or("extraImages".to_owned(), |identity| identity.to_string());
                list.warnings.insert(format!(
                    "bundle {bundle}: {place} has an image that is secret or not named in full; list it in extraImages"
                ));
            }
        }
        Ok(())
    }
}

/// system-upgrade-controller tags a Plan's images with its version.
fn plan_tags(plan: &Json) -> Vec<String> {
    let steps = UpgradePath::read(plan).ok().flatten().into_iter().flat_map(|path| path.steps);
    steps.map(|step| step.text).chain(plan["spec"]["version"].as_str()).map(|text| text.replace('+', "-")).collect()
}

/// Expands a short name as containerd does.
fn with_registry(image: &str) -> String {
    let named = image.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    let (host, path) = named.unwrap_or(("docker.io", image));
    let library = if host == "docker.io" && !path.contains('/') { "library/" } else { "" };
    format!("{host}/{library}{path}")
}
