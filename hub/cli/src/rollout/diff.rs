//! `drover rollout diff` and `drover rollback --dry-run`: show the commits, objects and restarts of a change.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::status::GetRolloutChangesRequest;

use crate::client::Client;
use crate::fleet::{qualify_bundle, short};
use crate::output::field_diff::field_lines;
use crate::output::plan::Field;
use crate::output::preview::{ChangeSet, FieldChange, Preview};
use crate::output::table::{DisplayOptions, Tone};
use crate::output::{self, Output, count};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Show what the newest commit would change, while it waits behind a rollback or an earlier stage
    #[arg(long)]
    queued: bool,
    /// Show what promoting this commit would change; `drover get stages` lists the candidates
    #[arg(long, value_name = "COMMIT", conflicts_with = "queued", value_parser = super::poll::parse_commit)]
    commit: Option<String>,
    #[command(flatten)]
    output: Output,
}

pub async fn run(client: Client, Arguments { bundle, queued, commit, output }: Arguments) -> Result<ExitCode> {
    let (bundle, candidate_commit) = (qualify_bundle(&bundle), commit.unwrap_or_default());
    show(client, GetRolloutChangesRequest { bundle, queued, candidate_commit, ..<_>::default() }, output).await
}

pub(super) async fn read(client: &mut Client, request: GetRolloutChangesRequest) -> Result<Preview> {
    let request = GetRolloutChangesRequest { all_clusters: true, ..request };
    let response = client.status_call(async |mut hub| hub.get_rollout_changes(request.clone()).await).await?;
    Ok(Preview::new(request.bundle, response))
}

pub(super) async fn show(mut client: Client, request: GetRolloutChangesRequest, output: Output) -> Result<ExitCode> {
    let preview = read(&mut client, request.clone()).await?;
    // Not through `Output::show`, which takes the ellipsis of a long value for a truncated table.
    let shown = output.text(&preview, |display| text(&preview, display), DisplayOptions::for_stdout())?;
    output::write_data(&shown)?;
    if request.rollback_to.is_some() {
        output::write_stderr("Dry run: nothing was changed.");
    } else if preview.has_queued && !request.queued {
        output::write_stderr("Another release is queued; --queued shows it.");
    }
    Ok(ExitCode::SUCCESS)
}

#[must_use]
pub fn text(preview: &Preview, display: DisplayOptions) -> String {
    let mut out = Lines { text: String::new(), display };
    let action = if preview.is_rollback { "rollback to" } else { "rollout of" };
    let target = match &preview.commit {
        Some(commit) => format!("commit {}", short(commit)),
        None => format!("release {:.12}", preview.release),
    };
    let title = match &preview.title {
        Some(title) if preview.commit.as_ref().is_none_or(|commit| *commit == title.id) => {
            format!(": {}", title.subject)
        }
        Some(title) => format!(", last changed in {}: {}", short(&title.id), title.subject),
        None => String::new(),
    };
    out.line(0, Tone::Heading, &format!("{}  {action} {target}{title}", preview.bundle));
    preview.notes.iter().for_each(|note| out.line(0, Tone::Busy, note));
    if preview.changes.is_empty() && preview.variables.is_empty() {
        out.heading("No object or variable changes.");
    } else {
        out.commits(preview);
    }
    if !preview.variables.is_empty() {
        out.heading("Variables:");
    }
    for variable in &preview.variables {
        out.line(2, Tone::Plain, &format!("in {}", clusters(variable.clusters, &variable.cluster_names, display)));
        out.field(&variable.change);
    }
    out.more(2, preview.variables_more, "more change");
    // Updates matter more than a first installation, for example on clusters that have not joined.
    let mut sets: Vec<&ChangeSet> = preview.changes.iter().collect();
    sets.sort_by_key(|set| set.objects.iter().all(|object| object.change == "added"));
    sets.into_iter().for_each(|set| out.change_set(set));
    if preview.clusters_more > 0 {
        let more = count(preview.clusters_more.into(), "more cluster");
        out.heading(&format!("{more} whose changes are not listed; see them with `drover plan`."));
    }
    if preview.is_rollback
        && preview.changes.iter().flat_map(|set| &set.objects).any(|object| object.change == "removed")
    {
        out.heading(
            "Of the removed objects, those that the deletion guard protects stay until their deletion is approved.",
        );
    }
    if !preview.unreached.is_empty() {
        out.heading("Will not be reached now:");
    }
    preview.unreached.iter().for_each(|one| out.line(2, Tone::Busy, &format!("{}: {}", one.cluster, one.message)));
    out.more(2, preview.unreached_more, "more cluster");
    out.text
}

/// Without `-o wide`, further clusters are only counted.
pub(super) const CLUSTERS_NAMED_MAX: usize = 50;

fn clusters(total: u32, names: &[String], display: DisplayOptions) -> String {
    let examples = names.get(..CLUSTERS_NAMED_MAX).filter(|_| !display.is_wide).unwrap_or(names);
    let named = format!("{}: {}", count(total.into(), "cluster"), examples.join(", "));
    match u64::from(total).saturating_sub(examples.len() as u64) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Every line is sanitized, because most have text from Git.
struct Lines {
    text: String,
    display: DisplayOptions,
}

impl Lines {
    fn line(&mut self, indent: usize, tone: Tone, line: &str) {
        self.text += &format!("{}{}\n", " ".repeat(indent), tone.paint(line, self.display.has_colour));
    }

    fn heading(&mut self, line: &str) {
        self.text.push('\n');
        self.line(0, Tone::Heading, line);
    }

    fn more(&mut self, indent: usize, number: u32, noun: &str) {
        if number > 0 {
            self.line(indent, Tone::Faint, &format!("and {}", count(number.into(), noun)));
        }
    }

    fn commits(&mut self, preview: &Preview) {
        match &preview.base_commit {
            _ if preview.commits_undone => self.heading("Commits undone:"),
            Some(base) => self.heading(&format!("Commits since {}:", short(base))),
            None => self.heading("Commits:"),
        }
        let further_back = preview.commits_around_target().1.first();
        for commit in &preview.commits {
            if further_back.is_some_and(|first| first.id == commit.id) {
                self.heading(super::undone::FURTHER_BACK);
            }
            self.line(2, Tone::Plain, &format!("{}  {}  ({})", short(&commit.id), commit.subject, commit.author));
            commit.url.iter().for_each(|url| self.line(12, Tone::Faint, url));
        }
        if preview.commits_incomplete {
            self.line(2, Tone::Busy, "This list is incomplete: the hub lacks part of the history. See `git log`.");
        } else if preview.commits.is_empty() {
            self.line(
                2,
                Tone::Plain,
                "None in the bundle's source. The cause can be a new cluster, another source or a new rendering.",
            );
        }
    }

    fn change_set(&mut self, set: &ChangeSet) {
        self.heading(&format!("In {}", clusters(set.clusters, &set.cluster_names, self.display)));
        if set.incomplete {
            self.line(2, Tone::Busy, "The hub cannot compare this content. Use `drover plan` on a checkout.");
        }
        set.restarts.iter().for_each(|workload| self.line(2, Tone::Busy, &format!("restarts {workload}")));
        self.more(2, set.restarts_more, "more workload");
        if let Some(cluster) = &set.values_from_cluster {
            self.line(2, Tone::Faint, &format!("shown with the variables of {cluster}"));
        }
        for object in &set.objects {
            let (sign, tone) = match &*object.change {
                "added" => ('+', Tone::Good),
                "removed" => ('-', Tone::Bad),
                _ => ('!', Tone::Plain),
            };
            self.line(2, tone, &format!("{sign} {}", object.object));
            object.fields.iter().for_each(|field| self.field(field));
            self.more(6, object.fields_more, "more field");
        }
        self.more(2, set.objects_more, "more object");
        if !set.settings.is_empty() {
            self.line(2, Tone::Plain, "! bundle settings");
        }
        set.settings.iter().for_each(|field| self.field(field));
    }

    fn field(&mut self, change: &FieldChange) {
        let FieldChange { path, mut before, mut after } = change.clone();
        // A block that is added or removed reads better line by line.
        if before.iter().chain(&after).any(|value| value.contains('\n')) {
            (before, after) = (Some(before.unwrap_or_default()), Some(after.unwrap_or_default()));
        }
        for line in field_lines(&Field { path, before: before.map(Into::into), after: after.map(Into::into) }) {
            let tone = match line.chars().next() {
                Some('+') => Tone::Good,
                Some('-') => Tone::Bad,
                _ => Tone::Plain,
            };
            self.line(6, tone, &line);
        }
    }
}
