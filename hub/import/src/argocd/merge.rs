//! The merge generator. A row for many clusters is split into one for each exception and one for the rest, so that a
//! cluster which joins later gets the defaults.

use hub_desired::limits;
use hub_desired::source::selector::Selector;
use serde_json::Value as Json;

use super::clusters::{BY_NAME, Clusters};
use super::row::{ANY_NAME, Row, has_references};
use crate::context::Context;
use crate::selectors::{self, NAME_LABEL, labelled};
use crate::values;

const NEEDS_CLUSTERS: &str = "it merges by each cluster's parameters";

pub(super) struct Merge<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) clusters: &'a Clusters,
    pub(super) keys: Vec<String>,
}

impl Merge<'_> {
    /// `all` has the rows of each generator. Later ones override the first, and add no rows.
    pub(super) fn rows(&self, all: &[Vec<Row>]) -> Result<Vec<Row>, &'static str> {
        let ([first, later @ ..], 2.., 1..) = (all, all.len(), self.keys.len()) else {
            return Err("a merge needs mergeKeys and at least two generators; correct it and import again");
        };
        all.iter().try_for_each(|rows| self.check_unique(rows))?;
        let mut rows = first.clone();
        for exception in later.iter().flatten() {
            let mut next = Vec::new();
            for row in rows {
                match self.condition(&row, exception)? {
                    Some(condition) => next.extend(self.split(&row, exception, &condition)),
                    None => next.push(row),
                }
            }
            if next.len() > limits::BUNDLES_PER_SOURCE_MAX {
                return Err("it generates too many Applications; split it");
            }
            rows = next;
        }
        Ok(rows)
    }

    fn check_unique(&self, rows: &[Row]) -> Result<(), &'static str> {
        let is_same = |one: &Row, other: &Row| {
            self.keys.iter().all(|key| one.parameters.get(key) == other.parameters.get(key))
                && (one.selector.is_none() || selectors::overlap(one.selector.as_slice(), other.selector.as_slice()))
        };
        if rows.iter().enumerate().any(|(index, row)| rows[..index].iter().any(|other| is_same(row, other))) {
            return Err("two entries of a generator have the same mergeKeys, which Argo CD rejects; correct it");
        }
        Ok(())
    }

    /// The clusters for which both rows have the same keys.
    fn condition(&self, row: &Row, exception: &Row) -> Result<Option<Selector>, &'static str> {
        let (mut condition, mut is_same_cluster) = (Some(exception.selector.clone().unwrap_or_default()), false);
        let any_server = format!("{BY_NAME}{ANY_NAME}");
        for key in &self.keys {
            let [own, other] = [row, exception].map(|row| row.parameters.get(key).unwrap_or(&Json::Null));
            let (text, is_cluster) = (other.as_str().unwrap_or_default(), *own == ANY_NAME || *own == *any_server);
            let has_unknown_address = own.as_str().is_some_and(|own| own.starts_with(BY_NAME));
            let name = if is_cluster && own == other {
                is_same_cluster = true;
                continue;
            } else if has_references(other)
                || has_references(own) && !is_cluster
                || key.starts_with("metadata.") && row.selector.is_some()
            {
                return Err(NEEDS_CLUSTERS);
            } else if has_unknown_address && !text.is_empty() && self.clusters.at(text).is_none() {
                return Err(
                    "it merges by an address that no cluster Secret has; save the Secrets here, without `config`",
                );
            } else if !is_cluster || text.is_empty() {
                condition = condition.filter(|_| own == other);
                continue;
            } else {
                self.clusters.at(text).unwrap_or_else(|| self.clusters.named(text))
            };
            // Without the label, the cluster would get the defaults.
            let declared = self.context.catalog.clusters.get(&name);
            if declared.is_some_and(|cluster| !cluster.labels.contains_key(NAME_LABEL)) {
                return Err(NEEDS_CLUSTERS);
            }
            let is_renamed = name == self.clusters.local && *own == ANY_NAME && !self.clusters.has_name(text);
            condition = condition.filter(|_| !is_renamed);
            condition = condition.and_then(|known| selectors::intersect(&known, &labelled(NAME_LABEL, &name)));
        }
        if exception.selector.is_some() && !is_same_cluster { Err(NEEDS_CLUSTERS) } else { Ok(condition) }
    }

    fn split(&self, row: &Row, exception: &Row, condition: &Selector) -> Vec<Row> {
        let (mut merged, mut changes) = (row.clone(), exception.parameters.clone());
        changes.retain(|key, _| !self.keys.contains(key));
        values::merge(&mut merged.parameters, &changes);
        merged.matches.extend_from_slice(&exception.matches);
        let Some(selector) = &row.selector else { return vec![merged] };
        let matching = selectors::intersect(selector, condition).map(|mut both| {
            // The earlier exceptions need no mention beside a name.
            both.match_expressions.retain(|rule| !both.match_labels.contains_key(&rule.key));
            Row { selector: Some(both), ..merged }
        });
        let rest = selectors::subtract(row.selector.as_slice(), condition).into_iter();
        matching.into_iter().chain(rest.map(|rest| Row { selector: Some(rest), ..row.clone() })).collect()
    }
}
