//! Groups deployments by the value of a live field.
//!
//! Every cluster may have its own value. Groups are therefore in the order of the index, and only a page is counted.

use std::ops::Bound;

use hub_desired::source::yaml::closest;
use roaring::RoaringBitmap;

use super::field_condition::SortedValue;
use super::query::SelectedBundle;
use super::{Counts, Filter, Selection, StatusIndex};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldGroup<'a> {
    /// `None` for the deployments in which the field has no value.
    pub value: Option<&'a str>,
    pub counts: Counts,
    pub stale_deployments: u64,
}

impl StatusIndex {
    /// Fails unless a bundle in the filter's names and scope declares the field. A misspelt name must not read as "no
    /// cluster is affected".
    pub fn check_field(&self, filter: &Filter, field: &str) -> Result<(), String> {
        let scoped = filter.scope.as_ref().map(|scope| self.within(scope));
        let declared = self.fleet().live_fields().iter().filter(|(bundle, _)| {
            (filter.bundles.is_empty() || filter.bundles.contains(*bundle))
                && scoped.as_ref().is_none_or(|scoped| scoped.clusters_of(bundle).is_some())
        });
        let names: Vec<&str> = declared.flat_map(|(_, fields)| fields.iter().map(|one| one.name.as_str())).collect();
        if names.contains(&field) {
            return Ok(());
        }
        let advice = match closest(field, &names) {
            Some(name) => format!("did you mean {name:?}?"),
            None => "add it to a bundle's `report`".into(),
        };
        Err(format!("no selected bundle has the field {field:?}; {advice}"))
    }
}

impl Selection<'_> {
    /// The groups that follow the one with the value `after`.
    pub fn by_field<'s>(&'s self, field: &str, after: Option<Option<&str>>) -> impl Iterator<Item = FieldGroup<'s>> {
        let after = after.map(|value| value.map(|text| SortedValue::new(text.into())));
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut cursors = Vec::new();
        for bundle in &self.bundles {
            let Some(column) = bundle.table.fields.get(field) else { continue };
            let values = column.values.0.range((start.clone(), Bound::Unbounded));
            let values = values.filter(move |(_, members)| !members.is_disjoint(&bundle.clusters));
            cursors.push((bundle, &column.stale, values.peekable()));
        }
        std::iter::from_fn(move || {
            let value = cursors.iter_mut().filter_map(|(.., values)| values.peek().map(|next| next.0)).min()?;
            let (mut bundles, mut all, mut stale_deployments) = (Vec::new(), RoaringBitmap::new(), 0);
            for (bundle, stale, values) in &mut cursors {
                let Some((_, members)) = values.next_if(|next| next.0 == value) else { continue };
                let clusters = members & &bundle.clusters;
                stale_deployments += clusters.intersection_len(stale);
                all |= &clusters;
                bundles.push(SelectedBundle { name: bundle.name, table: bundle.table, clusters });
            }
            let value = value.as_ref().map(|value| &*value.text);
            Some(FieldGroup { value, counts: self.count(&all, &bundles), stale_deployments })
        })
    }
}
