//! Decides whether an unmerged object may be dry-run, and as which service account.
//!
//! **Invariant:** permissions and accounts come from merged declarations. A request chooses only a bundle's name, and an
//! unknown name gains no rights that the source does not already have.

use proto_model::Identity;
use proto_model::dry_run::{self, DryRunQuery, Finding, Verdict};
use proto_model::variant::ServiceAccount;

use crate::source::catalog::spec::May;
use crate::source::catalog::{Catalog, service_account};

/// The merged declarations of one source.
pub struct Merged {
    pub catalog: Catalog,
    /// From the root source's catalog, because the copy in `catalog` may be older. `None` for the root source.
    pub may: Option<May>,
}

impl Merged {
    /// The question for the spoke, or the result if it is not asked.
    pub fn admit(&self, bundle: &str, manifest: String) -> Result<DryRunQuery, Finding> {
        let (identity, _) = dry_run::parse(&manifest)?;
        if let Some(problem) = self.may.as_ref().and_then(|may| may.problem(&identity)) {
            return Err(Verdict::NotPermitted.because(problem));
        }
        let account = self.account(bundle, &identity).map_err(|reason| Verdict::Unchecked.because(reason))?;
        Ok(DryRunQuery { manifest, account })
    }

    fn account(&self, bundle: &str, object: &Identity) -> Result<Option<ServiceAccount>, String> {
        let required = self.may.as_ref().and_then(|may| may.service_account.as_deref());
        let mut merged = self.catalog.bundles.iter().filter(|(_, item)| item.spec.ansible().is_none());
        if let Some((_, item)) = merged.clone().find(|(name, _)| *name == bundle) {
            if item.spec.preflight == Some(false) {
                return Err("the bundle has `preflight: false`".into());
            }
            // The catalog keeps the last valid form of a bundle that a narrower `may` now forbids.
            if let Some(defect) = self.may.iter().flat_map(|may| may.check(item)).next() {
                return Err(format!("the merged bundle has a defect: {}", defect.message));
            }
            let named = required.or(item.spec.service_account.as_deref());
            return named.map(|text| service_account(text, item.spec.namespace.as_deref())).transpose();
        }
        let unknown = || "the bundle's service account is not merged yet; merge its declaration first".to_owned();
        let is_allowed = |namespace: &&str| self.may.as_ref().is_some_and(|may| may.allows_namespace(namespace));
        let namespace = Some(object.namespace.as_str()).filter(is_allowed);
        match required {
            Some(text) => service_account(text, namespace).map(Some).map_err(|_| unknown()),
            None => merged.any(|(_, item)| item.spec.service_account.is_none()).then_some(None).ok_or_else(unknown),
        }
    }
}
