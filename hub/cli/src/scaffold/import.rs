//! `drover import`: writes declarations for the configuration of Argo CD, Flux or Rancher Fleet.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, anyhow, ensure};
use hub_desired::source::tree::Snapshot;
use hub_import::{Cause, Import, Migration, OUTPUT_FOLDER, Options, Tool, Translation};
use hub_render::worktree::tree;

use super::finish::Finish;
use super::new_files::{self, Found};
use super::programs::{Programs, read_inputs};
use super::record::{Choices, Record};
use super::refresh::{Refresh, Step, covers};
use super::{details, roots, upgrade};
use crate::checkout::{RenderOptions, commit};
use crate::output::scaffold::{self, FileState, Imported, NewFile};
use crate::output::{self, Output, shell_quote};

#[derive(Clone, Copy, clap::ValueEnum)]
enum OldTool {
    /// Applications and ApplicationSets
    Argocd,
    /// Kustomizations and HelmReleases
    Flux,
    /// fleet.yaml files and GitRepos
    Fleet,
}

impl From<OldTool> for Tool {
    fn from(tool: OldTool) -> Self {
        match tool {
            OldTool::Argocd => Self::ArgoCd,
            OldTool::Flux => Self::Flux,
            OldTool::Fleet => Self::Fleet,
        }
    }
}

#[derive(clap::Args)]
pub struct Arguments {
    /// The tool that deploys the repository today
    #[arg(long, value_enum, value_name = "TOOL")]
    from: OldTool,
    /// Directory to import, usually the root of a Git checkout
    #[arg(default_value = ".")]
    path: PathBuf,
    /// List the files and findings, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// Refresh the files of the last import and keep your edits; repeats its options, unless they are given again
    #[arg(long)]
    update: bool,
    /// Write nothing, and exit 1 if --update would change a file or fail
    #[arg(long, conflicts_with_all = ["update", "dry_run"])]
    check: bool,
    /// End the migration: delete the old tool's objects that bundles replace, and list the others. Refuses unless every
    /// bundle renders as before. Commit the result only when the old tool deploys no cluster
    #[arg(long, conflicts_with_all = ["update", "check"])]
    finish: bool,
    /// Resolve the conflicts of this file or folder by leaving it as it is (repeatable)
    #[arg(long, value_name = "PATH", requires = "update")]
    keep: Vec<PathBuf>,
    /// Give this file or folder the generated content, and discard its edits (repeatable)
    #[arg(long, value_name = "PATH", requires = "update")]
    overwrite: Vec<PathBuf>,
    #[command(flatten)]
    choices: Choices,
    /// Do not ask chart repositories for the newest version in a range; such bundles are disabled
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    render_options: RenderOptions,
    #[command(flatten)]
    output: Output,
}

/// Writes nothing if it fails, because the files refer to each other.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let (root, is_refresh) = (&arguments.path, arguments.update || arguments.check || arguments.finish);
    ensure!(
        !(arguments.choices.take_over_helm_releases && matches!(arguments.from, OldTool::Argocd)),
        "Argo CD installs no Helm releases; leave out --take-over-helm-releases"
    );
    let snapshot = tree::paths(root)?;
    let earlier = read_record(root, &record_path(arguments.from))?;
    let mut choices = arguments.choices.or(&if is_refresh { earlier.options.clone() } else { Choices::default() });
    ensure!(
        !(arguments.finish && earlier.files.is_empty()),
        "there is no {} to finish; check --from and the directory, or import first",
        record_path(arguments.from)
    );
    if arguments.finish {
        // Its own --skip disables no bundle.
        choices.skip.clone_from(&earlier.options.skip);
    }
    let programs = Programs::new(root, arguments.render_options.renderer(), arguments.offline);
    let translation = translate(arguments, snapshot, &choices, &earlier, &programs)?;
    programs.check()?;
    let next = earlier.next(choices, &translation);
    let import = translation.import;
    let deserted = earlier.deserted(&next).find(|(_, file)| root.join(file).exists()).map(|(cluster, _)| cluster);
    let refresh =
        Refresh { earlier: &earlier, next: &next, kept: &arguments.keep, overwritten: &arguments.overwrite, deserted };
    let mut steps = BTreeMap::new();
    for path in earlier.files.keys().chain(next.files.keys()).collect::<BTreeSet<_>>() {
        let found = new_files::read(root, path)?;
        steps.insert(
            path.as_str(),
            if is_refresh { refresh.update(path, &found) } else { refresh.create(path, &found) },
        );
    }
    if earlier.is_from_earlier_version() {
        upgrade::guard(&programs, &refresh, &mut steps)?;
    }
    let (files, conflicts) = describe(&refresh, &steps);
    if arguments.finish {
        let skipped = [&next.options.skip[..], &arguments.choices.skip].concat();
        let migration = Migration { tool: arguments.from.into(), import: &import, skipped: &skipped };
        let step = Finish {
            migration,
            programs: &programs,
            record: record_path(arguments.from),
            is_dry_run: arguments.dry_run,
        };
        return step.run(&files, arguments.output);
    }
    let failure = failure(arguments, &import, &files);
    let (is_success, written) = (failure.is_none(), failure.is_none() && !(arguments.dry_run || arguments.check));
    if written {
        write(root, &steps)?;
        // Last, so that an interrupted update can be repeated.
        new_files::replace(root, &record_path(arguments.from), &next.text()?)?;
    }
    let next_steps = match failure {
        Some(advice) => vec![advice.to_owned()],
        None if arguments.check => Vec::new(),
        None if arguments.dry_run => vec!["Run the command again without --dry-run".to_owned()],
        None => next_steps(arguments, &next.options, &import),
    };
    let findings = import.findings.iter().map(scaffold::Finding::from).collect();
    let applications = import.applications.iter().map(Into::into).collect();
    let document = Imported { written, files, findings, applications, conflicts, next_steps };
    details::show(root, &document, arguments.output)?;
    output::write_stderr(&document.summary(import.unmatched_bundles));
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The state of each file, and the reason for each conflict.
fn describe(refresh: &Refresh<'_>, steps: &BTreeMap<&str, Step>) -> (Vec<NewFile>, BTreeMap<String, String>) {
    let mut files = Vec::new();
    let mut conflicts = BTreeMap::new();
    for (&path, step) in steps {
        let Some(file) = refresh.file(path) else { continue };
        let state = match step {
            Step::Unchanged if !refresh.next.files.contains_key(path) => continue,
            Step::Unchanged => FileState::Unchanged,
            Step::Edited => FileState::Edited,
            Step::Create(_) => FileState::New,
            Step::Replace(_) => FileState::Stale,
            Step::Remove => FileState::Obsolete,
            Step::Conflict(reason) => {
                conflicts.insert(path.to_owned(), reason.clone());
                FileState::Conflict
            }
        };
        files.push(NewFile { path: path.to_owned(), kind: file.kind.clone(), disabled: file.disabled, state });
    }
    (files, conflicts)
}

/// The next step, if the command fails.
fn failure(arguments: &Arguments, import: &Import, files: &[NewFile]) -> Option<&'static str> {
    let has = |state| files.iter().any(|file| file.state == state);
    Some(if import.findings.iter().any(|finding| finding.cause == Cause::Conflict) {
        "Resolve each conflict with an option that it names, and import again"
    } else if files.is_empty() {
        "Check --from and the directory; nothing here could be imported"
    } else if has(FileState::Conflict) && (arguments.update || arguments.check) {
        "Correct the causes, or decide for each conflicting file with --update and --keep FILE or --overwrite FILE"
    } else if has(FileState::Conflict) {
        "Pass --update to refresh the files and keep your edits, or move the conflicting files away"
    } else if arguments.check && [FileState::New, FileState::Stale, FileState::Obsolete].into_iter().any(has) {
        "The files are stale; run the command with --update instead of --check, and commit the result"
    } else {
        return None;
    })
}

fn write(root: &Path, steps: &BTreeMap<&str, Step>) -> Result<()> {
    // --keep can hide a link on the way to every file.
    ensure!(!root.join(OUTPUT_FOLDER).is_symlink(), "{OUTPUT_FOLDER} is a symbolic link; replace it with a folder");
    steps.iter().try_for_each(|(path, step)| match step {
        Step::Create(text) => new_files::create(root, path, text),
        Step::Replace(text) => new_files::replace(root, path, text),
        Step::Remove => new_files::remove(root, path),
        Step::Unchanged | Step::Edited | Step::Conflict(_) => Ok(()),
    })
}

fn record_path(tool: OldTool) -> String {
    let name = match tool {
        OldTool::Argocd => "argocd",
        OldTool::Flux => "flux",
        OldTool::Fleet => "fleet",
    };
    format!("{OUTPUT_FOLDER}/{name}.imported")
}

fn read_record(root: &Path, path: &str) -> Result<Record> {
    let record = match new_files::read(root, path)? {
        Found::Text(text) => Record::parse(&text),
        Found::Other if root.join(path).exists() => Err(anyhow!("it is not a regular file in UTF-8")),
        Found::Nothing | Found::Other => Ok(Record::default()),
    };
    record.map_err(|error| {
        anyhow!("cannot read {path}: {error}; restore it from Git, or delete it and repeat all options")
    })
}

fn translate(
    arguments: &Arguments,
    mut snapshot: Snapshot,
    choices: &Choices,
    earlier: &Record,
    programs: &Programs<'_>,
) -> Result<Translation> {
    let root = &arguments.path;
    // An import must not read its own result, but labels that a person gave a Cluster are an input.
    for (path, file) in &earlier.files {
        if file.kind != "Cluster" || new_files::check(root, path, &file.text())? != FileState::Conflict {
            snapshot.files.remove(path);
        }
    }
    snapshot.files.remove(&record_path(arguments.from));
    read_inputs(root, &mut snapshot)?;
    let parse = |text: &String| roots::parse(text, &snapshot).with_context(|| format!("invalid --cluster {text}"));
    let mut options = Options {
        urls: choices.urls.clone(),
        refs: if choices.refs.is_empty() { vec!["main".into(), "master".into()] } else { choices.refs.clone() },
        folder: String::new(),
        roots: choices.clusters.iter().map(parse).collect::<Result<_>>()?,
        skipped: choices.skip.clone(),
        preferred: choices.prefer.clone(),
        takes_over_releases: choices.take_over_helm_releases,
        earlier: earlier.generated(),
        artifact_folder: choices.artifact_folder.as_deref().map(|path| roots::folder(path, &snapshot)).transpose()?,
        layout: earlier.layout(),
        held: earlier.held(|path| covers(&arguments.overwrite, path)),
        keeps_groups: earlier.keeps_groups(),
        outdated: earlier.outdated(|path| covers(&arguments.overwrite, path) && !covers(&arguments.keep, path)),
    };
    if let Ok(location) = commit::locate(root) {
        options.urls.extend(remotes(&location.repository));
        options.folder = location.path;
    }
    Ok(hub_import::translate(arguments.from.into(), &snapshot, &options, programs))
}

/// The URLs of the repository's remotes, except local paths. Empty without `git`; the import then says what it assumes.
fn remotes(repository: &Path) -> Vec<String> {
    let mut command = Command::new("git");
    command.arg("-C").arg(repository).args(["config", "--local", "--get-regexp", r"^remote\..*\.url$"]);
    let listed = command.env_remove("GIT_DIR").output().map(|output| output.stdout).unwrap_or_default();
    let listed = String::from_utf8_lossy(&listed);
    let urls = listed.lines().filter_map(|line| Some(line.split_once(' ')?.1));
    urls.filter(|url| url.contains(':') && !url.starts_with("file:")).map(str::to_owned).collect()
}

fn next_steps(arguments: &Arguments, choices: &Choices, import: &Import) -> Vec<String> {
    let (path, mut steps) = (shell_quote(&arguments.path), Vec::new());
    if let Some(file) = import.files.iter().rfind(|file| file.is_disabled) {
        let kind = if file.kind == "Bundle" { "bundles" } else { "declarations" };
        steps.push(format!("Complete the disabled {kind} and uncomment them; each file lists what is missing"));
    }
    if !import.has_clusters {
        steps.push("Declare each Cluster with the labels that the bundles' targets select".to_owned());
    }
    if import.needs_lock {
        steps.push(format!("Pin remote charts and bases: drover lock {path}"));
    }
    steps.push(format!("Check the result: drover lint {path}"));
    if arguments.update {
        return steps;
    }
    if !(choices.take_over_helm_releases || matches!(arguments.from, OldTool::Argocd)) {
        steps.push("To take over Helm releases, import with --update --take-over-helm-releases".to_owned());
    }
    steps.push("Commit, join one cluster with --observe, and compare: drover compare CLUSTER".to_owned());
    steps.push("Run the commands at the end of that comparison; see the migration guide".to_owned());
    steps
}
