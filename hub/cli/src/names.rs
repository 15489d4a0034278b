//! Looks up the names of clusters and bundles at the hub, for suggestions and shell completion.
//!
//! An argument takes such a name if its id is `cluster`, `clusters`, `bundle` or `bundles`.

use std::time::Duration;

use clap::ArgMatches;
use proto_model::limits;
use proto_wire::status::{ListBundlesRequest, ListClustersRequest};

use crate::client::{Client, Settings};
use crate::error::Error;

/// Names are only a convenience, so a slow hub must not delay a command or a shell for long.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Commands whose names come from a checkout. They never contact a hub.
pub const OFFLINE_COMMANDS: [&str; 8] = ["up", "init", "import", "lint", "render", "lock", "plan", "simulate"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Cluster,
    Bundle,
}

impl Kind {
    #[must_use]
    pub fn of_argument(id: &str) -> Option<Self> {
        match id {
            "cluster" | "clusters" => Some(Self::Cluster),
            "bundle" | "bundles" => Some(Self::Bundle),
            _ => None,
        }
    }
}

/// Expands a bundle name to `source/bundle`. A name without a source belongs to the root source, `main`.
#[must_use]
pub fn qualify_bundle(name: &str) -> String {
    if name.contains('/') { name.to_owned() } else { format!("main/{name}") }
}

/// All names of a kind, sorted; none if the hub does not answer in time. Bundles have their full name.
pub async fn list(client: &mut Client, kind: Kind) -> Vec<String> {
    let names = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(look_up(client, kind))).await;
    let mut names = names.ok().and_then(Result::ok).unwrap_or_default();
    names.sort();
    names
}

pub(crate) async fn look_up(client: &mut Client, kind: Kind) -> Result<Vec<String>, Error> {
    let page_size = i32::try_from(limits::PAGE_ITEMS_MAX).unwrap_or(i32::MAX);
    Ok(match kind {
        Kind::Cluster => {
            let request =
                |page_token| ListClustersRequest { filter: None, page_size, page_token, ..Default::default() };
            let pages = client.status_pages(async |mut hub, token| hub.list_clusters(request(token)).await).await?;
            pages.into_iter().flat_map(|page| page.clusters).map(|cluster| cluster.name).collect()
        }
        Kind::Bundle => {
            let request = |page_token| ListBundlesRequest { filter: None, page_size, page_token, ..Default::default() };
            let pages = client.status_pages(async |mut hub, token| hub.list_bundles(request(token)).await).await?;
            pages.into_iter().flat_map(|page| page.bundles).map(|bundle| bundle.name).collect()
        }
    })
}

/// The known name that `typed` probably misspells. `None` if it is known, or if nothing is close.
#[must_use]
pub fn closest<'a>(kind: Kind, typed: &str, known: &'a [String]) -> Option<&'a str> {
    let full = if kind == Kind::Bundle { qualify_bundle(typed) } else { typed.to_owned() };
    if known.contains(&full) {
        return None;
    }
    // Bundles are compared without their source first, so that `web` also finds `team/web`.
    let last_part = |name: &str| name.rsplit('/').next().unwrap_or_default().to_lowercase();
    let typed = last_part(typed);
    let distances = known.iter().map(|name| {
        (strsim::damerau_levenshtein(&typed, &last_part(name)), strsim::damerau_levenshtein(&full, name), name.as_str())
    });
    distances.min().filter(|(distance, ..)| *distance <= typed.len() / 3).map(|(.., name)| name)
}

/// Adds to a not-found error: "did you mean" for each misspelt name on the command line, and the right command for a
/// bundle in the place of a cluster.
pub async fn add_suggestions(error: anyhow::Error, matches: &ArgMatches, settings: &Settings) -> anyhow::Error {
    let Some(Error::NotFound(message)) = error.downcast_ref::<Error>() else { return error };
    let Some(command) = hub_command(matches) else { return error };
    let Ok(mut client) = settings.client() else { return error };
    let has_suggestion = message.contains("did you mean");
    let mut message = format!("{error:#}");
    let (typed_clusters, typed_bundles) = (typed_names(matches, Kind::Cluster), typed_names(matches, Kind::Bundle));
    if typed_clusters.is_empty() && (typed_bundles.is_empty() || has_suggestion) {
        return error;
    }
    let clusters = if typed_clusters.is_empty() { Vec::new() } else { list(&mut client, Kind::Cluster).await };
    let bundles = list(&mut client, Kind::Bundle).await;
    let is_bundle = |name: &&String| !clusters.contains(*name) && bundles.contains(&qualify_bundle(name));
    if let Some(bundle) = typed_clusters.iter().find(is_bundle) {
        let cluster = typed_bundles.iter().find(|name| clusters.contains(*name));
        let advice = for_bundle(&command, bundle, cluster.map(String::as_str));
        return Error::NotFound(format!("{message}\n{bundle:?} is a bundle; {advice}")).into();
    }
    if has_suggestion {
        return error;
    }
    for (kind, typed, known) in [(Kind::Cluster, typed_clusters, clusters), (Kind::Bundle, typed_bundles, bundles)] {
        for name in &typed {
            if let Some(closest) = closest(kind, name, &known) {
                message += &format!("\ndid you mean {closest:?} instead of {name:?}?");
            }
        }
    }
    Error::NotFound(message).into()
}

/// The way to do what `command` does for a bundle. `cluster` was typed in the place of the bundle.
fn for_bundle(command: &str, bundle: &str, cluster: Option<&str>) -> String {
    let takes_both = matches!(command, "explain" | "suspend" | "resume" | "diff" | "logs" | "get objects");
    let in_cluster = format!("`drover {command} {} {bundle}`", cluster.unwrap_or("CLUSTER"));
    match command {
        _ if takes_both && cluster.is_some() => format!("the cluster comes first: {in_cluster}"),
        "explain" => format!("run `drover rollout describe {bundle}`, or {in_cluster} for one cluster"),
        "suspend" => {
            format!("stop its rollout with `drover rollout pause {bundle}`, or run {in_cluster} for one cluster")
        }
        "resume" => format!("run `drover rollout resume {bundle}`, or {in_cluster} for one cluster"),
        _ if takes_both => format!("run {in_cluster}; `drover status {bundle}` lists its clusters"),
        "describe cluster" => format!("run `drover rollout describe {bundle}`"),
        "get events" => format!("run `drover get events --bundle {bundle}`"),
        _ => format!("`drover status {bundle}` lists its clusters"),
    }
}

/// The words of the subcommand, such as `get objects`; `None` if it never contacts a hub.
pub(crate) fn hub_command(mut matches: &ArgMatches) -> Option<String> {
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        words.push(word);
        matches = inner;
    }
    (!OFFLINE_COMMANDS.contains(words.first()?)).then(|| words.join(" "))
}

fn typed_names(matches: &ArgMatches, kind: Kind) -> Vec<String> {
    typed_values(matches, |id| Kind::of_argument(id) == Some(kind))
}

/// The values of some of the subcommand's arguments.
pub(crate) fn typed_values(mut matches: &ArgMatches, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let ids = matches.ids().filter(|id| is_wanted(id.as_str()));
    let values = ids.filter_map(|id| matches.try_get_raw(id.as_str()).ok()?).flatten();
    values.map(|value| value.to_string_lossy().into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_close_names() {
        let clusters = ["a", "store-berlin", "store-bern"].map(String::from);
        let cluster = |typed| closest(Kind::Cluster, typed, &clusters);
        assert_eq!([cluster("store-brelin"), cluster("Store-Bern")], [Some("store-berlin"), Some("store-bern")]);
        assert_eq!([cluster("store-bern"), cluster("warehouse"), cluster("b"), cluster("")], [None; 4]);

        let bundles = ["main/storefront", "team/storefront", "team/web"].map(String::from);
        let bundle = |typed| closest(Kind::Bundle, typed, &bundles);
        assert_eq!([bundle("storfront"), bundle("web")], [Some("main/storefront"), Some("team/web")]);
        assert_eq!([bundle("taem/storefront"), bundle("storefront")], [Some("team/storefront"), None]);
    }
}
