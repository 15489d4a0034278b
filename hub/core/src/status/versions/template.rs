//! Finds the images and chart labels of a variant once, and completes them with each cluster's variables.
//!
//! An image is any field `image`, `imageName` or `image.reference` that has the form of one. That covers every kind of
//! container and Pod template, image volumes, and most custom resources.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::difference::MASK;
use proto_model::hook::Hook;
use proto_model::variant::Binds;
use proto_model::{Digest, ObjectPolicy, Settings, Variables, Variant, bind, decrypted, object};
use serde_json::{Value as Json, json};

use super::{Bodies, Version};
use crate::limits;

const IMAGE_FIELDS: [&str; 3] = ["/image", "/imageName", "/image/reference"];
/// Their keys are chosen by users, or they describe something else than a workload.
const SKIPPED_FIELDS: [&str; 7] =
    ["metadata", "status", "selector", "matchLabels", "nodeSelector", "labels", "annotations"];
const SKIPPED_KINDS: [(&str, &str); 3] =
    [("", "Secret"), ("", "ConfigMap"), ("apiextensions.k8s.io", "CustomResourceDefinition")];
const CHART_LABEL: &str = "helm.sh/chart";
/// Templates that a bundle keeps between updates.
const TEMPLATES_KEPT: usize = 16;

#[derive(Default)]
pub(super) struct Templates {
    /// `None` if a body is missing.
    variants: BTreeMap<Digest, Option<Arc<Template>>>,
    /// By object and settings. A chart with generated values has a variant per cluster, and they share most objects.
    objects: BTreeMap<(Digest, Digest), Found>,
}

pub(super) struct Template {
    found: Found,
    binds: BTreeMap<String, Binds>,
}

#[derive(Default)]
struct Found {
    images: BTreeSet<Arc<str>>,
    charts: BTreeSet<Arc<str>>,
    /// The pointer and text of each scalar that may become an image, or contain one, when it is bound.
    unbound: BTreeSet<(String, String)>,
    is_incomplete: bool,
}

impl Templates {
    pub(super) fn get(&mut self, variant: &Digest, bodies: &dyn Bodies) -> Option<Arc<Template>> {
        if let Some(known) = self.variants.get(variant) {
            return known.clone();
        }
        let template = self.read(variant, bodies).map(Arc::new);
        self.variants.insert(*variant, template.clone());
        template
    }

    fn read(&mut self, variant: &Digest, bodies: &dyn Bodies) -> Option<Template> {
        let Variant { settings, objects } = Variant::decode(&bodies.body(variant)?).ok()?;
        let (mut found, context) = (Found::default(), Digest::of(&serde_json::to_vec(&settings).ok()?));
        for digest in objects.into_iter().filter(|_| settings.ansible.is_none()) {
            let own = match self.objects.remove(&(digest, context)) {
                Some(known) => known,
                None => scan(&serde_json::from_slice(&bodies.body(&digest)?).ok()?, &settings),
            };
            found.images.extend(own.images.iter().cloned());
            found.charts.extend(own.charts.iter().cloned());
            found.unbound.extend(own.unbound.iter().cloned());
            found.is_incomplete |= own.is_incomplete;
            self.objects.insert((digest, context), own);
        }
        // These limits also bound the work for each cluster.
        found.is_incomplete |= cut(&mut found.images) | cut(&mut found.unbound);
        Some(Template { found, binds: settings.binds })
    }

    /// Ends an update. Missing bodies are read again in the next one.
    pub(super) fn trim(&mut self) {
        let is_small = self.variants.len() <= TEMPLATES_KEPT;
        self.variants.retain(|_, template| is_small && template.is_some());
        self.objects.clear();
    }
}

/// Returns whether anything was dropped.
fn cut<T: Ord>(items: &mut BTreeSet<T>) -> bool {
    let excess = items.len().saturating_sub(limits::VERSION_IMAGES_MAX);
    (0..excess).for_each(|_| drop(items.pop_last()));
    excess > 0
}

impl Template {
    pub(super) fn has_variables(&self) -> bool {
        !self.found.unbound.is_empty()
    }

    pub(super) fn version(&self, variables: &Variables, commit: &str) -> Version {
        let mut walk = Walk::default();
        walk.found.images.clone_from(&self.found.images);
        for (pointer, text) in &self.found.unbound {
            match bind::bind(&json!({"spec": text}), variables, &self.binds) {
                Ok(bound) => walk.value(pointer, &bound["spec"]),
                Err(_) => walk.found.is_incomplete = true,
            }
        }
        let is_cut = cut(&mut walk.found.images);
        Version {
            images: walk.found.images.into_iter().collect(),
            charts: self.found.charts.iter().take(limits::VERSION_CHARTS_MAX).cloned().collect(),
            commit: commit.into(),
            is_incomplete: self.found.is_incomplete || walk.found.is_incomplete || is_cut,
        }
    }
}

fn scan(manifest: &Json, settings: &Settings) -> Found {
    let Ok(mut identity) = object::identity(manifest) else { return Found::default() };
    if identity.namespace.is_empty() {
        identity.namespace = settings.namespace.clone().unwrap_or_default();
    }
    let rules = settings.ignore.iter().filter(|rule| rule.selects(&identity, manifest));
    let mut ignored: Vec<&str> = rules.flat_map(|rule| &rule.fields).map(String::as_str).collect();
    ignored.extend(ObjectPolicy::read(manifest).is_ok_and(|policy| policy.create_only).then_some(""));
    let is_excluded = object::annotation(manifest, bind::BIND_ANNOTATION) == Some("disabled")
        || (bind::is_flux(&settings.binds) && bind::disables_substitution(manifest));
    let hidden = decrypted::hidden_pointers(manifest, &Json::Null);
    let mut walk = Walk { found: Found::default(), hidden, ignored, is_unbound: !is_excluded };
    if !walk.is_hidden(&decrypted::child("/metadata/labels", CHART_LABEL)) {
        let chart = object::label(manifest, CHART_LABEL).filter(|chart| chart.len() <= limits::VERSION_TEXT_BYTES_MAX);
        walk.found.charts.extend(chart.filter(|chart| is_reference(chart)).map(Arc::<str>::from));
    }
    let is_skipped = SKIPPED_KINDS.iter().any(|(group, kind)| identity.kind.is(group, kind));
    if !is_skipped && !Hook::of(manifest).is_some_and(Hook::is_dormant) {
        walk.value("", manifest);
    }
    walk.found
}

/// The images of a bound object, even of a delete hook or in ignored fields, and whether it has others that cannot be read.
#[must_use]
pub fn named_images(manifest: &Json) -> (Vec<String>, bool) {
    let mut walk = Walk { hidden: decrypted::hidden_pointers(manifest, &Json::Null), ..Walk::default() };
    let identity = object::identity(manifest);
    if !identity.is_ok_and(|identity| SKIPPED_KINDS.iter().any(|(group, kind)| identity.kind.is(group, kind))) {
        walk.value("", manifest);
    }
    let images = walk.found.images.iter().map(ToString::to_string).filter(|image| image != MASK);
    (images.collect(), walk.found.is_incomplete)
}

#[derive(Default)]
struct Walk<'a> {
    found: Found,
    /// Pointers to the fields that depend on decrypted values.
    hidden: BTreeSet<String>,
    /// Pointers to the fields that the spoke does not update, so that their live value is unknown.
    ignored: Vec<&'a str>,
    is_unbound: bool,
}

impl Walk<'_> {
    fn value(&mut self, pointer: &str, value: &Json) {
        match value {
            Json::Object(fields) => {
                self.found.is_incomplete |= has_image_in_parts(value);
                for (key, field) in fields.iter().filter(|(key, _)| !SKIPPED_FIELDS.contains(&key.as_str())) {
                    self.value(&decrypted::child(pointer, key), field);
                }
            }
            Json::Array(items) => {
                items.iter().enumerate().for_each(|(at, item)| self.value(&format!("{pointer}/{at}"), item));
            }
            Json::String(text) if is_image_field(pointer) || (self.is_unbound && text.ends_with("|json}")) => {
                self.text(pointer, text);
            }
            _ => {}
        }
    }

    fn text(&mut self, pointer: &str, text: &str) {
        // A variable from the cluster's Secret is bound as the mask.
        if self.is_hidden(pointer) || text.contains(MASK) {
            self.mask(pointer);
        } else if text.len() > limits::VERSION_TEXT_BYTES_MAX || self.ignored.iter().any(|at| overlaps(at, pointer)) {
            self.found.is_incomplete = true;
        } else if self.is_unbound && text.contains("${") {
            self.found.unbound.insert((pointer.to_owned(), text.to_owned()));
        } else if is_reference(text) {
            self.found.images.insert(text.into());
        } else {
            self.found.is_incomplete |= text.contains("${");
        }
    }

    fn is_hidden(&self, pointer: &str) -> bool {
        self.hidden.iter().any(|hidden| overlaps(hidden, pointer))
    }

    fn mask(&mut self, pointer: &str) {
        self.found.images.extend(is_image_field(pointer).then(|| Arc::<str>::from(MASK)));
        self.found.is_incomplete = true;
    }
}

/// Only the resource's controller knows how it joins `image: {repository, tag}`, or an image and a version beside it.
fn has_image_in_parts(parent: &Json) -> bool {
    let has_tag = |value: &Json| ["tag", "version", "imageTag"].iter().any(|key| value.get(key).is_some());
    match &parent["image"] {
        Json::String(image) => has_tag(parent) && image.rsplit('/').next().is_some_and(|name| !name.contains(':')),
        image => has_tag(image) || image.get("repository").is_some() || image.get("name").is_some(),
    }
}

fn is_image_field(pointer: &str) -> bool {
    IMAGE_FIELDS.iter().any(|field| pointer.ends_with(field))
}

/// Whether one of two pointers leads into the other. The step `*` of `rule` matches any.
pub(crate) fn overlaps(rule: &str, pointer: &str) -> bool {
    rule.split('/').zip(pointer.split('/')).all(|(expected, step)| expected == step || expected == "*")
}

/// Rules out URLs, and the patterns of admission policies.
fn is_reference(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@+[]".contains(&byte);
    !text.is_empty() && !text.starts_with('/') && !text.contains("//") && text.bytes().all(is_allowed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::Value;
    use proto_model::variant::Ignore;

    use super::*;

    /// The images of one object, and `?` if there may be others. The variable `local` is from a Secret.
    fn images(kind: &str, annotations: Json, spec: Json) -> String {
        let metadata = json!({"name": "web", "annotations": annotations});
        let manifest = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec});
        let binds = ["tag", "extra", "local"].map(|name| (name.to_owned(), Binds::default())).into();
        let ignore = vec![Ignore { fields: vec!["/spec/ignored/*/image".into()], ..Ignore::default() }];
        let settings = Settings { binds, ignore, ..Settings::default() };
        let values = [("tag", "1.4"), ("extra", r#"[{"image": "proxy:2"}]"#)];
        let mut variables =
            Variables::from_iter(values.map(|(name, text)| (name.to_owned(), Value::Text(text.into()))));
        variables.0.insert("local".into(), Value::Secret);
        let version = Template { found: scan(&manifest, &settings), binds: settings.binds }.version(&variables, "");
        version.images.join(" ") + if version.is_incomplete { "?" } else { "" }
    }

    #[test]
    fn finds_images_in_workloads_and_custom_resources() {
        let pod = json!({"initContainers": [{"image": "init@sha256:ab"}], "containers": [{"image": "web:${tag}"}],
                         "volumes": [{"image": {"reference": "model:3"}}], "nodeSelector": {"image": "ubuntu"}});
        let job = json!({"jobTemplate": {"spec": {"template": {"spec": pod}}}});
        for (kind, spec, expected) in [
            ("CronJob", job, "init@sha256:ab model:3 web:1.4"),
            ("Database", json!({"imageName": "postgres:17", "pooler": {"image": "pool"}}), "pool postgres:17"),
            ("Pod", json!({"containers": "${extra|json}"}), "proxy:2"),
            ("Policy", json!([{"image": "!*:latest"}, {"image": "https://example.com/logo.png"}]), ""),
            ("Release", json!({"image": {"repository": "web", "tag": "1.4"}}), "?"),
            ("Release", json!({"image": "web", "version": "1.4"}), "web?"),
            ("Release", json!({"image": "web:1.4", "version": "1.4"}), "web:1.4"),
            ("Secret", json!({"image": "web:1"}), ""),
            ("Pod", json!({"image": "web:1", "ignored": [{"image": "web:2"}]}), "web:1?"),
            ("Pod", json!({"image": "${local}/web"}), "***?"),
        ] {
            assert_eq!(images(kind, json!({}), spec), expected);
        }
        let many = (0..=limits::VERSION_IMAGES_MAX).map(|number| json!({"image": format!("web:{number}")}));
        let found = images("Pod", json!({}), many.collect());
        assert!(found.ends_with('?') && found.split(' ').count() == limits::VERSION_IMAGES_MAX);
    }

    #[test]
    fn annotations_hide_images() {
        let spec = json!({"containers": [{"name": "a", "image": "hunter2/web:${tag}"}, {"name": "b", "image": "b:1"}]});
        for (name, value, expected) in [
            (decrypted::ANNOTATION, r#"["/spec/containers/a/image"]"#, "*** b:1?"),
            (decrypted::ANNOTATION, r#"["/spec/containers"]"#, "***?"),
            (decrypted::ANNOTATION, r#"[""]"#, "***?"),
            (decrypted::ANNOTATION, r#"["/spec/containers/a/env"]"#, "b:1 hunter2/web:1.4"),
            (bind::BIND_ANNOTATION, "disabled", "b:1?"),
            (proto_model::hook::HELM_HOOK, "pre-delete", ""),
        ] {
            assert_eq!(images("Pod", json!({name: value}), spec.clone()), expected, "{name}: {value}");
        }
    }

    #[test]
    fn chart_label_is_read_unless_it_is_secret() {
        for (marks, expected) in [("[]", 1), (r#"["/metadata/labels/helm.sh~1chart"]"#, 0)] {
            let metadata = json!({"name": "a", "labels": {CHART_LABEL: "web-1.0.0"}, "annotations": {decrypted::ANNOTATION: marks}});
            let found = scan(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata}), &Settings::default());
            assert_eq!(found.charts.iter().filter(|chart| &***chart == "web-1.0.0").count(), expected);
        }
    }
}
