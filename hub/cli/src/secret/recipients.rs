//! `drover secret recipients`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use hub_desired::source::selector::Selector;
use proto_model::limits;
use proto_wire::status::{self as wire, AgeRecipientsState, Filter, ListAgeRecipientsRequest};
use schemars::JsonSchema;
use serde::Serialize;

use crate::client::Client;
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::{self, Output};

const ACTIVE: &str = "active";

#[derive(clap::Args)]
pub struct Arguments {
    /// List only clusters that match this label selector, such as 'region=eu,tier in (store,edge)'
    #[arg(long, short = 'l', value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<String>,
    /// Print only the active clusters' own keys, separated by commas, for `sops --age`
    #[arg(long, conflicts_with = "format")]
    sops: bool,
    #[command(flatten)]
    output: Output,
}

/// Output of `drover secret recipients`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Recipients {
    /// Sorted by name.
    pub clusters: Vec<ClusterKeys>,
}

/// The age public keys that a cluster's spoke last reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ClusterKeys {
    /// Name of the cluster.
    pub cluster: String,
    /// "active", "not-joined", "unreported", "revoked" or "leaving". Encrypt only for active clusters.
    pub state: &'static str,
    /// The key that its spoke generated; null if none is known.
    pub recipient: Option<String>,
    /// Keys that its spoke was given, at most 16.
    pub shared: Vec<String>,
}

impl From<wire::AgeRecipients> for ClusterKeys {
    fn from(keys: wire::AgeRecipients) -> Self {
        // A key with a wrong checksum would make sops fail for every cluster.
        let recipient = Some(keys.own.clone()).filter(|key| proto_sops::is_recipient(key));
        let state = match keys.state() {
            AgeRecipientsState::Active if recipient.is_some() => ACTIVE,
            AgeRecipientsState::NotJoined => "not-joined",
            AgeRecipientsState::Revoked => "revoked",
            AgeRecipientsState::Leaving => "leaving",
            _ => "unreported",
        };
        Self { cluster: keys.cluster, state, recipient, shared: keys.shared }
    }
}

impl ClusterKeys {
    /// Its own key, if files should be encrypted for it.
    #[must_use]
    pub fn active_key(&self) -> Option<&str> {
        self.recipient.as_deref().filter(|_| self.state == ACTIVE)
    }
}

pub(super) fn parse_selector(text: &str) -> Result<String, String> {
    if text.contains(char::is_control) {
        return Err("a selector has no control characters".into());
    }
    text.parse::<Selector>().map(|_| text.trim().to_owned())
}

pub(super) async fn fetch(client: &mut Client, selector: &str) -> Result<Vec<ClusterKeys>> {
    let filter = Filter { selector: selector.to_owned(), ..Filter::default() };
    let page_size = i32::try_from(limits::PAGE_ITEMS_MAX).unwrap_or(i32::MAX);
    let request = |page_token| ListAgeRecipientsRequest { filter: Some(filter.clone()), page_size, page_token };
    let pages = client.status_pages(async |mut hub, token| hub.list_age_recipients(request(token)).await).await?;
    Ok(pages.into_iter().flat_map(|page| page.clusters).map(Into::into).collect())
}

/// Names the clusters that a list of keys leaves out.
pub(super) fn warn_of_skipped(clusters: &[ClusterKeys]) {
    const SHOWN: usize = 10;
    let skipped: Vec<&ClusterKeys> = clusters.iter().filter(|one| one.active_key().is_none()).collect();
    let names: Vec<String> = skipped.iter().take(SHOWN).map(|one| format!("{} ({})", one.cluster, one.state)).collect();
    if !skipped.is_empty() {
        let more = if skipped.len() > SHOWN { ", ..." } else { "" };
        let count = output::count(skipped.len() as u64, "cluster");
        output::write_stderr(&format!("Left out {count} without an active key: {}{more}", names.join(", ")));
    }
}

pub(super) fn no_match(selector: &str) -> String {
    match selector {
        "" => "the fleet has no clusters; add one with `drover cluster join`".into(),
        _ => format!("no cluster matches {selector:?}; list the labels with `drover get clusters`"),
    }
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let selector = arguments.selector.unwrap_or_default();
    let list = Recipients { clusters: fetch(&mut client, &selector).await? };
    if arguments.sops {
        ensure!(!list.clusters.is_empty(), no_match(&selector));
        warn_of_skipped(&list.clusters);
        let keys: Vec<&str> = list.clusters.iter().filter_map(ClusterKeys::active_key).collect();
        ensure!(!keys.is_empty(), "no selected cluster has an active key; join or upgrade their spokes");
        output::write(&format!("{}\n", keys.join(",")))?;
        return Ok(ExitCode::SUCCESS);
    }
    // A truncated key would be useless.
    arguments.output.show(&list, |display| text(&list, DisplayOptions { width: None, ..display }))?;
    if list.clusters.is_empty() {
        output::write_stderr(&no_match(&selector));
    }
    Ok(ExitCode::SUCCESS)
}

fn text(list: &Recipients, display: DisplayOptions) -> String {
    let mut table = Table::new(&["CLUSTER", "STATE", "RECIPIENT", "SHARED"]);
    for one in &list.clusters {
        table.push(vec![
            Cell::from(&one.cluster),
            Cell::new(one.state, if one.state == ACTIVE { Tone::Good } else { Tone::Faint }),
            Cell::or_dash(one.recipient.as_deref()),
            Cell::or_dash(Some(one.shared.join(",").as_str()).filter(|keys| !keys.is_empty())),
        ]);
    }
    table.text(display)
}
