//! `drover compare`: shows what a takeover from another tool would change, using each cluster's spoke.

mod central_argo;
mod hand_over;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use proto_model::old_tools::{Unit, UnitKind, UnitName};
use proto_wire::status::{self as wire, CompareClusterRequest, CompareClusterResponse, Filter, ListClustersRequest};

use crate::client::Client;
use crate::error::Error;
use crate::output::comparison::{ComparedCluster, ComparedObject, Comparison, HandOver, Stage, Verdict};
use crate::output::{Output, count, push_line};
use central_argo::CentralArgo;
use hand_over::Units;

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
    /// The kubeconfig context of the cluster in which Argo CD runs, if that is another one. Its Applications are read, to
    /// work out the steps of the hand-over
    #[arg(long, value_name = "CONTEXT")]
    argocd_context: Option<String>,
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
    let argo = match arguments.argocd_context.as_deref() {
        Some(context) => Some((context, CentralArgo::read(context).await?)),
        None => None,
    };
    let mut clusters = Vec::new();
    for name in names {
        clusters.push(compare(&mut client, name, &arguments.ignore, argo.as_ref()).await?);
    }
    let document = Comparison { equal: clusters.iter().all(|cluster| cluster.equal), clusters };
    arguments.output.show(&document, |_| {
        document.clusters.iter().map(|cluster| text(cluster, arguments.all)).collect::<Vec<_>>().join("\n")
    })?;
    Ok(if document.equal { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

async fn compare(
    client: &mut Client,
    name: String,
    ignored: &[String],
    argo: Option<&(&str, CentralArgo)>,
) -> Result<ComparedCluster> {
    let request = |page_token| CompareClusterRequest { cluster: name.clone(), page_token };
    let pages = match client.status_pages(async |mut hub, token| hub.compare_cluster(request(token)).await).await {
        // One offline cluster must not hide the others.
        Err(Error::Refused(gap)) => vec![CompareClusterResponse { gaps: vec![gap], ..Default::default() }],
        pages => pages?,
    };
    let is_listed = pages.iter().all(|page| page.lists_units);
    let mut all: Vec<Unit> = pages.iter().flat_map(|page| &page.units).cloned().filter_map(unit).collect();
    all.sort_by(|first, second| (&first.name, first.exists).cmp(&(&second.name, second.exists)));
    all.dedup_by(|first, second| (&first.name, first.exists) == (&second.name, second.exists));
    argo.iter().for_each(|(_, argo)| argo.add_to(&mut all));
    // An ignored unit stays with the old tool.
    for unit in &mut all {
        let short = UnitName { namespace: String::new(), ..unit.name.clone() };
        unit.is_local &= !ignored.iter().any(|text| *text == unit.name.to_string() || *text == short.to_string());
    }
    let mut cluster = ComparedCluster::new(name, pages, ignored);
    if is_listed {
        cluster.hand_over = Units { all, argo_context: argo.map(|(context, _)| *context) }.plan(cluster.equal);
    }
    if !cluster.gaps.is_empty() && cluster.hand_over.stage == Stage::Released {
        cluster.hand_over.stage = Stage::Unknown;
    }
    Ok(cluster)
}

fn unit(unit: wire::OldToolUnit) -> Option<Unit> {
    let name = |wire::OldToolUnitName { kind, namespace, name }| {
        Some(UnitName { kind: UnitKind::parse(&kind)?, namespace, name })
    };
    let wire::OldToolUnit { name: own, exists, parent, local, paused, keeps_objects } = unit;
    Some(Unit {
        name: name(own?)?,
        exists,
        parent: parent.and_then(name),
        is_local: local,
        is_paused: paused,
        keeps_objects,
    })
}

/// The warnings for a cluster that is about to leave observe mode.
pub(crate) async fn remaining_owners(client: &mut Client, name: &str) -> Vec<String> {
    let HandOver { stage, owners, mut unseen, .. } = match compare(client, name.to_owned(), &[], None).await {
        Ok(cluster) => cluster.hand_over,
        Err(error) => return vec![format!("cannot check for the old tool's objects: {error}")],
    };
    if !owners.is_empty() {
        let advice = format!(
            "The spoke adopts none of their objects until they are gone; `drover compare {name}` has the steps"
        );
        unseen.insert(0, format!("these owners remain: {}. {advice}", owners.join(", ")));
    } else if stage == Stage::Unknown {
        unseen.push(format!("cannot tell whether an owner remains; `drover compare {name}` shows why"));
    }
    unseen
}

async fn select(client: &mut Client, selector: &str) -> Result<Vec<String>> {
    let filter = Some(Filter { selector: selector.to_owned(), ..Filter::default() });
    let request = |page_token| ListClustersRequest {
        filter: filter.clone(),
        page_size: i32::MAX,
        page_token,
        ..Default::default()
    };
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
    write_hand_over(&mut text, cluster);
    text
}

fn write_hand_over(text: &mut String, ComparedCluster { cluster, equal, gaps, hand_over, .. }: &ComparedCluster) {
    let first = if *equal { "" } else { "make it equal first. Then " };
    let heading = match hand_over.stage {
        Stage::Protect => {
            format!("{first}pause the old tool in {cluster} and protect its objects, in this order, and compare again:")
        }
        Stage::Delete => {
            format!("the old tool now keeps its objects. Release {cluster} from it, in this order, and compare again:")
        }
        Stage::Blocked => format!(
            "the old tool is paused; the last steps follow once {cluster} is equal. If Git has changed since the pause, revert that commit"
        ),
        Stage::Released => format!("no object of Flux, Argo CD or Fleet in {cluster} deploys to it"),
        Stage::Unknown if gaps.is_empty() => {
            "the spoke is too old to list the old tool's objects; upgrade it".to_owned()
        }
        Stage::Unknown => return,
    };
    push_line(text, &format!("hand-over: {heading}"));
    for step in &hand_over.steps {
        push_line(text, &format!("  {}", step.command.clone().unwrap_or_else(|| format!("# {}", step.text))));
    }
    for unseen in &hand_over.unseen {
        push_line(text, &format!("cannot see: {unseen}"));
    }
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
