//! `drover import`: writes declarations for the configuration of Argo CD, Flux or Rancher Fleet.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::Result;
use hub_import::{Import, OUTPUT_FOLDER, Options, Tool};
use hub_render::worktree::tree;

use super::new_files;
use super::programs::Programs;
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
    /// A URL under which the old tool knows this repository, besides its Git remotes (repeatable)
    #[arg(long = "repo", value_name = "URL")]
    urls: Vec<String>,
    /// The branch or tag that the hub will follow (repeatable); applications that follow another one are disabled
    #[arg(long = "ref", value_name = "REF", default_values = ["main", "master"])]
    refs: Vec<String>,
    /// Do not ask chart repositories for the newest version in a range; such bundles are disabled
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    render_options: RenderOptions,
    #[command(flatten)]
    output: Output,
}

/// Exits 1 if there is nothing to write, or if a file is in the way. Then nothing is written, because the new files
/// refer to each other.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let root = &arguments.path;
    let import = translate(arguments)?;
    let mut files = Vec::new();
    for file in &import.files {
        let state = new_files::check(root, &file.path, &file.text)?;
        files.push(NewFile { path: file.path.clone(), kind: file.kind.to_owned(), disabled: file.is_disabled, state });
    }
    let has_conflict = files.iter().any(|file| file.state == FileState::Conflict);
    let is_written = !(arguments.dry_run || has_conflict || files.is_empty());
    for (file, _) in import.files.iter().zip(&files).filter(|(_, file)| is_written && file.state == FileState::New) {
        new_files::create(root, &file.path, &file.text)?;
    }
    let next_steps = if files.is_empty() {
        vec!["Check --from and the directory; nothing here could be imported".to_owned()]
    } else if has_conflict {
        vec![format!("Move the conflicting files out of {OUTPUT_FOLDER}/, import again, and merge your changes back")]
    } else if arguments.dry_run {
        vec!["Run the command again without --dry-run".to_owned()]
    } else {
        next_steps(arguments, &import)
    };
    let is_success = !(has_conflict || files.is_empty());
    let findings = import.findings.iter().map(scaffold::Finding::from).collect();
    let document = Imported { written: is_written, files, findings, next_steps };
    arguments.output.show(&document, |display| document.text(display))?;
    output::write_stderr(&document.summary());
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn translate(arguments: &Arguments) -> Result<Import> {
    let root = &arguments.path;
    let mut snapshot = tree::paths(root)?;
    let inputs = snapshot.files.keys().filter(|path| hub_import::is_input(path)).cloned().collect();
    tree::read(root, &mut snapshot, inputs)?;
    let mut options = Options { urls: arguments.urls.clone(), refs: arguments.refs.clone(), folder: String::new() };
    if let Ok(location) = commit::locate(root) {
        options.urls.extend(remotes(&location.repository));
        options.folder = location.path;
    }
    let tool = match arguments.from {
        OldTool::Argocd => Tool::ArgoCd,
        OldTool::Flux => Tool::Flux,
        OldTool::Fleet => Tool::Fleet,
    };
    let programs = Programs { root, renderer: arguments.render_options.renderer(), is_offline: arguments.offline };
    Ok(hub_import::translate(tool, &snapshot, &options, &programs))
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

fn next_steps(arguments: &Arguments, import: &Import) -> Vec<String> {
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
    steps.push(format!(
        "Compare with a cluster: drover render BUNDLE --cluster NAME --source {path} | kubectl diff -f -"
    ));
    let release = match arguments.from {
        OldTool::Argocd => "delete each Application with `argocd app delete --cascade=false`",
        OldTool::Flux => "suspend and delete each Kustomization and HelmRelease, and set `takeOverHelmRelease`",
        OldTool::Fleet => "set `keepResources: true`, delete each GitRepo, and set `takeOverHelmRelease`",
    };
    steps.push(format!("Commit, and join one cluster. To hand its objects over, {release}; see the migration guide"));
    steps
}
