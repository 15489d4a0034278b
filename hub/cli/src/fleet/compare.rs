//! `drover compare`: shows what a takeover from another tool would change, using each cluster's spoke.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use proto_wire::status::{CompareClusterRequest, CompareClusterResponse, Filter, ListClustersRequest};

use crate::client::Client;
use crate::error::Error;
use crate::output::comparison::{ComparedCluster, ComparedObject, Comparison, Verdict};
use crate::output::{Output, count, push_line};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    #[arg(required_unless_present = "selector", conflicts_with = "selector")]
    cluster: Option<String>,
    /// Compare all clusters that match this label selector, such as 'env=staging'
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    selector: Option<String>,
    /// Do not count an object or an owner, written as in the output, such as Helm/kube-system/traefik (repeatable)
    #[arg(long, value_name = "NAME")]
    ignore: Vec<String>,
    /// Also list the objects that are equal or do not count
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let names = match &arguments.selector {
        Some(selector) => select(&mut client, selector).await?,
        None => Vec::from_iter(arguments.cluster.clone()),
    };
    let mut clusters = Vec::new();
    for name in names {
        let request = |page_token| CompareClusterRequest { cluster: name.clone(), page_token };
        let pages = match client.status_pages(async |mut hub, token| hub.compare_cluster(request(token)).await).await {
            // One offline cluster must not hide the others.
            Err(Error::Refused(gap)) => vec![CompareClusterResponse { gaps: vec![gap], ..Default::default() }],
            pages => pages?,
        };
        clusters.push(ComparedCluster::new(name, pages, &arguments.ignore));
    }
    let document = Comparison { equal: clusters.iter().all(|cluster| cluster.equal), clusters };
    arguments.output.show(&document, |_| {
        document.clusters.iter().map(|cluster| text(cluster, arguments.all)).collect::<Vec<_>>().join("\n")
    })?;
    Ok(if document.equal { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

async fn select(client: &mut Client, selector: &str) -> Result<Vec<String>> {
    let filter = Some(Filter { selector: selector.to_owned(), ..Filter::default() });
    let request = |page_token| ListClustersRequest { filter: filter.clone(), page_size: i32::MAX, page_token };
    let pages = client.status_pages(async |mut hub, token| hub.list_clusters(request(token)).await).await?;
    let mut names: Vec<String> = pages.into_iter().flat_map(|page| page.clusters).map(|cluster| cluster.name).collect();
    ensure!(!names.is_empty(), "no cluster matches {selector:?}; list the labels with `drover get clusters`");
    names.sort();
    names.dedup();
    Ok(names)
}

fn title(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Unreadable => "unreadable",
        Verdict::Different => "different",
        Verdict::OnlyOld => "only in the old tool",
        Verdict::OnlyDrover => "only in Drover",
        Verdict::Equal => "equal",
        Verdict::Hook => "hooks",
        Verdict::Tool => "the tools' own",
        Verdict::Ignored => "ignored",
    }
}

fn text(cluster: &ComparedCluster, shows_all: bool) -> String {
    let mut text = String::new();
    push_line(&mut text, &format!("{} is {}", cluster.cluster, if cluster.equal { "equal" } else { "NOT equal" }));
    for gap in &cluster.gaps {
        push_line(&mut text, &format!("incomplete: {gap}"));
    }
    for group in cluster.objects.chunk_by(|first, second| first.verdict == second.verdict) {
        let verdict = group[0].verdict;
        push_line(&mut text, &format!("{}: {}", title(verdict), group.len()));
        for compared in group {
            if shows_all || verdict.is_failure() || compared.message.is_some() && verdict != Verdict::Ignored {
                write_object(&mut text, compared);
            }
        }
    }
    text
}

fn write_object(text: &mut String, compared: &ComparedObject) {
    let restarts = if compared.restarts_pods { ", restarts its Pods" } else { "" };
    let message = compared.message.as_ref().map(|message| format!(": {message}")).unwrap_or_default();
    push_line(text, &format!("  {} ({}){restarts}{message}", compared.object, compared.owner));
    for field in &compared.fields {
        let [live, desired] = [&field.live, &field.desired].map(|value| value.as_deref().unwrap_or("(none)"));
        push_line(text, &format!("    {}: {live} → {desired}", field.pointer));
    }
    if compared.fields_more > 0 {
        push_line(text, &format!("    and {}", count(compared.fields_more, "more field")));
    }
}
