//! The result of reading one application for one set of clusters, independent of the tool that it came from.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hub_desired::source::selector::Selector;
use proto_model::bind::{CLUSTER, check_name};
use serde_json::{Value as Json, json};

use crate::finding::{Cause, Finding, Level, Place};
use crate::object::{Document, Field};
use crate::values::Values;
use crate::yaml_text::Comment;

/// All paths are from the root of the tree.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unit {
    /// Units with the same name become one bundle, if overrides can express their differences.
    pub(crate) name: String,
    /// The name of the cluster or customization; tells units of the same name apart.
    pub(crate) variant: String,
    pub(crate) origin: Place,
    /// Disjoint.
    pub(crate) selectors: Vec<Selector>,
    pub(crate) engine: Engine,
    pub(crate) settings: Settings,
    pub(crate) values_files: Vec<String>,
    /// They win over `values_files`.
    pub(crate) values: Values,
    pub(crate) patches: Vec<Json>,
    pub(crate) variables: BTreeMap<String, String>,
    /// The documents that its values were copied from, for their comments. Later ones override earlier ones.
    pub(crate) documents: Vec<Rc<Document>>,
    /// The variables that the cluster supplies.
    pub(crate) supplied: BTreeMap<String, Supply>,
    /// The value of each such variable in a cluster that lacks it.
    pub(crate) fallbacks: BTreeMap<String, String>,
    /// The variables from a Secret that Helm values use.
    pub(crate) late_variables: BTreeSet<String>,
    /// The variables that have no value, and whose references have a default.
    pub(crate) unset_variables: BTreeSet<String>,
    /// The names of the references in its values and patches that have to stay text.
    pub(crate) literals: BTreeSet<String>,
    /// The same for its manifests, or its chart's templates.
    pub(crate) output_literals: BTreeSet<String>,
    /// Its variables are also bound in its chart's output, as 0.3.0 imported them.
    pub(crate) binds_chart_output: bool,
    /// The settings that 0.3.0 translated with another meaning.
    pub(crate) corrections: Vec<Finding>,
    /// The comments of its Helm values, by their path.
    pub(crate) remarks: BTreeMap<Vec<String>, Comment>,
    /// The variables whose values are not in its bundle.
    pub(crate) unknown_variables: Vec<String>,
    /// The variables that appear in names or namespaces.
    pub(crate) identity_variables: Vec<String>,
    /// The names under which other units can depend on this one.
    pub(crate) provides: Vec<String>,
    pub(crate) needs: Vec<Dependency>,
    /// It has only the ConfigMaps and Secrets in its cluster's own folder, which no other cluster should get.
    pub(crate) is_site_data: bool,
    /// The Git generator that gave it, and the folder that matched.
    pub(crate) glob: Option<(Rc<FolderGlob>, String)>,
    /// Its name without the parts that vary with its ApplicationSet's selector, if it has any: `web` for `web-{{region}}`.
    pub(crate) general_name: Option<String>,
    /// Its name without the words for its cluster or stage: `web` for `web-prod`.
    pub(crate) application: String,
    /// The unit for a cluster that is added later with the profile of this one's cluster, if that gets the application.
    pub(crate) newcomer: Option<Box<Unit>>,
    /// It gets a bundle of its own, because the shared one has a defect.
    pub(crate) stands_alone: bool,
    /// The reasons why its bundle must not be deployed as it is.
    pub(crate) blockers: Vec<Finding>,
}

/// How the bundles of a Git generator depend on their folders. The names have the placeholders of `folders`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FolderGlob {
    pub(crate) declaration: String,
    pub(crate) include: Vec<String>,
    pub(crate) exclude: Vec<String>,
    /// All that match today.
    pub(crate) folders: BTreeSet<String>,
    pub(crate) units_per_folder: usize,
    pub(crate) name: String,
    pub(crate) namespace: Option<String>,
    pub(crate) release: Option<String>,
    /// Whether a folder's files decide its engine.
    pub(crate) is_detected: bool,
}

/// The objects of a cluster that can have a variable's value, each as `NAMESPACE/NAME`. Later ones take precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Supply {
    pub(crate) config_maps: Vec<String>,
    pub(crate) secrets: Vec<String>,
    /// Equal for objects that have the same content, such as one manifest in several namespaces.
    pub(crate) origins: Vec<String>,
    /// Whether Git shows that the object has the key.
    pub(crate) is_certain: bool,
}

impl Supply {
    pub(crate) fn extend(&mut self, other: &Self) {
        let add = |own: &mut Vec<String>, more: &[String]| {
            let new: Vec<String> = more.iter().filter(|name| !own.contains(name)).cloned().collect();
            own.extend(new);
        };
        add(&mut self.config_maps, &other.config_maps);
        add(&mut self.secrets, &other.secrets);
        add(&mut self.origins, &other.origins);
    }
}

/// An application that did not become a unit.
#[derive(Clone, Debug)]
pub(crate) struct Missed {
    pub(crate) name: String,
    /// Empty if its clusters are unknown.
    pub(crate) selectors: Vec<Selector>,
    pub(crate) finding: Finding,
}

#[derive(Clone, Debug)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// Reported if no imported bundle provides it.
    pub(crate) if_missing: Finding,
}

impl Dependency {
    pub(crate) fn new(name: String, field: &Field<'_>) -> Self {
        let advice = format!("{name} has no enabled bundle for the same clusters; add `dependsOn` once it has one");
        Self { name, if_missing: field.finding(Level::Untranslated, &advice).because(Cause::Dependency) }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Engine {
    /// The globs are relative to the folder. Without `include`, every manifest in it or below it is read.
    Manifests {
        folder: String,
        include: Vec<String>,
        exclude: Vec<String>,
    },
    Kustomize {
        folder: String,
    },
    Helm {
        chart: Chart,
        release: String,
    },
    /// Manifests or a kustomization elsewhere. `from` is the bundle's field.
    Remote {
        from: Json,
        include: Vec<String>,
        exclude: Vec<String>,
    },
}

impl Default for Engine {
    fn default() -> Self {
        Self::manifests("")
    }
}

impl Engine {
    pub(crate) fn manifests(folder: &str) -> Self {
        Self::Manifests { folder: folder.to_owned(), include: Vec::new(), exclude: Vec::new() }
    }

    /// `None` for content that is not in this repository.
    pub(crate) fn folder(&self) -> Option<&str> {
        match self {
            Self::Manifests { folder, .. }
            | Self::Kustomize { folder }
            | Self::Helm { chart: Chart::Folder(folder), .. } => Some(folder),
            Self::Helm { .. } | Self::Remote { .. } => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Chart {
    Folder(String),
    Published {
        url: String,
        name: String,
        version: String,
        credentials: Option<String>,
    },
    /// In another Git repository; the bundle's `from`.
    Remote(Json),
    /// The fields of `render.helm` that name an archive's URL or an OCI digest.
    Exact(Json),
}

/// The settings that are the same for all clusters of a bundle.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Settings {
    pub(crate) namespace: Option<String>,
    pub(crate) service_account: Option<String>,
    /// The Helm release to take over.
    pub(crate) helm_release: Option<String>,
    pub(crate) kube_version: Option<String>,
    pub(crate) api_versions: Vec<String>,
    pub(crate) skips_crds: bool,
    pub(crate) runs_post_hooks_after_apply: bool,
    pub(crate) ignore: Vec<Json>,
    pub(crate) needs_approval: bool,
    /// The old tool does not delete objects that leave Git.
    pub(crate) never_prunes: bool,
    pub(crate) orphans: bool,
    pub(crate) only_reports_drift: bool,
    pub(crate) has_flux_syntax: bool,
    /// The old tool's namespace, if it has objects there. It is missing in a new cluster, or once the tool is uninstalled.
    pub(crate) tool_namespace: Option<&'static str>,
}

impl Unit {
    /// Recognises the unit in a later import. It is stored, so its form must not change.
    pub(crate) fn id(&self) -> String {
        let kind = if self.is_chart() { "chart" } else { "manifests" };
        format!("{}/{}/{}/{kind}", self.variant, self.settings.namespace.as_deref().unwrap_or_default(), self.name)
    }

    /// The cluster that it selects by its name and nothing else.
    pub(crate) fn only_cluster(&self) -> Option<&str> {
        let [selector] = &self.selectors[..] else { return None };
        let is_alone = selector.match_labels.len() == 1 && selector.match_expressions.is_empty();
        crate::selectors::named_cluster(selector).filter(|_| is_alone)
    }

    pub(crate) fn with_newcomer(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.newcomer.as_deref())
    }

    pub(crate) fn is_chart(&self) -> bool {
        matches!(self.engine, Engine::Helm { .. })
    }

    pub(crate) fn targets(&self, labels: &BTreeMap<String, String>) -> bool {
        self.selectors.iter().any(|selector| selector.matches(labels))
    }

    pub(crate) fn take_over_release(&mut self) {
        if let Engine::Helm { release, .. } = &self.engine {
            self.settings.helm_release = Some(release.clone());
        }
    }

    pub(crate) fn block(&mut self, field: &Field<'_>, text: &str) {
        self.blockers.push(field.finding(Level::Disabled, text));
    }

    /// Records how 0.3.0 translated a field, for an update of its import.
    pub(crate) fn correct(&mut self, field: &Field<'_>, mistake: &str) {
        let finding = field.remark(Level::Untranslated, &format!("the earlier import {mistake}"));
        self.corrections.push(finding.because(Cause::Mistranslated));
    }

    /// No old tool substitutes in a chart's output, but Drover binds patches and late variables only there.
    pub(crate) fn is_for_values_only(&self, name: &str) -> bool {
        let needs_output = self.late_variables.contains(name) || refers_to(&json!(self.patches).to_string(), name);
        self.is_chart() && !self.binds_chart_output && !needs_output
    }

    /// The names that its bundle lists in `variables`.
    pub(crate) fn variable_names(&self) -> BTreeSet<&str> {
        let uses_cluster = json!([self.values, self.patches]).to_string().contains("${cluster.");
        let names = self.variables.keys().chain(self.supplied.keys()).map(String::as_str);
        names.chain(uses_cluster.then_some("cluster")).collect()
    }

    /// Whether a bundle with this unit binds the name, wherever its value is.
    pub(crate) fn lists(&self, name: &str) -> bool {
        self.unknown_variables.iter().any(|own| own == name) || self.variable_names().contains(name)
    }
}

/// The names that a bundle would have to list to bind the references in a text.
pub(crate) fn referenced_names(text: &str) -> impl Iterator<Item = String> {
    let names = text.split("${").skip(1).filter_map(|rest| Some(rest.split_once(['}', '|'])?.0));
    let names = names.map(|name| if name.starts_with("cluster.") { CLUSTER } else { name });
    names.filter(|name| check_name(name).is_ok()).map(str::to_owned)
}

/// Whether a text has a reference that Drover binds if the name is listed.
pub(crate) fn refers_to(text: &str, name: &str) -> bool {
    ['}', '|', '.'].iter().any(|end| text.contains(&format!("${{{name}{end}")))
}
