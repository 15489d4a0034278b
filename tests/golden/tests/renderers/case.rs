//! A test fixture that renders a set of files as the hub would, with assertions on the result.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use hub_desired::desired::{Chart, Engine, Helm, InputFile, RenderInput};
use hub_desired::source::catalog::Defect;
use hub_render::exec::Limits;
use hub_render::{Options, Programs, RenderError, Rendered};
use serde_json::Value as Json;
use tests_tools::{Program, tools};

pub(crate) const RELEASE: &str = "rel";
pub(crate) const NAMESPACE: &str = "shop";
pub(crate) const KUBE_VERSION: &str = "1.33";

#[derive(Clone, Debug, Default)]
pub(crate) struct Case {
    pub(crate) files: BTreeMap<String, Arc<[u8]>>,
    pub(crate) input: RenderInput,
}

pub(crate) fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("renderers").join(name)
}

impl Case {
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        let files = files.iter().map(|(path, text)| ((*path).to_owned(), Arc::from(text.as_bytes()))).collect();
        Self { files, input: RenderInput { bundle: "main/case".into(), ..RenderInput::default() } }
    }

    /// Loads a folder below `renderers/`.
    pub(crate) fn read(name: &str) -> Result<Self> {
        let mut case = Self::of(&[]);
        case.add(&folder(name), "")?;
        Ok(case)
    }

    fn add(&mut self, folder: &Path, below: &str) -> Result<()> {
        for entry in std::fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
            let entry = entry?;
            let name = entry.file_name().into_string().ok().context("a file name is not UTF-8")?;
            let path = if below.is_empty() { name } else { format!("{below}/{name}") };
            if entry.file_type()?.is_dir() {
                self.add(&entry.path(), &path)?;
            } else {
                self.files.insert(path, Arc::from(std::fs::read(entry.path())?));
            }
        }
        Ok(())
    }

    /// Selects Helm and the chart in the folder `chart`.
    pub(crate) fn helm(mut self, chart: &str, change: impl FnOnce(&mut Helm)) -> Self {
        let mut helm = Helm {
            chart: Chart::Folder(chart.into()),
            release: RELEASE.into(),
            kube_version: KUBE_VERSION.into(),
            ..Helm::default()
        };
        change(&mut helm);
        self.input.engine = Engine::Helm(Box::new(helm));
        self.input.settings.namespace = Some(NAMESPACE.into());
        self
    }

    /// A minimal chart with one template.
    pub(crate) fn template(text: &str) -> Self {
        Self::of(&[("app/Chart.yaml", "apiVersion: v2\nname: app\nversion: 0.1.0\n"), ("app/templates/a.yaml", text)])
            .helm("app", |_| {})
    }

    /// Selects Kustomize and the kustomization in the folder `root`.
    pub(crate) fn kustomize(mut self, root: &str) -> Self {
        self.input.engine = Engine::Kustomize { root: root.into() };
        self
    }

    pub(crate) fn render(&self, programs: &Programs) -> Result<Rendered, Vec<Defect>> {
        self.rendered(programs).map_err(|error| error.defects)
    }

    /// Like [`Self::render`], but the error also shows whether it is transient.
    pub(crate) fn rendered(&self, programs: &Programs) -> Result<Rendered, RenderError> {
        programs.render(&self.listed(), |path| self.files.get(path).cloned(), &|| true)
    }

    /// Asserts that rendering fails, and whether the failure is transient.
    pub(crate) fn assert_transient(&self, programs: &Programs, is_transient: bool) -> Result<()> {
        let error = self.rendered(programs).err().context("rendering succeeded")?;
        ensure!(error.is_transient == is_transient, "{error:?}");
        Ok(())
    }

    /// The input with all files listed.
    pub(crate) fn listed(&self) -> RenderInput {
        let list = self.files.keys().map(|path| InputFile { path: path.clone(), id: "0".into(), target: None });
        RenderInput { files: list.collect(), ..self.input.clone() }
    }

    /// The first defect of a rendering that is expected to fail.
    pub(crate) fn defect(&self, programs: &Programs) -> Result<Defect> {
        match self.render(programs) {
            Ok(rendered) => bail!("{} objects were rendered", rendered.objects.len()),
            Err(defects) => defects.into_iter().next().context("there is no defect"),
        }
    }

    /// Asserts that the first defect has this location and contains `expected`.
    pub(crate) fn assert_defect(&self, programs: &Programs, file: &str, line: u32, expected: &str) -> Result<()> {
        let defect = self.defect(programs)?;
        let is_match = defect.file == file && defect.line == line && defect.message.contains(expected);
        ensure!(is_match && !defect.note, "expected {file}:{line} {expected:?}, got {defect}");
        ensure!(defect.bundle.as_deref() == Some("main/case"), "it holds {:?}", defect.bundle);
        ensure!(
            !defect.message.contains("/tmp/") && !defect.message.contains("work-"),
            "the message reveals the work directory: {defect}"
        );
        Ok(())
    }
}

pub(crate) fn manifests(rendered: &Rendered) -> Vec<Json> {
    rendered.objects.iter().map(proto_model::Object::manifest).collect()
}

/// Combines defects into one error.
pub(crate) fn to_error(defects: Vec<Defect>) -> anyhow::Error {
    let all: Vec<String> = defects.iter().map(ToString::to_string).collect();
    anyhow::anyhow!("{}", all.join("\n"))
}

/// The pinned versions of Helm and Kustomize, with the default limits.
pub(crate) fn programs() -> Result<Programs> {
    programs_with(Limits::default())
}

/// The pinned versions of Helm and Kustomize, with custom limits.
pub(crate) fn programs_with(limits: Limits) -> Result<Programs> {
    let (helm, kustomize) = (tools::program(Program::Helm)?, tools::program(Program::Kustomize)?);
    Ok(Programs::new(Options { helm: Some(helm), kustomize: Some(kustomize), limits, ..Options::default() }))
}
