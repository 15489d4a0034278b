//! Accounts for every application of the old tool, on each of its clusters.

use hub_core::source::selector::Selector;

use crate::context::Context;
use crate::finding::{Cause, Finding, Place};
use crate::object::Object;
use crate::paths::{join, within};
use crate::unit::Missed;

impl Context<'_> {
    /// Reports and counts an application that the old tool deploys and that gets no unit.
    pub(crate) fn skip_application(&self, name: &str, selectors: &[Selector], finding: Finding) {
        self.report([finding.clone()]);
        self.missed.borrow_mut().push(Missed { name: name.to_owned(), selectors: selectors.to_vec(), finding });
    }

    /// Reports and counts an application that no root leads to.
    pub(crate) fn unreached(&self, object: &Object) {
        let advice = "not applied, because no cluster's root leads to it; if it is in use, pass --cluster NAME=PATH";
        self.skip_application(object.name(), &[], object.root().skip(advice).because(Cause::Unreached));
    }

    /// Whether `--skip` has this name, or this file or a folder above it.
    pub(crate) fn is_excluded(&self, name: &str, file: &str) -> bool {
        let has_file = |path: &str| join("", path).is_some_and(|path| within(&path, file).is_some());
        self.options.skipped.iter().any(|text| text == name || text == file || text.contains('/') && has_file(text))
    }

    /// Returns whether to read an application: not if `--skip` has its file, or if the installation of the old tool that
    /// `scope` names already has it. A second definition that differs fails the import.
    pub(crate) fn define(&self, scope: &str, object: &Object) -> bool {
        let place = object.root().place();
        if self.is_excluded("", &place.file) {
            self.skip_application(object.name(), &[], object.root().skip("--skip names it").because(Cause::Excluded));
            return false;
        }
        let key = [scope, object.kind(), object.namespace(), object.name()].map(str::to_owned);
        let mut definitions = self.definitions.borrow_mut();
        let Some((spec, Place { file, line })) = definitions.get(&key) else {
            definitions.insert(key, (object.json["spec"].clone(), place));
            return true;
        };
        if *spec != object.json["spec"] {
            let advice = format!(
                "{file}:{line} defines it differently for the same cluster; give each cluster's root with --cluster \
                 NAME=PATH, or leave a definition out with --skip FILE"
            );
            self.skip_application(object.name(), &[], object.root().skip(&advice).because(Cause::Conflict));
        }
        false
    }
}
