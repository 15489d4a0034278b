//! Rules 16 and 17: entries, lists, reports and requests stay within their limits, no object is read in an endless
//! loop, and a stream has at most one delta in flight, however slow its spoke is.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Identity;
use proto_model::delta::{ToHub, ToSpoke};
use spoke_core::limits;
use spoke_core::port::Op;

use super::{Context, Invariant, Occurrence};

/// The period over which reads of one object are counted.
const READ_PERIOD_MILLIS: u64 = 10_000;
/// More reads of one object per period than any injected fault can explain.
const READS_MAX: u64 = 150;

#[derive(Debug, Default)]
pub struct Bounds {
    deltas_in_flight: BTreeSet<u64>,
    requests: BTreeMap<String, u64>,
    /// By cluster and object: the start of the period, and the number of reads in it.
    reads: BTreeMap<String, BTreeMap<Identity, (u64, u64)>>,
}

impl Bounds {
    fn read(&mut self, cluster: &str, identity: &Identity, now_millis: u64) -> Result<(), String> {
        if !self.reads.contains_key(cluster) {
            self.reads.insert(cluster.to_owned(), BTreeMap::new());
        }
        let Some(reads) = self.reads.get_mut(cluster) else { return Ok(()) };
        let Some((since, count)) = reads.get_mut(identity) else {
            reads.insert(identity.clone(), (now_millis, 1));
            return Ok(());
        };
        if now_millis >= *since + READ_PERIOD_MILLIS {
            (*since, *count) = (now_millis, 0);
        }
        *count += 1;
        if *count > READS_MAX {
            return Err(format!("{cluster} reads {identity} in an endless loop"));
        }
        Ok(())
    }

    fn check_message(cluster: &str, message: &ToHub) -> Result<(), String> {
        let (item, size, max) = match message {
            ToHub::Report(report) => {
                let longest = report.problems.iter().map(|problem| problem.message.len()).max();
                if longest.unwrap_or_default() > limits::PROBLEM_BYTES_MAX {
                    return Err(format!("{cluster} reported an oversized problem message of {longest:?} bytes"));
                }
                ("problems", report.problems.len(), limits::PROBLEMS_PER_REPORT_MAX)
            }
            ToHub::Need { variants, bodies } => {
                ("digests needed", variants.len() + bodies.len(), limits::SYNC_NEED_DIGESTS_MAX)
            }
            ToHub::Holding(entries) => ("entries", entries.len(), limits::BUNDLES_PER_CLUSTER_MAX),
            ToHub::Nack { message, .. } => ("bytes of a nack", message.len(), limits::PROBLEM_BYTES_MAX),
            _ => return Ok(()),
        };
        if size > max { Err(format!("{cluster} sent {size} {item}; the limit is {max}")) } else { Ok(()) }
    }
}

impl Invariant for Bounds {
    fn name(&self) -> &'static str {
        "bounds"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, .. } => {
                let bytes = entry.encode().len();
                if bytes > limits::ENTRY_BYTES_MAX {
                    return Err(format!("a log entry of {bytes} bytes exceeds the size limit"));
                }
            }
            Occurrence::HubSent { cluster, stream, message: ToSpoke::Delta(_) }
                if !self.deltas_in_flight.insert(*stream) =>
            {
                return Err(format!("two deltas are in flight to {cluster} on one stream"));
            }
            Occurrence::DeltaAnswered { stream } | Occurrence::StreamClosed { stream } => {
                self.deltas_in_flight.remove(stream);
            }
            Occurrence::SpokeSent { cluster, message } => Self::check_message(cluster, message)?,
            Occurrence::RequestSent { cluster, op } => {
                let op = if let Op::As(_, op) = op { op } else { *op };
                if let Op::Get { identity, .. } = op {
                    self.read(cluster, identity, context.now_millis)?;
                }
                let count = self.requests.entry((*cluster).to_owned()).or_default();
                *count += 1;
                if *count > (limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE) as u64 {
                    return Err(format!("{cluster} has {count} API requests in flight, more than the limit"));
                }
            }
            // A restarted spoke does not know about its earlier requests.
            Occurrence::Lease { cluster, is_held: false } => {
                self.requests.remove(*cluster);
            }
            Occurrence::RequestCompleted { cluster, .. } => {
                let count = self.requests.entry((*cluster).to_owned()).or_default();
                *count = count.saturating_sub(1);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::GroupKind;

    use super::*;

    #[test]
    fn detects_endless_reads_of_one_object() {
        let identity = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "n".into(), name: "a".into() };
        let mut bounds = Bounds::default();
        for at in 0..10 * READS_MAX {
            bounds.read("c", &identity, at * READ_PERIOD_MILLIS / READS_MAX).unwrap();
        }
        let mut bounds = Bounds::default();
        let all: Result<(), String> = (0..=READS_MAX).try_for_each(|at| bounds.read("c", &identity, at));
        assert!(all.unwrap_err().contains("endless loop"));
    }
}
