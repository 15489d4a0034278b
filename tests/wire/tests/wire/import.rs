//! Runs `drover import` and `drover init` with the real Helm and Kustomize.
//!
//! A case is `import/TOOL[-TOPIC].in`, whose files each start with `-- PATH --`. `TOOL.out` has the command's output, the new
//! files, and the objects that each cluster then gets.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use tempfile::TempDir;
use tests_tools::fleet::{Repo, program};
use tests_tools::process;
use tests_tools::tools::{Program, path_with};

const SECRET: &str = "hunter2";

pub(crate) struct Checkout {
    pub(crate) repo: Repo,
    dir: TempDir,
}

impl Checkout {
    pub(crate) fn new(case: &str, encode: impl Fn(&str) -> String) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let repo = Repo::new(dir.path().join("repo"))?;
        repo.git(&["remote", "add", "origin", "https://git.example.com/acme/fleet.git"])?;
        let mut files: Vec<(&str, String)> = Vec::new();
        for line in case.lines() {
            match line.strip_prefix("-- ").and_then(|rest| rest.strip_suffix(" --")) {
                Some(path) => files.push((path, String::new())),
                None => files.last_mut().context("the case starts without a path")?.1 += &format!("{line}\n"),
            }
        }
        for (path, text) in files {
            repo.write(path, &if path.contains("/templates/") { text } else { encode(&text) })?;
        }
        repo.commit("before the import")?;
        Ok(Self { repo, dir })
    }

    /// The exit code, and stdout followed by stderr. The overview of an import is replaced by its details.
    pub(crate) fn drover(&self, arguments: &str) -> Result<(Option<i32>, String)> {
        let output = self.run(arguments)?;
        let stdout = String::from_utf8(output.stdout)?;
        let details = stdout.lines().find_map(|line| line.strip_prefix("Details: ")).map(fs::read_to_string);
        Ok((output.status.code(), details.transpose()?.unwrap_or(stdout) + std::str::from_utf8(&output.stderr)?))
    }

    pub(crate) fn run(&self, arguments: &str) -> Result<Output> {
        let mut command = Command::new(program("drover")?);
        command.env("PATH", path_with(&[Program::Helm, Program::Kustomize])?).env("XDG_CACHE_HOME", self.dir.path());
        // `drover lock` runs Git in other folders.
        command.env("GIT_CONFIG_GLOBAL", self.repo.dir().join(".git/global"));
        command.current_dir(self.repo.dir()).args(arguments.split(' '));
        process::output(command)
    }

    pub(crate) fn json(&self, arguments: &str) -> Result<Json> {
        let (_, text) = self.drover(&format!("{arguments} -o json"))?;
        let first = serde_json::Deserializer::from_str(&text).into_iter().next();
        first.context("no output")?.with_context(|| text.clone())
    }

    /// The output of a command that must exit with `code`.
    pub(crate) fn exits(&self, code: i32, arguments: &str) -> Result<String> {
        let (actual, text) = self.drover(arguments)?;
        ensure!(actual == Some(code), "drover {arguments} exited with {actual:?}: {text}");
        Ok(text)
    }

    pub(crate) fn read(&self, path: &str) -> Result<String> {
        fs::read_to_string(self.repo.dir().join(path)).with_context(|| path.to_owned())
    }

    pub(crate) fn edit(&self, path: &str, from: &str, to: &str) -> Result<()> {
        let text = self.read(path)?;
        ensure!(text.contains(from), "{path} lacks {from}: {text}");
        self.repo.write(path, &text.replacen(from, to, 1))
    }

    /// The `data` of each object that a cluster gets from a bundle, by name.
    pub(crate) fn data(&self, bundle: &str, cluster: &str) -> Result<Json> {
        let list = self.json(&format!("render {bundle} --cluster {cluster}"))?;
        let maps = list["items"].as_array().context("no items")?.iter().filter(|object| object["kind"] == "ConfigMap");
        Ok(maps.map(|map| (map["metadata"]["name"].as_str().unwrap_or_default(), map["data"].clone())).collect())
    }

    /// The new files. Fails if a committed file has changed.
    pub(crate) fn new_files(&self) -> Result<BTreeMap<String, String>> {
        let read = |line: &str| {
            let path = line.strip_prefix("?? ").with_context(|| format!("a file was changed: {line}"))?;
            Ok((path.to_owned(), fs::read_to_string(self.repo.dir().join(path))?))
        };
        self.repo.git(&["status", "--porcelain", "--untracked-files=all"])?.lines().map(read).collect()
    }
}

pub(crate) fn case(tool: &str, extension: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/wire/import/{tool}.{extension}"))
}

fn matches_golden_file(tool: &str) -> Result<()> {
    let checkout = Checkout::new(&fs::read_to_string(case(tool, "in"))?, str::to_owned)?;
    let from = tool.split('-').next().unwrap_or_default();
    let (code, mut actual) = checkout.drover(&format!("import --from {from} --offline"))?;
    ensure!(code == Some(0), "{actual}");
    let mut files = checkout.new_files()?;
    let record = files.remove(&format!("drover/{from}.imported")).context("no record")?;
    ensure!(!record.contains(SECRET), "{record}");
    let (code, check) = checkout.drover(&format!("import --from {from} --offline --check"))?;
    ensure!(code == Some(0), "a second import differs: {check}");
    let names = |folder: &'static str| {
        files.keys().filter_map(move |path| path.strip_prefix(folder)?.strip_suffix(".drover.yaml"))
    };
    files.iter().for_each(|(path, text)| actual += &format!("-- {path} --\n{text}"));
    ensure!(!actual.contains(SECRET), "{actual}");
    for defect in checkout.json("lint")?["defects"].as_array().context("no findings")? {
        ensure!(defect["note"] == true || defect["message"].to_string().contains("run `drover lock`"), "{defect}");
    }
    for cluster in names("drover/clusters/") {
        // A glob of folders declares `dns`.
        for bundle in names("drover/bundles/").chain((tool == "argocd").then_some("dns")) {
            // A bundle that is disabled, not pinned or for other clusters has no objects.
            let Ok(mut list) = checkout.json(&format!("render {bundle} --cluster {cluster}")) else { continue };
            actual += &format!("-- {bundle} in {cluster} --\n");
            for object in list["items"].as_array_mut().into_iter().flatten() {
                // A copy of the encrypted input.
                object.as_object_mut().context("not an object")?.remove("sopsFiles");
                actual += &format!("{object}\n");
            }
        }
    }
    if std::env::var_os("UPDATE").is_some() {
        fs::write(case(tool, "out"), &actual)?;
    }
    assert_eq!(actual, fs::read_to_string(case(tool, "out"))?, "rerun with UPDATE=1 to rewrite {tool}.out");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn imports_argocd() -> Result<()> {
    matches_golden_file("argocd")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn imports_flux() -> Result<()> {
    matches_golden_file("flux")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn imports_flux_image_automation() -> Result<()> {
    matches_golden_file("flux-images")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn imports_fleet() -> Result<()> {
    matches_golden_file("fleet")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn import_never_changes_a_file_or_leaves_the_directory() -> Result<()> {
    let case = "-- web/fleet.yaml --\ndefaultNamespace: web\n\
                -- web/map.yaml --\n{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}\n";
    let checkout = Checkout::new(case, |text| format!("\u{feff}{}", text.replace('\n', "\r\n")))?;
    let (import, root) = ("import --from fleet", checkout.repo.dir());
    ensure!(checkout.drover("import --from flux")?.0 == Some(1), "there is nothing to import");
    let dry_run = checkout.json(&format!("{import} --dry-run"))?;
    ensure!(dry_run["written"] == false && dry_run["files"][0]["state"] == "new", "{dry_run}");
    ensure!(checkout.new_files()?.is_empty());

    let outside = checkout.dir.path().join("outside");
    fs::create_dir(&outside)?;
    std::os::unix::fs::symlink(&outside, root.join("drover"))?;
    let (code, text) = checkout.drover(import)?;
    ensure!(code == Some(1) && text.contains("drover: skipped: Drover does not follow symbolic links"), "{text}");
    ensure!(fs::read_dir(&outside)?.next().is_none());
    fs::remove_file(root.join("drover"))?;

    ensure!(checkout.json(import)?["written"] == true);
    let path = "drover/bundles/web.drover.yaml";
    let written = checkout.new_files()?.remove(path).context("no bundle")?;
    ensure!(written.contains("  namespace: web\n"), "{written}");
    ensure!(checkout.json(import)?["files"][0]["state"] == "unchanged");

    checkout.repo.write(path, &written.replace("namespace: web", "namespace: edited"))?;
    checkout.repo.write("api/fleet.yaml", "")?;
    checkout.repo.write("api/map.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: api}}")?;
    let before = checkout.new_files()?;
    let (code, text) = checkout.drover(import)?;
    ensure!(code == Some(1) && text.contains(&format!("conflict: {path}")), "{text}");
    ensure!(checkout.new_files()? == before);
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_long_result_fits_one_screen_and_names_the_file_with_all_of_it() -> Result<()> {
    let checkout = Checkout::new(&fs::read_to_string(case("flux", "in"))?, str::to_owned)?;
    let import = "import --from flux --offline";
    let details = checkout.exits(0, &format!("{import} --dry-run"))?;
    assert_eq!(details, checkout.exits(0, &format!("{import} --dry-run -o wide"))?);
    ensure!(details.lines().count() > 24 && details.contains("not needed") && checkout.new_files()?.is_empty());

    let output = checkout.run(import)?;
    let screen = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(screen.lines().count() <= 24 && !screen.contains("not needed"), "{screen}");
    ensure!(screen.lines().all(|line| line.chars().count() <= 120), "{screen}");
    ensure!([": disabled: ", "Details: ", "Next steps:"].iter().all(|part| screen.contains(part)), "{screen}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_rendering_that_does_not_finish_fails_the_import() -> Result<()> {
    let case = "-- web/fleet.yaml --\n{namespace: web, helm: {releaseName: web}}\n\
                -- web/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n";
    let checkout = Checkout::new(case, str::to_owned)?;
    let import = "import --from fleet --cluster one=.";
    // The memory limit is reached sooner than the time limit.
    let endless = "{{ $all := until 9999 }}{{ range $all }}{{ range $all }}{{ range $all }}{{ end }}{{ end }}{{ end }}";
    checkout
        .repo
        .write("web/templates/a.yaml", tests_tools::quick_or_full("{{ repeat 3000000000 `a` | len }}", endless))?;
    let output = checkout.exits(1, import)?;
    ensure!(output.contains("a rendering did not finish") && !checkout.repo.dir().join("drover").exists(), "{output}");
    checkout.exits(0, &format!("{import} --skip web/fleet.yaml --dry-run"))?;

    checkout.repo.write("web/templates/a.yaml", "{{ fail `invalid` }}")?;
    let output = checkout.exits(0, import)?;
    ensure!(output.contains("web.drover.yaml (disabled)"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn init_writes_a_fleet_that_settles() -> Result<()> {
    let checkout = Checkout::new("-- taken/hello/deployment.yaml --\nmine\n", str::to_owned)?;
    let (code, text) = checkout.drover("init taken")?;
    ensure!(code == Some(1) && text.contains("deployment.yaml is in the way"), "{text}");
    ensure!(checkout.new_files()?.is_empty());

    ensure!(checkout.drover("init ../new")?.0 == Some(0));
    let lint = checkout.json("lint ../new")?;
    ensure!(lint == serde_json::json!({"bundles": 1, "clusters": 2, "defects": []}), "{lint}");
    let schema = fs::read_to_string(checkout.dir.path().join("new/.drover/schema.json"))?;
    let parsed: Json = serde_json::from_str(&schema)?;
    for reference in schema.split("\"$ref\": \"#").skip(1).filter_map(|rest| rest.split('"').next()) {
        ensure!(parsed.pointer(reference).is_some(), "{reference} is not defined");
    }
    let (code, text) = checkout.drover("up --source ../new --until-settled 300s")?;
    ensure!(code == Some(0), "{text}");
    Ok(())
}
