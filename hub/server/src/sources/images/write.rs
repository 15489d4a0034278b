//! Writes the newest images of a source's policies to its repository, and fetches the resulting commit.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt as _;
use hub_core::state::Fleet;
use hub_desired::image_polling::{Query, Write};
use hub_desired::image_updates::{Image, Outcome, PolicyReport};
use hub_git::{Fetcher, ImageUpdate, PolicyUpdate, WriteOptions};
use tracing::{info, warn};

use crate::runtime::panicked;
use crate::sources::{SourceConfig, SourceService};

/// By policy name.
type Reports = BTreeMap<String, PolicyReport>;
pub(super) type Finished = (Write, Reports);

pub(super) async fn run(write: Write, service: Arc<SourceService>, fetcher: Fetcher) -> Finished {
    // The scheduler starts no other write to this source until it has a result.
    let result = AssertUnwindSafe(Box::pin(update(&write, &service, &fetcher))).catch_unwind().await;
    let reports = result.unwrap_or_else(|_| Err(panicked("writing images"))).unwrap_or_else(|message| {
        write.policies.iter().map(|(query, _)| (query.name.clone(), failed(message.clone()))).collect()
    });
    let (mut commits, mut failures) = (BTreeSet::new(), BTreeSet::new());
    for (policy, report) in &reports {
        match &report.outcome {
            Outcome::Committed { commit } => {
                info!(source = write.source, policy, commit, "committed a new image");
                commits.insert(commit);
            }
            Outcome::Failed { message } if failures.insert(message) => {
                warn!(source = write.source, policy, reason = message, "cannot write a new image to Git");
            }
            _ => {}
        }
    }
    service.metrics.images.commits.inc_by(commits.len() as u64);
    if let Some(trigger) = service.triggers.get(&write.source).filter(|_| !commits.is_empty()) {
        trigger.fire();
    }
    (write, reports)
}

fn failed(message: String) -> PolicyReport {
    PolicyReport { outcome: Outcome::Failed { message }, current: Vec::new(), problems: Vec::new() }
}

async fn update(write: &Write, service: &SourceService, fetcher: &Fetcher) -> Result<Reports, String> {
    let trigger = service.triggers.get(&write.source).ok_or("the source is not being followed")?;
    let (config, state) = (&trigger.config, service.log.state());
    let (mut policies, mut refused) = (Vec::new(), Vec::new());
    for (query, image) in &write.policies {
        let (name, chart, mut selection) = (query.name.clone(), query.spec.chart_name(), query.spec.selection());
        // All versions of a chart have an order, so one outside the pattern is not downgraded either.
        selection.pattern.take_if(|_| chart.is_some());
        let (image, write): (Option<Image>, _) = match options(query, config, state.fleet()) {
            Ok(options) => (image.clone(), options),
            // It is still passed on, so that its markers are read and are not taken for another policy's.
            Err(message) => {
                refused.push((name.clone(), message));
                (None, WriteOptions::default())
            }
        };
        policies.push(PolicyUpdate { name, chart, image, write, selection: Some(selection) });
    }
    let head = state.fleet().sources().get(&config.name).and_then(|source| source.head.as_ref());
    let source = config.git_source(head.map(|head| head.commit.clone())).map_err(|error| error.to_string())?;
    let mut reports =
        fetcher.update_images(&ImageUpdate { source, path: config.path.clone(), policies }).await.policies;
    for (name, message) in refused {
        reports.entry(name).or_insert_with(|| failed(String::new())).outcome = Outcome::Failed { message };
    }
    Ok(reports)
}

fn options(query: &Query, config: &SourceConfig, fleet: &Fleet) -> Result<WriteOptions, String> {
    let git = query.spec.git.clone();
    let follows = |reference: &str| git.branch.as_deref() == Some(reference.trim_start_matches("refs/heads/"));
    let mut others = fleet.sources().iter().filter(|(name, other)| **name != config.name && other.url == config.url);
    if !follows(&config.reference) && others.any(|(_, other)| follows(&other.reference)) {
        return Err("another source follows git.branch, and a policy edits only its own source; choose another".into());
    }
    let folder = |name: Option<String>| {
        let folder = name.map(|name| hub_credentials::folder_of(config.credentials_dir.as_deref(), &name));
        folder.transpose().map_err(|error| error.to_string())
    };
    let (author_name, author_email) = git.author.map(|author| (author.name, author.email)).unwrap_or_default();
    Ok(WriteOptions {
        branch: git.branch,
        pull_request: git.pull_request,
        forge: git.forge,
        author_name,
        author_email,
        credentials: folder(git.credentials)?,
        signing_key: folder(git.signing_key)?,
    })
}
