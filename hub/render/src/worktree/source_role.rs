//! Determines whether a working tree is read as the root source, or as an additional source with the permissions that
//! the root grants it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hub_desired::source::catalog::spec::May;
use hub_desired::source::catalog::{Cache, Catalog, parse};
use hub_desired::source::tree::is_declaration;
use hub_desired::source::yaml::unknown;

use super::tree::{self, TreeError};

/// The source's name when no hub provides one.
pub const SOURCE: &str = "main";

#[derive(Clone, Debug, PartialEq)]
pub struct SourceRole {
    pub(super) source: String,
    /// The root source's catalog; `None` if the tree is the root source.
    pub(super) root: Option<Box<Catalog>>,
    pub(super) may: Option<May>,
    /// The labels of clusters that joined with a token and need no declaration.
    pub(super) joined: BTreeMap<String, BTreeMap<String, String>>,
    /// The facts to assume for every cluster.
    pub(super) facts: BTreeMap<String, String>,
    pub(super) fleet: BTreeMap<String, FleetCluster>,
    pub(super) isolates_failures: bool,
    pub(super) is_probe: bool,
}

/// A cluster's labels, facts and variables, as the hub has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FleetCluster {
    pub is_declared: bool,
    pub labels: BTreeMap<String, String>,
    pub token_labels: BTreeMap<String, String>,
    pub facts: BTreeMap<String, String>,
    pub variables: BTreeMap<String, String>,
}

#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// The root source has no valid declaration of the source.
    #[error("{0}")]
    Undeclared(String),
}

impl Default for SourceRole {
    /// The root source.
    fn default() -> Self {
        Self {
            isolates_failures: false,
            is_probe: false,
            source: SOURCE.into(),
            root: None,
            may: None,
            joined: BTreeMap::new(),
            facts: BTreeMap::new(),
            fleet: BTreeMap::new(),
        }
    }
}

impl SourceRole {
    /// The role of the source `name`, as declared by the root source in the folder `root`.
    pub fn of(root: &Path, name: &str) -> Result<Self, RoleError> {
        let mut snapshot = tree::paths(root)?;
        let declarations: BTreeSet<String> =
            snapshot.files.keys().filter(|path| is_declaration(path)).cloned().collect();
        tree::read(root, &mut snapshot, declarations)?;
        let parsed = parse(&snapshot, SOURCE, None, &mut Cache::default());
        if let Some(item) = parsed.catalog.sources.get(name) {
            let may = Some(item.spec.may.clone());
            return Ok(Self { source: name.to_owned(), may, root: Some(Box::new(parsed.catalog)), ..Self::default() });
        }
        let known: Vec<&str> = parsed.catalog.sources.keys().map(String::as_str).collect();
        let mut reason = format!("{}: {}", root.display(), unknown("source", name, &known));
        // The source's declaration may be among the invalid ones.
        for defect in parsed.defects.iter().filter(|defect| !defect.note && defect.bundle.is_none()) {
            reason += &format!("\n{defect}");
        }
        Err(RoleError::Undeclared(reason))
    }

    /// Adds the clusters of a running fleet. Declared labels take precedence over theirs.
    #[must_use]
    pub fn with_joined(self, joined: BTreeMap<String, BTreeMap<String, String>>) -> Self {
        Self { joined, ..self }
    }

    /// As on the hub, an error in some clusters then leaves the others their goals. It is still a defect.
    #[must_use]
    pub fn isolating_failures(self) -> Self {
        Self { isolates_failures: true, ..self }
    }

    /// For `import`, which renders content without its variables to find the references in it.
    #[must_use]
    pub fn probing(self) -> Self {
        Self { is_probe: true, ..self }
    }

    #[must_use]
    pub fn with_facts(self, facts: BTreeMap<String, String>) -> Self {
        Self { facts, ..self }
    }

    pub fn add_fleet_cluster(&mut self, name: String, cluster: FleetCluster) {
        self.fleet.insert(name, cluster);
    }

    #[must_use]
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Whether the root source gives this source no decryption key of its own. The root's own key is not in Git.
    pub(super) fn lacks_key(&self) -> bool {
        let Some(root) = &self.root else { return false };
        let all = root.sources.values().map(|source| &source.spec);
        let declared = root.sources.get(&self.source);
        declared.is_some_and(|source| source.spec.decryption_key.is_none() || source.spec.shares_key(all))
    }

    /// Describes the role for messages; `None` for the root source, which has no restrictions.
    #[must_use]
    pub fn restriction(&self) -> Option<String> {
        self.root.as_ref().map(|_| format!("read as source {}, restricted by its `may` permissions", self.source))
    }

    /// The labels of all clusters, by name.
    pub(super) fn clusters(&self, own: &Catalog) -> BTreeMap<String, BTreeMap<String, String>> {
        let mut all = self.joined.clone();
        for (name, cluster) in &self.fleet {
            // Only a change to the root source can edit or remove a declaration.
            if self.root.is_some() {
                all.insert(name.clone(), cluster.labels.clone());
            } else if !cluster.is_declared || own.clusters.contains_key(name) {
                all.insert(name.clone(), cluster.token_labels.clone());
            }
        }
        for (name, item) in &self.root_catalog(own).clusters {
            let labels = item.labels.iter().map(|(label, value)| (label.clone(), value.clone()));
            all.entry(name.clone()).or_default().extend(labels);
        }
        all
    }

    /// The catalog that declares the clusters, which is the root source's.
    pub(super) fn root_catalog<'a>(&'a self, own: &'a Catalog) -> &'a Catalog {
        self.root.as_deref().unwrap_or(own)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::renderer::Renderer;
    use crate::worktree::Worktree;

    const CLUSTERS: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a, labels: {team: a}}\n---\n\
                            apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: b, labels: {team: b}}\n---\n";
    const TEAM: &str = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}\nspec:\n  \
                        url: https://git.example.com/team.git\n  may:\n    namespaces: [team-a]\n    \
                        clusters: {selector: {matchLabels: {team: a}}}\n";

    fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(path, text)| std::fs::write(dir.path().join(path), text).unwrap());
        dir
    }

    fn team(namespace: &str) -> tempfile::TempDir {
        let bundle =
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: app}\nspec: {targets: [{selector: {}}]}\n";
        let object = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: app, namespace: {namespace}}}\n");
        tree(&[("drover.yaml", bundle), ("app.yaml", &object)])
    }

    fn read(folder: &tempfile::TempDir, role: &SourceRole) -> (Worktree, Vec<String>) {
        let worktree = Worktree::load(folder.path(), role, &Renderer::default()).unwrap();
        let defects =
            worktree.lint().into_iter().filter(|defect| !defect.note).map(|defect| defect.to_string()).collect();
        (worktree, defects)
    }

    #[test]
    fn restricts_only_additional_sources() {
        let (mine, theirs) = (team("team-a"), team("kube-system"));
        assert!(read(&theirs, &SourceRole::default()).1.is_empty(), "the root source is unrestricted");
        // The object is rejected whether or not any cluster is declared.
        for root in [tree(&[("drover.yaml", &(CLUSTERS.to_owned() + TEAM))]), tree(&[("drover.yaml", TEAM)])] {
            let role = SourceRole::of(root.path(), "team").unwrap();
            assert!(read(&mine, &role).1.is_empty());
            let found = read(&theirs, &role).1;
            assert!(found.len() == 1 && found[0].starts_with("drover.yaml:1: defect: "), "{found:?}");
            assert!(found[0].contains("namespace kube-system is not allowed for this source"), "{found:?}");
        }
    }

    /// The hub has no key for a Secret, so the ciphertext need not be real.
    fn encrypted_secret(metadata: &str, options: &str) -> String {
        let value = "ENC[AES256_GCM,data:aGk=,iv:aGk=,tag:aGk=,type:str]";
        format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{{metadata}}}\nstringData:\n  password: {value}\nsops:\n  \
             age: [{{recipient: age1a, enc: a}}]\n  lastmodified: '2026-01-01T00:00:00Z'\n  mac: {value}\n  \
             encrypted_regex: ^stringData$\n  {options}\n"
        )
    }

    #[test]
    fn a_team_has_only_files_of_its_own_namespaces_decrypted() {
        let bundle = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: app}\n\
                      spec: {namespace: team-a, targets: [{selector: {}}]}\n";
        let own = encrypted_secret("name: a, namespace: team-a", "");
        for (file, expected) in [
            (own.clone(), None),
            (encrypted_secret("name: a", ""), Some("a.yaml names no namespace")),
            (encrypted_secret("name: a, namespace: team-a", "mac_only_encrypted: true"), Some("mac_only_encrypted")),
            (format!("{own}---\n{}", encrypted_secret("name: b, namespace: bank", "")), Some("for another namespace")),
        ] {
            let team = tree(&[("drover.yaml", bundle), ("a.yaml", &file)]);
            assert_eq!(read(&team, &SourceRole::default()).1, [""; 0], "the root source is unrestricted");
            for root in [tree(&[("drover.yaml", &(CLUSTERS.to_owned() + TEAM))]), tree(&[("drover.yaml", TEAM)])] {
                let found = read(&team, &SourceRole::of(root.path(), "team").unwrap()).1.concat();
                assert!(expected.map_or(found.is_empty(), |text| found.contains(text)), "{expected:?}: {found}");
            }
        }
    }

    #[test]
    fn targets_only_permitted_clusters_of_the_root() {
        let root = tree(&[("drover.yaml", &(CLUSTERS.to_owned() + TEAM))]);
        let (worktree, defects) = read(&team("team-a"), &SourceRole::of(root.path(), "team").unwrap());
        assert!(defects.is_empty(), "{defects:?}");
        assert_eq!(worktree.render("app", "a").map(|objects| objects.len()).unwrap(), 1);
        let unseen = worktree.render("app", "b").unwrap_err().to_string();
        assert_eq!(unseen, "bundle team/app has no target that matches cluster b");
        let (root_itself, _) = read(&root, &SourceRole::default());
        assert_eq!(root_itself.clusters().len(), 2);
    }

    #[test]
    fn joined_clusters_need_no_declaration() {
        let labels = |team: &str| BTreeMap::from([("team".to_owned(), team.to_owned())]);
        let joined = BTreeMap::from([("a".to_owned(), labels("b")), ("c".to_owned(), labels("a"))]);
        let root = tree(&[("drover.yaml", &(CLUSTERS.to_owned() + TEAM))]);
        let (worktree, _) = read(&team("team-a"), &SourceRole::of(root.path(), "team").unwrap().with_joined(joined));
        let is_deployed = |cluster: &str| worktree.render("app", cluster).is_ok();
        assert!(is_deployed("a") && !is_deployed("b") && is_deployed("c"), "declared labels take precedence");
    }

    #[test]
    fn reports_undeclared_source() {
        let root = tree(&[("drover.yaml", &TEAM.replace("url: ", "uri: "))]);
        let reason = SourceRole::of(root.path(), "team").unwrap_err().to_string();
        assert!(reason.contains("\"team\"") && reason.contains("drover.yaml:5: defect: "), "{reason}");
        let missing = SourceRole::of(&root.path().join("absent"), "team").unwrap_err();
        assert!(matches!(missing, RoleError::Tree(_)), "{missing}");
    }
}
