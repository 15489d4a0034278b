//! Removes cluster-specific values from error messages, so that equal errors can be counted together.

use core::net::Ipv4Addr;

use proto_model::ProblemReason;

use crate::limits;
use crate::status::deployment::Problem;
use crate::status::message::Message;
use crate::status::problem::cause_first;

/// The characters of the suffixes that Kubernetes generates.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";
/// A shorter cluster name without a digit could be an ordinary word.
const NAME_BYTES_MIN: usize = 5;

/// The problem with its cause first, and with placeholders for the cluster's name, IPv4 addresses and the names of Pods.
pub(super) fn fold(problem: &Problem, cluster: &str) -> Message {
    let general = match problem.fields.as_deref() {
        Some(fields) => {
            let mut fields = fields.clone();
            // The problem names the workload, so the Pod's name adds only a suffix or an ordinal.
            if !fields.parts.pod.is_empty() {
                let pod = std::mem::replace(&mut fields.parts.pod, "<pod>".into());
                fields.message = fields.message.replacen(&pod, "<pod>", 1);
            }
            for text in [&mut fields.parts.detail, &mut fields.message] {
                *text = without_amounts(text, problem.reason);
            }
            cause_first(&fields).truncated(limits::STATUS_TEXT_BYTES_MAX)
        }
        None => without_amounts(&problem.message, problem.reason).into(),
    };
    general.masked(|text| fold_words(text, cluster))
}

/// Kubernetes has no fields for these. `reason` tells which of its words differ between clusters that have the same cause.
fn without_amounts(text: &str, reason: Option<ProblemReason>) -> String {
    match reason {
        Some(ProblemReason::Unschedulable) => without_node_counts(text),
        Some(ProblemReason::PodsForbidden) => without_counts(text),
        // The amounts that a quota lists as used differ.
        Some(ProblemReason::ReplicaFailure) => text.split(", used: ").next().unwrap_or(text).into(),
        Some(ProblemReason::ProgressDeadline) => without_replica_set_name(text),
        _ => text.into(),
    }
}

/// Its hash covers variables.
fn without_replica_set_name(message: &str) -> String {
    let parts = message.split_once("ReplicaSet \"").and_then(|(before, rest)| Some((before, rest.split_once('"')?.1)));
    parts.map_or_else(|| message.to_owned(), |(before, after)| format!("{before}ReplicaSet <name>{after}"))
}

fn without_counts(message: &str) -> String {
    let words = message.split(' ').map(|word| if word.parse::<u64>().is_ok() { "<n>" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// The scheduler writes `0/5 nodes are available: 2 Insufficient cpu, 3 node(s) had …`, sorted as text with the counts.
fn without_node_counts(message: &str) -> String {
    const AVAILABLE: &str = " nodes are available: ";
    let Some((before, causes)) = message.split_once(AVAILABLE) else { return message.to_owned() };
    let mut causes: Vec<&str> =
        causes.split(", ").map(|cause| cause.trim_start_matches(|c: char| c.is_ascii_digit()).trim_start()).collect();
    causes.sort_unstable();
    format!("{}<n>{AVAILABLE}{}", before.trim_end_matches(|c: char| c.is_ascii_digit()), causes.join(", "))
}

fn fold_words(message: &str, cluster: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.';
    let mut folded = String::with_capacity(message.len());
    for part in message.split_inclusive(is_separator) {
        let (word, rest) = part.split_at(part.trim_end_matches(is_separator).trim_end_matches('.').len());
        if word.parse::<Ipv4Addr>().is_ok() {
            folded.push_str("<ip>");
        } else if let Some(deployment) = without_pod_suffix(word) {
            push_without_name(&mut folded, deployment, cluster);
            folded.push_str("-<pod>");
        } else {
            push_without_name(&mut folded, word, cluster);
        }
        folded.push_str(rest);
    }
    folded
}

fn without_pod_suffix(word: &str) -> Option<&str> {
    let (replica_set, random) = word.rsplit_once('-')?;
    let (deployment, hash) = replica_set.rsplit_once('-')?;
    let is_generated = random.chars().chain(hash.chars()).all(|c| GENERATED.contains(c));
    (is_generated && random.len() == 5 && (8..=10).contains(&hash.len())).then_some(deployment)
}

fn push_without_name(out: &mut String, word: &str, cluster: &str) {
    let is_distinctive = cluster.len() >= NAME_BYTES_MIN || cluster.contains(|c: char| c.is_ascii_digit());
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    match word.split_once(cluster) {
        Some((before, after))
            if is_distinctive && !before.ends_with(is_alphanumeric) && !after.starts_with(is_alphanumeric) =>
        {
            out.extend([before, "<cluster>", after]);
        }
        _ => out.push_str(word),
    }
}

#[cfg(test)]
mod tests {
    use proto_model::{GroupKind, Identity, ObjectProblem, ProblemParts};

    use super::*;

    fn of_job(message: String) -> ObjectProblem {
        let job = Identity { kind: GroupKind::of("batch/v1", "Job"), namespace: "shop".into(), name: "a".into() };
        ObjectProblem::new(Some(job), false, message)
    }

    fn of_pod(pod: &str, container: &str, state: &str, detail: &str) -> ObjectProblem {
        let [pod, container, state, detail] = [pod, container, state, detail].map(String::from);
        let parts = ProblemParts { pod, container, state, detail, ..ProblemParts::default() };
        ObjectProblem { parts: Some(Box::new(parts.clone())), ..of_job(parts.sentence()) }
    }

    fn fold_reported(reported: &ObjectProblem, reason: ProblemReason, cluster: &str) -> Message {
        fold(&Problem::new(&reported.clone().with_reason(reason), false), cluster)
    }

    #[test]
    fn replaces_only_cluster_specific_values() {
        for (message, folded) in [
            ("cannot pull registry.store-7.example.com/web:1.2", "cannot pull registry.<cluster>.example.com/web:1.2"),
            ("dial 10.0.3.7:443 from 10.0.3.8.", "dial <ip>:443 from <ip>."),
            ("pod shop/web-5d8c7b9f6-x2k9p: “crashed”", "pod shop/web-<pod>: “crashed”"),
            ("store-71 has no web-https, exit code 137", "store-71 has no web-https, exit code 137"),
        ] {
            assert_eq!(fold_words(message, "store-7"), folded);
        }
        assert_eq!(fold_words("not a number", "a"), "not a number");
    }

    #[test]
    fn equal_causes_fold_and_different_ones_do_not() {
        use ProblemReason::{
            CrashLoop, JobFailed, PodsForbidden, ProgressDeadline, ReplicaFailure, StuckPod, Unschedulable,
        };
        let crash = |pod: &str, code: u8| of_pod(pod, "app", "CrashLoopBackOff", &format!("exit code {code}"));
        let nodes = |pod: &str, causes: &str| of_pod(pod, "", "Unschedulable", causes);
        let stuck = |pod: &str| ObjectProblem {
            message: format!("Pod {pod} is stuck on an abandoned revision; delete it"),
            ..of_pod(pod, "", "", "")
        };
        let quota =
            |name: &str, used: u8| of_job(format!("exceeded quota: {name}, requested: cpu=1, used: cpu={used}"));
        let forbidden = |counts: &str| of_job(format!("{counts}; cannot read its Pods"));
        let late = |name: &str, text: &str| of_job(format!("ReplicaSet \"{name}\" {text}"));
        for (reason, [one, same, other]) in [
            (CrashLoop, [crash("web-x2k9p", 1), crash("web-5d8c7b9f6-zzzzz", 1), crash("web-x2k9p", 2)]),
            (JobFailed, [crash("migrate-0-x2k9p", 1), crash("migrate-3-b4n7q", 1), crash("migrate-0-x2k9p", 137)]),
            (StuckPod, [stuck("db-1"), stuck("db-12"), crash("db-1", 1)]),
            (ReplicaFailure, [quota("team", 4), quota("team", 9), quota("other", 4)]),
            (PodsForbidden, ["0 of 2 nodes ready", "1 of 30 nodes ready", "0 of 2 nodes updated"].map(forbidden)),
            (ProgressDeadline, [late("web-5d8", "timed out"), late("web-77c", "timed out"), late("web-5d8", "failed")]),
            (
                Unschedulable,
                [
                    nodes("db-0", "0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient cpu"),
                    nodes("db-2", "0/14 nodes are available: 12 Insufficient cpu, 2 node(s) were unschedulable"),
                    nodes("db-0", "0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient memory"),
                ],
            ),
        ] {
            let folded = |problem: &ObjectProblem, cluster| fold_reported(problem, reason, cluster);
            assert_eq!(folded(&one, "store-1"), folded(&same, "store-2"));
            assert_ne!(folded(&one, "store-1"), folded(&other, "store-1"));
        }
        assert_eq!(
            fold_reported(&crash("a-x2k9p", 1), CrashLoop, "store-1"),
            "CrashLoopBackOff: exit code 1; Job.batch shop/a: Pod <pod>, container app"
        );
    }
}
