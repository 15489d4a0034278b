//! Reads the API server's version and the labels of the nodes.

use spoke_core::port::{Failure, Nodes};

use crate::api::{Api, Call, METADATA_LIST, list, next_page};
use crate::failure::Subject;

const NODES: &str = "/api/v1/nodes?limit=100";

fn subject(verb: &'static str, resource: &str) -> Subject {
    Subject { verb, resource: resource.into(), namespace: String::new(), name: String::new() }
}

pub(crate) async fn version(api: &Api) -> Result<String, Failure> {
    let info = api.call(Call::get("/version")).await.map_err(|error| error.failure(&subject("get", "/version")))?;
    Ok(info["gitVersion"].as_str().unwrap_or_default().to_owned())
}

pub(crate) async fn nodes(api: &Api) -> Result<Nodes, Failure> {
    let (mut nodes, mut next) = (Nodes::default(), Some(NODES.to_owned()));
    while let Some(path) = next {
        let page = api.call(Call { accept: METADATA_LIST, ..Call::get(path) }).await;
        let page = page.map_err(|error| error.failure(&subject("list", "nodes")))?;
        list(&page["items"]).for_each(|node| nodes.add(&node["metadata"]["labels"]));
        next = next_page(NODES, &page);
    }
    Ok(nodes)
}
