//! Finds the encrypted Helm values and generator inputs of a rendering, and writes their plaintext as `sops -d` does.

use std::collections::BTreeMap;

use hub_desired::desired::{Chart, Engine, Helm, RenderInput, Values, sops};
use hub_desired::source::catalog::{Defect, foreign_file};
use hub_desired::source::encrypted::{self, Format};
use hub_desired::source::tree::is_vendored;
use hub_desired::source::yaml;
use proto_sops::{EncryptedFile, JsonStyle, Node, Plaintext};

use crate::engine::input::{self, Read, join};
use crate::engine::kustomize;
use crate::error::{at_file, ok_if_empty};

/// On a kustomization, selects the [`JsonStyle`] of the files that its generators read.
const JSON_ANNOTATION: &str = "drover.dev/sops-json";
const REMOTE: &str = "is encrypted with SOPS, and a remote base cannot use the source's key; move the file and the \
                      generator or chart that reads it to a kustomization of your own";
const NO_METADATA: &str = "has values that SOPS encrypted, but no SOPS metadata that can be read; restore it from Git, and edit it only with sops";

/// How a program reads a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// An entry of a generator's `files`.
    Content(JsonStyle),
    Values,
    /// An entry of a generator's `envs`.
    Env,
}

pub(super) struct EncryptedInput {
    pub(super) path: String,
    pub(super) file: EncryptedFile,
    pub(super) role: Role,
    format: Format,
}

/// The encrypted files that an input's charts and generators read. Manifests are not among them.
pub(super) fn find(input: &RenderInput, read: Read<'_>) -> Result<Vec<EncryptedInput>, Vec<Defect>> {
    let (mut found, mut defects) = (Vec::new(), Vec::new());
    for (path, (role, is_remote)) in candidates(input, read) {
        let is_listed = input.files.iter().any(|file| file.path == path);
        let Some(bytes) = is_listed.then(|| read(&path)).flatten() else { continue };
        let has_ciphertext =
            if role == Role::Values { sops::in_yaml(&bytes) } else { sops::in_text(&String::from_utf8_lossy(&bytes)) };
        if !has_ciphertext {
            continue;
        }
        // The author of a remote base could otherwise copy a file of this source, and choose where its plaintext goes.
        if is_remote || is_vendored(&path) {
            defects.push(at_file(&path, REMOTE));
            continue;
        }
        let parsed = encrypted::read(&bytes);
        match parsed.map(|parsed| parsed.and_then(|(format, file)| file.check_supported().map(|()| (format, file)))) {
            Some(Ok((format, file))) => {
                match input.source_namespaces.as_ref().and_then(|allowed| foreign_file(allowed, &file)) {
                    Some(cause) => defects.push(at_file(&path, cause)),
                    None => found.push(EncryptedInput { path, file, role, format }),
                }
            }
            Some(Err(error)) => defects.push(at_file(&path, format!("cannot be decrypted: {error}"))),
            None => defects.push(at_file(&path, NO_METADATA)),
        }
    }
    ok_if_empty(defects).map(|()| found)
}

/// The files that may be encrypted, each with its role and whether a remote base names it.
fn candidates(input: &RenderInput, read: Read<'_>) -> BTreeMap<String, (Role, bool)> {
    let mut all: BTreeMap<String, (Role, bool)> = BTreeMap::new();
    let mut add = |path: String, role: Role, named_in: &str| {
        let known = all.entry(path).or_insert((role, false));
        *known = (role.max(known.0), known.1 || is_vendored(named_in));
    };
    if let Engine::Helm(helm) = &input.engine {
        values_files(helm).for_each(|path| add(path, Role::Values, ""));
    }
    // The engine reports files that cannot be read.
    if let Engine::Kustomize { root } = &input.engine
        && let Ok(files) = input::collect(input, read, |_| false)
    {
        for (kustomization, path, is_env) in kustomize::generator_inputs(&files, root) {
            let style = files.get(&kustomization).map_or(JsonStyle::Minimal, |bytes| json_style(bytes));
            add(path, if is_env { Role::Env } else { Role::Content(style) }, &kustomization);
        }
        for inflation in &input.additions.inflations {
            values_files(&inflation.helm).for_each(|path| add(path, Role::Values, &inflation.kustomization));
        }
    }
    all
}

fn json_style(kustomization: &[u8]) -> JsonStyle {
    let text = std::str::from_utf8(kustomization).ok().filter(|text| text.contains(JSON_ANNOTATION));
    let documents = text.and_then(|text| yaml::read(text.as_bytes()).ok()).unwrap_or_default();
    let value = documents.iter().find_map(|document| document.root.at(["metadata", "annotations", JSON_ANNOTATION]));
    if value.and_then(yaml::Node::text) == Some("exact") { JsonStyle::Exact } else { JsonStyle::Minimal }
}

fn values_files(helm: &Helm) -> impl Iterator<Item = String> {
    let defaults = match &helm.chart {
        Chart::Folder(folder) => Some(join(folder, "values.yaml")),
        Chart::Archive { .. } => None,
    };
    let layers = helm.values.iter().filter_map(Values::file).map(str::to_owned);
    helm.values_files.iter().cloned().chain(layers).chain(defaults)
}

impl EncryptedInput {
    /// SOPS stores a file of any other format as one JSON value, and tells the two apart by the file's name.
    pub(super) fn is_binary(&self) -> bool {
        let entries = self.file.documents().first().map_or(&[][..], Node::entries);
        let has_only_data = matches!(entries, [(key, Node::Encrypted(_) | Node::Text(_))] if key == "data");
        has_only_data && self.format == Format::Json && !self.path.ends_with(".json")
    }

    /// The file that the program reads instead of the encrypted one.
    pub(super) fn write(&self, plaintext: &Plaintext) -> Vec<u8> {
        let text = match (self.role, self.format) {
            _ if self.is_binary() => return plaintext.to_binary().unwrap_or_default(),
            (Role::Env, _) | (Role::Content(_), Format::Dotenv) => plaintext.to_dotenv(),
            (Role::Values, _) | (Role::Content(_), Format::Yaml) => plaintext.to_yaml(),
            (Role::Content(style), Format::Json) => plaintext.to_json_text(style),
            (Role::Content(_), Format::Ini) => plaintext.to_ini(),
        };
        text.into_bytes()
    }

    /// Only YAML and binary files can hold a value that is not UTF-8.
    pub(super) fn can_write(&self, plaintext: &Plaintext) -> bool {
        let is_yaml = matches!((self.role, self.format), (Role::Values, _) | (Role::Content(_), Format::Yaml));
        is_yaml || self.is_binary() || !plaintext.secrets().iter().any(|value| matches!(value, Node::Bytes(_)))
    }

    /// An env file has no nesting, and would silently lose the values below a map or list.
    pub(super) fn check_structure(&self) -> Result<(), Defect> {
        let mut entries = self.file.documents().iter().flat_map(Node::entries);
        match entries.find(|(_, value)| matches!(value, Node::Map(_) | Node::List(_))) {
            Some((key, _)) if self.role == Role::Env => {
                let message =
                    format!("{key} is a map or list, which an env file cannot have; use `files` instead of `envs`");
                Err(at_file(&self.path, message))
            }
            _ => Ok(()),
        }
    }
}
