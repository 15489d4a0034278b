//! Builds commits for the tests of this crate and of `hub-core`.

use std::sync::Arc;

use proto_model::Digest;

use crate::source::catalog::{Cache, Catalog, parse};
use crate::source::tree::{File, Mode, Snapshot};

#[must_use]
pub fn snapshot(files: &[(&str, &str)]) -> Snapshot {
    let files = files.iter().map(|(path, text)| {
        let id = Digest::of(text.as_bytes()).to_string();
        let bytes = Some(Arc::from(text.as_bytes()));
        ((*path).to_owned(), File { id, mode: Mode::Regular, bytes })
    });
    Snapshot { commit: "c".into(), files: files.collect(), ..Snapshot::default() }
}

#[must_use]
pub fn catalog(snapshot: &Snapshot) -> Catalog {
    let parsed = parse(snapshot, "main", None, &mut Cache::default());
    assert_eq!(parsed.defects, []);
    parsed.catalog
}

#[must_use]
pub fn bundle(name: &str, spec: &str) -> String {
    format!("apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}
