//! Builds one bundle's recipe: chooses its engine and collects the files of its targets and overrides.

use std::collections::BTreeSet;

use proto_model::Settings;
use serde_json::{Map, Value as Json};

use super::collector::{InputCollector, PathKind};
use super::early_binding::{self, ListedVariables, NeededVariable};
use super::input::{Additions, Chart, Engine, Helm, KubeVersionSource, Values};
use super::lock::{LOCK_FILE, Lock, Origin};
use super::patch::PatchBudget;
use super::paths::{IN_SUBMODULE, globset, join};
use super::recipe::{EngineInput, OverrideInput, PathRole, Recipe, RecipeBuild, RecipeBuilder};
use super::remote::Remotes;
use super::settings::listed_variables;
use super::{chart, kustomization};
use crate::source::catalog::spec::{HelmSpec, Override, PathEntry};
use crate::source::catalog::{CLUSTER_VERSION, Defect, DefectReason, directory};

impl RecipeBuilder<'_> {
    pub(super) fn build(&self, settings: Settings) -> RecipeBuild {
        let mut build = RecipeBuild::default();
        let item = self.item;
        let Some(path) = directory(&item.file, &item.spec.path) else {
            build.defects.push(item.defect("spec.path", "path is outside the source"));
            return build;
        };
        let listed = listed_variables(&item.spec);
        let mut values_only = listed.clone();
        values_only.retain(|name, _| !settings.binds.contains_key(name));
        build.recipe = Recipe { bundle: item.full_name(), path, settings, values_only, ..Recipe::default() };
        build.recipe.decryption_key = self.rules.decryption_key.map(str::to_owned);
        if item.spec.ansible().is_none() {
            let Some(stored) = self.resolve(&build.recipe.path.clone(), &mut build) else { return build };
            build.recipe.path = stored;
        }
        match item.spec.from.as_ref().map(|from| self.pinned_copy(from, &mut build)).transpose() {
            Ok(copy) => build.copy = copy,
            Err(defect) => {
                build.defects.push(defect);
                return build;
            }
        }
        self.add_engine_inputs(&listed, &mut build);
        let charts = self.add_overridden_charts(&listed, &mut build);
        build.attach_copy();
        let mut budget = PatchBudget::default();
        build.recipe.patches = self.patches("spec.patches", &item.spec.patches, &mut budget, &mut build);
        for (index, override_spec) in item.spec.overrides.iter().enumerate() {
            let field = format!("spec.overrides.{index}");
            let patches = self.patches(&format!("{field}.patches"), &override_spec.patches, &mut budget, &mut build);
            let mut extra = OverrideInput { patches, engine_input: charts[index], ..OverrideInput::default() };
            extra.api_versions.clone_from(&override_spec.api_versions);
            self.override_values(&field, override_spec, &listed, &mut extra, &mut build);
            self.override_components(&field, override_spec, &listed, &mut extra, &mut build);
            build.recipe.overrides.push(extra);
        }
        // Overrides that add nothing must give the same recipe as no overrides.
        if build.recipe.overrides.iter().all(OverrideInput::is_empty) {
            build.recipe.overrides.clear();
        }
        build
    }

    /// A folder's path with its links followed; `None` after a defect.
    fn resolve(&self, folder: &str, build: &mut RecipeBuild) -> Option<String> {
        let mut reader = InputCollector::new(self.snapshot);
        let stored = reader.resolve(folder);
        build.absorb(&mut reader);
        stored
    }

    fn override_values(
        &self,
        field: &str,
        override_spec: &Override,
        listed: &ListedVariables,
        extra: &mut OverrideInput,
        build: &mut RecipeBuild,
    ) {
        for (index, entry) in override_spec.values_files.iter().enumerate() {
            let field = format!("{field}.valuesFiles.{index}");
            let values_only = build.recipe.values_only.clone();
            let scan = |reader: &mut InputCollector<'_>, file: &str| reader.add_values(file, listed, &values_only);
            if let Some((path, input)) = self.values_file(&field, entry, build, scan) {
                extra.values.push(Values::File(path));
                extra.add(input);
            }
        }
        extra.values.push(Values::Plain(override_spec.values.clone()));
        extra.values.retain(|values| *values != Values::Plain(Map::new()));
        let field = format!("{field}.{}", if override_spec.values.is_empty() { "valuesFiles" } else { "values" });
        for values in extra.values.iter().filter_map(Values::plain) {
            match early_binding::needs(&values, listed) {
                Ok(needs) => extra.needs.extend(needs),
                Err(message) => build.defects.push(self.item.defect(&field, message)),
            }
        }
        if !extra.values.is_empty() && !build.recipe.may_use(|engine| matches!(engine, Engine::Helm(_))) {
            build.defects.push(self.item.defect(&field, "the override sets Helm values, but the bundle has no chart"));
        }
    }

    fn override_components(
        &self,
        field: &str,
        override_spec: &Override,
        listed: &ListedVariables,
        extra: &mut OverrideInput,
        build: &mut RecipeBuild,
    ) {
        for (index, folder) in override_spec.components.iter().enumerate() {
            let field = format!("{field}.components.{index}");
            if !build.recipe.may_use(|engine| matches!(engine, Engine::Kustomize { .. })) {
                let message = "components need a kustomization; add a kustomization.yaml, or use patches";
                return build.defects.push(self.item.defect(&field, message));
            }
            let collect = |root: &str, build: &mut RecipeBuild| self.kustomization(&field, root, listed, build);
            if let Some((path, input)) = self.entry(&field, folder, PathRole::Component, build, collect) {
                let stored = if let Engine::Kustomize { root } = &input.engine { root.clone() } else { path };
                extra.add(input);
                extra.additions.components.push(stored);
            }
        }
    }

    /// `scan` finds the variables that a file needs.
    fn values_file(
        &self,
        field: &str,
        entry: &PathEntry,
        build: &mut RecipeBuild,
        scan: impl Fn(&mut InputCollector<'_>, &str) -> BTreeSet<NeededVariable>,
    ) -> Option<(String, EngineInput)> {
        self.entry(field, entry, PathRole::ValuesFile, build, |file, build| {
            let mut reader = InputCollector::new(self.snapshot);
            if !reader.expects_file(file) {
                let problem = reader
                    .why_missing(Some(file), "does not exist in the source; give its path from the bundle's folder");
                build.defects.push(self.item.defect(field, format!("values file {} {problem}", entry.path())));
                return EngineInput::default();
            }
            reader.values_bytes = build.values_bytes;
            reader.add_file(file);
            let needs = scan(&mut reader, file);
            build.values_bytes = reader.values_bytes;
            build.absorb(&mut reader);
            EngineInput { needs, files: reader.files(), ..EngineInput::default() }
        })
    }

    fn kube_version(&self) -> (String, KubeVersionSource) {
        match self.item.spec.kube_version() {
            None => (self.rules.kube_version.to_owned(), KubeVersionSource::Cluster),
            Some(CLUSTER_VERSION) => (self.rules.kube_version.to_owned(), KubeVersionSource::GuardedCluster),
            Some(version) => (version.to_owned(), KubeVersionSource::Fixed),
        }
    }

    /// Applies the bundle's settings and the hub's rules to the charts that the bundle's files name.
    fn configure(&self, mut additions: Additions, mut remotes: Remotes, build: &mut RecipeBuild) -> Additions {
        let render = self.item.spec.render.clone().unwrap_or_default();
        let credentials_for = |wanted: &str| {
            let mut all = render.chart_credentials.iter();
            let found = all.find(|(url, _)| url.trim_end_matches('/') == wanted.trim_end_matches('/'));
            found.map(|(_, name)| name.clone())
        };
        for (origin, credentials) in &mut remotes.charts {
            *credentials = credentials_for(origin.url());
        }
        for base in remotes.bases.values_mut().filter(|base| base.is_artifact()) {
            base.credentials = credentials_for(&base.url);
        }
        build.remotes.extend(remotes);
        for helm in additions.inflations.iter_mut().map(|item| &mut item.helm) {
            helm.api_versions.extend(render.api_versions.iter().cloned());
            if helm.kube_version.is_empty() {
                (helm.kube_version, helm.kube_version_source) = self.kube_version();
            }
        }
        let inflated = additions.inflations.iter_mut().map(|item| &mut item.helm.chart);
        for chart in additions.subcharts.iter_mut().map(|item| &mut item.chart).chain(inflated) {
            let Chart::Archive { origin, credentials, .. } = chart else { continue };
            *credentials = credentials_for(origin.url());
            if origin.is_local_host() && !self.rules.is_local {
                let message = format!("{} is on the hub's own machine; serve it from another host", origin.describe());
                build.defects.push(self.item.defect("spec.path", message));
            }
        }
        additions
    }

    /// Adds the bundle's own engine input if a target uses it, and that of each target with its own kustomization.
    fn add_engine_inputs(&self, listed: &ListedVariables, build: &mut RecipeBuild) {
        let targets = &self.item.spec.targets;
        let own = targets.is_empty() || targets.iter().any(|target| target.kustomize.is_none());
        if own {
            let engine_input = self.own_engine_input(listed, build);
            build.recipe.engine_inputs.push(engine_input);
        }
        for (index, target) in targets.iter().enumerate() {
            let Some(other) = &target.kustomize else {
                build.recipe.targets.push(0);
                continue;
            };
            let engine_input = self.kustomize(&format!("spec.targets.{index}.kustomize"), &other.path, listed, build);
            let position = build.add_engine_input(engine_input);
            build.recipe.targets.push(position);
        }
    }

    /// For each override that sets a chart, adds an engine input and returns its index.
    fn add_overridden_charts(&self, listed: &ListedVariables, build: &mut RecipeBuild) -> Vec<Option<usize>> {
        let spec = &self.item.spec;
        let base = spec.render.as_ref().and_then(|render| render.helm.as_ref());
        let mut positions = Vec::new();
        for (index, extra) in spec.overrides.iter().enumerate() {
            let Some((helm, base)) = extra.helm.as_ref().zip(base) else {
                positions.push(None);
                continue;
            };
            let known = build.defects.len();
            let input = self.helm(&format!("spec.overrides.{index}.helm"), &helm.applied_to(base), listed, build);
            // The defects of the values have been found with the bundle's own chart.
            let mut found = build.defects.split_off(known);
            found.retain(|defect| !build.defects.contains(defect));
            build.defects.append(&mut found);
            positions.push(Some(build.add_engine_input(input)));
        }
        positions
    }

    fn own_engine_input(&self, listed: &ListedVariables, build: &mut RecipeBuild) -> EngineInput {
        let render = self.item.spec.render.clone().unwrap_or_default();
        if let Some(ansible) = &render.ansible {
            return self.ansible(ansible, build);
        }
        if let Some(kustomize) = &render.kustomize {
            return self.kustomize("spec.render.kustomize", &kustomize.path, listed, build);
        }
        if let Some(helm) = &render.helm {
            return self.helm("spec.render.helm", helm, listed, build);
        }
        if let Some(path) = self.item.spec.manifests_path() {
            return self.content("spec.render.manifests", path, build, |folder, build| {
                self.resolve(folder, build).map(|stored| self.manifests(&stored, build)).unwrap_or_default()
            });
        }
        self.content("spec.path", ".", build, |folder, build| match render.manifests {
            Some(_) => self.manifests(folder, build),
            None => self.detect_engine(folder, listed, build),
        })
    }

    fn detect_engine(&self, folder: &str, listed: &ListedVariables, build: &mut RecipeBuild) -> EngineInput {
        let exclude = globset(&self.item.spec.exclude).unwrap_or_default();
        let exists =
            |name: &str| !exclude.is_match(name) && join(folder, name).is_some_and(|path| self.snapshot.has(&path));
        if kustomization::NAMES.into_iter().any(exists) {
            return self.kustomization("spec.path", folder, listed, build);
        }
        if exists("Chart.yaml") {
            let plain = HelmSpec { chart: ".".into(), ..HelmSpec::default() };
            return self.helm_input("spec.render.helm", &plain, Some(folder), listed, build);
        }
        self.manifests(folder, build)
    }

    fn kustomize(&self, field: &str, folder: &str, listed: &ListedVariables, build: &mut RecipeBuild) -> EngineInput {
        self.content(field, folder, build, |root, build| self.kustomization(field, root, listed, build))
    }

    fn kustomization(&self, field: &str, root: &str, listed: &ListedVariables, build: &mut RecipeBuild) -> EngineInput {
        let Some(root) = self.resolve(root, build) else { return EngineInput::default() };
        let closure = kustomization::closure_with(&root, self.snapshot, listed, &build.recipe.values_only);
        build.needed_files.extend(closure.needed_files);
        // A missing kustomization is reported at the field that refers to it.
        let own = |defect: Defect| {
            if defect.file == root && defect.line == 0 { self.item.defect(field, defect.message) } else { defect }
        };
        build.defects.extend(closure.defects.into_iter().map(own));
        build.recipe.follows_links |= closure.has_links;
        build.scanned_paths += closure.scanned_paths;
        let additions = self.configure(closure.additions, closure.remotes, build);
        let engine = Engine::Kustomize { root };
        EngineInput { engine, additions, files: closure.files, needs: closure.needs, ..EngineInput::default() }
    }

    /// `chosen_at` is the path of the field that chooses the chart.
    fn helm(&self, chosen_at: &str, spec: &HelmSpec, listed: &ListedVariables, build: &mut RecipeBuild) -> EngineInput {
        if self.has_variable_origin() {
            let collect =
                |root: &str, build: &mut RecipeBuild| self.helm_input(chosen_at, spec, Some(root), listed, build);
            return self.content(&format!("{chosen_at}.chart"), &spec.chart, build, collect);
        }
        self.helm_input(chosen_at, spec, join(build.content_folder(), &spec.chart).as_deref(), listed, build)
    }

    /// `root` is the folder that `spec.chart` leads to, if that is in the source.
    fn helm_input(
        &self,
        chosen_at: &str,
        spec: &HelmSpec,
        root: Option<&str>,
        listed: &ListedVariables,
        build: &mut RecipeBuild,
    ) -> EngineInput {
        let field = |name: &str| format!("spec.render.helm.{name}");
        let mut reader = InputCollector::new(self.snapshot);
        let mut needs = BTreeSet::new();
        let chart = self.chart(chosen_at, spec, root, &mut reader, build);
        let display = chart::name_and_version(&chart, self.snapshot);
        let mut values_files = Vec::new();
        let mut choices = Vec::new();
        let scan = |reader: &mut InputCollector<'_>, file: &str| match listed.is_empty() {
            true => BTreeSet::new(),
            false => reader.values_needs(file, listed),
        };
        // Each chart of the bundle names the same files, which must not add up.
        let counted = build.values_bytes;
        for (index, entry) in spec.values_files.iter().enumerate() {
            if let Some((path, input)) = self.values_file(&field(&format!("valuesFiles.{index}")), entry, build, scan) {
                input.files.iter().for_each(|file| reader.add_file(&file.path));
                values_files.push(path);
                needs.extend(input.needs);
                choices.extend(input.choices);
            }
        }
        build.values_bytes = counted;
        match early_binding::needs(&Json::Object(spec.values.clone()), listed) {
            Ok(found) => needs.extend(found),
            Err(message) => build.defects.push(self.item.defect(&field("values"), message)),
        }
        build.absorb(&mut reader);
        let render = self.item.spec.render.clone().unwrap_or_default();
        let (kube_version, kube_version_source) = self.kube_version();
        let helm = Helm {
            chart,
            release: spec.release_name.clone().unwrap_or_else(|| self.item.name.clone()),
            values_files,
            values: if spec.values.is_empty() { Vec::new() } else { vec![Values::Plain(spec.values.clone())] },
            lookup: spec.lookup,
            skip_crds: spec.skip_crds,
            kube_version,
            kube_version_source,
            api_versions: render.api_versions,
            is_lookup_explicit: self.item.lines.contains_key(&field("lookup")),
            ..Helm::default()
        };
        let additions =
            self.configure(std::mem::take(&mut reader.additions), std::mem::take(&mut reader.remotes), build);
        EngineInput {
            engine: Engine::Helm(Box::new(helm)),
            additions,
            files: reader.files(),
            needs,
            chart: display,
            stands_for: None,
            choices,
        }
    }

    fn chart(
        &self,
        at: &str,
        spec: &HelmSpec,
        root: Option<&str>,
        reader: &mut InputCollector<'_>,
        build: &mut RecipeBuild,
    ) -> Chart {
        let field = |name: &str| format!("{at}.{name}");
        match Origin::of(spec) {
            Err((name, message)) => {
                build.defects.push(self.item.defect(&field(name), message));
                Chart::default()
            }
            Ok(Some(origin)) if origin.is_local_host() && !self.rules.is_local => {
                let position =
                    origin.archive_url().map_or(if origin.repo.is_some() { "repo" } else { "oci" }, |_| "url");
                let message = "charts on the hub's own machine are allowed only if the root source is a local path";
                build.defects.push(self.item.defect(&field(position), message));
                Chart::default()
            }
            Ok(Some(origin)) => {
                let field = field(if origin.archive_url().is_some() { "url" } else { "chart" });
                self.pinned(&field, &origin, spec.credentials.as_ref(), reader, build)
            }
            Ok(None) => {
                let Some(root) = root else {
                    build.defects.push(
                        self.item.defect(&field("chart"), format!("chart {:?} is outside the source", spec.chart)),
                    );
                    return Chart::default();
                };
                self.folder_chart(&field("chart"), root, reader, build)
            }
        }
    }

    fn folder_chart(
        &self,
        field: &str,
        folder: &str,
        reader: &mut InputCollector<'_>,
        build: &mut RecipeBuild,
    ) -> Chart {
        let Some(root) = reader.resolve(folder) else { return Chart::default() };
        let has_chart = join(&root, "Chart.yaml").is_some_and(|file| reader.expects_file(&file));
        if has_chart {
            chart::collect_files(&root, reader);
        } else if reader.kind_at(&root) == PathKind::Submodule {
            build.defects.push(self.item.defect(field, format!("{root} {IN_SUBMODULE}")));
        } else {
            let display_root = if root.is_empty() { "." } else { &root };
            let message =
                format!("folder {display_root} has no Chart.yaml; for a remote chart, set repo or oci, and version");
            build.defects.push(self.item.defect(field, message));
        }
        Chart::Folder(root)
    }

    fn pinned(
        &self,
        field: &str,
        origin: &Origin,
        credentials: Option<&String>,
        reader: &mut InputCollector<'_>,
        build: &mut RecipeBuild,
    ) -> Chart {
        let unpinned = || {
            let chart = origin.describe();
            self.item
                .defect(field, format!("{chart} is not pinned in {LOCK_FILE}; run `drover lock` and commit the file"))
                .with_reason(DefectReason::NotPinned)
        };
        if reader.kind_at(LOCK_FILE) != PathKind::File {
            build.defects.push(unpinned());
            return Chart::default();
        }
        let Some(bytes) = reader.content(LOCK_FILE) else { return Chart::default() };
        match Lock::read(&bytes) {
            Err((line, message)) => reader.unpinned(LOCK_FILE, line, &message),
            Ok(lock) => match lock.digest(origin) {
                None => build.defects.push(unpinned()),
                Some(digest) => {
                    let (origin, credentials) = (Box::new(origin.clone()), credentials.cloned());
                    reader.add_vendored_chart(digest);
                    return Chart::Archive { origin, credentials, digest };
                }
            },
        }
        Chart::default()
    }
}
