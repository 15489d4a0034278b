//! The failed releases behind a status: each with its cause, its commit and the next command.

use std::collections::{BTreeMap, BTreeSet};

use proto_wire::status::{
    BundleCommit, DeploymentDetails, GetCommitsRequest, Headline, HoldKind, ListRolloutsRequest, Rollout, Severity,
};

use super::{short, summary};
use crate::client::Client;
use crate::error::Error;
use crate::output::preview::Commit;
use crate::output::push_line;
use crate::output::summary::ErrorCount;

/// A release that is failing, has failed or was rolled back after a failure.
pub struct Failure {
    pub bundle: String,
    pub headline: Headline,
    /// `None` if the hub no longer knows it.
    pub commit: Option<Commit>,
}

/// Whether the deployment fails, or is held by a failure.
pub(crate) fn is_affected(deployment: &DeploymentDetails) -> bool {
    let is_held =
        deployment.hold.as_ref().is_some_and(|hold| matches!(hold.kind(), HoldKind::Failed | HoldKind::Aborted));
    is_held || is_failing(deployment)
}

pub(crate) fn is_failing(deployment: &DeploymentDetails) -> bool {
    deployment.severity() == Severity::Degraded || deployment.failing.is_some()
}

/// The failures of the bundles in which some of `deployments` are affected.
pub(crate) async fn behind(
    client: &mut Client,
    deployments: impl Iterator<Item = &DeploymentDetails>,
) -> Result<Vec<Failure>, Error> {
    let bundles: BTreeSet<String> = deployments.filter(|one| is_affected(one)).map(|one| one.bundle.clone()).collect();
    if bundles.is_empty() {
        return Ok(Vec::new());
    }
    of_bundles(client, &Vec::from_iter(bundles)).await
}

/// The failures of these bundles, or of all if the list is empty. After a rollback, no deployment shows one.
pub(crate) async fn of_bundles(client: &mut Client, bundles: &[String]) -> Result<Vec<Failure>, Error> {
    let request =
        |page_token| ListRolloutsRequest { bundles: bundles.to_vec(), page_token, ..ListRolloutsRequest::default() };
    let pages = client.status_pages(async |mut hub, token| hub.list_rollouts(request(token)).await).await?;
    Ok(of_rollouts(client, pages.into_iter().flat_map(|page| page.rollouts).collect()).await)
}

pub(crate) async fn of_rollouts(client: &mut Client, mut rollouts: Vec<Rollout>) -> Vec<Failure> {
    rollouts.retain(|rollout| !rollout.failed_commit().is_empty());
    let wanted = rollouts.iter().map(|rollout| (rollout.bundle.as_str(), rollout.failed_commit())).collect();
    let mut commits = titles(client, wanted).await;
    let failure = |rollout: Rollout| Failure {
        headline: rollout.headline().cloned().unwrap_or_default(),
        commit: commits.remove(&rollout.bundle),
        bundle: rollout.bundle,
    };
    rollouts.into_iter().map(failure).collect()
}

/// For each bundle, the newest commit up to the given one that touches it. A failure is shown without it if the hub
/// does not answer.
pub(crate) async fn titles(client: &mut Client, wanted: BTreeMap<&str, &str>) -> BTreeMap<String, Commit> {
    if wanted.is_empty() {
        return BTreeMap::new();
    }
    let release =
        |(bundle, commit): (&&str, &&str)| BundleCommit { bundle: (*bundle).into(), commit: (*commit).into() };
    let request = GetCommitsRequest {
        sources: wanted.keys().map(|bundle| source_of(bundle).to_owned()).collect(),
        commits: wanted.values().map(|commit| (*commit).to_owned()).collect(),
        releases: wanted.iter().map(release).collect(),
    };
    let found = client.status_call(async |mut hub| hub.get_commits(request.clone()).await).await.unwrap_or_default();
    let mut commits = BTreeMap::new();
    for (bundle, id) in wanted {
        let title = found.titles.iter().find(|title| title.release.as_ref().is_some_and(|one| one.bundle == bundle));
        let own = found.commits.iter().find(|commit| commit.id == id);
        if let Some(commit) = title.and_then(|title| title.commit.as_ref()).or(own) {
            commits.insert(bundle.to_owned(), commit.clone().into());
        }
    }
    commits
}

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}

/// Continues "commit", such as `1a2b3c4d by Ada: Update the image`.
pub(crate) fn describe_commit(commit: &Commit) -> String {
    format!("{} by {}: {}", short(&commit.id), commit.author, commit.subject)
}

/// A paragraph for each failure, and then the other errors that have a hint.
#[must_use]
pub fn text(failures: &[Failure], errors: &[ErrorCount]) -> String {
    let mut text = String::new();
    let mut others = errors.to_vec();
    for Failure { bundle, headline, commit } in failures {
        text.push('\n');
        push_line(&mut text, &format!("{bundle}: {}", headline.text));
        let own = others.extract_if(.., |error| error.bundle == *bundle && error.cause == headline.cause);
        for hint in own.filter_map(|error| error.hint) {
            push_line(&mut text, &format!("  {}", hint.message));
        }
        if let Some(commit) = commit {
            push_line(&mut text, &format!("  commit {}", describe_commit(commit)));
        }
        if !headline.command.is_empty() && !headline.text.contains(&headline.command) {
            push_line(&mut text, &format!("  push a fix, or run `{}`", headline.command));
        } else if headline.command.is_empty() && commit.is_some() && !headline.text.contains("push a fix") {
            push_line(&mut text, "  push a fix, or revert that commit");
        }
    }
    text + &summary::error_list(&others)
}
