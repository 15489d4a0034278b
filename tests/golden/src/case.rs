//! Parses a golden case. The crate's documentation describes the format.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use hub_desired::source::tree::{File, GIT_MODULES, Mode, Snapshot, Submodules};
use proto_model::{Digest, Health, Sync};

/// A sequence of commits.
#[derive(Clone, Debug, Default)]
pub struct Case {
    pub commits: Vec<Commit>,
    /// Whether a simulated fleet applies the commits.
    pub has_fleet: bool,
    /// Whether rollout policies apply and simulated time passes.
    pub has_rollouts: bool,
    /// Whether each commit is printed as a plan against the previous one.
    pub has_plans: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Commit {
    pub title: String,
    pub snapshot: Snapshot,
    /// Clusters whose spokes are disconnected.
    pub silent: BTreeSet<String>,
    /// Reports to send instead of Applied and Healthy, by cluster and bundle.
    pub reports: BTreeMap<(String, String), ScriptedReport>,
    /// Bundles whose held deletions an operator approves after the fleet has settled.
    pub approved: Vec<String>,
    /// The steps to run after the commit.
    pub steps: Vec<String>,
}

/// The status that a spoke reports for a bundle.
#[derive(Clone, Debug)]
pub struct ScriptedReport {
    pub sync: Sync,
    pub health: Health,
    pub message: String,
}

impl ScriptedReport {
    /// Parses `CLUSTER BUNDLE SYNC HEALTH MESSAGE`.
    pub(crate) fn parse(text: &str) -> Option<((String, String), Self)> {
        let mut words = text.splitn(5, ' ');
        let mut next = || words.next();
        let key = (next()?.to_owned(), next()?.to_owned());
        let (sync, health) = (next()?, next()?);
        let sync = *Sync::ALL.iter().find(|value| value.to_string() == sync)?;
        let health = *Health::ALL.iter().find(|value| value.to_string() == health)?;
        Some((key, Self { sync, health, message: next()?.to_owned() }))
    }
}

/// A section whose content is still being read.
enum OpenSection {
    File(Mode, String, String),
    Steps(String),
}

impl OpenSection {
    fn text(&mut self) -> &mut String {
        match self {
            Self::File(_, _, text) | Self::Steps(text) => text,
        }
    }
}

impl Case {
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut case = Self::default();
        let mut open: Option<OpenSection> = None;
        for (number, line) in (1..).zip(text.lines()) {
            let Some(section) = line.strip_prefix("=== ") else {
                if let Some(text) = open.as_mut().map(OpenSection::text) {
                    text.push_str(line);
                    text.push('\n');
                }
                continue;
            };
            case.close(&mut open)?;
            let (keyword, rest) = section.split_once(' ').unwrap_or((section, ""));
            open = case.begin(keyword, rest).with_context(|| format!("line {number}"))?;
        }
        case.close(&mut open)?;
        Ok(case)
    }

    /// Starts a section. Returns it if the following lines are its content.
    fn begin(&mut self, keyword: &str, rest: &str) -> anyhow::Result<Option<OpenSection>> {
        let mode = match keyword {
            "file" => Mode::Regular,
            "executable" => Mode::Executable,
            "link" => Mode::Symlink,
            "submodule" => Mode::Submodule,
            "unnamed" => Mode::InvalidName,
            "then" => return Ok(Some(OpenSection::Steps(String::new()))),
            _ => {
                self.directive(keyword, rest)?;
                return Ok(None);
            }
        };
        Ok(Some(OpenSection::File(mode, rest.to_owned(), String::new())))
    }

    /// Handles a section without content.
    fn directive(&mut self, keyword: &str, rest: &str) -> anyhow::Result<()> {
        match keyword {
            "commit" => self.commit(rest),
            "remove" => {
                self.last()?.snapshot.files.remove(rest).with_context(|| format!("no file {rest}"))?;
            }
            "fleet" => self.has_fleet = true,
            "rollouts" => (self.has_fleet, self.has_rollouts) = (true, true),
            "plan" => self.has_plans = true,
            "silent" => {
                self.last()?.silent.insert(rest.into());
            }
            "reconnect" => ensure!(self.last()?.silent.remove(rest), "{rest} is not silent"),
            "reports" => {
                let (key, keyword) =
                    ScriptedReport::parse(rest).context("expected CLUSTER BUNDLE SYNC HEALTH MESSAGE")?;
                self.last()?.reports.insert(key, keyword);
            }
            "approve" => self.last()?.approved.push(rest.into()),
            _ => bail!("unknown section {keyword:?}"),
        }
        Ok(())
    }

    /// Starts a commit with the files of the previous one.
    fn commit(&mut self, text: &str) {
        let mut commit = self.commits.last().cloned().unwrap_or_default();
        commit.title = text.into();
        commit.approved.clear();
        commit.steps.clear();
        if self.has_rollouts {
            commit.reports.clear();
        }
        self.commits.push(commit);
    }

    fn last(&mut self) -> anyhow::Result<&mut Commit> {
        if self.commits.is_empty() {
            self.commits.push(Commit::default());
        }
        self.commits.last_mut().context("no commit")
    }

    fn close(&mut self, open: &mut Option<OpenSection>) -> anyhow::Result<()> {
        match open.take() {
            None => {}
            Some(OpenSection::Steps(text)) => {
                let steps = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
                self.last()?.steps.extend(steps);
            }
            Some(OpenSection::File(mode, path, content)) => {
                let content = if mode == Mode::Symlink { content.trim_end().to_owned() } else { content };
                let id = Digest::of(content.as_bytes()).to_string();
                if path == GIT_MODULES {
                    self.last()?.snapshot.submodules = Submodules::read(content.as_bytes(), "");
                }
                let bytes = Some(content.into_bytes().into());
                self.last()?.snapshot.files.insert(path, File { id, mode, bytes });
            }
        }
        Ok(())
    }
}
