//! Finds the images and chart labels of a variant once, and completes them with each cluster's variables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_desired::object_images::{Found, scan};
use proto_model::variant::Binds;
use proto_model::{Digest, Variables, Variant, bind};
use serde_json::json;

use super::Version;
use crate::limits;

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
        let mut found = Found { images: self.found.images.clone(), ..Found::default() };
        for (pointer, text) in &self.found.unbound {
            match bind::bind(&json!({"spec": text}), variables, &self.binds) {
                Ok(bound) => found.add_bound(pointer, &bound["spec"]),
                Err(_) => found.is_incomplete = true,
            }
        }
        let is_cut = cut(&mut found.images);
        Version {
            images: found.images.into_iter().collect(),
            charts: self.found.charts.iter().take(limits::VERSION_CHARTS_MAX).cloned().collect(),
            commit: commit.into(),
            is_incomplete: self.found.is_incomplete || found.is_incomplete || is_cut,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use hub_desired::object_images::CHART_LABEL;
    use proto_model::variant::Ignore;
    use proto_model::{Settings, Value, decrypted};
    use serde_json::Value as Json;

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
