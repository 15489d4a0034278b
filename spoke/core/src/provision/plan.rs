//! Decides the steps of one attempt, from the objects in the workload cluster and the hub's answer.

use proto_install::installed::{Installed, enrollment, secret_value};
use proto_install::manifests::{self, InvalidManifest, TOKEN_CHECKSUM};
use proto_install::options::{ClusterApi, Options};
use proto_install::pods;
use proto_model::token::JoinToken;
use serde_json::Value as Json;

use super::status::{State, Status};

/// On a Deployment that a management cluster installed. `drover cluster join` has the same field manager, so it
/// removes the annotation when it takes over.
const INSTALLED: &str = "enroll.drover.dev/installed";

/// The state of a workload cluster. No `Debug`, because of its key and token.
#[derive(Default)]
pub struct Workload {
    /// The UID of its kube-system namespace.
    pub uid: String,
    pub installed: Installed,
    pub token_secret: Json,
    pub pods: Json,
}

/// The hub's answer, unless it refuses.
#[derive(Clone, Debug)]
pub enum Answer {
    Token(JoinToken),
    /// This cluster has the name.
    Joined {
        has_connected: bool,
    },
    /// The name is free, and no token was requested.
    NotJoined,
}

/// No `Debug`, because of the token.
#[derive(Clone, PartialEq, Eq)]
pub enum Step {
    None,
    /// Applies the manifests with this token.
    Install(String),
    DeleteToken,
}

impl Workload {
    fn is_enrolled(&self) -> bool {
        !enrollment(&self.installed.identity).is_null()
    }

    fn has_spoke(&self) -> bool {
        !self.installed.deployment.is_null()
            || self.is_enrolled()
            || self.installed.hub_and_cluster_in_status().is_some()
    }

    fn has_own_deployment(&self) -> bool {
        let metadata = &self.installed.deployment["metadata"];
        !metadata["annotations"][INSTALLED].is_null() && metadata["labels"]["drover.dev/owner"].is_null()
    }

    /// Whether to request a token, or only to ask whether the cluster has joined.
    #[must_use]
    pub fn needs_token(&self) -> bool {
        !self.has_spoke() || self.has_own_deployment() && !self.is_enrolled()
    }

    /// The status, if the attempt ends without asking the hub. `own_uid` identifies the management cluster.
    #[must_use]
    pub fn preflight(&self, cluster: &str, own_uid: &str) -> Option<Status> {
        if self.uid == own_uid {
            return Some(State::Enrolled.with("this is the management cluster, which already has a spoke"));
        }
        if self.needs_token() {
            return None;
        }
        let enrollment = enrollment(&self.installed.identity);
        let in_status = self.installed.hub_and_cluster_in_status().map(|(_, name)| name);
        let other = enrollment["cluster"].as_str().or(in_status).or(self.installed.argument("--cluster"))?;
        (other != cluster).then(|| {
            State::Refused.with(format!(
                "the cluster already has the spoke of {other:?}; set the annotation enroll.drover.dev/name to that \
                 name, or enroll.drover.dev/skip to \"true\""
            ))
        })
    }

    /// The step to take, and the status once it has succeeded.
    #[must_use]
    pub fn decide(&self, cluster: &str, answer: &Answer) -> (Step, Status) {
        match answer {
            Answer::Token(token) if self.needs_token() => {
                // Replicas list their addresses in different orders, and another text would restart the Pod.
                let stored = secret_value(&self.token_secret, "token").and_then(|bytes| String::from_utf8(bytes).ok());
                let stored = stored.filter(|text| JoinToken::parse(text).is_ok_and(|own| is_equivalent(&own, token)));
                let text = stored.unwrap_or_else(|| token.encode());
                let status = self.progress(&manifests::checksum(&text), &token.id);
                (Step::Install(text), status)
            }
            Answer::Token(_) | Answer::NotJoined => {
                let message = format!(
                    "the cluster already has a spoke, which is not in the fleet as {cluster}; run `drover cluster \
                     join {cluster}`, or delete its namespace drover-system to start over"
                );
                (Step::None, State::Refused.with(message))
            }
            Answer::Joined { .. } if !self.has_spoke() => {
                let message = format!(
                    "the cluster has joined as {cluster}, but its spoke is gone; run `drover cluster replace \
                     {cluster}` to install another"
                );
                (Step::None, State::Refused.with(message))
            }
            // Until the enrollment is in its Secret, a restarted spoke needs the token again.
            Answer::Joined { has_connected: true } if !self.needs_token() => {
                let has_token = self.has_own_deployment() && !self.token_secret.is_null();
                let step = if has_token { Step::DeleteToken } else { Step::None };
                (step, State::Enrolled.with(format!("the cluster is in the fleet as {cluster}")))
            }
            Answer::Joined { .. } => {
                let annotations = &self.installed.deployment["spec"]["template"]["metadata"]["annotations"];
                let token_id = self.installed.report.as_ref().map_or("", |report| &report.token_id);
                (Step::None, self.progress(annotations[TOKEN_CHECKSUM].as_str().unwrap_or_default(), token_id))
            }
        }
    }

    /// Pods and reports of other tokens are from earlier attempts.
    fn progress(&self, checksum: &str, token_id: &str) -> Status {
        let of_pod = pods::diagnose(&self.installed.deployment, &self.pods, Some(checksum), "--cluster-api-");
        let report = self.installed.report.as_ref().filter(|report| report.token_id == token_id);
        State::Installing.with(match (of_pod, report.and_then(|report| report.failure.as_ref())) {
            (Some(failure), _) if failure.step == "scheduling" => {
                format!("{}. Without a network plugin, a spoke needs --cluster-api-host-network", failure.message)
            }
            (Some(failure), _) => failure.message,
            (None, Some(failure)) => format!("the spoke fails at step {:?}: {}", failure.step, failure.message),
            (None, None) => "waiting for the spoke in namespace drover-system to start and connect".into(),
        })
    }
}

fn is_equivalent(one: &JoinToken, other: &JoinToken) -> bool {
    let has_addresses = other.addresses.iter().all(|address| one.addresses.contains(address));
    (&one.id, &one.secret, one.ca) == (&other.id, &other.secret, other.ca) && has_addresses
}

/// The objects of [`Step::Install`], in order. `server` is the host and port of the cluster's API server, and
/// `pull_secrets` are the Secrets that `settings` names.
pub fn objects(
    settings: &ClusterApi,
    (cluster, token): (&str, &str),
    server: (String, u16),
    pull_secrets: Vec<Json>,
) -> Result<Vec<Json>, InvalidManifest> {
    let options = Options {
        image: settings.image.clone(),
        image_pull_secrets: settings.image_pull_secrets.clone(),
        tolerations: settings.tolerations.clone(),
        host_network: settings.host_network.then_some(server),
        ..Options::default()
    };
    let mut objects = manifests::objects(&options, cluster, token)?;
    if let Some(mut deployment) = objects.pop() {
        deployment["metadata"]["annotations"][INSTALLED] = "true".into();
        objects.extend(pull_secrets.into_iter().chain([deployment]));
    }
    Ok(objects)
}
