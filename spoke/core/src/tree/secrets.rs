//! Masks the secrets in a live object and in messages about it.
//!
//! The marks of decrypted fields follow templates down: `/spec/template/spec/containers/app/env/KEY/value` of a
//! StatefulSet is `/spec/containers/app/env/KEY/value` of its Pods. That is not enough for a Pod of an earlier revision,
//! or for what a webhook or an operator adds. So a descendant's environment, arguments, headers and annotations are shown
//! only where the bundle's own object shows the same text.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::decrypted::{self, Redactor};
use proto_model::difference::MASK;
use proto_model::json_pointer;
use serde_json::Value as Json;

use super::reader;
use crate::object::pod::RuntimeError;

/// The fields from which controllers create children.
const TEMPLATES: [&str; 3] = ["/spec/template", "/spec/jobTemplate", "/spec/volumeClaimTemplates/*"];
/// Parts of the names of annotations in which tools keep a copy of the object.
const COPIES: [&str; 4] = ["last-applied", "last-handled", "kapp.k14s.io/original", "cattle.io/applied"];
/// Beginnings of the annotations that Kubernetes and Drover fill with numbers, names and times.
const BOOKKEEPING: [&str; 7] = [
    "deployment.kubernetes.io/",
    "batch.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
    "kubectl.kubernetes.io/restartedAt",
    "drover.dev/",
];
/// Beginnings of a probe's result that the kubelet wrote. Anything else is the output of a command.
const PROBE_RESULTS: [&str; 5] =
    ["HTTP probe failed with statuscode", "Get \"", "dial tcp", "timeout: ", "service unhealthy"];
/// A shorter value is not searched for within other text, because it would match by chance.
const SEARCHED_BYTES_MIN: usize = 8;

/// What to hide in one object.
#[derive(Clone, Default)]
pub(super) struct Secrets {
    marks: Arc<BTreeSet<String>>,
    /// The marked values of the object and its owners.
    marked: Vec<Arc<Json>>,
    /// The long strings among all their hidden values, longest first.
    searched: Vec<Arc<str>>,
    /// The strings that the bundle's own object shows.
    public: Arc<BTreeSet<String>>,
    is_descendant: bool,
}

impl Secrets {
    pub(super) fn of_root(object: &Json, mut marks: BTreeSet<String>) -> Self {
        if object["apiVersion"] == "v1" && object["kind"] == "Secret" {
            for map in ["/data", "/stringData", "/metadata/annotations"] {
                let keys = object.pointer(map).and_then(Json::as_object).into_iter().flat_map(|fields| fields.keys());
                marks.extend(keys.map(|key| json_pointer::child(map, key)));
            }
        }
        let (secrets, mut public) = (Self::default().with(object, marks), BTreeSet::new());
        visit(&secrets.mask(object), "", &mut |_, text| {
            public.insert(text.to_owned());
        });
        Self { public: Arc::new(public), ..secrets }
    }

    pub(super) fn of_child(&self, object: &Json) -> Self {
        // A ReplicaSet has its Deployment's fields in the same places.
        let mut marks = if object["kind"] == "ReplicaSet" { BTreeSet::clone(&self.marks) } else { BTreeSet::new() };
        for (mark, template) in self.marks.iter().flat_map(|mark| TEMPLATES.map(|template| (mark, template))) {
            if template == mark || template.starts_with(&format!("{mark}/")) {
                marks.extend(["/spec", "/metadata/labels", "/metadata/annotations"].map(str::to_owned));
            } else {
                marks.extend(mark.strip_prefix(template).filter(|rest| rest.starts_with('/')).map(str::to_owned));
            }
        }
        Self { is_descendant: true, ..self.clone() }.with(object, marks)
    }

    fn with(mut self, object: &Json, mut marks: BTreeSet<String>) -> Self {
        marks.extend(decrypted::paths(&[object]));
        let mut hidden: Vec<String> = Vec::new();
        for (_, value) in marks.iter().flat_map(|mark| decrypted::select(object, mark)) {
            if !self.marked.iter().any(|known| **known == *value) {
                visit(value, "", &mut |_, text| hidden.push(text.to_owned()));
                self.marked.push(Arc::new(value.clone()));
            }
        }
        // Operators pass a Pod its own name and its program's, and annotations repeat its address. Messages need those.
        let names = [
            "/metadata/name",
            "/metadata/namespace",
            "/spec/containers/0/image",
            "/spec/template/spec/containers/0/image",
        ];
        let is_name = |text: &str| names.iter().any(|pointer| reader::text(object, pointer).contains(text));
        visit(&object["spec"], "/spec", &mut |pointer, text| {
            hidden.extend((self.is_unvouched(pointer, text) && !is_name(text)).then(|| text.to_owned()));
        });
        for text in hidden.into_iter().filter(|text| text.len() >= SEARCHED_BYTES_MIN) {
            if !self.searched.iter().any(|known| **known == *text) {
                self.searched.push(text.into());
            }
        }
        self.searched.sort_by_key(|text| std::cmp::Reverse(text.len()));
        Self { marks: Arc::new(marks), ..self }
    }

    /// Whether this is free text of a descendant that the bundle's own object does not show.
    fn is_unvouched(&self, pointer: &str, text: &str) -> bool {
        let steps: Vec<&str> = pointer.rsplit('/').take(3).collect();
        let is_free_text = match steps[..] {
            [key, "annotations", ..] => !BOOKKEEPING.iter().any(|start| json_pointer::key(key).starts_with(start)),
            ["value", _, "env" | "httpHeaders"] | [_, "args" | "command", ..] | ["path", "httpGet", ..] => true,
            _ => false,
        };
        self.is_descendant && is_free_text && !self.public.contains(text)
    }

    /// `object` supplies the field names, which stay readable in messages.
    pub(super) fn redactor(&self, object: &Json) -> Option<Redactor> {
        (!self.marked.is_empty()).then(|| Redactor::of_values(object, self.marked.iter().map(|value| &**value)))
    }

    pub(super) fn without_values(&self, text: &str) -> String {
        self.searched.iter().fold(text.to_owned(), |text, value| text.replace(&**value, MASK))
    }

    /// A string into which a controller may have copied a secret, or a part of one.
    pub(super) fn field(&self, text: &str, redactor: Option<&Redactor>) -> String {
        match redactor {
            _ if self.public.contains(text) => text.to_owned(),
            Some(redactor) => redactor.redact(&self.without_values(text)),
            None => self.without_values(text),
        }
    }

    /// Also drops the output of containers, which only the log may show, and the queries of URLs, which may be signed.
    pub(super) fn message(&self, text: &str, redactor: Option<&Redactor>) -> String {
        let text = self.field(&without_output(text), redactor);
        let words = text.split(' ').map(|word| match word.split_once('?') {
            Some((url, _)) if url.contains("://") => format!("{url}?{MASK}"),
            _ => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    }

    /// The object with only the messages of its conditions masked, so that its health is unchanged.
    pub(super) fn with_masked_status(&self, object: &Json) -> Json {
        let (mut masked, redactor) = (object.clone(), self.redactor(object));
        visit(&object["status"], "/status", &mut |pointer, text| {
            if pointer.ends_with("/message") {
                set(&mut masked, pointer, self.message(text, redactor.as_ref()));
            }
        });
        masked
    }

    /// The manifest to show.
    pub(super) fn mask(&self, object: &Json) -> Json {
        let (mut masked, redactor) = (object.clone(), self.redactor(object));
        // They repeat map keys and the names of list items.
        if let Some(Json::Object(metadata)) = masked.get_mut("metadata") {
            metadata.remove("managedFields");
        }
        visit(object, "", &mut |pointer, text| {
            let is_status = pointer.starts_with("/status/");
            let shown = match pointer {
                "/apiVersion" | "/kind" | "/metadata/name" | "/metadata/namespace" => return,
                _ if is_copy(pointer, text) || self.is_unvouched(pointer, text) => MASK.to_owned(),
                _ if is_status && pointer.ends_with("/terminated/message") => MASK.to_owned(),
                _ if is_status && pointer.ends_with("/message") => self.message(text, redactor.as_ref()),
                _ if is_status || self.is_descendant => self.field(text, redactor.as_ref()),
                _ => self.without_values(text),
            };
            set(&mut masked, pointer, shown);
        });
        for (pointer, _) in self.marks.iter().flat_map(|mark| decrypted::select(object, mark)) {
            set(&mut masked, &pointer, MASK.to_owned());
        }
        masked
    }
}

/// Whether a string is an annotation with a copy of a manifest, which may have earlier secrets.
fn is_copy(pointer: &str, text: &str) -> bool {
    let Some((_, key)) = pointer.split_once("/metadata/annotations/") else { return false };
    let has_manifest = text.starts_with('{') && ["\"apiVersion\"", "\"spec\""].iter().any(|field| text.contains(field));
    has_manifest || COPIES.iter().any(|part| json_pointer::key(key).contains(part))
}

fn without_output(message: &str) -> String {
    // The errors of a runtime can quote the environment, including values from Secrets.
    let quoting = ["OCI runtime", "container create failed", "failed to generate", "lifecycle hook"];
    if let Some(end) = quoting.iter().filter_map(|phrase| Some(message.find(phrase)? + phrase.len())).min() {
        return format!("{}: {}", &message[..end], RuntimeError::of(message).0.unwrap_or(MASK));
    }
    match message.split_once(": ") {
        Some((probe, result)) if probe.contains(" probe ") && !result.trim().is_empty() => {
            let is_known = PROBE_RESULTS.iter().any(|start| result.starts_with(start));
            format!("{probe}: {}", if is_known { result } else { MASK })
        }
        _ => message.to_owned(),
    }
}

fn set(object: &mut Json, pointer: &str, text: String) {
    if let Some(value) = object.pointer_mut(pointer) {
        *value = text.into();
    }
}

/// Calls `found` with the JSON pointer of each string, and the string.
fn visit(value: &Json, pointer: &str, found: &mut dyn FnMut(&str, &str)) {
    match value {
        Json::String(text) => found(pointer, text),
        Json::Array(items) => {
            items.iter().enumerate().for_each(|(index, item)| visit(item, &format!("{pointer}/{index}"), found));
        }
        Json::Object(fields) => {
            fields.iter().for_each(|(key, field)| visit(field, &json_pointer::child(pointer, key), found));
        }
        _ => {}
    }
}
