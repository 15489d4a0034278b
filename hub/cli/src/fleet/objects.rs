//! `drover get objects`: lists a bundle's objects in one cluster with their health, using the cluster's spoke.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use proto_model::{GroupKind, Health, limits};
use proto_wire::status as wire;
use schemars::JsonSchema;
use serde::Serialize;

use super::{qualify_bundle, tone};
use crate::client::Client;
use crate::error::Error;
use crate::output::table::{Cell, DisplayOptions, Table};
use crate::output::{self, Output, count, non_empty};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Only objects that are not Healthy
    #[arg(long)]
    unhealthy: bool,
    #[command(flatten)]
    output: Output,
}

/// Output of `drover get objects`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Objects {
    /// Cluster name.
    pub cluster: String,
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Number of objects in the bundle, including those that --unhealthy omits.
    pub total: u32,
    /// Objects, worst first.
    pub objects: Vec<Object>,
}

/// A Kubernetes object and its health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Object {
    /// API group; null for the core group.
    pub group: Option<String>,
    /// Kind.
    pub kind: String,
    /// Namespace; null if the object is cluster-scoped.
    pub namespace: Option<String>,
    /// Name.
    pub name: String,
    /// One of: Degraded, Progressing, Unknown, Healthy.
    pub health: String,
    /// Why the object is not applied or not healthy, or has drifted; otherwise null.
    pub message: Option<String>,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let list = fetch(&mut client, &arguments).await.map_err(|error| match error {
        Error::Refused(reason) => Error::SpokeUnavailable(reason),
        other => other,
    })?;
    arguments.output.show(&list, |display| table(&list.objects, display))?;
    let Objects { cluster, bundle, total, objects } = &list;
    if *total == 0 {
        output::write_stderr(&format!("{bundle} has no objects in {cluster}; see `drover explain {cluster} {bundle}`"));
    } else if objects.is_empty() {
        output::write_stderr(&format!("No unhealthy objects among {}.", count(u64::from(*total), "object")));
    }
    Ok(ExitCode::SUCCESS)
}

async fn fetch(client: &mut Client, arguments: &Arguments) -> Result<Objects, Error> {
    let mut request = wire::ListObjectsRequest {
        cluster: arguments.cluster.clone(),
        bundle: qualify_bundle(&arguments.bundle),
        page_size: limits::PAGE_ITEMS_MAX as i32,
        page_token: String::new(),
    };
    let is_omitted = |object: &wire::Object| arguments.unhealthy && object.health() == wire::Health::Healthy;
    let (mut objects, mut seen) = (Vec::new(), BTreeSet::new());
    loop {
        let page = client.status_call(async |mut client| client.list_objects(request.clone()).await).await?;
        // Healthy objects come last, so later pages have no others.
        let is_last = page.next_page_token.is_empty() || page.objects.last().is_some_and(is_omitted);
        for object in page.objects.into_iter().filter(|object| !is_omitted(object)) {
            // An object whose health improves between two pages is on both.
            if seen.insert([object.group.clone(), object.kind.clone(), object.namespace.clone(), object.name.clone()]) {
                objects.push(Object::from(object));
            }
        }
        if is_last {
            let total = page.total_size.unsigned_abs();
            return Ok(Objects { cluster: request.cluster, bundle: request.bundle, total, objects });
        }
        request.page_token = page.next_page_token;
    }
}

impl From<wire::Object> for Object {
    fn from(object: wire::Object) -> Self {
        let health = match object.health() {
            wire::Health::Healthy => Health::Healthy,
            wire::Health::Progressing => Health::Progressing,
            wire::Health::Degraded => Health::Degraded,
            wire::Health::Unknown | wire::Health::Unspecified => Health::Unknown,
        };
        Self {
            group: non_empty(&object.group),
            namespace: non_empty(&object.namespace),
            message: non_empty(&object.message),
            kind: object.kind,
            name: object.name,
            health: health.to_string(),
        }
    }
}

fn table(objects: &[Object], display: DisplayOptions) -> String {
    if objects.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["KIND", "NAMESPACE", "NAME", "HEALTH", "REASON"]);
    for object in objects {
        let kind = GroupKind { group: object.group.clone().unwrap_or_default(), kind: object.kind.clone() };
        table.push(vec![
            Cell::from(kind.to_string()),
            Cell::or_dash(object.namespace.as_deref()),
            Cell::from(&object.name),
            Cell::new(&object.health, tone(&object.health)),
            Cell::from(object.message.as_deref().unwrap_or_default()),
        ]);
    }
    table.text(display)
}
