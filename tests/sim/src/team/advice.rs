//! Finds the commands that the views suggest, in their text.

use std::collections::BTreeSet;

use super::CLUSTERS;
use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::Views;
use crate::guarantees::git::{Cluster, commit_number};

/// The most ordinary command comes first.
#[must_use]
pub fn suggestions(views: &Views) -> Vec<Command> {
    let quoted = views.messages().flat_map(|message| message.split('`').skip(1).step_by(2));
    quoted.filter_map(parse).collect::<BTreeSet<_>>().into_iter().collect()
}

fn cluster_named(name: &str) -> Option<Cluster> {
    CLUSTERS.into_iter().find(|cluster| *cluster == name)
}

/// `None` for a command that only reads, or that cannot be run as it is printed.
fn parse(text: &str) -> Option<Command> {
    let words: Vec<&str> = text.strip_prefix("drover ")?.split_whitespace().collect();
    let value = |flag: &str| words.iter().skip_while(|word| **word != flag).nth(1).copied();
    let steer = |bundle: &str, verb| Some(Command::Steer { verb, bundle: bundle.strip_prefix("main/")?.to_owned() });
    let commit = value("--commit").and_then(commit_number);
    let cluster = value("--cluster").and_then(cluster_named);
    match words[..] {
        ["hub", "resume", ..] => Some(Command::ResumeHub),
        ["resume", name, ..] => cluster_named(name).map(Command::Resume),
        ["unfreeze", ..] => Some(Command::Unfreeze),
        ["rollback", bundle, "--unpin"] => steer(bundle, Verb::Unpin),
        ["rollback", bundle, ..] => steer(bundle, Verb::RollBack(value("--to").and_then(commit_number))),
        ["rollout", "approve", bundle, "--deletions"] => steer(bundle, Verb::ApproveDeletions),
        ["rollout", "approve", bundle, ..] => {
            let wave = value("--wave").and_then(|number| number.parse::<u32>().ok()?.checked_sub(1));
            steer(bundle, Verb::Approve { commit, wave })
        }
        ["rollout", "supersede", bundle] => steer(bundle, Verb::Supersede),
        ["rollout", "resume", bundle] => steer(bundle, Verb::Resume),
        ["rollout", "retry", bundle, ..] => steer(bundle, Verb::Retry(cluster)),
        ["rollout", "skip", bundle, ..] => steer(bundle, Verb::Skip(cluster?)),
        ["rollout", "abort", bundle] => steer(bundle, Verb::Abort),
        ["rollout", "hotfix", bundle, ..] => steer(bundle, Verb::Hotfix(commit?)),
        ["rollout", "expedite", bundle] => steer(bundle, Verb::Expedite),
        ["rollout", "expedite", bundle, "--through-freeze", ..] => steer(bundle, Verb::ExpediteThroughFreeze),
        _ => None,
    }
}
