//! An attribute that the clusters with one error share, and its wording.

use std::fmt;

use proto_model::profile::FACT_PREFIX;

use super::Tally;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribute<'a> {
    /// A label or a fact.
    Label { key: &'a str, value: &'a str },
    /// The commit that last changed another bundle in the cluster.
    Release { bundle: &'a str, commit: &'a str },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hint<'a> {
    pub attribute: Attribute<'a>,
    pub matching: Tally,
    pub others: Tally,
    /// Clusters with the attribute that are on another revision and await an update.
    pub waiting: u64,
}

impl fmt::Display for Attribute<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Label { key, value } => write!(out, "{}={value}", key.strip_prefix(FACT_PREFIX).unwrap_or(key)),
            Self::Release { bundle, commit } => write!(out, "{bundle} at {}", commit.get(..8).unwrap_or(commit)),
        }
    }
}

impl fmt::Display for Hint<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { attribute, matching, others, waiting } = *self;
        let noun = if others.clusters == 1 { "other" } else { "others" };
        write!(out, "{} of {} with {attribute} fail, ", matching.failing, matching.clusters)?;
        write!(out, "{} of {} {noun}", others.failing, others.clusters)?;
        match waiting {
            0 => Ok(()),
            1 => write!(out, "; 1 more is waiting"),
            _ => write!(out, "; {waiting} more are waiting"),
        }
    }
}
