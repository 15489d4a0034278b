//! Edits and pushes the files of the sources, and publishes each head as the hub does.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_delivery::{Backfill, Head, NewBodies, Origin, by_digest};
use hub_desired::desired::ClusterFacts;
use hub_desired::goal::{Pair, withheld};
use hub_desired::source::catalog::Catalog;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::selector::Index;
use hub_releases::facts::{Clusters, Union};

use super::{Fleet, Member};
use crate::repository::{Commit, Files, ROOT_SOURCE, Repository};
use crate::site::Site;
use crate::yaml;

#[derive(Debug, Default)]
pub(super) struct Git {
    pub(super) repository: Repository,
    /// The working tree of each source.
    trees: BTreeMap<String, Files>,
    /// The last commit that gave each bundle goals.
    pub(super) published: BTreeMap<String, Arc<Commit>>,
    /// The clusters that join once Git declares them, in that order.
    joining: Vec<String>,
    errors: Vec<String>,
    /// Whether the next publish is the first of an upgraded hub.
    is_upgraded: bool,
}

/// A path such as `team:web/drover.yaml` is in another source than the root.
fn split(path: &str) -> (&str, &str) {
    path.split_once(':').unwrap_or((ROOT_SOURCE, path))
}

/// The policies of each source's `may.rollouts`.
pub(super) fn permitted_policies(root: &Catalog) -> BTreeMap<String, Vec<RolloutPolicySpec>> {
    let permitted = root.sources.iter().filter_map(|(name, source)| {
        let names = source.spec.may.rollouts.as_ref()?;
        Some((name.clone(), names.iter().filter_map(|name| Some(root.policy_named(name)?.spec.clone())).collect()))
    });
    permitted.collect()
}

impl Fleet {
    pub fn write(&mut self, path: &str, text: impl Into<String>) -> &mut Self {
        let (source, path) = split(path);
        self.git.trees.entry(source.into()).or_default().insert(path.into(), text.into());
        self
    }

    /// Removes a file or folder.
    pub fn remove(&mut self, path: &str) -> &mut Self {
        assert!(!self.take_files(path).is_empty(), "there is no {path}");
        self
    }

    /// Moves a file or folder.
    pub fn rename(&mut self, from: &str, to: &str) -> &mut Self {
        let files = self.take_files(from);
        assert!(!files.is_empty(), "there is no {from}");
        files.into_iter().for_each(|(rest, text)| _ = self.write(&format!("{to}{rest}"), text));
        self
    }

    /// Declares or relabels a cluster. A new one joins with the next push.
    pub fn cluster(&mut self, name: &str, labels: &str) -> &mut Self {
        self.cluster_with(name, labels, "")
    }

    pub fn cluster_with(&mut self, name: &str, labels: &str, spec: &str) -> &mut Self {
        self.git.joining.push(name.into());
        self.write(&format!("{name}.drover.yaml"), yaml::cluster(name, labels, spec))
    }

    pub fn policy(&mut self, name: &str, spec: &str) -> &mut Self {
        self.write(&format!("{name}-policy.drover.yaml"), yaml::policy(name, spec))
    }

    /// Declares the bundle of the folder with that name.
    pub fn bundle(&mut self, folder: &str, spec: &str) -> &mut Self {
        self.write(&format!("{folder}/drover.yaml"), yaml::bundle(split(folder).1, spec))
    }

    /// Writes the Deployment that has the name of its folder.
    pub fn image(&mut self, folder: &str, tag: &str) -> &mut Self {
        let name = split(folder).1;
        self.write(&format!("{folder}/{name}.yaml"), yaml::deployment(name, tag))
    }

    /// Writes a ConfigMap into the file with its name.
    pub fn config(&mut self, folder: &str, name: &str, value: &str) -> &mut Self {
        self.write(&format!("{folder}/{name}.yaml"), yaml::config_map(name, value))
    }

    /// Commits the working trees, which must have no error.
    #[track_caller]
    pub fn push(&mut self) -> &mut Self {
        assert_eq!(self.push_with_errors(), "");
        self
    }

    /// Publishes the working trees as if an upgraded hub had rendered the last commit that way.
    #[track_caller]
    pub fn rerender(&mut self) -> &mut Self {
        self.git.is_upgraded = true;
        self.push().git.is_upgraded = false;
        self
    }

    /// Returns the errors, one on each line.
    pub fn push_with_errors(&mut self) -> String {
        let mut trees = Vec::from_iter(self.git.trees.clone());
        trees.sort_by_key(|(source, _)| source != ROOT_SOURCE);
        for (source, files) in trees {
            let head = self.git.repository.head(&source);
            if source == ROOT_SOURCE || head.as_ref().is_none_or(|head| head.files != files) {
                self.git.repository.push(&source, head, files);
            }
        }
        for name in std::mem::take(&mut self.git.joining) {
            if self.members.iter().all(|member| member.name != name) {
                self.members.push(Member { site: Site::new(&name, self.unix_millis()), name });
            }
        }
        self.publish(&[]);
        self.run(0);
        self.git.errors.join("\n")
    }

    /// The id of the root source's head.
    #[must_use]
    pub fn head(&self) -> String {
        self.git.repository.head(ROOT_SOURCE).unwrap().id.clone()
    }

    /// Takes the commits after `base` out of the root source, and commits the working tree on top of it.
    pub fn force_push(&mut self, base: &str) -> &mut Self {
        let head = self.git.repository.head(ROOT_SOURCE).unwrap();
        let removed = Vec::from_iter(head.history().map(|commit| commit.id.clone()).take_while(|id| id != base));
        let parent = self.git.repository.commit(base);
        self.git.repository.push(ROOT_SOURCE, Some(parent), self.git.trees[ROOT_SOURCE].clone());
        self.publish(&removed);
        self.run(0)
    }

    /// Gives the root source's working tree the files of a commit.
    pub fn check_out(&mut self, commit: &str) -> &mut Self {
        self.git.trees.insert(ROOT_SOURCE.into(), self.git.repository.commit(commit).files.clone());
        self
    }

    /// The files at or below a path, each with the rest of its path.
    fn take_files(&mut self, path: &str) -> Vec<(String, String)> {
        let (source, path) = split(path);
        let tree = self.git.trees.entry(source.into()).or_default();
        let is_below =
            |file: &str| file.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let files = tree.extract_if(.., |file, _| is_below(file));
        files.map(|(file, text)| (file[path.len()..].to_owned(), text)).collect()
    }

    /// The clusters that can receive assignments, sorted by name.
    pub(super) fn cluster_facts(&self) -> Vec<ClusterFacts> {
        let root = self.git.repository.head(ROOT_SOURCE).unwrap();
        let declared = root.catalog.clusters.iter().map(|(name, cluster)| ClusterFacts {
            number: self.number(name),
            name: name.clone(),
            labels: cluster.labels.clone(),
            ..ClusterFacts::default()
        });
        let is_gone = |number| self.holds.leaving.contains(number) || self.removed.contains(number);
        declared.filter(|cluster| !is_gone(cluster.number)).collect()
    }

    pub(super) fn publish(&mut self, removed_commits: &[String]) {
        let clusters = self.cluster_facts();
        let labels: Index = clusters.iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
        let heads = self.git.repository.heads();
        let permitted = permitted_policies(&heads[0].catalog);
        self.git.errors.clear();
        for commit in heads {
            let goals = self.git.repository.goals(&commit, &clusters);
            self.log.bodies.0.extend(self.git.repository.bodies.0.clone());
            let gap = goals.gap(&commit.catalog, &clusters);
            let published = &self.git.published;
            let in_files = commit.errors.iter().chain(goals.defects.iter().filter(|defect| !defect.note));
            self.git.errors.extend(in_files.map(|defect| format!("{}: {}", defect.file, defect.message)));
            let is_edited = |name: &str| published.get(name).is_none_or(|last| !last.has_same_inputs(&commit, name));
            let mut goals = commit.reduce(self.log.state(), goals, is_edited);
            for desired in goals.bundles.values_mut() {
                desired.inputs.origin = match desired.inputs.is_edited {
                    _ if self.git.is_upgraded => Origin::Inherited,
                    true => Origin::Commit,
                    false => Origin::Untouched,
                };
            }
            if commit.source == ROOT_SOURCE {
                goals.removed_commits = removed_commits.to_vec();
            }
            let head = Head {
                source: &commit.source,
                commit: &commit.id,
                goals: &goals,
                gap: gap.as_ref(),
                labels: &labels,
                permitted_policies: permitted.get(&commit.source).map(Vec::as_slice),
            };
            let defects = self.log.write(|delivery, library| delivery.publish(library, head));
            let stored = goals.bundles.keys().filter(|name| defects.iter().all(|defect| defect.bundle() != *name));
            self.git.published.extend(stored.map(|name| (name.clone(), Arc::clone(&commit))));
            self.git.errors.extend(defects.iter().map(ToString::to_string));
        }
    }

    pub(super) fn serve(&mut self, request: &Backfill) {
        let mut clusters = self.cluster_facts();
        clusters.retain(|cluster| request.clusters.contains(cluster.number));
        let commit = self.git.repository.commit(&request.commit);
        let pairs = match self.git.repository.earlier_goals(&commit, &request.bundle, &clusters) {
            Ok(goals) => {
                Vec::from_iter(by_digest(&goals, &mut NewBodies::new()).map(|(pair, own)| (pair, own.clone())))
            }
            Err(reason) => {
                let pair = Pair { variant: withheld::digest(), variables: withheld::table(reason).digest() };
                vec![(pair, request.clusters.clone())]
            }
        };
        self.log.bodies.0.extend(self.git.repository.bodies.0.clone());
        let untargeted: Clusters = &request.clusters - pairs.iter().map(|(_, own)| own).union();
        let pairs = pairs.iter().map(|(pair, own)| (Some(*pair), own)).chain([(None, &untargeted)]);
        self.log.write(|delivery, _| delivery.backfill(request.id, request.release, pairs));
        self.publish(&[]);
    }
}
