//! Commits new images and charts to a source, and opens pull requests.
//!
//! Each attempt is one sandboxed child that fetches, edits and pushes. The parent repeats it, and talks to the pull
//! request API. **Invariant:** a push names the commit that it replaces, and its new commit descends from that one. A
//! concurrent push therefore fails one of the two, and the next attempt starts from the winner's commit.

mod attempt;
mod branch;
mod commit;
mod forge;
pub(crate) mod history;
mod lock;
mod marked;
mod objects;
mod protocol;
mod push;
mod signing;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use hub_desired::image_updates::pull_requests::{PullRequest, State};
use hub_desired::image_updates::{Forge, Image, Outcome, PolicyReport, Problem};
use hub_desired::source::image::TagSelection;

use crate::error::FetchError;
use crate::fetcher::{self, Fetcher};
use crate::github_app::Permission;
use crate::limits;
use crate::source::{Location, Source};
pub(crate) use attempt::run;
use forge::Api;
use protocol::{Job, Response, Step, Wanted};

/// The folder of the mirror, inside the source's directory. The source's own mirror has too little history.
const FOLDER: &str = "image-updates";
/// Multiplied by the number of the attempt.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A source and all of its image policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageUpdate {
    pub source: Source,
    /// The source's folder in the repository. Nothing outside it is edited.
    pub path: String,
    pub policies: Vec<PolicyUpdate>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyUpdate {
    pub name: String,
    /// `URL/CHART`, if the policy watches a chart.
    pub chart: Option<String>,
    /// Without one, the marked lines are only reported.
    pub image: Option<Image>,
    /// Orders tags, so that the image never replaces a newer one.
    pub selection: Option<TagSelection>,
    pub write: WriteOptions,
}

/// Policies with equal options share a commit and a pull request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// Defaults to the tracked branch.
    pub branch: Option<String>,
    pub pull_request: bool,
    /// Can be left out for the public hosts.
    pub forge: Option<Forge>,
    pub author_name: Option<String>,
    pub author_email: Option<String>,
    /// A credentials folder to use instead of the source's.
    pub credentials: Option<PathBuf>,
    /// A credentials folder with the file `signing-key`.
    pub signing_key: Option<PathBuf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateReport {
    pub policies: BTreeMap<String, PolicyReport>,
    /// Markers that are malformed or name no policy.
    pub problems: Vec<Problem>,
}

impl Fetcher {
    /// Brings the marked lines of a source up to date. It is idempotent, and can run beside a fetch of the source but
    /// not beside another update in the same directory.
    pub async fn update_images(&self, update: &ImageUpdate) -> UpdateReport {
        let mut groups: Vec<Vec<&PolicyUpdate>> = Vec::new();
        for policy in &update.policies {
            match groups.iter_mut().find(|group| group[0].write == policy.write) {
                Some(group) => group.push(policy),
                None => groups.push(vec![policy]),
            }
        }
        let mut report = UpdateReport::default();
        for (index, policies) in groups.iter().enumerate() {
            let mut group = Group { fetcher: self, update, policies, write: &policies[0].write, last: None };
            let branch = &group.write.branch;
            let rival = groups[..index].iter().find(|other| branch.is_some() && other[0].write.branch == *branch);
            // Each group would undo the other's commits.
            let result = match rival {
                Some(other) => Err(format!(
                    "policy {} pushes to the same branch with other `git` settings: make them equal, or use another branch",
                    other[0].name
                )),
                None => Box::pin(group.run()).await,
            };
            group.report(result.err(), &mut report);
        }
        report
    }
}

/// The policies that share their options.
struct Group<'a> {
    fetcher: &'a Fetcher,
    update: &'a ImageUpdate,
    policies: &'a [&'a PolicyUpdate],
    write: &'a WriteOptions,
    last: Option<Response>,
}

impl Group<'_> {
    async fn run(&mut self) -> Result<(), String> {
        let source = &self.update.source;
        let location = Location::parse(&source.url).map_err(|error| error.to_string())?;
        let credentials = self.write.credentials.clone().or_else(|| source.credentials.clone());
        let source = Source { dir: source.dir.join(FOLDER), credentials, accepted: None, ..source.clone() };
        let source = fetcher::prepare_source(&source, &location).await.map_err(|error| error.to_string())?;
        // Most calls end here, without the API and without write access.
        let first = self.attempt(&source, &location, None).await.map_err(|error| error.to_string())?;
        let (Step::Pending, Some(base)) = (&first.step, first.tracked.clone()) else { return refusal(&first.step) };
        let api = match self.write.pull_request {
            true => Some(Api::new(self.fetcher, &source, &location, self.write, &base).await?),
            false => None,
        };
        let mut reason = String::new();
        for number in 0..limits::IMAGE_PUSH_ATTEMPTS_MAX {
            tokio::time::sleep(RETRY_DELAY * number).await;
            let known = match &api {
                Some(api) => api.list().await?,
                None => Vec::new(),
            };
            let response = self.attempt(&source, &location, Some(&known)).await.map_err(push_error)?;
            match (&response.step, &api) {
                (Step::Raced(why), _) => reason.clone_from(why),
                (Step::Proposed(images), Some(api)) => {
                    let url = api.ensure(&known, images).await?;
                    for report in response.policies.values_mut() {
                        if let Outcome::Proposed { pull_request, .. } = &mut report.outcome {
                            *pull_request = Some(url.clone());
                        }
                    }
                    return Ok(());
                }
                (step, _) => return refusal(step),
            }
        }
        let attempts = limits::IMAGE_PUSH_ATTEMPTS_MAX;
        Err(format!("cannot push to {} in {attempts} attempts ({reason}); it will be retried", source.url))
    }

    /// Runs a child. It may push only if it is given the pull requests, of which there may be none.
    async fn attempt(
        &mut self,
        source: &Source,
        location: &Location,
        pull_requests: Option<&[PullRequest]>,
    ) -> Result<&mut Response, FetchError> {
        let closed = pull_requests.into_iter().flatten().filter(|one| one.state == State::Closed);
        let wanted = |policy: &&PolicyUpdate| {
            let declined =
                closed.clone().filter_map(|one| Some((one.images.get(&policy.name)?.clone(), one.url.clone())));
            (
                policy.name.clone(),
                Wanted {
                    image: policy.image.clone(),
                    selection: policy.selection.clone(),
                    declined: declined.collect(),
                },
            )
        };
        let chart = |policy: &PolicyUpdate| Some((policy.name.clone(), policy.chart.clone()?));
        let job = Job {
            path: self.update.path.clone(),
            policies: self.update.policies.iter().map(|policy| policy.name.clone()).collect(),
            charts: self.update.policies.iter().filter_map(chart).collect(),
            wanted: self.policies.iter().map(wanted).collect(),
            branch: self.write.branch.clone(),
            author_name: self.write.author_name.clone(),
            author_email: self.write.author_email.clone(),
            signing_key: self.write.signing_key.as_deref().map(fetcher::absolute).transpose()?,
            may_push: pull_requests.is_some(),
        };
        let permission = if job.may_push { Permission::WriteContents } else { Permission::ReadContents };
        let response = self.fetcher.run_with_token(source, location, permission, Some(serde_json::json!(job))).await?;
        Ok(self.last.insert(response))
    }

    /// An error applies to the policies that had something to write, or to all if the source could not be read.
    fn report(self, error: Option<String>, report: &mut UpdateReport) {
        let failed = Outcome::Failed { message: error.clone().unwrap_or_default() };
        let Some(last) = self.last else {
            let unread = PolicyReport { outcome: failed, current: Vec::new(), problems: Vec::new() };
            return report.policies.extend(self.policies.iter().map(|policy| (policy.name.clone(), unread.clone())));
        };
        report.problems = last.problems;
        for (name, mut policy) in last.policies {
            if error.is_some() && last.pending.contains(&name) {
                policy.outcome = failed.clone();
            }
            report.policies.insert(name, policy);
        }
    }
}

fn refusal(step: &Step) -> Result<(), String> {
    if let Step::Refused(reason) = step { Err(reason.clone()) } else { Ok(()) }
}

/// The source has just been read with the same credentials, so these errors are about writing.
fn push_error(error: FetchError) -> String {
    let advice = "give the token or key write access, or name other credentials in the policy's `git.credentials`";
    match error {
        FetchError::AccessDenied { url, .. } => format!("{url} denied write access: {advice}"),
        FetchError::Failed { url, reason } => {
            format!("cannot push to {url} ({reason}): if access was denied, {advice}")
        }
        FetchError::NotARepository { url, reason } => format!("cannot push to {url}{reason}: {advice}"),
        other => other.to_string(),
    }
}
