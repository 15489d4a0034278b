//! `drover get objects`: asks a cluster's spoke for objects with their health and descendants, or for one in detail.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use hub_desired::source::kind_scope::built_in_kinds;
use proto_model::{kind_name, limits};
use proto_wire::status as wire;

use super::qualify_bundle;
use crate::client::Client;
use crate::error::Error;
use crate::output::objects::{ClusterObjects, LiveObject, Object, Objects, table, tree};
use crate::output::table::{DisplayOptions, Tone};
use crate::output::{self, Output, count};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main". Default: all of the cluster's bundles
    bundle: Option<String>,
    /// Show this object of the bundle, or this descendant, with its containers and warning events
    #[arg(value_name = "KIND[.GROUP]/NAME", value_parser = parse_object)]
    object: Option<wire::ObjectName>,
    /// The object's namespace, if its name is not unique
    #[arg(short, long, requires = "object")]
    namespace: Option<String>,
    /// Print only the object's live manifest, with secrets masked
    #[arg(long, requires = "object")]
    manifest: bool,
    /// Add each object's ReplicaSets, Jobs, Pods and claims
    #[arg(long)]
    tree: bool,
    /// Only objects that are not Healthy, and their owners
    #[arg(long, conflicts_with = "object")]
    unhealthy: bool,
    #[command(flatten)]
    output: Output,
}

fn parse_object(text: &str) -> Result<wire::ObjectName, String> {
    let parts = text.split_once('/').filter(|(kind, name)| !kind.is_empty() && !name.is_empty() && !name.contains('/'));
    let (kind, name) = parts.ok_or("expected KIND/NAME, such as pod/web-0")?;
    let (kind, group) = kind.split_once('.').unwrap_or((kind, ""));
    let kind = built_in_kinds()
        .find(|known| kind_name::names(kind, known) && !known.kind.eq_ignore_ascii_case(kind))
        .map_or_else(|| kind.to_owned(), |known| known.kind);
    Ok(wire::ObjectName { group: group.into(), kind, namespace: String::new(), name: name.into() })
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    match (arguments.bundle.as_deref().map(qualify_bundle), arguments.object.clone()) {
        (Some(bundle), Some(object)) => show_object(&mut client, &arguments, bundle, object).await?,
        (Some(bundle), None) => {
            let lists = [fetch(&mut client, &arguments, bundle).await?];
            arguments.output.show(&lists[0], |display| text(&lists, &arguments, display))?;
            write_notes(&lists, &arguments);
        }
        (None, _) => show_cluster(&mut client, &arguments).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn from_spoke(error: Error) -> Error {
    if let Error::Refused(reason) = error { Error::SpokeUnavailable(reason) } else { error }
}

async fn show_object(
    client: &mut Client,
    arguments: &Arguments,
    bundle: String,
    object: wire::ObjectName,
) -> Result<()> {
    let object = Some(wire::ObjectName { namespace: arguments.namespace.clone().unwrap_or_default(), ..object });
    let request = wire::GetObjectRequest { cluster: arguments.cluster.clone(), bundle, object };
    let found = client.status_call(async |mut client| client.get_object(request.clone()).await).await;
    let found = LiveObject::new(found.map_err(from_spoke)?).context("the hub's answer has no object")?;
    if !arguments.manifest {
        arguments.output.show(&found, |display| found.text(display))?;
    } else if found.manifest.is_null() {
        return Err(Error::SpokeUnavailable(found.gaps.join("\n")).into());
    } else {
        let yaml = output::yaml(&found.manifest)?;
        arguments.output.show(&found.manifest, |_| yaml)?;
    }
    found.gaps.iter().for_each(|gap| output::write_stderr(&format!("warning: {gap}")));
    Ok(())
}

/// Prints the bundles that the spoke answers for, and then fails if there are others.
async fn show_cluster(client: &mut Client, arguments: &Arguments) -> Result<()> {
    let filter = wire::Filter { clusters: vec![arguments.cluster.clone()], ..<_>::default() };
    let request =
        |page_token| wire::ListBundleDeploymentsRequest { filter: Some(filter.clone()), page_token, ..<_>::default() };
    let pages = client.status_pages(async |mut hub, token| hub.list_bundle_deployments(request(token)).await).await?;
    let (mut all, mut refusals) = (ClusterObjects { bundles: Vec::new() }, Vec::<String>::new());
    for deployment in pages.into_iter().flat_map(|page| page.deployments) {
        match fetch(client, arguments, deployment.bundle).await {
            Ok(list) => all.bundles.push(list),
            // It waits for its first wave.
            Err(Error::NotFound(_)) => {}
            // The same reason twice is about the spoke, not the bundle.
            Err(Error::SpokeUnavailable(reason)) if refusals.contains(&reason) => break,
            Err(Error::SpokeUnavailable(reason)) => refusals.push(reason),
            Err(other) => return Err(other.into()),
        }
    }
    if refusals.is_empty() || !all.bundles.is_empty() {
        arguments.output.show(&all, |display| text(&all.bundles, arguments, display))?;
        write_notes(&all.bundles, arguments);
    }
    if refusals.is_empty() { Ok(()) } else { Err(Error::SpokeUnavailable(refusals.join("\n")).into()) }
}

async fn fetch(client: &mut Client, arguments: &Arguments, bundle: String) -> Result<Objects, Error> {
    let mut list = Objects { cluster: arguments.cluster.clone(), bundle, ..Objects::default() };
    let (mut token, mut seen, mut gaps) = (String::new(), BTreeSet::new(), BTreeSet::new());
    loop {
        let page = fetch_page(client, &list, arguments.tree, token).await.map_err(from_spoke)?;
        let objects = Object::nest(page.nodes);
        // Healthy objects come last, but one can have an unhealthy child.
        let is_rest_omitted = arguments.unhealthy && !arguments.tree && objects.last().is_some_and(Object::is_healthy);
        for mut object in objects {
            // An object whose health improves between two pages is on both.
            let key = (object.group.clone(), object.kind.clone(), object.namespace.clone(), object.name.clone());
            if (!arguments.unhealthy || object.keep_unhealthy()) && seen.insert(key) {
                list.objects.push(object);
            }
        }
        gaps.extend(page.gaps);
        if page.next_page_token.is_empty() || is_rest_omitted {
            list.objects
                .sort_by_cached_key(|object| object.is_healthy() && object.children.iter().all(Object::is_healthy));
            return Ok(Objects { total: page.total_size.unsigned_abs(), gaps: gaps.into_iter().collect(), ..list });
        }
        token = page.next_page_token;
    }
}

async fn fetch_page(
    client: &mut Client,
    list: &Objects,
    is_tree: bool,
    page_token: String,
) -> Result<wire::ListObjectTreeResponse, Error> {
    let (cluster, bundle) = (list.cluster.clone(), list.bundle.clone());
    if is_tree {
        // Smaller pages, because the spoke must read each within a time limit.
        let request = wire::ListObjectTreeRequest { cluster, bundle, page_size: 0, page_token };
        return client.status_call(async |mut client| client.list_object_tree(request.clone()).await).await;
    }
    let request = wire::ListObjectsRequest { cluster, bundle, page_size: limits::PAGE_ITEMS_MAX as i32, page_token };
    Ok(client.status_call(async |mut client| client.list_objects(request.clone()).await).await?.into())
}

fn text(lists: &[Objects], arguments: &Arguments, display: DisplayOptions) -> String {
    let (mut shown, names_bundle) = (lists.iter().filter(|list| !list.objects.is_empty()), arguments.bundle.is_none());
    if !arguments.tree {
        return shown.next().map(|_| table(lists, names_bundle, display)).unwrap_or_default();
    }
    let section = |list: &Objects| {
        let heading =
            if names_bundle { Tone::Heading.paint(&list.bundle, display.has_colour) + "\n" } else { String::new() };
        heading + &tree(&list.objects, display)
    };
    shown.map(section).collect::<Vec<_>>().join("\n")
}

fn write_notes(lists: &[Objects], Arguments { cluster, tree, .. }: &Arguments) {
    lists.iter().flat_map(|list| &list.gaps).for_each(|gap| output::write_stderr(&format!("warning: {gap}")));
    let total: u64 = lists.iter().map(|list| u64::from(list.total)).sum();
    output::write_stderr(&match lists {
        [Objects { bundle, total: 0, .. }] => {
            format!("{bundle} has no objects in {cluster}; see `drover explain {cluster} {bundle}`")
        }
        _ if total == 0 => format!("{cluster} has no objects; see `drover explain {cluster}`"),
        _ if lists.iter().all(|list| list.objects.is_empty()) => {
            let hint = if *tree { "" } else { " --tree also checks their Pods and Jobs." };
            format!("No unhealthy objects among {}.{hint}", count(total, "object"))
        }
        _ => return,
    });
}
