//! Keeps an upgrade from deploying bundles that a release held because it followed no symbolic links.

use super::source_recipes::SourceRecipes;
use crate::source::catalog::Defect;

const WAITING: &str = "symbolic links work since the hub was upgraded; push any commit to deploy this bundle";

/// The beginning and a later part of each defect that a link could cause. Releases stored no reason, so their text is
/// the only record.
const STORED_TEXTS: [(&str, &str); 10] = [
    (WAITING, ""),
    ("", "a symbolic link, which Drover does not follow"),
    ("", "is a symbolic link or a submodule"),
    ("values file ", " does not exist"),
    ("patch file ", " does not exist"),
    ("folder ", " does not exist"),
    ("folder ", " has no "),
    ("helmCharts: ", " is not in the source"),
    ("dependency ", " is not in charts/"),
    ("chart ", " is not pinned"),
];

impl SourceRecipes {
    /// `stored` are the defects that were published for this same commit.
    pub fn keep_link_holds(&mut self, stored: &[Defect]) {
        for defect in stored.iter().filter(|defect| !defect.note && defect.reason.is_none()) {
            let matches =
                |(start, part): &(&str, &str)| defect.message.starts_with(start) && defect.message.contains(part);
            if let Some(bundle) = &defect.bundle
                && STORED_TEXTS.iter().any(matches)
                && self.recipes.get(bundle).is_some_and(|recipe| recipe.follows_links)
            {
                self.recipes.remove(bundle);
                self.hold(bundle, Defect::new(&defect.file, defect.line, WAITING));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::source_recipes::source_recipes;
    use super::*;
    use crate::source::catalog::{Cache, parse};
    use crate::source::tree::{File, Mode, Snapshot};

    #[test]
    fn a_bundle_that_a_release_held_waits_for_a_commit() {
        let files = [
            (
                "app/drover.yaml",
                Mode::Regular,
                "{apiVersion: drover.dev/v1alpha1, kind: Bundle, metadata: {name: app}}",
            ),
            ("app/a.yaml", Mode::Symlink, "../a.yaml"),
            ("a.yaml", Mode::Regular, ""),
        ];
        let files = files.map(|(path, mode, text)| {
            (path.to_owned(), File { id: path.into(), mode, bytes: Some(text.as_bytes().into()) })
        });
        let snapshot = Snapshot { files: files.into(), ..Snapshot::default() };
        let catalog = parse(&snapshot, "main", None, &mut Cache::default()).catalog;
        let after = |message: &str| {
            let mut recipes = source_recipes(&catalog, &snapshot, "1.33".into());
            recipes.keep_link_holds(&[Defect::new("app/a.yaml", 0, message).with_held_bundle("main/app")]);
            recipes
        };
        let upgraded =
            after("the file is a symbolic link, which Drover does not follow; add it to the bundle's exclude");
        assert_eq!((upgraded.recipes.len(), &upgraded.held["main/app"]), (0, &format!("app/a.yaml: {WAITING}")));
        assert_eq!(after(&upgraded.defects[0].message), upgraded, "a restart keeps the hold");
        assert_eq!(after("variable size has no value").recipes.len(), 1);
    }
}
