//! Lists the images that a cluster's goal needs and its assignment does not, each with its workload's nodes and pull secrets.
//!
//! **Invariant:** no value that depends on a secret enters a pull, because pulls are quoted in status messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::object_images::overlaps;
use proto_model::difference::MASK;
use proto_model::hook::Hook;
use proto_model::prepull::{PULLS_MAX, PrepullQuery, Pull};
use proto_model::{Digest, ObjectPolicy, Settings, Variant, bind, decrypted, object};
use serde_json::{Value as Json, json};

use crate::bodies::Bodies;
use crate::limits;

/// Where workloads have their Pod spec. Custom resources such as Argo Rollouts use the same places.
const POD_SPECS: [&str; 2] = ["/spec/template/spec", "/spec/jobTemplate/spec/template/spec"];
const AFFINITY: &str = "/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms";
/// The fields of a Pod spec that decide its nodes, and those that decide its credentials.
const PLACEMENT: [&str; 4] = ["/nodeName", "/nodeSelector", "/tolerations", AFFINITY];
const CREDENTIALS: [&str; 3] = ["/serviceAccountName", "/serviceAccount", "/imagePullSecrets"];
const VARIANTS_KEPT: usize = 32;

#[derive(Debug, Default, PartialEq)]
pub struct PullPlan {
    pub query: PrepullQuery,
    /// The first reason why the update will still need the registry; empty if there is none.
    pub note: String,
}

/// Keeps the relevant objects of recent variants, unbound.
#[derive(Default)]
pub struct PullFinder {
    variants: BTreeMap<Digest, Arc<(Settings, Vec<Json>)>>,
}

/// A variant, bound for one cluster.
#[derive(Default)]
struct Content {
    settings: Settings,
    objects: Vec<Json>,
}

impl PullFinder {
    pub fn plan(&mut self, goal: Pair, assigned: Option<Pair>, bodies: &dyn Bodies) -> Result<PullPlan, String> {
        let new = self.read(goal, bodies).ok_or("the hub cannot read the release; see `drover hub status`")?;
        // A recovered hub may lack the assigned content. All images then count as new.
        let old = assigned.and_then(|pair| self.read(pair, bodies)).unwrap_or_default();
        Ok(new.plan(&old))
    }

    fn read(&mut self, pair: Pair, bodies: &dyn Bodies) -> Option<Content> {
        let variant = self.variant(pair.variant, bodies)?;
        let (mut settings, unbound) = (variant.0.clone(), &variant.1);
        // A missing table fails the binding, if that needs it.
        let variables = bodies.variable_table(&pair.variables).unwrap_or_default();
        let bound = |manifest: &Json| bind::bind(manifest, &variables, &variant.0.binds).ok();
        settings.extra_images =
            serde_json::from_value(bound(&json!({"spec": settings.extra_images}))?["spec"].take()).ok()?;
        Some(Content { settings, objects: unbound.iter().map(bound).collect::<Option<_>>()? })
    }

    fn variant(&mut self, digest: Digest, bodies: &dyn Bodies) -> Option<Arc<(Settings, Vec<Json>)>> {
        if let Some(known) = self.variants.get(&digest) {
            return Some(Arc::clone(known));
        }
        let Variant { settings, objects } = Variant::decode(&bodies.body(&digest)?).ok()?;
        let mut kept = Vec::new();
        for digest in objects.iter().filter(|_| settings.ansible.is_none()) {
            let manifest: Json = serde_json::from_slice(&bodies.body(digest)?).ok()?;
            if manifest["kind"] != "CustomResourceDefinition" && manifest["kind"] != "ConfigMap" {
                kept.push(manifest);
            }
        }
        if self.variants.len() >= VARIANTS_KEPT {
            self.variants.clear();
        }
        Some(Arc::clone(self.variants.entry(digest).or_insert(Arc::new((settings, kept)))))
    }
}

impl Content {
    fn plan(&self, old: &Self) -> PullPlan {
        let (present, mut notes, mut pulls) = (old.pulls(&mut Vec::new()), Vec::new(), Vec::new());
        let mut bytes = 0;
        for (mut pull, is_always) in self.pulls(&mut notes) {
            if present.iter().any(|(had, _)| had.image == pull.image && had.placement == pull.placement) {
                continue;
            }
            notes.extend(
                is_always
                    .then(|| format!("{} will need the registry, because its imagePullPolicy is Always", pull.image)),
            );
            pull.is_optional = self.secrets_of(&pull) != old.secrets_of(&pull);
            if pulls.contains(&pull) {
                continue;
            }
            bytes += json!([pull.image, pull.namespace, pull.service_account, pull.secrets, pull.placement])
                .to_string()
                .len();
            if pulls.len() == PULLS_MAX || bytes > limits::PREPULL_QUERY_BYTES_MAX {
                notes.insert(0, format!("only the first {} images are pulled ahead", pulls.len()));
                break;
            }
            pulls.push(pull);
        }
        let query = PrepullQuery { pulls, account: self.settings.service_account.clone() };
        PullPlan { query, note: notes.into_iter().next().unwrap_or_default() }
    }

    /// Each pull, and whether the kubelet asks the registry even if it has the image.
    fn pulls(&self, notes: &mut Vec<String>) -> Vec<(Pull, bool)> {
        let mut pulls = Vec::new();
        for manifest in &self.objects {
            let is_updated = !Hook::of(manifest).is_some_and(Hook::is_dormant)
                && !ObjectPolicy::read(manifest).is_ok_and(|policy| policy.create_only);
            let places = if manifest["kind"] == "Pod" { &["/spec"][..] } else { &POD_SPECS[..] };
            for place in places.iter().filter(|_| is_updated) {
                pulls.extend(self.pulls_of_pod(manifest, place, notes));
            }
        }
        let named = self.objects.iter().find_map(|manifest| manifest["metadata"]["namespace"].as_str());
        let namespace = self.settings.namespace.as_deref().or(named);
        for image in &self.settings.extra_images {
            match namespace {
                None => notes.push("extraImages are left out, because the bundle has no namespace".into()),
                Some(_) if image.contains(MASK) => {
                    notes.push("an extra image is left out, because it depends on a secret".into())
                }
                Some(namespace) => pulls.push((self.extra_pull(image, namespace), false)),
            }
        }
        pulls
    }

    fn pulls_of_pod(&self, manifest: &Json, place: &str, notes: &mut Vec<String>) -> Vec<(Pull, bool)> {
        let mut pulls = Vec::new();
        let Some((spec, mut identity)) = manifest.pointer(place).zip(object::identity(manifest).ok()) else {
            return pulls;
        };
        self.namespace_of(manifest).clone_into(&mut identity.namespace);
        let rules = self.settings.ignored_in_updates().filter(|rule| rule.selects(&identity, manifest));
        let ignored: Vec<&String> = rules.flat_map(|rule| &rule.fields).collect();
        let is_hidden =
            PLACEMENT.iter().chain(&CREDENTIALS).any(|field| is_secret(manifest, &format!("{place}{field}")));
        for list in ["initContainers", "containers"] {
            for (index, container) in spec[list].as_array().into_iter().flatten().enumerate() {
                let (image, pointer) = (text(&container["image"]), format!("{place}/{list}/{index}/image"));
                // Istio's webhook replaces the image `auto`.
                if ["", "auto"].contains(&image.trim()) || container["imagePullPolicy"] == "Never" {
                    continue;
                }
                if is_hidden || is_secret(manifest, &pointer) {
                    notes.push(format!("an image of {identity} is left out, because it depends on a secret"));
                } else if !ignored.iter().any(|rule| overlaps(rule, &pointer)) {
                    pulls.push((self.pull(image, manifest, spec), is_always_pulled(container)));
                }
            }
        }
        pulls
    }

    fn pull(&self, image: &str, manifest: &Json, spec: &Json) -> Pull {
        let namespace = self.namespace_of(manifest);
        let account = spec["serviceAccountName"].as_str().or(spec["serviceAccount"].as_str()).unwrap_or_default();
        let mut secrets: Vec<String> = secret_names(spec).collect();
        if secrets.is_empty() {
            // The live account may not have them yet.
            let name = if account.is_empty() { "default" } else { account };
            let is_account = |object: &&Json| object["kind"] == "ServiceAccount" && object["metadata"]["name"] == name;
            secrets.extend(
                self.objects_in(namespace).filter(is_account).flat_map(|object| public_secret_names(object, "")),
            );
        }
        let field = |pointer: &&str| Some((pointer.rsplit('/').next()?.to_owned(), spec.pointer(pointer)?.clone()));
        Pull {
            image: image.into(),
            namespace: namespace.into(),
            service_account: account.into(),
            secrets,
            placement: Json::Object(PLACEMENT.iter().filter_map(field).collect()),
            is_daemon: manifest["kind"] == "DaemonSet",
            is_optional: false,
        }
    }

    /// It gets every pull secret that the bundle names in the namespace.
    fn extra_pull(&self, image: &str, namespace: &str) -> Pull {
        let mut secrets = BTreeSet::new();
        for manifest in self.objects_in(namespace) {
            secrets
                .extend(["", "/spec"].iter().chain(&POD_SPECS).flat_map(|place| public_secret_names(manifest, place)));
        }
        let secrets = secrets.into_iter().collect();
        Pull { image: image.into(), namespace: namespace.into(), secrets, placement: json!({}), ..Pull::default() }
    }

    /// The content of the Secrets, SealedSecrets and ExternalSecrets that provide a pull's credentials.
    fn secrets_of<'a>(&'a self, pull: &'a Pull) -> Vec<[&'a Json; 3]> {
        let provides = |object: &&Json| {
            let names = [&object["metadata"]["name"], &object["spec"]["target"]["name"]];
            text(&object["kind"]).ends_with("Secret")
                && pull.secrets.iter().any(|secret| names.map(text).contains(&secret.as_str()))
        };
        let found = self.objects_in(&pull.namespace).filter(provides);
        found.map(|object| [&object["data"], &object["stringData"], &object["spec"]]).collect()
    }

    fn objects_in<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a Json> {
        self.objects.iter().filter(move |manifest| self.namespace_of(manifest) == namespace)
    }

    fn namespace_of<'a>(&'a self, manifest: &'a Json) -> &'a str {
        let own = manifest["metadata"]["namespace"].as_str().filter(|namespace| !namespace.is_empty());
        own.or(self.settings.namespace.as_deref()).unwrap_or("default")
    }
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

fn secret_names(parent: &Json) -> impl Iterator<Item = String> {
    let names = parent["imagePullSecrets"].as_array().into_iter().flatten().map(|secret| text(&secret["name"]));
    names.filter(|name| !name.is_empty()).map(str::to_owned)
}

fn public_secret_names(manifest: &Json, place: &str) -> Vec<String> {
    let parent = manifest.pointer(place).filter(|_| !is_secret(manifest, &format!("{place}/imagePullSecrets")));
    parent.into_iter().flat_map(secret_names).collect()
}

/// A variable from the cluster's Secret is bound as the mask.
fn is_secret(manifest: &Json, pointer: &str) -> bool {
    manifest.pointer(pointer).is_some_and(|value| value.to_string().contains(MASK))
        || decrypted::hidden_pointers(manifest, &Json::Null).iter().any(|hidden| overlaps(hidden, pointer))
}

/// Kubernetes defaults to `Always` for the tag `latest`, and for an image with neither a tag nor a digest.
fn is_always_pulled(container: &Json) -> bool {
    let name = text(&container["image"]).rsplit('/').next().unwrap_or_default();
    let is_latest = !name.contains(':') || name.ends_with(":latest") || name.contains(":latest@");
    container["imagePullPolicy"].as_str().map_or(is_latest, |policy| policy == "Always")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(objects: &[Json], extra: &[&str]) -> Content {
        let extra_images = extra.iter().map(|image| (*image).to_owned()).collect();
        Content {
            settings: Settings { namespace: Some("shop".into()), extra_images, ..Settings::default() },
            objects: objects.to_vec(),
        }
    }

    fn web(image: &str, mut spec: Json) -> Json {
        spec["containers"] = json!([{"name": "app", "image": image}, {"name": "proxy", "image": "proxy:1"}]);
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": {"spec": spec}}})
    }

    #[test]
    fn prepull_has_the_new_images_with_their_nodes_and_secrets() {
        let spec = json!({"serviceAccountName": "web", "nodeSelector": {"role": "till"}});
        let account =
            json!({"kind": "ServiceAccount", "metadata": {"name": "web"}, "imagePullSecrets": [{"name": "login"}]});
        let secret = |value: &str| json!({"kind": "Secret", "metadata": {"name": "login"}, "data": {"a": value}});
        let old = content(&[web("web:1", spec.clone()), secret("old")], &["db:1"]);
        let mut new = content(&[web("web:2", spec), secret("old"), account], &["db:1", "pool:1"]);
        let extra = Pull {
            image: "pool:1".into(),
            namespace: "shop".into(),
            secrets: vec!["login".into()],
            placement: json!({}),
            ..Pull::default()
        };
        let placement = json!({"nodeSelector": {"role": "till"}});
        let own = Pull { image: "web:2".into(), service_account: "web".into(), placement, ..extra.clone() };
        assert_eq!(new.plan(&old).query.pulls, [own, extra]);
        assert_eq!(new.plan(&new), PullPlan::default());

        new.objects[1] = secret("rotated");
        assert!(new.plan(&old).query.pulls[0].is_optional);
        let moved = content(&[web("web:1", json!({}))], &[]);
        assert_eq!(moved.plan(&old).query.pulls.len(), 2, "other nodes need both images");
    }

    #[test]
    fn prepull_notes_what_it_cannot_cover() {
        let old = content(&[web("web:1", json!({}))], &[]);
        let mut marked = web("hunter2/web:2", json!({}));
        marked["metadata"]["annotations"] =
            json!({decrypted::ANNOTATION: r#"["/spec/template/spec/containers/app/image"]"#});
        for (manifest, pulls, note) in [
            (marked, 0, "depends on a secret"),
            (web(&format!("{MASK}/web:2"), json!({})), 0, "depends on a secret"),
            (web("example.com:5000/web", json!({})), 1, "imagePullPolicy is Always"),
        ] {
            let plan = content(&[manifest], &[]).plan(&old);
            assert!(plan.query.pulls.len() == pulls && plan.note.ends_with(note), "{plan:?}");
            assert!(!format!("{plan:?}").contains("hunter2"));
        }
        let many: Vec<Json> = (2..200).map(|tag| web(&format!("web:{tag}"), json!({}))).collect();
        let plan = content(&many, &[]).plan(&old);
        assert_eq!((plan.query.pulls.len(), &*plan.note), (100, "only the first 100 images are pulled ahead"));
    }
}
