//! Reading a case.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use hub_core::source::tree::{File, GIT_MODULES, Mode, Modules, Snapshot};
use proto_model::{Digest, Health, Sync};

/// Commits, one after another.
#[derive(Clone, Debug, Default)]
pub struct Case {
    /// In their order.
    pub commits: Vec<Commit>,
    /// Whether a fleet follows them.
    pub has_fleet: bool,
    /// Whether clusters follow wave by wave, as policies say, and time goes by.
    pub is_paced: bool,
    /// Whether each is shown as what it would change of the one before.
    pub has_plans: bool,
}

/// The files of one commit.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    /// What it is about.
    pub words: String,
    /// Its files.
    pub snapshot: Snapshot,
    /// Clusters whose spokes are not connected.
    pub silent: BTreeSet<String>,
    /// What spokes say instead of that all is well, by cluster and bundle.
    pub said: BTreeMap<(String, String), Word>,
    /// Bundles of which an operator lets go what the guard holds, once everything else has happened.
    pub approved: Vec<String>,
    /// What happens after it, one thing after another.
    pub steps: Vec<String>,
}

/// What a spoke says of a bundle.
#[derive(Clone, Debug)]
pub struct Word {
    /// Sync.
    pub sync: Sync,
    /// Health.
    pub health: Health,
    /// What is wrong.
    pub message: String,
}

impl Word {
    /// Of `CLUSTER BUNDLE SYNC HEALTH MESSAGE`.
    pub(crate) fn parse(text: &str) -> Option<((String, String), Self)> {
        let mut words = text.splitn(5, ' ');
        let mut next = || words.next();
        let key = (next()?.to_owned(), next()?.to_owned());
        let (sync, health) = (next()?, next()?);
        let sync = *Sync::ALL.iter().find(|one| one.to_string() == sync)?;
        let health = *Health::ALL.iter().find(|one| one.to_string() == health)?;
        Some((key, Self { sync, health, message: next()?.to_owned() }))
    }
}

/// What the lines after a section are.
enum Open {
    File(Mode, String, String),
    Steps(String),
}

impl Open {
    fn text(&mut self) -> &mut String {
        match self {
            Self::File(_, _, text) | Self::Steps(text) => text,
        }
    }
}

impl Case {
    /// Reads a case.
    ///
    /// # Errors
    /// A section that is not known, or stands where it may not.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut case = Self::default();
        let mut open: Option<Open> = None;
        for (number, line) in (1..).zip(text.lines()) {
            let Some(section) = line.strip_prefix("=== ") else {
                if let Some(text) = open.as_mut().map(Open::text) {
                    text.push_str(line);
                    text.push('\n');
                }
                continue;
            };
            case.close(&mut open)?;
            let (word, rest) = section.split_once(' ').unwrap_or((section, ""));
            open = case.begin(word, rest).with_context(|| format!("line {number}"))?;
        }
        case.close(&mut open)?;
        Ok(case)
    }

    /// Takes a section; what it returns takes the lines after it.
    fn begin(&mut self, word: &str, rest: &str) -> anyhow::Result<Option<Open>> {
        let mode = match word {
            "file" => Mode::Regular,
            "link" => Mode::Symlink,
            "submodule" => Mode::Submodule,
            "unnamed" => Mode::Unnamed,
            "then" => return Ok(Some(Open::Steps(String::new()))),
            _ => {
                self.note(word, rest)?;
                return Ok(None);
            }
        };
        Ok(Some(Open::File(mode, rest.to_owned(), String::new())))
    }

    /// Takes a section that is one line.
    fn note(&mut self, word: &str, rest: &str) -> anyhow::Result<()> {
        match word {
            "commit" => self.commit(rest),
            "remove" => {
                self.last()?.snapshot.files.remove(rest).with_context(|| format!("no file {rest}"))?;
            }
            "fleet" => self.has_fleet = true,
            "paced" => (self.has_fleet, self.is_paced) = (true, true),
            "plan" => self.has_plans = true,
            "silent" => {
                self.last()?.silent.insert(rest.into());
            }
            "back" => ensure!(self.last()?.silent.remove(rest), "{rest} is not silent"),
            "says" => {
                let (key, word) = Word::parse(rest).context("not what spokes say")?;
                self.last()?.said.insert(key, word);
            }
            "approve" => self.last()?.approved.push(rest.into()),
            _ => bail!("unknown section {word:?}"),
        }
        Ok(())
    }

    /// Begins a commit, with the files of the one before.
    fn commit(&mut self, words: &str) {
        let mut commit = self.commits.last().cloned().unwrap_or_default();
        commit.words = words.into();
        commit.approved.clear();
        commit.steps.clear();
        if self.is_paced {
            commit.said.clear();
        }
        self.commits.push(commit);
    }

    fn last(&mut self) -> anyhow::Result<&mut Commit> {
        if self.commits.is_empty() {
            self.commits.push(Commit::default());
        }
        self.commits.last_mut().context("no commit")
    }

    fn close(&mut self, open: &mut Option<Open>) -> anyhow::Result<()> {
        match open.take() {
            None => {}
            Some(Open::Steps(text)) => {
                let steps = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
                self.last()?.steps.extend(steps);
            }
            Some(Open::File(mode, path, content)) => {
                let id = Digest::of(content.as_bytes()).to_string();
                if path == GIT_MODULES {
                    self.last()?.snapshot.modules = Modules::read(content.as_bytes(), "");
                }
                let bytes = Some(content.into_bytes().into());
                self.last()?.snapshot.files.insert(path, File { id, mode, bytes });
            }
        }
        Ok(())
    }
}
