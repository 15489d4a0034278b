//! Stores the facts of `hub-delivery`. It takes no decision: the leader has made the rows.

use std::sync::Arc;

use hub_delivery::{Delivery, Row};
use hub_releases::facts::Clusters;
use imbl::Vector;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::state::Refused;
use crate::state::command::Rows;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeliveryStore {
    #[serde(serialize_with = "write_rows", deserialize_with = "read_rows")]
    pub facts: Delivery,
    /// The parts so far of rows that span several entries.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    staged: Vector<Arc<Rows>>,
    /// Each replica has converted the facts from an earlier release for itself, and a later release might convert them
    /// differently. So the next rows replace them whole.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_converted: bool,
}

impl DeliveryStore {
    /// The rows that lead to `next`.
    pub(super) fn rows_to(&self, next: &Delivery) -> Option<Vec<Row>> {
        match self.is_converted {
            true => Some(next.rows_since(&Delivery::default())),
            false => Some(next.rows_since(&self.facts)).filter(|rows| !rows.is_empty()),
        }
    }

    /// Returns the clusters whose entries have changed.
    pub(super) fn store(&mut self, part: &Rows) -> Result<Clusters, Refused> {
        if part.position == 0 {
            self.staged.clear();
        }
        if part.position as usize != self.staged.len() {
            return Err(Refused::Invalid("a part of the leader's decision is missing; try again".into()));
        }
        self.staged.push_back(Arc::new(part.clone()));
        if !part.is_last {
            return Ok(Clusters::new());
        }
        let bytes = Vec::from_iter(self.staged.iter().map(|part| part.bytes.as_slice())).concat();
        self.staged.clear();
        let before = self.facts.clone();
        if std::mem::take(&mut self.is_converted) {
            self.facts = Delivery::default();
        }
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let row = ciborium::from_reader(&mut rest)
                .map_err(|error| Refused::Invalid(format!("cannot decode the leader's decision: {error}")))?;
            self.facts.store(&row);
        }
        Ok(self.facts.changed_clusters(&before))
    }
}

fn write_rows<S: Serializer>(facts: &Delivery, serializer: S) -> Result<S::Ok, S::Error> {
    facts.rows_since(&Delivery::default()).serialize(serializer)
}

fn read_rows<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Delivery, D::Error> {
    let mut facts = Delivery::default();
    Vec::<Row>::deserialize(deserializer)?.iter().for_each(|row| facts.store(row));
    Ok(facts)
}
