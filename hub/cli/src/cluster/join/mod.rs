//! `drover cluster join`: installs a spoke in a cluster and waits until it is connected.
//!
//! **Invariant:** the command can stop at any point and be run again. It never touches the spoke's identity, and the hub
//! accepts the same key with each new token.

pub(crate) mod api;
mod credential_plugin;
mod kubeconfig;
mod observe;
mod options;
mod preflight;
mod progress;
mod variables;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_install::{failure, installed, manifests};
use proto_model::join::{FIELD_MANAGER, IDENTITY_SECRET, NAMESPACE};
use proto_model::token::JoinToken;
use proto_wire::control::CreateJoinToken;
use proto_wire::control::execute_request::Command;
use serde_json::Value as Json;

use super::join_token::{parse_label, warn_of_undeclared};
use crate::client::Client;
use crate::output::time::parse_duration;
use crate::output::{self, Output, document};
use crate::rollout::poll::Poller;
use api::Api;
use options::SpokeOptions;
use preflight::{Decision, Membership};
use progress::Attempt;

#[derive(clap::Args)]
pub struct Arguments {
    /// The cluster's name in the fleet
    #[arg(value_parser = parse_cluster)]
    name: String,
    /// Kubeconfig of a cluster-admin of that cluster [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Context in the kubeconfig [default: its current context]
    #[arg(long, value_name = "NAME")]
    kube_context: Option<String>,
    /// Print the manifests, with a new token, instead of applying them
    #[arg(long, conflicts_with_all = ["kubeconfig", "kube_context", "timeout", "format"])]
    print: bool,
    /// How long to wait for the spoke to connect
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    timeout: Duration,
    /// Label for the cluster (repeatable); labels declared in Git take precedence
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Variable to set in the ConfigMap drover-variables, also in a cluster that has joined. It takes effect if a
    /// VariableSet lists it in fromCluster. Not for secrets (repeatable)
    #[arg(long = "variable", value_name = "NAME=VALUE", value_parser = variables::parse)]
    variables: Vec<(String, String)>,
    /// How long the join token is valid
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    ttl: Duration,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    spoke: SpokeOptions,
}

fn parse_cluster(text: &str) -> Result<String> {
    proto_model::name::check_cluster(text)?;
    Ok(text.to_owned())
}

pub async fn run(mut client: Client, mut arguments: Arguments) -> Result<ExitCode> {
    arguments.spoke.check_proxy()?;
    let name = &arguments.name;
    let hub = progress::membership(&mut client, name).await?;
    if arguments.print {
        return print(&mut client, &arguments, hub).await;
    }
    let api = Api::new(arguments.kubeconfig.as_deref(), arguments.kube_context.as_deref())?;
    let found = progress::installed(&api).await?;
    let decision = preflight::decide(name, &client.context().hub_id, hub, &found)?;
    let is_observing = *arguments.spoke.observe.get_or_insert(observe::is_observing(&found));
    let switch = observe::patch(&found, is_observing)?;
    let config_map = variables::merged(&api, &arguments.variables).await?;
    if let Some(config_map) = config_map.as_ref().filter(|_| !matches!(decision, Decision::Install)) {
        api.apply(config_map, false).await?;
    }
    let attempt = match decision {
        Decision::AlreadyJoined => {
            if let Some(patch) = switch {
                observe::warn(&mut client, name, is_observing).await;
                api.patch(&manifests::path_of(&found.deployment), &patch).await?;
                return show(&arguments, hub, observe::restart_message(name, is_observing));
            }
            warn_of_other_image(&found, &arguments.spoke.image);
            let result = if config_map.is_some() { "only its variables were set" } else { "nothing was changed" };
            return show(&arguments, hub, format!("cluster {name} is already connected; {result}"));
        }
        Decision::Wait => {
            output::write_stderr("the spoke was installed with other manifests, so it is left unchanged");
            None
        }
        Decision::Restart(owner) => {
            output::write_stderr(&format!("the spoke's Deployment belongs to {owner}; restarting it with a new token"));
            Some(restart(&mut client, &api, &arguments).await?)
        }
        Decision::Install => Some(install(&mut client, &api, &arguments, config_map.as_ref()).await?),
    };
    let poller = Poller::new(Some(arguments.timeout));
    let hub = match Box::pin(progress::wait(&mut client, &api, name, attempt.as_ref(), poller)).await? {
        Ok(hub) => hub,
        Err(timed_out) => return Ok(timed_out),
    };
    if attempt.is_some()
        && let Err(failure) = delete_token(&api).await
    {
        output::write_stderr(&format!("warning: the used token stays in the cluster: {}", failure.message));
    }
    show(&arguments, hub, format!("cluster {name} is connected"))
}

fn show(arguments: &Arguments, hub: Membership, message: String) -> Result<ExitCode> {
    let done = document::Done { applied_index: hub.applied_index, message, code: None };
    arguments.output.show(&done, |_| format!("{}\n", done.message))?;
    Ok(ExitCode::SUCCESS)
}

async fn create_token(client: &mut Client, arguments: &Arguments) -> Result<String> {
    let names = vec![arguments.name.clone()];
    let labels = arguments.labels.iter().cloned().collect();
    let command = CreateJoinToken { labels, names: names.clone(), uses: 1, ttl_secs: arguments.ttl.as_secs() };
    let token = client.execute(Command::CreateJoinToken(command), &arguments.reason).await?.token;
    warn_of_undeclared(client, &names).await;
    Ok(token)
}

fn warn_of_missing_ca(spoke: &SpokeOptions, token: &JoinToken) {
    let websocket = token.addresses.iter().find(|address| address.starts_with(proto_model::token::WEBSOCKET_SCHEME));
    if let Some(address) = websocket.filter(|_| spoke.websocket_ca.is_none()) {
        output::write_stderr(&format!(
            "warning: the spoke's image has no CA certificates, so it cannot use {address}; pass --websocket-ca unless \
             the cluster reaches another address of the hub"
        ));
    }
}

/// Repeating the command with a newer image looks like the way to upgrade a spoke.
fn warn_of_other_image(found: &installed::Installed, wanted: &str) {
    if let Some(image) = found.container().and_then(|spoke| spoke["image"].as_str()).filter(|image| *image != wanted) {
        output::write_stderr(&format!(
            "warning: the spoke keeps its image {image}; to change it to {wanted}, see \
             docs/guides/operating-spokes.md#upgrade-spokes"
        ));
    }
}

async fn print(client: &mut Client, arguments: &Arguments, hub: Membership) -> Result<ExitCode> {
    let name = &arguments.name;
    let config_map = variables::config_map(&Json::Null, &arguments.variables)?;
    let token = create_token(client, arguments).await?;
    let documents: Result<Vec<String>> =
        objects(arguments, config_map.as_ref(), &token)?.iter().map(output::yaml).collect();
    warn_of_missing_ca(&arguments.spoke, &JoinToken::parse(&token)?);
    output::write_data(&documents?.join("---\n"))?;
    if hub.is_joined {
        output::write_stderr(&format!(
            "warning: cluster {name} has already joined; for another cluster, run `drover cluster replace {name}` first"
        ));
    }
    let ttl = proto_model::time::format_duration(arguments.ttl.as_secs());
    output::write_stderr(&format!(
        "The manifests contain a secret token that is valid for {ttl}. Apply them with `kubectl apply -f FILE`."
    ));
    Ok(ExitCode::SUCCESS)
}

/// The variables follow the Namespace, so that the spoke's first report has them.
fn objects(arguments: &Arguments, config_map: Option<&Json>, token: &str) -> Result<Vec<Json>> {
    let mut objects = arguments.spoke.objects(&arguments.name, token)?;
    objects.splice(1..1, config_map.cloned());
    Ok(objects)
}

async fn install(client: &mut Client, api: &Api, arguments: &Arguments, config_map: Option<&Json>) -> Result<Attempt> {
    let spoke = &arguments.spoke;
    // A missing permission or a policy's denial then leaves neither a token nor half an installation.
    for object in objects(arguments, config_map, "dry-run")? {
        api.apply(&object, true).await?;
    }
    let token = create_token(client, arguments).await?;
    warn_of_missing_ca(spoke, &JoinToken::parse(&token)?);
    output::write_stderr(&format!("installing the spoke in namespace {NAMESPACE} of {}", api.server));
    // Undo the options of an earlier attempt, before the new Pod can start.
    if spoke.restricted {
        api.delete(&manifests::path_of(&manifests::admin_binding())).await?;
    }
    if spoke.proxy().is_none() {
        let secret = api.get("/api/v1", "secrets", manifests::PROXY_SECRET).await?;
        let mut managers = secret["metadata"]["managedFields"].as_array().into_iter().flatten();
        if managers.any(|entry| entry["manager"] == FIELD_MANAGER) {
            api.delete(&manifests::path_of(&secret)).await?;
        }
    }
    for object in objects(arguments, config_map, &token)? {
        api.apply(&object, false).await?;
    }
    Ok(Attempt { token_id: JoinToken::parse(&token)?.id, checksum: Some(manifests::checksum(&token)) })
}

/// Writes only the token and proxy Secrets, which no bundle owns.
async fn restart(client: &mut Client, api: &Api, arguments: &Arguments) -> Result<Attempt> {
    let token = create_token(client, arguments).await?;
    for secret in arguments.spoke.objects(&arguments.name, &token)?.iter().filter(|object| object["kind"] == "Secret") {
        api.apply(secret, false).await?;
    }
    api.delete(manifests::PODS).await?;
    Ok(Attempt { token_id: JoinToken::parse(&token)?.id, checksum: None })
}

/// Until the enrollment is in its Secret, a restarted spoke needs the token again.
async fn delete_token(api: &Api) -> Result<(), failure::Failure> {
    if installed::enrollment(&api.get("/api/v1", "secrets", IDENTITY_SECRET).await?).is_null() {
        return Ok(());
    }
    api.delete(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/{}", manifests::TOKEN_SECRET)).await
}
