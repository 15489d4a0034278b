//! Rollouts for people: `drover rollout list`, `describe` and `watch`.

use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_model::time::span;
use proto_wire::control::GetRollouts;
use proto_wire::control::get_request::What;

use crate::client::Client;
use crate::error::Error;
use crate::fleet::short;
use crate::output::rollout::{Rollout, Rollouts, Said, Wave};
use crate::output::screen::Screen;
use crate::output::table::{Cell, Look, Table, Tone};
use crate::output::{self, Format, Output};
use crate::programs::full_bundle;

/// Which rollout, and how to show it.
#[derive(clap::Args)]
pub struct Arguments {
    /// The bundle: SOURCE/BUNDLE, or BUNDLE of the source main
    pub(super) bundle: String,
    #[command(flatten)]
    pub(super) output: Output,
}

/// How often a rollout that is watched is looked at.
const OFTEN: Duration = Duration::from_secs(1);

/// The rollout of one bundle.
///
/// # Errors
/// It has none, or what the hub says.
pub(super) async fn rollout(client: &mut Client, bundle: &str) -> Result<Rollout> {
    let bundles = vec![full_bundle(bundle)];
    let found = client.get(What::Rollouts(GetRollouts { bundles: bundles.clone() })).await?.rollouts;
    found.into_iter().next().map(Rollout::from).ok_or_else(|| {
        let message = format!("{} has no rollout; `drover rollout list` shows those that there are", bundles.concat());
        Error::NotFound(message).into()
    })
}

/// Lists all.
///
/// # Errors
/// What the hub says.
pub async fn list(mut client: Client, output: Output) -> Result<ExitCode> {
    let answer = client.get(What::Rollouts(GetRollouts::default())).await?;
    let rollouts: Vec<Rollout> = answer.rollouts.into_iter().map(Into::into).collect();
    let document = Rollouts { applied_index: answer.applied_index, rollouts };
    output.show(&document, |look| list_table(&document.rollouts).text(look))?;
    Ok(ExitCode::SUCCESS)
}

/// Shows one.
///
/// # Errors
/// It has none, or what the hub says.
pub async fn describe(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let rollout = rollout(&mut client, &arguments.bundle).await?;
    arguments.output.show(&rollout, |look| text(&rollout, look))?;
    Ok(ExitCode::SUCCESS)
}

/// Shows one again and again until it comes to its end, or stops for somebody's word; whether all went well.
///
/// # Errors
/// It has none, or what the hub says.
pub async fn watch(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let (mut screen, mut last) = (Screen::of_stdout(), None);
    loop {
        let now = rollout(&mut client, &arguments.bundle).await?;
        if last.as_ref() != Some(&now) {
            match arguments.output.format {
                Format::Json => output::write_data(&(serde_json::to_string(&now)? + "\n"))?,
                Format::Yaml => output::write_data(&format!("---\n{}", output::yaml(&now)?))?,
                Format::Table | Format::Wide => screen.draw(&text(&now, Look::of_stdout()))?,
            }
        }
        if let Some(code) = verdict(&now) {
            return Ok(code);
        }
        last = Some(now);
        tokio::time::sleep(OFTEN).await;
    }
}

/// Whether a rollout that is watched came round; `None`: it may yet. Clusters that were taken back from what Git wants are no
/// good end, unless somebody asked for that.
fn verdict(rollout: &Rollout) -> Option<ExitCode> {
    match &*rollout.state {
        "done" if rollout.back && rollout.pinned.is_none() => Some(ExitCode::FAILURE),
        "done" => Some(ExitCode::SUCCESS),
        "aborted" | "failed" => Some(ExitCode::FAILURE),
        _ => None,
    }
}

fn tone(state: &str) -> Tone {
    match state {
        "done" => Tone::Good,
        "running" | "under way" | "soaks" | "approval" => Tone::Busy,
        "failed" | "aborted" | "paused" | "stopped" => Tone::Bad,
        _ => Tone::Faint,
    }
}

/// All rollouts, a line each, those in trouble first.
#[must_use]
pub fn list_table(rollouts: &[Rollout]) -> Table {
    let mut table = Table::new(&["BUNDLE", "STATE", "WELL", "FAILED", "COMMIT", "WAVE"]);
    let rank = |one: &&Rollout| match &*one.state {
        "failed" => 0,
        "paused" | "aborted" => 1,
        "running" => 2,
        _ => 3,
    };
    let mut sorted: Vec<&Rollout> = rollouts.iter().collect();
    sorted.sort_by_key(rank);
    for one in sorted {
        let failed: u64 = one.waves.iter().map(|wave| wave.failed).sum();
        let wave = one.waves.iter().find(|wave| !matches!(&*wave.state, "later" | "done"));
        table.push(vec![
            Cell::from(&one.bundle),
            Cell::new(&one.state, tone(&one.state)),
            Cell::from(format!("{}/{}", one.well, one.clusters)),
            if failed > 0 { Cell::new(failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
            Cell::or_dash(one.commit.as_deref().map(short)),
            Cell::or_dash(wave.map(|wave| &*wave.title)),
        ]);
    }
    table
}

/// A rollout, wave by wave, with the clusters in trouble and what to do next.
#[must_use]
pub fn text(rollout: &Rollout, look: Look) -> String {
    let state = tone(&rollout.state).paint(&rollout.state, look.has_colour);
    let commit = rollout.commit.as_deref().map(|commit| format!(" of commit {}", short(commit))).unwrap_or_default();
    let release = rollout.release.get(..12).unwrap_or(&rollout.release);
    let goes = if rollout.back { "back to release" } else { "release" };
    let mut text = format!(
        "{}  {state}  {goes} {release}{commit}  {} of {} clusters are well on it\n",
        rollout.bundle, rollout.well, rollout.clusters
    );
    notes(rollout).into_iter().for_each(|note| output::push_line(&mut text, &note));
    text.push('\n');
    let mut table = Table::new(&["WAVE", "STATE", "", "WELL", "UNDER WAY", "FAILED", "SILENT", ""]);
    rollout.waves.iter().for_each(|wave| table.push(row(wave)));
    text.push_str(&table.text(look));
    let mut troubles = Table::new(&["CLUSTER", "", "WHY"]);
    for trouble in rollout.waves.iter().flat_map(|wave| &wave.troubles) {
        let (word, tone) = match () {
            () if trouble.failed => ("failed", Tone::Bad),
            () if trouble.awaited => ("awaited", Tone::Busy),
            () => ("under way", Tone::Busy),
        };
        troubles.push(vec![Cell::from(&trouble.cluster), Cell::new(word, tone), Cell::from(&trouble.message)]);
    }
    if rollout.waves.iter().any(|wave| !wave.troubles.is_empty()) {
        // Writing to a string has no way to fail.
        let _ = write!(text, "\n{}", troubles.text(look));
        let more: u64 = rollout.waves.iter().map(|wave| wave.troubles_more).sum();
        if more > 0 {
            let _ = writeln!(text, "and {}", output::count(more, "more cluster"));
        }
    }
    text
}

fn by(said: &Said) -> String {
    match &said.why {
        Some(why) => format!("by {}: {why}", said.who),
        None => format!("by {}", said.who),
    }
}

/// What somebody should know beside the waves, and what can be done.
fn notes(rollout: &Rollout) -> Vec<String> {
    let (bundle, mut notes) = (&rollout.bundle, Vec::new());
    if let Some(wave) = &rollout.failed_wave {
        notes.push(format!(
            "Too many clusters failed in {wave}. A fix in Git takes its place at once; `drover rollout resume {bundle}` \
             goes on all the same, `retry` waits for them anew."
        ));
    }
    let failed: u64 = rollout.waves.iter().map(|wave| wave.failed).sum();
    if rollout.continues && failed > 0 {
        let goes = if rollout.state == "done" { "went" } else { "goes" };
        let clusters = output::count(failed, "cluster");
        notes.push(format!("{clusters} failed, and it {goes} on all the same, as its policy says."));
    }
    match (&*rollout.state, &rollout.said) {
        ("paused", Some(said)) => notes.push(format!("Paused {}. `drover rollout resume {bundle}` goes on.", by(said))),
        ("aborted", Some(said)) => {
            notes.push(format!(
                "Aborted {}. `drover rollout retry {bundle}` begins it again, `drover rollback {bundle}` takes back those \
                 that have it.",
                by(said)
            ));
        }
        _ => {}
    }
    if let Some(said) = &rollout.pinned_by {
        notes.push(format!("Held at this release {}. `drover rollback {bundle} --unpin` follows Git again.", by(said)));
    }
    let held: u64 = rollout.waves.iter().map(|wave| wave.held).sum();
    if held > 0 {
        notes.push(format!(
            "The deletion guard holds {}. `drover explain CLUSTER {bundle}` shows what would go, and `drover rollout \
             approve {bundle} --deletions` lets it.",
            output::count(held, "cluster")
        ));
    }
    if let Some(said) = &rollout.expedited {
        notes.push(format!("Without soak, windows and budgets, {}.", by(said)));
    }
    if rollout.back && rollout.next && rollout.pinned.is_none() {
        notes.push("What Git wants failed. A fix follows once the clusters are back at what they had.".into());
    } else if rollout.next && rollout.pinned.is_none() {
        notes.push(format!("Something newer waits for its end; `drover rollout supersede {bundle}` begins it now."));
    }
    if rollout.impaired {
        notes.push(format!(
            "The hub cannot tell silence from its own trouble, and begins nothing until it can; if you can, say `drover rollout \
             resume {bundle}`."
        ));
    }
    notes
}

/// Width of a progress bar, in characters.
const BAR: u64 = 16;

fn bar(wave: &Wave) -> String {
    let well = wave.well * BAR / wave.clusters.max(1);
    let busy = wave.under_way + wave.failed;
    // Few of many show all the same.
    let busy = (busy * BAR).div_ceil(wave.clusters.max(1)).min(BAR - well);
    let repeat = |letter: &str, count: u64| letter.repeat(usize::try_from(count).unwrap_or_default());
    repeat("█", well) + &repeat("▒", busy) + &repeat("░", BAR - well - busy)
}

fn row(wave: &Wave) -> Vec<Cell> {
    let number = |count: u64, tone| if count > 0 { Cell::new(count.to_string(), tone) } else { Cell::or_dash(None) };
    let note = match &*wave.state {
        "soaks" => format!("another {}", span(wave.soaks_secs)),
        "approval" => "waits for `drover rollout approve`".into(),
        "under way" if wave.held > 0 => format!("{} held by the deletion guard", wave.held),
        "under way" if wave.shut > 0 => format!("{} wait for their windows", wave.shut),
        "under way" => format!("{} at a time", wave.slots),
        _ => wave.approved.as_ref().map(|said| format!("approved {}", by(said))).unwrap_or_default(),
    };
    vec![
        Cell::from(&wave.title),
        Cell::new(&wave.state, tone(&wave.state)),
        Cell::new(bar(wave), tone(&wave.state)),
        Cell::from(format!("{}/{}", wave.well, wave.clusters)),
        number(wave.under_way, Tone::Busy),
        number(wave.failed, Tone::Bad),
        number(wave.silent, Tone::Faint),
        Cell::from(note),
    ]
}
