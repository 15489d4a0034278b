//! Builds a catalog from the files of a snapshot: resolves duplicates, keeps the last valid version of invalid
//! declarations, and checks references between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::document::{self, Item, Kind, ParsedDocument};
use super::folders::Expansion;
use super::ignored_files::{self, Hold, IgnoredDocuments, IgnoredFile};
use super::spec::May;
use super::validate::{Finding, Severity};
use super::{Catalog, DEFAULT_POLICY, Declared, Defect, full_name, notifications, references, sanitize, slips};
use crate::limits;
use crate::source::tree::{File, Snapshot, is_declaration};
use crate::source::yaml;

/// Parsed declaration files by Git blob id, so that a commit parses only the files that it changes.
#[derive(Debug, Default)]
pub struct Cache {
    files: BTreeMap<String, Arc<ParsedFile>>,
}

#[derive(Debug)]
struct ParsedFile {
    documents: Result<Vec<ParsedDocument>, yaml::Error>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Parsed {
    /// Contains the last valid version of each declaration that is now invalid.
    pub catalog: Catalog,
    /// Sorted by file and line.
    pub defects: Vec<Defect>,
}

/// A document that declares a certain kind and name. There may be several for the same one.
struct Candidate<'a> {
    file: &'a str,
    read: &'a ParsedDocument,
}

/// Parses the declarations of a snapshot. `last` is the source's previous catalog. It supplies the last valid version
/// of an invalid document and, among duplicates, decides for the file that had the declaration before.
#[must_use]
pub fn parse(snapshot: &Snapshot, source: &str, last: Option<&Catalog>, cache: &mut Cache) -> Parsed {
    parse_within(snapshot, source, None, last, cache)
}

/// Like [`parse`], but enforces the permissions `may`. `None` means the root source.
#[must_use]
pub fn parse_within(
    snapshot: &Snapshot,
    source: &str,
    may: Option<&May>,
    last: Option<&Catalog>,
    cache: &mut Cache,
) -> Parsed {
    parse_with_ignored(snapshot, source, may, last, cache, &[])
}

/// Like [`parse_within`]. The declarations of `ignored` count as invalid ones.
#[must_use]
pub fn parse_with_ignored(
    snapshot: &Snapshot,
    source: &str,
    may: Option<&May>,
    last: Option<&Catalog>,
    cache: &mut Cache,
    ignored: &[IgnoredFile<'_>],
) -> Parsed {
    let empty = Catalog::default();
    let mut builder = CatalogBuilder {
        source,
        last: last.unwrap_or(&empty),
        catalog: Catalog { may: may.cloned(), ..Catalog::default() },
        defects: BTreeSet::new(),
        unreadable: BTreeMap::new(),
        invalid_freeze: None,
        invalid_policies: BTreeMap::new(),
        ignored_holds: Vec::new(),
    };
    let mut used = BTreeMap::new();
    for (path, file) in snapshot.files.iter().filter(|(path, _)| is_declaration(path)) {
        if !snapshot.declares(path) {
            // Removing the opt-in must not remove the declarations of the other files.
            if declared_in(builder.last, path) {
                let message =
                    ".yml declarations are read only if the source's root has a drover.yml; rename the file to .yaml";
                builder.reject_file(path, 0, message);
            }
            continue;
        }
        match read_file(file, cache) {
            Ok(read) => {
                used.insert(path.as_str(), (file.id.clone(), read));
            }
            Err(message) => builder.reject_file(path, 0, &message),
        }
    }
    cache.files = used.values().cloned().collect();
    let mut documents = Vec::new();
    for (path, (_, file)) in &used {
        match &file.documents {
            Err(error) => builder.reject_file(path, error.line, &error.message),
            Ok(all) => documents.extend(all.iter().map(|read| (*path, read))),
        }
    }
    let ignored = builder.reject_ignored(ignored, &documents);
    documents.extend(ignored.iter().map(|(path, read)| (*path, read)));
    let mut expansion = Expansion::default();
    for &(path, read) in &documents {
        expansion.add(snapshot, path, read);
    }
    builder.resolve_all(documents.into_iter().chain(expansion.documents.iter().map(|(path, read)| (*path, read))));
    builder.keep_freezes();
    builder.keep_unreadable();
    builder.keep_generated(&expansion);
    builder.hold_with_invalid_default_policy();
    builder.drop_forbidden();
    builder.defects.extend(super::admission::drop_outside_root(&mut builder.catalog));
    slips::close_misspelt_limits(&mut builder.catalog, &mut builder.defects);
    builder.defects.extend(super::freeze::notes(&builder.catalog));
    builder.check_references();
    builder.catalog.invalid_policies = builder.invalid_policies.into_keys().collect();
    notifications::check_references(&mut builder.catalog, builder.last, &mut builder.defects);
    super::image_policies::check_permissions(&mut builder.catalog, &mut builder.defects);
    builder.catalog.variable_sets.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    builder.catalog.health_checks.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    Parsed { catalog: builder.catalog, defects: builder.defects.into_iter().collect() }
}

fn declared_in(catalog: &Catalog, file: &str) -> bool {
    catalog.bundles.values().any(|item| item.file == file)
        || catalog.clusters.values().any(|item| item.file == file)
        || catalog.freezes.values().any(|item| item.file == file)
        || catalog.policies.values().any(|item| item.file == file)
        || catalog.sources.values().any(|item| item.file == file)
        || catalog.receivers.values().any(|item| item.file == file)
        || catalog.notifications.values().any(|item| item.file == file)
        || catalog.image_policies.values().any(|item| item.file == file)
        || catalog.variable_sets.iter().any(|item| item.file == file)
        || catalog.health_checks.iter().any(|item| item.file == file)
}

fn read_file(file: &File, cache: &Cache) -> Result<Arc<ParsedFile>, String> {
    if let Some(read) = cache.files.get(&file.id) {
        return Ok(Arc::clone(read));
    }
    if !file.mode.is_file() {
        return Err(
            "the declaration file is not a regular file; replace the link or submodule with the file itself".into()
        );
    }
    let max = limits::DECLARATION_BYTES_MAX;
    match &file.bytes {
        Some(bytes) if bytes.len() <= max => {
            let documents = yaml::read(bytes)
                .map(|documents| documents.iter().filter(|item| !item.root.is_null()).map(document::read).collect());
            Ok(Arc::new(ParsedFile { documents }))
        }
        Some(_) => Err(format!("the file is larger than {max} bytes; split it")),
        None => {
            let all = limits::DECLARATIONS_BYTES_MAX;
            Err(format!(
                "the file is larger than {max} bytes, or the source's declarations exceed {all} bytes in \
                     total; split the file, or move declarations to another source"
            ))
        }
    }
}

struct CatalogBuilder<'a> {
    source: &'a str,
    last: &'a Catalog,
    catalog: Catalog,
    defects: BTreeSet<Defect>,
    /// Files in which some document could not be identified, with the reason.
    unreadable: BTreeMap<&'a str, Defect>,
    /// The file and line of a rejected Freeze.
    invalid_freeze: Option<(String, u32)>,
    /// The first defect of each rejected RolloutPolicy, by name.
    invalid_policies: BTreeMap<String, Defect>,
    ignored_holds: Vec<Hold>,
}

impl<'a> CatalogBuilder<'a> {
    fn qualify(&self, name: &str) -> String {
        full_name(self.source, name)
    }

    fn reject_file(&mut self, path: &'a str, line: u32, message: &str) {
        let defect = Defect::new(path, line, message);
        self.defects.insert(defect.clone());
        self.unreadable.insert(path, defect);
        self.add_boundary(path, None);
    }

    /// Reports the ignored files, and returns their documents that no other file declares.
    fn reject_ignored(
        &mut self,
        files: &[IgnoredFile<'a>],
        documents: &[(&str, &ParsedDocument)],
    ) -> Vec<(&'a str, ParsedDocument)> {
        if files.is_empty() {
            return Vec::new();
        }
        let declared = documents.iter().filter_map(|(_, read)| read.kind.zip(read.name.clone())).collect();
        let found = IgnoredDocuments::of(files, declared, |kind, name| self.last_file(kind, name).is_some());
        self.defects.extend(found.defects);
        self.ignored_holds = found.holds;
        for path in found.unreadable {
            self.reject_file(path, 0, &ignored_files::message(path));
        }
        found.invalid
    }

    /// A document without a readable kind or name could be any declaration that its file had before.
    fn reject_document(&mut self, path: &'a str, read: &ParsedDocument) {
        let finding = read.findings.iter().find(|finding| finding.is_defect());
        let line = finding.map_or(read.line, |finding| finding.line);
        let message = finding.map_or("the declaration is invalid", |finding| &finding.message);
        self.unreadable.entry(path).or_insert(Defect::new(path, line, message));
        self.add_boundary(path, read.path.as_deref());
    }

    fn add_boundary(&mut self, file: &str, path: Option<&str>) {
        if let Some(directory) = directory(file, path.unwrap_or(".")) {
            self.catalog.boundaries.insert(directory);
        }
    }

    /// Turns the findings of a document into defects.
    fn report_findings(&mut self, file: &str, read: &ParsedDocument) {
        let bundle = match (read.kind, &read.name) {
            (Some(Kind::Bundle), Some(name)) if read.template.is_none() => Some(self.qualify(name)),
            _ => None,
        };
        for Finding { line, message, severity } in &read.findings {
            let note = *severity == Severity::Note;
            let bundle = if note { None } else { bundle.clone() };
            self.defects.insert(Defect { bundle, note, ..Defect::new(file, *line, message) });
        }
    }

    fn resolve_all(&mut self, documents: impl Iterator<Item = (&'a str, &'a ParsedDocument)>) {
        let mut candidates: BTreeMap<(Kind, &str), Vec<Candidate<'_>>> = BTreeMap::new();
        for (file, read) in documents {
            self.report_findings(file, read);
            match (read.kind, &read.name) {
                (_, Some(_)) if read.template.is_some() => {}
                (Some(kind), Some(name)) => candidates.entry((kind, name)).or_default().push(Candidate { file, read }),
                _ => self.reject_document(file, read),
            }
        }
        // New declarations go last, so that they are the ones to exceed a limit.
        let mut candidates = Vec::from_iter(candidates);
        candidates.sort_by_cached_key(|((kind, name), _)| self.last_file(*kind, name).is_none());
        for ((kind, name), candidates) in candidates {
            self.resolve(kind, name, candidates);
        }
    }

    /// Holds the bundles of each `folders` declaration that is invalid or matches nothing.
    fn keep_generated(&mut self, expansion: &Expansion<'_>) {
        self.defects.extend(expansion.defects.iter().cloned());
        let last = self.last;
        for (qualified, item) in &last.bundles {
            if let Some(reason) =
                expansion.reason_to_hold(item).filter(|_| !self.catalog.bundles.contains_key(qualified))
            {
                self.hold(qualified.clone(), format!("{}:{}: {}", reason.file, reason.line, reason.message));
                self.defects.remove(reason);
                self.defects.insert(Defect { note: false, ..reason.clone() }.with_held_bundle(qualified));
            }
        }
    }

    /// Whether a document gives a bundle from the same declaration as before.
    fn has_same_group(&self, read: &ParsedDocument) -> bool {
        let Some(Item::Bundle(item)) = &read.item else { return true };
        self.last.bundles.get(&self.qualify(&item.name)).is_none_or(|last| last.group == item.group)
    }

    /// Chooses among the documents that declare the same kind and name.
    fn resolve(&mut self, kind: Kind, name: &str, candidates: Vec<Candidate<'a>>) {
        let before = self.last_file(kind, name);
        let winner = candidates
            .iter()
            .position(|candidate| Some(candidate.file) == before && self.has_same_group(candidate.read))
            .unwrap_or(0);
        let Some(first) = candidates.get(winner) else {
            return;
        };
        for (_, loser) in candidates.iter().enumerate().filter(|(index, _)| *index != winner) {
            let message = format!(
                "{kind:?} {name} is already declared in {} line {}; rename one of them",
                first.file, first.read.line
            );
            self.defects.insert(Defect::new(loser.file, loser.read.line, message));
            if kind == Kind::Freeze {
                self.keep_last_valid(kind, name, loser, None);
            }
            if kind == Kind::Bundle {
                self.add_boundary(loser.file, loser.read.path.as_deref());
            }
        }
        // Choosing either duplicate could widen a role or narrow a freeze.
        if candidates.len() > 1 && (kind == Kind::RoleBinding || kind == Kind::Freeze && before.is_some()) {
            return;
        }
        if let Some(message) = self.forbidden(kind, name) {
            self.reject(kind, name, first, &message);
            // A forbidden declaration does not keep its last valid version, except that a bundle is held.
            if kind == Kind::Bundle {
                self.keep_last_valid(kind, name, first, Some(message));
            } else if kind == Kind::RolloutPolicy && !self.catalog.uses_root_policies() {
                // Its bundles are held, because the root's default may have fewer gates.
                self.invalid_policies.insert(name.to_owned(), Defect::new(first.file, first.read.line, message));
            }
            return;
        }
        match (&first.read.item, self.reached_limit(kind)) {
            (Some(_), Some(max)) => {
                let message =
                    format!("{kind:?} {name} exceeds the limit of {max} declarations of this kind; remove some");
                self.reject(kind, name, first, &message);
                self.keep_last_valid(kind, name, first, Some(message));
            }
            (Some(item), None) => self.accept(first, item),
            (None, limit) => {
                self.keep_last_valid(kind, name, first, None);
                if limit.is_none() {
                    self.freeze_despite_defect(name, first);
                }
            }
        }
    }

    /// Why this source may not declare this kind and name, regardless of the spec.
    fn forbidden(&self, kind: Kind, name: &str) -> Option<String> {
        match &self.catalog.may {
            Some(may) => may.forbids(kind),
            None if kind == Kind::Source && name == self.source => {
                Some(format!("the source name {name} is taken by the root source; choose another name"))
            }
            None => None,
        }
    }

    fn reject(&mut self, kind: Kind, name: &str, candidate: &Candidate<'_>, message: &str) {
        let bundle = (kind == Kind::Bundle).then(|| self.qualify(name));
        self.defects.insert(Defect { bundle, ..Defect::new(candidate.file, candidate.read.line, message) });
    }

    /// The limit for a kind, if it has been reached.
    fn reached_limit(&self, kind: Kind) -> Option<usize> {
        let (found, max) = match kind {
            Kind::Cluster => (self.catalog.clusters.len(), limits::CLUSTERS_MAX),
            Kind::Freeze => (self.catalog.freezes.len(), limits::FREEZES_MAX),
            Kind::RoleBinding => (self.catalog.role_bindings.len(), limits::ROLE_BINDINGS_MAX),
            Kind::Bundle => (self.catalog.bundles.len(), limits::BUNDLES_PER_SOURCE_MAX),
            Kind::VariableSet => (self.catalog.variable_sets.len(), limits::VARIABLE_SETS_PER_SOURCE_MAX),
            Kind::HealthCheck => (self.catalog.health_checks.len(), limits::HEALTH_CHECKS_PER_SOURCE_MAX),
            Kind::Source => (self.catalog.sources.len(), limits::SOURCES_MAX),
            Kind::Receiver => (self.catalog.receivers.len(), limits::RECEIVERS_MAX),
            Kind::Notification => (self.catalog.notifications.len(), limits::NOTIFICATIONS_PER_SOURCE_MAX),
            Kind::ImagePolicy => (self.catalog.image_policies.len(), limits::IMAGE_POLICIES_PER_SOURCE_MAX),
            Kind::RolloutPolicy => return None,
        };
        (found >= max).then_some(max)
    }

    fn last_file(&self, kind: Kind, name: &str) -> Option<&'a str> {
        let qualified = self.qualify(name);
        match kind {
            Kind::Cluster => self.last.clusters.get(name).map(|item| &*item.file),
            Kind::Freeze => self.last.freezes.get(name).map(|item| &*item.file),
            Kind::RoleBinding => None,
            Kind::ImagePolicy => self.last.image_policies.get(name).map(|item| &*item.file),
            Kind::VariableSet => self.last.variable_sets.iter().find(|item| item.name == name).map(|item| &*item.file),
            Kind::Receiver => self.last.receivers.get(name).map(|item| &*item.file),
            Kind::Notification => self.last.notifications.get(name).map(|item| &*item.file),
            Kind::Bundle => self.last.bundles.get(&qualified).map(|item| &*item.file),
            Kind::RolloutPolicy => self.last.policies.get(&qualified).map(|item| &*item.file),
            Kind::HealthCheck => self.last.health_checks.iter().find(|item| item.name == name).map(|item| &*item.file),
            Kind::Source => self.last.sources.get(name).map(|item| &*item.file),
        }
    }

    fn accept(&mut self, candidate: &Candidate<'_>, item: &Item) {
        match item {
            Item::Cluster(item) => {
                self.catalog.clusters.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::Freeze(item) => {
                self.catalog.freezes.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::RoleBinding(item) => {
                self.catalog.role_bindings.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::VariableSet(item) => self.catalog.variable_sets.push(self.with_location(candidate, item)),
            Item::Receiver(item) => {
                self.catalog.receivers.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::Notification(item) => {
                self.catalog.notifications.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::ImagePolicy(item) => {
                self.catalog.image_policies.insert(item.name.clone(), self.with_location(candidate, item));
            }
            Item::Bundle(item) => {
                let item = self.with_location(candidate, item);
                self.catalog.bundles.insert(item.full_name(), item);
            }
            Item::RolloutPolicy(item) => {
                let item = self.with_location(candidate, item);
                self.catalog.policies.insert(item.full_name(), item);
            }
            Item::HealthCheck(item) => self.catalog.health_checks.push(self.with_location(candidate, item)),
            Item::Source(item) => {
                self.catalog.sources.insert(item.name.clone(), self.with_location(candidate, item));
            }
        }
    }

    fn with_location<S: Clone>(&self, candidate: &Candidate<'_>, item: &Declared<S>) -> Declared<S> {
        let mut item = item.clone();
        item.source = self.source.into();
        item.file = candidate.file.into();
        item
    }

    /// Keeps the last valid version of a rejected declaration. `reason` is set if the cause is not among the
    /// document's findings.
    fn keep_last_valid(&mut self, kind: Kind, name: &str, candidate: &Candidate<'_>, reason: Option<String>) {
        let qualified = self.qualify(name);
        match kind {
            Kind::Cluster => {
                let last = self.last.clusters.get(name).cloned();
                self.catalog.clusters.extend(last.map(|item| (name.to_owned(), item)));
            }
            // The invalid change may have been meant to take access away, or to stop an image.
            Kind::RoleBinding | Kind::ImagePolicy => {}
            Kind::VariableSet => {
                let last = self.last.variable_sets.iter().find(|item| item.name == name);
                self.catalog.variable_sets.extend(last.cloned());
            }
            Kind::Receiver => {
                notifications::keep(&mut self.catalog.receivers, &self.last.receivers, |item| item.name == name)
            }
            Kind::Notification => {
                notifications::keep(&mut self.catalog.notifications, &self.last.notifications, |item| item.name == name)
            }
            Kind::Freeze => self.invalid_freeze = Some((candidate.file.to_owned(), candidate.read.line)),
            Kind::RolloutPolicy => {
                self.keep_policy(&qualified);
                let found = candidate.read.findings.iter().find(|finding| finding.is_defect());
                let cause = match found {
                    Some(finding) => Defect::new(candidate.file, finding.line, &finding.message),
                    None => Defect::new(candidate.file, candidate.read.line, reason.unwrap_or_default()),
                };
                self.invalid_policies.insert(name.to_owned(), cause);
            }
            Kind::Bundle => {
                let found = candidate.read.findings.iter().find(|finding| finding.is_defect());
                let found = found.filter(|_| reason.is_none());
                let line = found.map_or(candidate.read.line, |finding| finding.line);
                let reason = found.map(|finding| finding.message.clone()).or(reason);
                let reason = reason.unwrap_or_else(|| "the declaration is invalid".into());
                self.hold(qualified, format!("{}:{line}: {reason}", candidate.file));
                self.add_boundary(candidate.file, candidate.read.path.as_deref());
            }
            Kind::HealthCheck => {
                let last = self.last.health_checks.iter().find(|item| item.name == name);
                self.catalog.health_checks.extend(last.cloned());
            }
            Kind::Source => {
                let last = self.last.sources.get(name).cloned();
                self.catalog.sources.extend(last.map(|item| (name.to_owned(), item)));
            }
        }
    }

    fn freeze_despite_defect(&mut self, name: &str, candidate: &Candidate<'_>) {
        let Some(spec) = candidate.read.partial_freeze.as_deref().cloned() else { return };
        let partial = Declared {
            source: self.source.into(),
            name: name.into(),
            file: candidate.file.into(),
            line: candidate.read.line,
            labels: BTreeMap::new(),
            lines: BTreeMap::new(),
            spec,
            group: None,
        };
        if let Some((freeze, note)) = super::freeze::stand_in(partial, self.last) {
            self.catalog.freezes.insert(name.into(), freeze);
            self.defects.insert(note);
        }
    }

    /// The invalid change may have been meant to add a gate, so the last valid version must not ship another release.
    fn hold_with_invalid_default_policy(&mut self) {
        let Some(Defect { file, line, message, .. }) = self.invalid_policies.get(DEFAULT_POLICY).cloned() else {
            return;
        };
        let message = &format!("{message} (in the bundle's rollout policy, `default`)");
        let affected = self
            .catalog
            .bundles
            .iter()
            .filter(|(name, item)| item.spec.rollout.is_none() && !self.catalog.held.contains_key(*name));
        for name in affected.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if let Some(item) = self.catalog.bundles.remove(&name) {
                self.add_boundary(&item.file, Some(&item.spec.path));
            }
            self.defects.insert(Defect::new(&file, line, message).with_held_bundle(&name));
            self.hold(name, format!("{file}:{line}: {message}"));
        }
    }

    fn check_references(&mut self) {
        let slips = slips::of_bundles(&self.catalog, &self.ignored_holds);
        references::check(&mut self.catalog, self.last, self.source, &self.invalid_policies, slips, &mut self.defects);
    }

    fn keep_freezes(&mut self) {
        let unreadable = self.unreadable.values().next().map(|defect| (defect.file.clone(), defect.line));
        if let Some((file, line)) = self.invalid_freeze.take().or(unreadable) {
            self.defects.extend(super::freeze::keep_missing(&mut self.catalog, self.last, &file, line));
        }
    }

    fn keep_policy(&mut self, qualified: &str) {
        if let Some(last) = self.last.policies.get(qualified) {
            self.catalog.policies.insert(qualified.into(), last.clone());
        }
    }

    fn hold(&mut self, qualified: String, reason: String) {
        if let Some(last) = self.last.bundles.get(&qualified) {
            self.catalog.bundles.insert(qualified.clone(), last.clone());
        }
        self.catalog.held.insert(qualified, sanitize(&reason, limits::DEFECT_BYTES_MAX));
    }

    /// Drops kept declarations that the source is no longer permitted to have.
    fn drop_forbidden(&mut self) {
        let Some(may) = self.catalog.may.clone() else { return };
        let Catalog { clusters, variable_sets, health_checks, policies, sources, .. } = &mut self.catalog;
        let forbids = |kind| may.forbids(kind).is_some();
        clusters.retain(|_, _| !forbids(Kind::Cluster));
        variable_sets.retain(|_| !forbids(Kind::VariableSet));
        health_checks.retain(|_| !forbids(Kind::HealthCheck));
        policies.retain(|_, _| !forbids(Kind::RolloutPolicy));
        sources.retain(|_, _| !forbids(Kind::Source));
    }

    /// Keeps the previous declarations of unreadable files, unless they are now declared elsewhere.
    fn keep_unreadable(&mut self) {
        let files = std::mem::take(&mut self.unreadable);
        let last = self.last;
        for (name, item) in &last.clusters {
            if files.contains_key(&*item.file) && !self.catalog.clusters.contains_key(name) {
                self.catalog.clusters.insert(name.clone(), item.clone());
            }
        }
        for item in &last.variable_sets {
            let known = self.catalog.variable_sets.iter().any(|known| known.name == item.name);
            if files.contains_key(&*item.file) && !known {
                self.catalog.variable_sets.push(item.clone());
            }
        }
        for item in &last.health_checks {
            let known = self.catalog.health_checks.iter().any(|known| known.name == item.name);
            if files.contains_key(&*item.file) && !known {
                self.catalog.health_checks.push(item.clone());
            }
        }
        for (name, item) in &last.sources {
            if files.contains_key(&*item.file) && !self.catalog.sources.contains_key(name) {
                self.catalog.sources.insert(name.clone(), item.clone());
            }
        }
        notifications::keep(&mut self.catalog.receivers, &last.receivers, |item| files.contains_key(&*item.file));
        notifications::keep(&mut self.catalog.notifications, &last.notifications, |item| {
            files.contains_key(&*item.file)
        });
        for (qualified, item) in &last.policies {
            if files.contains_key(&*item.file) && !self.catalog.policies.contains_key(qualified) {
                self.keep_policy(qualified);
                // Beside clusters, the error is far more likely to be theirs.
                let has_clusters = last.clusters.values().any(|cluster| cluster.file == item.file);
                let cause = files.get(&*item.file).filter(|_| !has_clusters);
                self.invalid_policies.extend(cause.map(|cause| (item.name.clone(), cause.clone())));
            }
        }
        for (qualified, item) in &last.bundles {
            let known = self.catalog.bundles.contains_key(qualified) || self.catalog.held.contains_key(qualified);
            if let Some(reason) = files.get(&*item.file).filter(|_| !known) {
                let location =
                    if reason.line == 0 { reason.file.clone() } else { format!("{}:{}", reason.file, reason.line) };
                self.hold(qualified.clone(), format!("{location}: {}", reason.message));
                // Status finds the reason for a hold through the defect that names the bundle.
                self.defects.remove(reason);
                self.defects.insert(reason.clone().with_held_bundle(qualified));
            }
        }
    }
}

/// Resolves `path` relative to the directory of `file`. The result is empty for the source's root, and `None` outside
/// the source.
pub(crate) fn directory(file: &str, path: &str) -> Option<String> {
    if path.starts_with('/') {
        return None;
    }
    let own = file.rsplit_once('/').map_or("", |(directory, _)| directory);
    let mut parts: Vec<&str> = Vec::new();
    for part in own.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}
