//! Checks that a declared bundle deploys each application of the old tool to its cluster.

use std::collections::BTreeSet;

use hub_desired::source::catalog::Catalog;

use super::Migration;
use crate::applications::Application;
use crate::finding::{Cause, Finding, Level};
use crate::paths::{declaration_path, join, within};

pub(super) fn is_replaced(catalog: &Catalog, application: &Application) -> bool {
    let declared = application.bundle.as_ref().and_then(|name| catalog.bundles.get(&format!("main/{name}")));
    let mut targets = declared.into_iter().flat_map(|bundle| &bundle.spec.targets);
    match &application.cluster {
        Some(name) => catalog
            .clusters
            .get(name)
            .is_some_and(|cluster| targets.any(|target| target.selector.matches(&cluster.labels))),
        None => targets.next().is_some(),
    }
}

/// A refusal for each application that would be deployed by nothing, unless the user has chosen that.
pub(super) fn refusals(migration: &Migration<'_>, catalog: &Catalog) -> Vec<Finding> {
    let applications = migration.import.applications.iter();
    let missing = applications.filter(|one| !is_replaced(catalog, one) && !is_left_out(migration, one));
    let refusal = |application: &Application| {
        let cluster = application.cluster.as_ref().map(|name| format!(" for cluster {name}")).unwrap_or_default();
        let message = format!("{} has no enabled bundle{cluster}; {}", application.name, advice(application));
        let cause = application.cause.unwrap_or(Cause::Cluster);
        Finding { level: Level::Skipped, place: application.place.clone(), message, cause }
    };
    Vec::from_iter(missing.map(refusal).collect::<BTreeSet<_>>())
}

fn is_left_out(migration: &Migration<'_>, application: &Application) -> bool {
    let file = &application.place.file;
    let is_named = |text: &String| {
        let is_above = text.contains('/') && join("", text).is_some_and(|path| within(&path, file).is_some());
        text == file || is_above || application.bundle.as_ref() == Some(text)
    };
    matches!(application.cause, Some(Cause::Excluded | Cause::Unreached | Cause::OldTool))
        || migration.skipped.iter().any(is_named)
}

fn advice(application: &Application) -> String {
    let (repair, name) = match &application.bundle {
        Some(bundle) => {
            (format!("declare it with a matching target in {}", declaration_path("bundles", bundle)), bundle)
        }
        None => ("resolve the import's finding".to_owned(), &application.place.file),
    };
    format!("{repair}, or add --skip {name} to leave it in Git without a bundle")
}
