//! Names the labels in a `--selector` that no cluster has, because a misspelt one silently matches none or all.

use clap::ArgMatches;
use hub_desired::source::selector::Selector;
use proto_wire::status::{Filter, ListClustersRequest, ListLabelsRequest};

use crate::client::{Client, Settings};
use crate::error::Error;
use crate::names::{self, Kind, LOOKUP_TIMEOUT};
use crate::output;

/// Each key and value costs a request.
const CHECKED_MAX: usize = 10;

/// The selector of a command that asks a hub.
pub(crate) fn typed_selector(matches: &ArgMatches) -> Option<Selector> {
    names::hub_command(matches)?;
    names::typed_values(matches, |id| id == "selector").first()?.parse().ok()
}

/// Says nothing if the hub does not answer; the command reports that itself.
pub(crate) async fn warn_of_unknown(selector: &Selector, settings: &Settings) {
    let Ok(mut client) = settings.client() else { return };
    if let Ok(Ok(warnings)) = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(warnings(&mut client, selector))).await {
        warnings.iter().for_each(|warning| output::write_stderr(warning));
    }
}

async fn warnings(client: &mut Client, selector: &Selector) -> Result<Vec<String>, Error> {
    let equal = selector.match_labels.iter().map(|(key, value)| (key, std::slice::from_ref(value)));
    let conditions = equal.chain(selector.match_expressions.iter().map(|one| (&one.key, one.values.as_slice())));
    let mut warnings = Vec::new();
    for (key, values) in conditions.take(CHECKED_MAX) {
        if !is_in_use(client, key).await? {
            let next = match closest_key(client, key).await? {
                Some(closest) => format!("did you mean {closest:?}?"),
                None => "`drover get clusters` lists the labels".to_owned(),
            };
            warnings.push(format!("warning: no cluster has the label {key:?}; {next}"));
            continue;
        }
        for value in values.iter().take(CHECKED_MAX) {
            let label = format!("{key}={value}");
            if !is_in_use(client, &label).await? {
                warnings.push(format!("warning: no cluster has the label {label}"));
            }
        }
    }
    Ok(warnings)
}

async fn is_in_use(client: &mut Client, selector: &str) -> Result<bool, Error> {
    let filter = Some(Filter { selector: selector.to_owned(), ..Filter::default() });
    let request = ListClustersRequest { filter, page_size: 1, ..ListClustersRequest::default() };
    Ok(client.status_call(async |mut hub| hub.list_clusters(request.clone()).await).await?.total_size > 0)
}

async fn closest_key(client: &mut Client, key: &str) -> Result<Option<String>, Error> {
    let request = ListLabelsRequest { page_size: i32::MAX, ..ListLabelsRequest::default() };
    let found = client.status_call(async |mut hub| hub.list_labels(request.clone()).await).await?;
    let keys: Vec<String> = found.labels.into_iter().map(|label| label.key).collect();
    Ok(names::closest(Kind::Cluster, key, &keys).map(str::to_owned))
}
