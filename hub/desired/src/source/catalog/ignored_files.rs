//! Turns the declarations in files that are not read, such as `freeze.yaml`, into invalid declarations.
//!
//! They then have the effect of any other: the last valid version stays, a Bundle and the users of a RolloutPolicy are
//! held, and a Freeze holds its clusters. A VariableSet or HealthCheck also holds the bundles that it could apply to.

use std::collections::BTreeSet;

use super::document::{self, Kind, ParsedDocument};
use super::spec::BundleSpec;
use super::validate::Finding;
use super::{Declared, Defect};
use crate::source::inventory::UNREAD_FILE;
use crate::source::tree::is_declaration;
use crate::source::yaml::{self, Document, Node};

/// A file that has declarations, and is neither read nor excluded.
#[derive(Clone, Copy, Debug)]
pub struct IgnoredFile<'a> {
    pub path: &'a str,
    /// `None` if it is too large.
    pub bytes: Option<&'a [u8]>,
    /// In a folder of samples, only a declaration that the source had before counts.
    pub is_sample: bool,
}

#[derive(Default)]
pub(super) struct IgnoredDocuments<'a> {
    pub(super) invalid: Vec<(&'a str, ParsedDocument)>,
    /// For the files that repeat a declaration of another file.
    pub(super) defects: Vec<Defect>,
    pub(super) unreadable: Vec<&'a str>,
    pub(super) holds: Vec<Hold>,
}

/// An ignored declaration that would change or check other bundles.
pub(super) struct Hold {
    pub(super) defect: Defect,
    /// The names in a VariableSet; `None` for a HealthCheck, which can apply to any bundle.
    variables: Option<BTreeSet<String>>,
}

impl Hold {
    fn of(path: &str, read: &ParsedDocument, root: &Node) -> Option<Self> {
        let variables = match read.kind? {
            Kind::HealthCheck => None,
            Kind::VariableSet => {
                let values = root.at(["spec", "variables"]).map(Node::to_json).unwrap_or_default();
                Some(values.as_object()?.keys().cloned().collect())
            }
            _ => return None,
        };
        Some(Self { defect: Defect::new(path, read.line, message(path)), variables })
    }

    pub(super) fn applies_to(&self, bundle: &Declared<BundleSpec>) -> bool {
        self.variables.as_ref().is_none_or(|names| names.iter().any(|name| bundle.spec.variables.contains_key(name)))
    }
}

pub(super) fn message(path: &str) -> String {
    let opt_in =
        if is_declaration(path) { ", allow the extension .yml with a drover.yml at the source's root" } else { "" };
    format!(
        "has declarations but is ignored; rename it to drover.yaml or NAME.drover.yaml{opt_in}, or add the line `{}` to \
         {UNREAD_FILE} at the source's root",
        globset::escape(path)
    )
}

impl<'a> IgnoredDocuments<'a> {
    /// `declared` has the declarations of the files that are read.
    pub(super) fn of(
        files: &[IgnoredFile<'a>],
        mut declared: BTreeSet<(Kind, String)>,
        was_declared: impl Fn(Kind, &str) -> bool,
    ) -> Self {
        let mut found = Self::default();
        for file in files {
            let Some(documents) = file.bytes.and_then(|bytes| yaml::read(bytes).ok()) else {
                found.unreadable.extend((!file.is_sample).then_some(file.path));
                continue;
            };
            for document in &documents {
                let Some(read) = rejected(file.path, document) else { continue };
                let key = read.kind.zip(read.name.clone());
                if file.is_sample && !key.as_ref().is_some_and(|(kind, name)| was_declared(*kind, name)) {
                    continue;
                }
                if key.is_none_or(|key| declared.insert(key)) {
                    found.holds.extend(Hold::of(file.path, &read, &document.root));
                    found.invalid.push((file.path, read));
                } else if !file.is_sample {
                    found.defects.push(Defect::new(file.path, 0, message(file.path)));
                }
            }
        }
        found
    }
}

fn rejected(path: &str, document: &Document) -> Option<ParsedDocument> {
    document.root.get("apiVersion").and_then(Node::text).filter(|version| version.starts_with("drover.dev/"))?;
    let mut read = document::read(document);
    read.findings = vec![Finding::defect(read.line, message(path))];
    read.reject(&document.root);
    Some(read)
}
