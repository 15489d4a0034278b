//! Records which files of a tree look like manifests or declarations, so that one which nothing reads can be found.
//!
//! The caller asks for the [outdated](Inventory::outdated) paths and passes each file to [`Inventory::inspect`]. After the
//! first commit, those are only the files that changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tree::{Changes, Snapshot, is_declaration, is_vendored};
use super::yaml::{self, Node};
use crate::limits;

/// At the root of a source, lists the files that nothing reads on purpose.
pub const UNREAD_FILE: &str = "drover.unread";

/// Extensions of documentation, code, templates and media, which can only quote a manifest.
const SKIPPED_EXTENSIONS: &str = "adoc bash c cpp cs css cue diff dist example gif go gotmpl gz h hcl htm html ico j2 jar \
     java jinja jpeg jpg js jsonnet jsx libsonnet log lua md mdx nix out patch pdf php png ps1 py rb rego rs rst sample sh so \
     svg swp tar template tf tftpl tgz tmpl tpl ts tsx woff woff2 xz zip";

/// The API groups of configuration that no cluster gets.
const LOCAL_TOOLS: [&str; 10] = [
    "backstage.io/",
    "builtin",
    "drover.dev/",
    "chainsaw.kyverno.io/",
    "cli.kyverno.io/",
    "config.k8s.io/",
    "eksctl.io/",
    "k3d.io/",
    "kind.x-k8s.io/",
    "skaffold/",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The file's bytes; `None` if it is too large for a declaration file.
    Declarations(Option<Arc<[u8]>>),
    Manifest,
    /// Looks like a manifest, but is named like a Kustomize patch or lacks required fields.
    Patch,
    /// Only objects of Argo CD, Flux or Fleet. A migration leaves such files behind.
    OldTool,
    /// A kustomization that is a component, or builds on another folder.
    Overlay,
    /// A chart's template that uses `.Files`.
    FileReader,
    /// The lines of [`UNREAD_FILE`].
    Patterns(Vec<String>),
}

#[derive(Debug, Default)]
pub struct Inventory {
    files: BTreeMap<String, Content>,
    /// What the outdated paths had before; `None` if all were outdated.
    earlier: Option<Vec<(String, Option<Content>)>>,
}

impl Inventory {
    /// Forgets the files that have changed, or all of them, and returns those to inspect.
    pub fn outdated(&mut self, snapshot: &Snapshot, changes: Option<&Changes>) -> Vec<String> {
        let is_wanted =
            |path: &&String| is_candidate(path) && snapshot.files.get(*path).is_some_and(|file| file.mode.is_file());
        let Some(changes) = changes else {
            *self = Self::default();
            return snapshot.files.keys().filter(is_wanted).cloned().collect();
        };
        self.earlier = Some(changes.paths.iter().map(|path| (path.clone(), self.files.remove(path))).collect());
        changes.paths.iter().filter(is_wanted).cloned().collect()
    }

    pub fn inspect(&mut self, path: &str, bytes: &[u8]) {
        if let Some(content) = classify(path, bytes) {
            self.files.insert(path.to_owned(), content);
        }
    }

    /// Whether it differs from before the last call of [`Self::outdated`].
    #[must_use]
    pub fn has_changed(&self) -> bool {
        let differs = |(path, content): &(String, Option<Content>)| self.files.get(path) != content.as_ref();
        self.earlier.as_ref().is_none_or(|earlier| earlier.iter().any(differs))
    }

    pub(crate) fn files(&self) -> &BTreeMap<String, Content> {
        &self.files
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_template(path: &str) -> bool {
    path.starts_with("templates/") || path.contains("/templates/")
}

fn is_candidate(path: &str) -> bool {
    let extension = file_name(path).rsplit_once('.').map(|(_, extension)| extension.to_lowercase());
    let is_skipped = extension.is_some_and(|extension| SKIPPED_EXTENSIONS.split(' ').any(|known| known == extension));
    let is_always_read = is_declaration(path) && path.ends_with(".yaml");
    (!is_skipped || is_template(path) && path.ends_with(".tpl")) && !is_always_read && !is_vendored(path)
}

fn classify(path: &str, bytes: &[u8]) -> Option<Content> {
    // A file in another encoding is still a manifest, and only its keys matter here.
    let text = yaml::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes));
    let text = if text.contains('\r') { text.replace('\r', "\n").into() } else { text };
    let name = file_name(path);
    if path == UNREAD_FILE {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        return Some(Content::Patterns(lines.map(str::to_owned).collect()));
    }
    if is_template(path) && text.contains(".Files") {
        return Some(Content::FileReader);
    }
    if matches!(name, "kustomization.yaml" | "kustomization.yml" | "Kustomization") {
        return (text.contains("..") || text.contains("kind: Component")).then_some(Content::Overlay);
    }
    let headers = || text.split("\n---").filter(|document| document.contains("apiVersion")).filter_map(Header::of);
    // `drover.lock` has the API group of declarations.
    let is_declared = |header: Header<'_>| header.api_version.starts_with("drover.dev/") && header.kind != "Lock";
    if text.contains("drover.dev/") && headers().any(is_declared) {
        return Some(Content::Declarations((bytes.len() <= limits::DECLARATION_BYTES_MAX).then(|| bytes.into())));
    }
    if name.to_lowercase().starts_with("kustomization.") && text.contains("resources:") {
        return Some(Content::Manifest);
    }
    let mut found = None;
    for header in headers().filter(|header| header.is_object()) {
        match header.content(path) {
            Content::Manifest => return Some(Content::Manifest),
            other => found = Some(other),
        }
    }
    found
}

/// The top-level fields of a document. Those of a block are found by their lines, because most inspected files are
/// manifests that a renderer parses anyway, and because a file with a syntax error is a manifest too.
struct Header<'a> {
    api_version: String,
    kind: String,
    document: &'a str,
}

impl<'a> Header<'a> {
    fn of(document: &'a str) -> Option<Self> {
        let body = document.trim_start_matches(['-', '\u{feff}']);
        let first = body.lines().find(|line| !line.trim().is_empty() && !line.trim().starts_with('#'))?;
        if first.trim_start().starts_with('{') && !first.trim_start().starts_with("{{") {
            let parsed = yaml::read(body.as_bytes()).ok()?;
            let field = |name: &str| parsed.first()?.root.get(name).and_then(Node::text).map(str::to_owned);
            return Some(Self { api_version: field("apiVersion")?, kind: field("kind").unwrap_or_default(), document });
        }
        let indent = &first[..first.len() - first.trim_start().len()];
        let field = |name: &str| {
            let mut entries = body.lines().filter_map(|line| line.strip_prefix(indent)?.split_once(':'));
            let (_, value) = entries.find(|(key, _)| key.trim_end().trim_matches(['"', '\'']) == name)?;
            Some(value.split_whitespace().next()?.trim_matches(['"', '\'']).to_owned())
        };
        Some(Self { api_version: field("apiVersion")?, kind: field("kind").unwrap_or_default(), document })
    }

    fn is_object(&self) -> bool {
        !self.kind.is_empty()
            && self.document.contains("metadata")
            && !LOCAL_TOOLS.iter().any(|group| self.api_version.contains(group))
    }

    fn content(&self, path: &str) -> Content {
        let is_argo = self.api_version.starts_with("argoproj.io/")
            && matches!(&*self.kind, "Application" | "ApplicationSet" | "AppProject");
        if is_argo || ["fluxcd.io/", "fleet.cattle.io/"].iter().any(|group| self.api_version.contains(group)) {
            return Content::OldTool;
        }
        let words = path.rsplit('/').take(2).flat_map(|name| name.split(|c: char| !c.is_ascii_alphabetic()));
        let is_named = words.into_iter().any(|word| matches!(word, "patch" | "patches"));
        let is_partial = matches!(&*self.kind, "Deployment" | "StatefulSet" | "DaemonSet")
            && self.document.contains("spec")
            && !self.document.contains("selector");
        if is_named || is_partial || self.document.contains("$patch") { Content::Patch } else { Content::Manifest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n";

    #[test]
    fn finds_manifests_in_any_style_and_encoding() {
        let utf_16: Vec<u8> = format!("\u{feff}{POD}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            POD.as_bytes(),
            &utf_16,
            b"\xef\xbb\xbf---\r\n# M\xfcnchen\r\nkind: Pod\r\n\"apiVersion\" : 'v1' # core\r\nmetadata:\r\n\tname: [",
            b"apiVersion: v1\rkind: Pod\rmetadata: {name: a}",
            b"  apiVersion: v1\n  kind: Pod\n  metadata: {name: a}",
            b"a: 1\n--- {apiVersion: v1, kind: Pod, metadata: {name: a}}",
            b"{\n  \"apiVersion\": \"v1\",\n  \"kind\": \"List\",\n  \"items\": [{\"metadata\": {}}]\n}",
        ] {
            assert_eq!(classify("a.yam", bytes), Some(Content::Manifest), "{}", String::from_utf8_lossy(bytes));
        }
    }

    #[test]
    fn other_configuration_is_no_manifest() {
        for text in [
            "on: push\njobs:\n  a:\n    run: |\n      apiVersion: v1\n      kind: Pod\n      metadata: {}",
            "extraObjects:\n- apiVersion: v1\n  kind: Pod\n  metadata: {}",
            "{\"properties\": {\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"metadata\": {}}}",
            "apiVersion: v1\nkind: Config\nclusters: []",
            "apiVersion: backstage.io/v1alpha1\nkind: Component\nmetadata: {name: a}",
            "apiVersion: drover.dev/v1alpha2\nkind: Lock\ncharts: [{chart: metadata}]",
            "{apiVersion: builtin, kind: PatchTransformer, metadata: {name: a}}",
            "# apiVersion: drover.dev/v1alpha1\n# kind: Bundle",
        ] {
            assert_eq!(classify("a.yaml", text.as_bytes()), None, "{text}");
        }
        assert!(!["a.md", "a.yaml.example", "a/b.GO", "drover.yaml"].into_iter().any(is_candidate));
        assert!(["a.yam", "a", "a.yaml~", "drover.yml"].into_iter().all(is_candidate));
    }
}
