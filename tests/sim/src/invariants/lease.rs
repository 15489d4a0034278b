//! Rule 15: a spoke acts only while it holds the Lease of its cluster.

use std::collections::BTreeSet;

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Lease {
    held: BTreeSet<String>,
}

impl Invariant for Lease {
    fn name(&self) -> &'static str {
        "lease"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Lease { cluster, is_held: true } => {
                self.held.insert((*cluster).to_owned());
            }
            Occurrence::Lease { cluster, is_held: false } => {
                self.held.remove(*cluster);
            }
            Occurrence::RequestSent { cluster, op } if !self.held.contains(*cluster) => {
                return Err(format!("{cluster} sent {op:?} without holding the Lease"));
            }
            _ => {}
        }
        Ok(())
    }
}
