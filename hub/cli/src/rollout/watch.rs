//! `drover rollout watch`: shows a rollout until the bundle has succeeded or failed with a commit.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use proto_model::printable;
use proto_wire::millis;
use proto_wire::status::{GetCommitStatusRequest, SourceDetails};

use super::poll::{self, Poller};
use super::{promote, show};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::qualify_bundle;
use crate::output::rollout::{CommitStatus, Rollout};
use crate::output::screen::Screen;
use crate::output::table::DisplayOptions;
use crate::output::{self, Format, Output, time};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Wait for the rollout of this commit: its full id, or at least 7 digits [default: the head of the source]
    #[arg(long, value_name = "COMMIT", value_parser = poll::parse_commit)]
    commit: Option<String>,
    /// How long to wait, such as 90s, 30m or 2h [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    output: Output,
}

/// The hub's answers in one poll.
struct Observation {
    /// The bundle's source; `None` with `--commit`.
    source: Option<SourceDetails>,
    status: CommitStatus,
    /// `None` until the requested commit has added the bundle.
    rollout: Option<Rollout>,
    /// Whether the rollout is that of an earlier commit, because the head has not been promoted.
    awaits_promotion: bool,
}

/// Tracks whether the hub has fetched the source since the watch started. Until then, its head may predate a push.
#[derive(Default)]
struct Freshness {
    /// The ends of the first fetches, for a hub of 0.4 or earlier. That does not say when a fetch began.
    ends: Vec<u64>,
}

impl Freshness {
    /// `elapsed` is the time from the start of the watch to the request.
    fn update(&mut self, source: &SourceDetails, elapsed: Duration) -> bool {
        if let Some(age_millis) = source.fetch_age_millis {
            return Duration::from_millis(age_millis) < elapsed;
        }
        // The third is the first that began during the watch. One more poll leaves time to publish it.
        let (is_fresh, end) = (self.ends.len() > 2, millis(source.fetch_time));
        if !is_fresh && end > 0 && !self.ends.contains(&end) {
            self.ends.push(end);
        }
        is_fresh
    }
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    let (mut poller, mut screen, mut freshness) =
        (Poller::new(arguments.timeout), Screen::for_stdout(), Freshness::default());
    let (mut shown, mut reason, mut was_in_progress) = (None, None, false);
    loop {
        let elapsed = poller.elapsed();
        if let Some(seen) = poller.ask(Box::pin(observe(&mut client, &bundle, arguments.commit.as_deref()))).await? {
            let is_fresh = seen.source.as_ref().is_none_or(|one| freshness.update(one, elapsed));
            let outcome = seen.has_succeeded();
            let note = match (outcome, &seen.source) {
                (Some(false), _) if was_in_progress => None,
                (Some(_), Some(source)) if !is_fresh => Some(describe_fetch_wait(source)),
                (None, _) if seen.status.deployments == 0 => Some(seen.status.message.clone()),
                _ => None,
            };
            let is_live = screen.is_live() && matches!(arguments.output.format, Format::Table | Format::Wide);
            let frame = (seen.rollout.clone(), note.clone().filter(|_| is_live));
            let mut compared = frame.clone();
            if !is_live && let Some(failing) = compared.0.as_mut().and_then(|rollout| rollout.failing.as_mut()) {
                *failing = failing.by_minute();
            }
            if shown.as_ref() != Some(&compared) {
                // Without its cause, a closed pipe does not end the program with exit code 0.
                draw(&mut screen, arguments.output.format, &frame).map_err(|error| anyhow!("{error:#}"))?;
                shown = Some(compared);
            }
            if let Some(note) = note.as_ref().filter(|_| !is_live) {
                poller.progress(note);
            }
            match outcome.filter(|_| note.is_none()) {
                Some(true) => {
                    if let Some(offline) = poll::describe_offline(&seen.status) {
                        output::write_stderr(&printable::line(&offline));
                    }
                    return Ok(ExitCode::SUCCESS);
                }
                Some(false) => return Ok(poll::fail(&seen.status)),
                None => {}
            }
            was_in_progress |= outcome.is_none();
            reason = note.or_else(|| Some(seen.describe_wait()));
        }
        if !poller.pause().await {
            return Ok(poller.time_out(reason.as_deref())?);
        }
    }
}

async fn observe(client: &mut Client, bundle: &str, commit: Option<&str>) -> Result<Observation, Error> {
    let (source, commit) = match commit {
        Some(commit) => (None, commit.to_owned()),
        None => {
            let name = bundle.split('/').next().unwrap_or_default();
            let sources = client.sources().await?.sources;
            let source = sources.into_iter().find(|source| source.name == name && !source.commit.is_empty());
            let source = source.ok_or_else(|| {
                Error::NotFound(format!("bundle {bundle:?} not found; list bundles with `drover rollout list`"))
            })?;
            // The hub may not have accepted the fetched commit yet.
            let known = [&source.fetched_commit, &source.rewind_commit].into_iter().find(|commit| !commit.is_empty());
            let head = known.unwrap_or(&source.commit).clone();
            (Some(source), head)
        }
    };
    // The rollout's policy decides whether offline clusters hold it up.
    let bundles = vec![bundle.to_owned()];
    let request = GetCommitStatusRequest { commit, bundles, selector: String::new(), max_offline: u32::MAX };
    let status = poll::commit_status(client, &request).await?;
    let stage = match source.is_some() && status.deployments_ready > 0 {
        true => promote::later_stage(client, bundle).await,
        false => Ok(None),
    };
    let awaits_promotion = match stage {
        Err(Error::NotFound(_)) => false,
        found => found?.is_some_and(|stage| !stage.candidates.is_empty()),
    };
    // Read last, so that the last output is not older than the result.
    let rollout = match show::rollout(client, bundle).await {
        Err(Error::NotFound(_)) => None,
        found => Some(found?),
    };
    Ok(Observation { source, status, rollout, awaits_promotion })
}

impl Observation {
    /// `None` while there is no result.
    fn has_succeeded(&self) -> Option<bool> {
        let (status, rollout) = (&self.status, self.rollout.as_ref());
        let is_own = |rollout: &&Rollout| self.source.is_some() || rollout.commit.as_ref() == Some(&status.commit);
        let is_active =
            |rollout: &Rollout| matches!(rollout.status_or_state(), "running" | "paused" | "awaiting_approval");
        // Clusters that an operator skipped do not get this commit from the rollout.
        let has_ended_without_some = |rollout: &Rollout| {
            rollout.status_or_state() == "incomplete" && status.deployments_ready > 0 && self.source.is_some()
        };
        match &*status.state {
            // Show a rollback until it has finished.
            "failed" => {
                (!rollout.is_some_and(|rollout| rollout.is_rollback && rollout.state == "running")).then_some(false)
            }
            "succeeded" => (!rollout.filter(is_own).is_some_and(is_active)).then_some(true),
            _ => (!self.awaits_promotion && rollout.is_some_and(has_ended_without_some)).then_some(true),
        }
    }

    fn describe_wait(&self) -> String {
        let of_rollout = self.rollout.as_ref().and_then(|rollout| rollout.message.clone());
        of_rollout.filter(|_| self.status.state == "succeeded").unwrap_or_else(|| self.status.message.clone())
    }
}

fn describe_fetch_wait(source: &SourceDetails) -> String {
    let error = if source.error.is_empty() { String::new() } else { format!(" (last error: {})", source.error) };
    format!("waiting for the hub to check source {} for new commits{error}; --commit skips this", source.name)
}

/// Prints the rollout, and a note on what the watch waits for if the rollout does not show that.
fn draw(screen: &mut Screen, format: Format, (rollout, note): &(Option<Rollout>, Option<String>)) -> Result<()> {
    match (format, rollout) {
        (Format::Table | Format::Wide, _) => {
            let mut text =
                rollout.as_ref().map(|one| show::text(one, DisplayOptions::for_stdout())).unwrap_or_default();
            note.iter().for_each(|note| output::push_line(&mut text, note));
            screen.draw(&text)
        }
        (Format::Json, Some(rollout)) => output::write_data(&(serde_json::to_string(rollout)? + "\n")),
        (Format::Yaml, Some(rollout)) => output::write_data(&format!("---\n{}", output::yaml(rollout)?)),
        (_, None) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_is_fresh_after_a_fetch_that_began_during_the_watch() {
        let source = SourceDetails { fetch_age_millis: Some(2_000), ..SourceDetails::default() };
        assert_eq!(
            [1, 2, 3].map(|secs| Freshness::default().update(&source, Duration::from_secs(secs))),
            [false, false, true]
        );
    }

    #[test]
    fn head_of_an_old_hub_is_fresh_one_poll_after_two_fetches() {
        let fresh = |ends: &[u64]| {
            let mut freshness = Freshness::default();
            let source =
                |end: u64| SourceDetails { fetch_time: proto_wire::timestamp(end), ..SourceDetails::default() };
            ends.iter().position(|end| freshness.update(&source(*end), Duration::MAX))
        };
        assert_eq!(fresh(&[1, 2, 3, 3]), Some(3));
        assert_eq!(fresh(&[1, 2, 2, 2]), None);
        assert_eq!(fresh(&[1, 0, 0, 0]), None);
    }
}
