//! Evaluates an ApplicationSet's generators into sets of parameters.

use hub_desired::limits;
use hub_desired::source::yaml;
use serde_json::{Value as Json, json};

use super::clusters::{BY_NAME, Cluster, Clusters, INSTALLATION_LABEL, SECRET_LABEL};
use super::git::Git;
use super::merge::Merge;
use super::row::{ANY_LABEL, ANY_NAME, Row, flatten, has_references, normalize};
use super::template::{Failure, Template};
use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::object::Field;
use crate::selectors::{self, NAME_LABEL};
use crate::values::{self, Values};

pub(super) const KINDS: [&str; 5] = ["list", "clusters", "git", "matrix", "merge"];

#[derive(Clone, Copy)]
pub(super) struct Generators<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) clusters: &'a Clusters,
    pub(super) template: Template<'a>,
    /// Whether a cluster generator gives a row for each known cluster, instead of one with a selector.
    pub(super) lists_clusters: bool,
    /// Whether a Git generator gives a row for each folder, instead of one with placeholders.
    pub(super) lists_folders: bool,
}

fn refuse(field: &Field<'_>, text: &str) -> Finding {
    field.skip(text).because(Cause::Generator)
}

impl Generators<'_> {
    /// `outer` has the parameters from the first generator of a matrix.
    pub(super) fn rows(self, generator: &Field<'_>, outer: &Values) -> Result<Vec<Row>, Finding> {
        let mut keys = generator.peek().as_object().into_iter().flatten().map(|(key, _)| key.as_str());
        let kind = keys.find(|key| *key != "selector").unwrap_or_default();
        let options = generator.key(kind);
        let rows = match kind {
            "matrix" => self.matrix(&options, outer)?,
            "merge" => self.merge(&options, outer)?,
            "list" | "clusters" | "git" => self.leaf(kind, &options, outer)?,
            _ => {
                let advice = "only list, cluster, Git, matrix and merge generators are translated; import the \
                              generated Applications from `kubectl get applications -o yaml` instead";
                return Err(refuse(&options, advice));
            }
        };
        self.filter(&generator.get("selector"), outer, rows)
    }

    fn leaf(self, kind: &str, written: &Field<'_>, outer: &Values) -> Result<Vec<Row>, Finding> {
        let mut fields = written.map();
        fields.retain(|key, _| !matches!(&**key, "values" | "template" | "requeueAfterSeconds"));
        let filled = written.generate(self.fill(written, fields.into(), outer)?);
        let options = filled.root();
        let mut rows = match kind {
            "list" => list(&options)?,
            "clusters" => self.clusters(&options)?,
            _ => match Git::new(self.context, &options, self.template.is_go)? {
                git if !git.is_for_folders() => git.files()?,
                git if self.lists_folders => git.folders(),
                git => vec![git.any_folder().ok_or_else(|| refuse(&options, "its folders must be listed"))?],
            },
        };
        options.get("pathParamPrefix").take();
        let is_one_row = options.get("flatList").is_true();
        if let Some(unknown) = filled.unread(&[]).into_iter().next() {
            return Err(Finding { level: Level::Skipped, ..unknown }.because(Cause::Generator));
        }
        let shape = |parameters: &Values| if self.template.is_go { parameters.clone() } else { flatten(parameters) };
        let extra = written.get("values");
        for row in &mut rows {
            row.parameters = shape(&row.parameters);
            if !extra.map().is_empty() {
                let mut known = row.parameters.clone();
                values::merge(&mut known, outer);
                let filled = self.fill(&extra, extra.take().clone(), &known)?;
                row.parameters.extend(shape(&Values::from_iter([("values".to_owned(), filled)])));
            }
        }
        if is_one_row {
            return Ok(vec![Row::new(json!({"clusters": rows.iter().map(|row| &row.parameters).collect::<Vec<_>>()}))]);
        }
        Ok(rows)
    }

    fn fill(self, field: &Field<'_>, value: Json, parameters: &Values) -> Result<Json, Finding> {
        if parameters.is_empty() {
            return Ok(value);
        }
        let Some((filled, failures)) = self.template.fill(&value, &[parameters]).pop() else { return Ok(value) };
        failures.iter().find(|failure| !failure.is_kept).map_or(Ok(filled), |failure: &Failure| Err(failure.at(field)))
    }

    /// Applies a selector on the parameters.
    fn filter(self, field: &Field<'_>, outer: &Values, rows: Vec<Row>) -> Result<Vec<Row>, Finding> {
        if !field.exists() {
            return Ok(rows);
        }
        let filled = self.fill(field, field.take().clone(), outer)?;
        // Unlike a label's, these values can be any text.
        let selector = serde_json::from_value(filled.clone()).or_else(|_| selectors::parse(field, &filled))?;
        let mut kept = Vec::new();
        for row in rows {
            let (flat, mut labels) = (flatten(&row.parameters), Labels::new());
            for key in selector.match_labels.keys().chain(selector.match_expressions.iter().map(|rule| &rule.key)) {
                let value = flat.get(key).unwrap_or(&Json::Null);
                let is_unknown = value.as_str().is_some_and(|text| text.contains(BY_NAME));
                if is_unknown
                    || has_references(value)
                    || has_references(&filled)
                    || row.selector.is_some() && value.is_null()
                {
                    return Err(refuse(field, "it filters by each cluster's parameters"));
                }
                labels.extend(value.as_str().map(|text| (key.clone(), text.to_owned())));
            }
            kept.extend(selector.matches(&labels).then_some(row));
        }
        Ok(kept)
    }

    fn clusters(self, options: &Field<'_>) -> Result<Vec<Row>, Finding> {
        let (field, clusters) = (options.get("selector"), self.clusters);
        let selector = clusters.selector(selectors::parse(&field, field.take())?);
        let matching = clusters.matching(&selector);
        if self.lists_clusters {
            return Ok(matching.iter().map(|(_, cluster)| cluster_row(cluster)).collect());
        }
        if clusters.is_shared || options.get("flatList").is_true() {
            return Err(refuse(options, "it needs the list of clusters"));
        }
        if matching.iter().any(|(name, _)| **name == clusters.local) {
            self.context.cluster(&clusters.local, Labels::new());
        } else if matching.is_empty() {
            let scope = clusters.installation.as_ref().map(|name| format!(" and {INSTALLATION_LABEL}: {name}"));
            let text = format!(
                "no known cluster matches; declare each Cluster with the labels of its Secret, its name as {NAME_LABEL}{}",
                scope.unwrap_or_default()
            );
            self.context.report([field.finding(Level::Note, &text).because(Cause::Cluster)]);
        }
        let parameters = json!({"name": ANY_NAME, "nameNormalized": ANY_NAME, "server": format!("{BY_NAME}{ANY_NAME}"),
            "metadata": {"labels": {ANY_LABEL: ANY_NAME}}});
        Ok(vec![Row { selector: Some(selector), ..Row::new(parameters) }])
    }

    fn merge(self, options: &Field<'_>, outer: &Values) -> Result<Vec<Row>, Finding> {
        let generators = options.get("generators").items();
        let all: Vec<Vec<Row>> = generators.iter().map(|one| self.rows(one, outer)).collect::<Result<_, _>>()?;
        let merge = Merge { context: self.context, clusters: self.clusters, keys: options.get("mergeKeys").texts() };
        merge.rows(&all).map_err(|text| refuse(options, text))
    }

    fn matrix(self, options: &Field<'_>, outer: &Values) -> Result<Vec<Row>, Finding> {
        let [first, second] = &options.get("generators").items()[..] else {
            return Err(refuse(options, "a matrix needs exactly two generators; correct it and import again"));
        };
        let (firsts, mut rows) = (self.rows(first, outer)?, Vec::new());
        if firsts.is_empty() {
            second.take();
        }
        for left in firsts {
            let mut known = left.parameters.clone();
            values::merge(&mut known, outer);
            for mut row in self.rows(second, &known)? {
                if left.selector.is_some() && row.selector.is_some() {
                    return Err(refuse(options, "it combines two cluster generators"));
                }
                values::merge(&mut row.parameters, &left.parameters);
                row.matches.extend_from_slice(&left.matches);
                rows.push(Row { selector: row.selector.or(left.selector.clone()), ..row });
            }
            if rows.len() > limits::BUNDLES_PER_SOURCE_MAX {
                let max = limits::BUNDLES_PER_SOURCE_MAX;
                return Err(refuse(options, &format!("it generates more than {max} Applications; split it")));
            }
        }
        Ok(rows)
    }
}

fn cluster_row(cluster: &Cluster) -> Row {
    let mut metadata = json!({"labels": cluster.labels});
    if let Some(annotations) = &cluster.annotations {
        (metadata["annotations"], metadata["labels"][SECRET_LABEL]) = (json!(annotations), "cluster".into());
    }
    let Cluster { name, server, .. } = cluster;
    Row::new(json!({"name": name, "nameNormalized": normalize(name), "server": server, "metadata": metadata}))
}

fn list(options: &Field<'_>) -> Result<Vec<Row>, Finding> {
    let (mut elements, field) = (options.get("elements").list(), options.get("elementsYaml"));
    let documents = yaml::read(field.text().unwrap_or_default().as_bytes());
    match documents.map(|all| all.first().map(|document| document.root.to_json())) {
        Ok(Some(Json::Array(more))) => elements.extend(more),
        Ok(None | Some(Json::Null)) => {}
        _ => return Err(refuse(&field, "it is not a YAML list; correct it and import again")),
    }
    Ok(elements.into_iter().map(Row::new).collect())
}
