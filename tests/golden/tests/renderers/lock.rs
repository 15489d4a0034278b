//! `drover lock` against a local server with charts, a Git repository and plain files.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Error, Result, ensure};
use hub_desired::desired::remote::RemoteBase;
use hub_desired::desired::source_recipes;
use hub_desired::source::catalog::{Cache, parse};
use hub_desired::source::tree::{File, Mode, Snapshot};
use hub_render::worktree::lock::Options;
use tempfile::TempDir;

use crate::charts::{helm, serve};
use crate::links::{declare, link};
use crate::repositories::{CLUSTER, bundle, check, config_map, renderer, write};

struct Fixture {
    source: PathBuf,
    served: PathBuf,
    url: String,
    _folder: TempDir,
}

impl Fixture {
    fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let (source, served) = (folder.path().join("source"), folder.path().join("served"));
        write(&source, "drover.yaml", CLUSTER)?;
        write(&source, "app/drover.yaml", &bundle("app"))?;
        let fixture = Self { source, url: serve(served.clone())?, served, _folder: folder };
        fixture.publish("1.0.0")?;
        Ok(fixture)
    }

    fn publish(&self, version: &str) -> Result<()> {
        write(&self.served, "inner/Chart.yaml", &format!("apiVersion: v2\nname: inner\nversion: {version}\n"))?;
        write(&self.served, "inner/templates/a.yaml", &config_map("{{ .Chart.Name }}", version))?;
        let served = self.served.to_string_lossy();
        helm(&["package", &format!("{served}/inner"), "-d", &served])?;
        helm(&["repo", "index", &served, "--url", &self.url])
    }

    fn commit(&self, value: &str) -> Result<()> {
        write(&self.served, "repo/common/a.yaml", &config_map("base", value))?;
        for args in ["init -qb main", "add .", "commit -qm change", "update-server-info"] {
            let mut git = Command::new("git");
            git.current_dir(self.served.join("repo")).args(["-c", "user.name=t", "-c", "user.email=t@example.com"]);
            ensure!(git.args(args.split(' ')).status()?.success(), "git {args}");
        }
        Ok(())
    }

    fn depend_on(&self, versions: &[&str]) -> Result<()> {
        let mut chart = "apiVersion: v2\nname: app\nversion: 1.0.0\ndependencies:\n".to_owned();
        for (index, version) in versions.iter().enumerate() {
            chart += &format!("- {{name: inner, alias: d{index}, version: '{version}', repository: '{}'}}\n", self.url);
        }
        write(&self.source, "app/Chart.yaml", &chart)
    }

    fn lock(&self, update: bool) -> Result<Vec<String>> {
        self.lock_with(Options { update, ..Options::default() })
    }

    fn lock_with(&self, options: Options) -> Result<Vec<String>> {
        Ok(hub_render::worktree::lock::lock(&self.source, options, &renderer()?, &|_, _, _| Err("no registry".into()))
            .map_err(Error::msg)?
            .changes)
    }

    fn has(&self, name: &str, value: &str) -> Result<()> {
        check(&self.source, &format!("object ConfigMap/{name} /data/a {value:?}"))
    }
}

pub(crate) fn pins_chart_dependencies() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.depend_on(&["1.0.0"])?;
    check(&fixture.source, "defect app/Chart.yaml:5: dependency inner is not in charts/, and is not pinned")?;
    fixture.publish("2.0.0")?;
    fixture.depend_on(&["1.0.0", "2.0.0"])?;
    ensure!(fixture.lock(false)?.len() == 2);
    fixture.has("d0", "1.0.0")?;
    fixture.has("d1", "2.0.0")?;
    write(&fixture.served, "inner/values.yaml", "republished: true")?;
    fixture.publish("2.0.0")?;
    check(&fixture.source, "defect does not match the digest in drover.lock")?;
    write(&fixture.source, "app/Chart.yaml", "broken: [")?;
    ensure!(fixture.lock(false)?.is_empty(), "a syntax error must not drop pins");
    Ok(())
}

pub(crate) fn keeps_a_range_until_update() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.depend_on(&["1.x.x"])?;
    fixture.lock(false)?;
    fixture.publish("1.1.0")?;
    ensure!(fixture.lock(false)?.is_empty());
    fixture.has("d0", "1.0.0")?;
    fixture.lock(true)?;
    fixture.has("d0", "1.1.0")
}

pub(crate) fn vendors_charts() -> Result<()> {
    let fixture = Fixture::new()?;
    let source = &fixture.source;
    let only_copy = || -> Result<PathBuf> {
        let copies: Vec<_> = fs::read_dir(source.join("drover.vendor/charts"))?.flatten().collect();
        ensure!(copies.len() == 1, "{copies:?}");
        Ok(copies[0].path())
    };
    fixture.depend_on(&["1.x.x"])?;
    fixture.lock(false)?;
    fixture.publish("1.1.0")?;
    ensure!(
        fixture.lock_with(Options { update: false, vendor_charts: true })?[0].starts_with("vendored chart inner 1.0.0")
    );
    let first = only_copy()?;
    fs::remove_file(&first)?;
    fixture.lock(false)?;
    ensure!(only_copy()? == first);
    fs::write(&first, "edited")?;
    check(source, "defect does not match its digest in drover.lock")?;
    fixture.lock(false)?;
    fixture.has("d0", "1.0.0")?;
    fixture.lock(true)?;
    ensure!(only_copy()? != first);

    fs::remove_dir_all(&fixture.served)?;
    ensure!(fixture.lock(false)?.is_empty());
    fixture.has("d0", "1.1.0")?;
    fs::remove_file(source.join("app/Chart.yaml"))?;
    write(
        source,
        "app/kustomization.yaml",
        &format!("helmCharts: [{{name: inner, releaseName: a, version: 1.x.x, repo: '{}'}}]", fixture.url),
    )?;
    fixture.has("inner", "1.1.0")
}

pub(crate) fn follows_chart_lock() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.publish("1.1.0")?;
    fixture.depend_on(&["^1.0.0"])?;
    write(&fixture.source, "app/Chart.lock", "dependencies: [{name: inner, version: 1.0.0}]")?;
    fixture.lock(false)?;
    fixture.has("d0", "1.0.0")?;
    fixture.depend_on(&["^1.1.0"])?;
    ensure!(fixture.lock(false).is_err(), "Chart.lock is outdated");
    Ok(())
}

pub(crate) fn pins_kustomize_charts() -> Result<()> {
    let fixture = Fixture::new()?;
    write(
        &fixture.source,
        "app/kustomization.yaml",
        &format!("helmCharts: [{{name: inner, repo: '{}'}}]", fixture.url),
    )?;
    check(&fixture.source, "defect is not pinned in drover.lock")?;
    fixture.lock(false)?;
    fixture.has("inner", "1.0.0")
}

pub(crate) fn stores_remote_bases() -> Result<()> {
    let fixture = Fixture::new()?;
    let Fixture { source, served, url, .. } = &fixture;
    let base =
        format!("resources: [../common/a.yaml, '{url}/file.yaml']\nhelmCharts: [{{name: inner, repo: '{url}'}}]");
    write(served, "repo/base/kustomization.yaml", &base)?;
    write(served, "repo/unused.yaml", "")?;
    write(served, "file.yaml", &config_map("file", "nested"))?;
    fixture.commit("first")?;
    let url = format!("{url}/repo/.git//base?ref=main");
    write(source, "app/kustomization.yaml", &format!("resources: ['{url}']"))?;
    check(source, "defect is remote and not pinned")?;
    ensure!(fixture.lock(false)?.len() == 3 && fixture.lock(false)?.is_empty());
    check(source, "object ConfigMap/base\nobject ConfigMap/file\nobject ConfigMap/inner")?;
    let copy = source.join(RemoteBase::parse(&url).map_err(Error::msg)?.folder);
    ensure!(!copy.join("unused.yaml").exists());
    fixture.commit("second")?;
    write(&copy, "common/a.yaml", &config_map("base", "edited"))?;
    check(source, "defect does not match drover.lock")?;
    fixture.lock(false)?;
    fixture.has("base", "first")?;
    fixture.lock(true)?;
    fixture.has("base", "second")?;
    write(source, "app/kustomization.yaml", "resources: []")?;
    ensure!(fixture.lock(false)?.len() == 3 && !copy.exists());
    Ok(())
}

pub(crate) fn parses_base_urls() -> Result<()> {
    for (written, expected) in [
        ("github.com/o/r/a/b?ref=v1", "https://github.com/o/r a/b v1"),
        ("https://h.example/g/s/r//a?timeout=9&version=v1", "https://h.example/g/s/r a v1"),
        ("git@h.example:o/r.git/a", "git@h.example:o/r.git a HEAD"),
        ("ssh://git@h.example/g/s/r.git", "ssh://git@h.example/g/s/r.git  HEAD"),
        ("https://h.example/o/p/_git/r/a", "https://h.example/o/p/_git/r a HEAD"),
        ("oci://h.example/o/r//a/b?ref=v1", "oci://h.example/o/r a/b v1"),
        ("oci://h.example/r", "oci://h.example/r  latest"),
        ("https://h.example/v1/all.yaml", "https://h.example/v1/all.yaml all.yaml "),
    ] {
        let RemoteBase { url, path, reference, .. } = RemoteBase::parse(written).map_err(Error::msg)?;
        ensure!(format!("{url} {path} {}", reference.unwrap_or_default()) == expected, "{written}");
    }
    for invalid in ["file:///a/b", "http://h/o/r", "https://u:p@h/o/r", "https://h/o/r//../a", "https://h/o/r?ref=-x"] {
        ensure!(RemoteBase::parse(invalid).is_err(), "{invalid}");
    }
    Ok(())
}

pub(crate) fn hub_rejects_loopback_dependencies() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.depend_on(&["1.0.0"])?;
    fixture.lock(false)?;
    let mut snapshot = Snapshot::default();
    for path in ["drover.lock", "app/drover.yaml", "app/Chart.yaml"] {
        let bytes = Some(fs::read(fixture.source.join(path))?.into());
        snapshot.files.insert(path.into(), File { id: path.into(), mode: Mode::Regular, bytes });
    }
    let catalog = parse(&snapshot, "main", None, &mut Cache::default()).catalog;
    ensure!(source_recipes(&catalog, &snapshot, "1.33".into()).held["main/app"].contains("the hub's own machine"));
    Ok(())
}

pub(crate) fn stores_a_chart_of_another_repository() -> Result<()> {
    let fixture = Fixture::new()?;
    let Fixture { source, served, url, .. } = &fixture;
    let dependencies = format!(
        "[{{name: lib, version: 1.0.0, repository: 'file://../lib'}}, {{name: inner, version: 1.0.0, repository: '{url}'}}]"
    );
    write(
        served,
        "repo/web/Chart.yaml",
        &format!("apiVersion: v2\nname: web\nversion: 1.0.0\ndependencies: {dependencies}"),
    )?;
    write(served, "repo/web/templates/a.yaml", &config_map("web", "{{ .Values.size }}-{{ .Values.replicas }}"))?;
    write(served, "repo/lib/Chart.yaml", "apiVersion: v2\nname: lib\nversion: 1.0.0")?;
    link(served, "repo/lib/templates", "../common")?;
    write(served, "repo/prod.yaml", "{size: large, replicas: 1}")?;
    write(source, "app/values.yaml", "replicas: 3")?;
    fixture.commit("first")?;
    let with = |files: &str| {
        declare(
            source,
            &format!(
                "from: {{git: '{url}/repo/.git', ref: main, path: ./web}}, render: {{helm: {{valuesFiles: [{files}]}}}}"
            ),
        )
    };
    with("values.yaml")?;
    fixture.lock(false)?;
    fixture.has("web", "-3")?;
    fixture.has("inner", "1.0.0")?;
    fixture.commit("second")?;
    with("$from/../prod.yaml, values.yaml")?;
    check(source, "defect is remote and not pinned")?;
    fixture.lock(false)?;
    ensure!(fixture.lock(false)?.is_empty() && fs::read_dir(source.join("drover.vendor"))?.count() == 1);
    fixture.has("web", "large-3")?;
    fixture.has("base", "first")?;
    fixture.lock(true)?;
    fixture.has("base", "second")
}

pub(crate) fn stores_folders_of_another_repository() -> Result<()> {
    let fixture = Fixture::new()?;
    let Fixture { source, served, url, .. } = &fixture;
    write(
        served,
        "repo/common/b.yaml",
        &(config_map("excluded", "b") + r#"  image: web:1 # {"$imagepolicy": "theirs"}"#),
    )?;
    write(served, "repo/common/drover.yaml", &bundle("theirs"))?;
    write(served, "repo/prod/kustomization.yaml", "resources: [../common/a.yaml]\nnamePrefix: prod-")?;
    write(served, "repo/docs/README.md", "")?;
    link(served, "repo/broken/a.yaml", "../../index.yaml")?;
    fixture.commit("first")?;
    let from =
        |path: &str, more: &str| declare(source, &format!("from: {{git: '{url}/repo/.git', path: {path}}}, {more}"));
    for (path, cause) in
        [("typo", "/typo does not exist"), ("docs", "has no manifests"), ("broken", "leaves the source")]
    {
        from(path, "")?;
        ensure!(fixture.lock(false).is_err_and(|error| error.to_string().contains(cause)), "{path}");
    }
    from("common", "exclude: [b.yaml]")?;
    fixture.lock(false)?;
    check(source, "object ConfigMap/base\nabsent ConfigMap/excluded\nabsent Bundle/theirs")?;
    for copy in fs::read_dir(source.join("drover.vendor"))? {
        write(&copy?.path(), "common/a.yaml", "")?;
    }
    check(source, "defect does not match drover.lock")?;
    ensure!(fixture.lock(false)?[0].starts_with("restored"));
    fixture.has("base", "first")?;
    from(".", "render: {kustomize: {path: prod}}, patches: [{path: patch.yaml}]")?;
    write(source, "app/patch.yaml", &config_map("prod-base", "patched"))?;
    fixture.lock(false)?;
    fixture.has("prod-base", "patched")
}

pub(crate) fn pins_a_chart_by_url() -> Result<()> {
    let fixture = Fixture::new()?;
    let Fixture { source, served, url, .. } = &fixture;
    declare(source, &format!("render: {{helm: {{url: '{url}/index.yaml'}}}}"))?;
    ensure!(fixture.lock(false).is_err_and(|error| error.to_string().contains("is not a chart archive")));
    fs::copy(served.join("inner-1.0.0.tgz"), served.join("download"))?;
    declare(source, &format!("render: {{helm: {{url: '{url}/download?raw=true'}}}}"))?;
    check(source, "defect is not pinned in drover.lock")?;
    fixture.lock(false)?;
    fixture.has("inner", "1.0.0")?;
    fixture.publish("2.0.0")?;
    fs::copy(served.join("inner-2.0.0.tgz"), served.join("download"))?;
    check(source, "defect does not match the digest in drover.lock")
}

pub(crate) fn replaces_an_outdated_archive() -> Result<()> {
    let fixture = Fixture::new()?;
    fs::create_dir(fixture.source.join("app/charts"))?;
    fs::copy(fixture.served.join("inner-1.0.0.tgz"), fixture.source.join("app/charts/inner-1.0.0.tgz"))?;
    fixture.publish("2.0.0")?;
    fixture.depend_on(&["2.0.0"])?;
    check(&fixture.source, "defect needs version 2.0.0, but charts/ has 1.0.0")?;
    fixture.lock(false)?;
    check(&fixture.source, "object ConfigMap/d0 /data/a \"2.0.0\"\nabsent ConfigMap/inner")
}

pub(crate) fn stores_a_folder_for_each_cluster() -> Result<()> {
    let fixture = Fixture::new()?;
    let Fixture { source, served, url, .. } = &fixture;
    write(served, "repo/sites/one/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0")?;
    write(served, "repo/sites/one/templates/a.yaml", &config_map("web", "{{ .Values.size }}"))?;
    write(served, "repo/sites/one/large.yaml", "size: large")?;
    write(served, "repo/sites/two/kustomization.yaml", "resources: [../../common/a.yaml]")?;
    write(served, "repo/sites/docs/README.md", "")?;
    fixture.commit("first")?;
    let from =
        format!("variables: {{cluster: {{}}}}, from: {{git: '{url}/repo/.git', path: 'sites/${{cluster.name}}'}}");
    let files = "$from/large.yaml, {path: $from/../../no.yaml, optional: true}";
    declare(source, &format!("{from}, render: {{helm: {{valuesFiles: [{files}]}}}}"))?;
    fixture.lock(false)?;
    fixture.has("web", "large")?;
    declare(source, &from)?;
    fixture.lock(false)?;
    write(source, "more.drover.yaml", &CLUSTER.replace("one", "two"))?;
    check(source, "object ConfigMap/web\nrender app two\nobject ConfigMap/base\nabsent ConfigMap/web")?;
    write(source, "more.drover.yaml", &CLUSTER.replace("one", "three"))?;
    check(source, "defect cluster three: folder /sites/three is not in the pinned copy")
}
