//! Labels the clusters that run the same with one profile, and selects by it, so that a new cluster is one declaration.
//!
//! **Invariant:** a cluster keeps its profile, and a new one gets the newcomers of the profile's first cluster. Where an
//! imported cluster differs from those, bundles name it as an exception.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::{Catalog, Defect};
use hub_desired::source::selector::{Operator, Selector};
use hub_desired::source::tree::Snapshot;
use hub_desired::source::yaml;
use serde_json::Value as Json;

use crate::context::{Context, Labels, put};
use crate::paths::{STAGES, declaration_path, free_name};
use crate::selectors::{NAME_LABEL, requirements, with};
use crate::unit::Unit;
use crate::{names, values, yaml_text};

pub(crate) const PROFILE_LABEL: &str = "cluster-profile";

#[derive(Default)]
pub(crate) struct Profiles {
    /// The profile of each imported cluster that has one.
    by_cluster: BTreeMap<String, String>,
    /// The first cluster of each profile.
    firsts: BTreeMap<String, String>,
}

/// The labels of a cluster's declaration, if a person has written or edited it.
pub(crate) fn declared_labels<'a>(context: &'a Context<'_>, cluster: &str) -> Option<&'a Labels> {
    let all = &context.catalog.clusters;
    let is_renamed = |labels: &&Labels| labels.get(NAME_LABEL).is_some_and(|name| name == cluster);
    all.get(cluster).map(|own| &own.labels).or_else(|| all.values().map(|other| &other.labels).find(is_renamed))
}

fn earlier_profile(context: &Context<'_>, cluster: &str) -> Option<String> {
    let earlier = values::parse(&context.options.earlier.get(&declaration_path("clusters", cluster))?.text)?;
    earlier.get("metadata")?["labels"][PROFILE_LABEL].as_str().map(str::to_owned)
}

/// The clusters that have a profile and that the old tool does not know, each with its file and its profile.
fn followers<'a>(context: &'a Context<'_>) -> impl Iterator<Item = (&'a String, &'a String, &'a String)> {
    context.catalog.clusters.iter().filter_map(|(name, declared)| {
        let is_imported = context.clusters.borrow().contains_key(declared.labels.get(NAME_LABEL).unwrap_or(name));
        Some((name, &declared.file, declared.labels.get(PROFILE_LABEL).filter(|_| !is_imported)?))
    })
}

/// Whether a person has added a cluster with the profile of this one.
pub(crate) fn has_followers(context: &Context<'_>, cluster: &str) -> bool {
    followers(context).any(|(_, _, profile)| earlier_profile(context, cluster).as_ref() == Some(profile))
}

/// Takes the added clusters out of their profiles. A value that one of them lacks must disable no bundle.
pub(crate) fn remove_followers(context: &Context<'_>, snapshot: &mut Snapshot) {
    let (names, files): (BTreeSet<&str>, BTreeSet<&String>) =
        followers(context).map(|(name, file, _)| (&**name, file)).unzip();
    for file in files {
        let Ok(documents) = yaml::read(context.repository.text(file).as_bytes()) else { continue };
        let mut texts = Vec::new();
        for mut json in documents.iter().map(|document| document.root.to_json()).filter(Json::is_object) {
            if json["metadata"]["name"].as_str().is_some_and(|name| names.contains(name))
                && let Some(Json::Object(labels)) = json.pointer_mut("/metadata/labels")
            {
                labels.remove(PROFILE_LABEL);
            }
            texts.push(yaml_text::write(&json));
        }
        put(snapshot, file, &texts.join("---\n"));
    }
}

/// Notes for `drover lint` on profiles that look mistyped. Bundles for all profiles select such a cluster too.
#[must_use]
pub fn unknown_profiles(catalog: &Catalog) -> Vec<Defect> {
    let specs = || catalog.bundles.values().map(|bundle| &bundle.spec);
    let targets = specs().flat_map(|spec| &spec.targets).map(|target| &target.selector);
    let overrides = specs().flat_map(|spec| &spec.overrides).map(|entry| &entry.selector);
    let selectors = targets.chain(overrides).chain(catalog.variable_sets.iter().map(|set| &set.spec.selector));
    let rules: Vec<_> = selectors.flat_map(requirements).filter(|rule| rule.key == PROFILE_LABEL).collect();
    let mut known: BTreeSet<&str> = rules.iter().flat_map(|rule| &rule.values).map(String::as_str).collect();
    let mut members = BTreeMap::new();
    for cluster in catalog.clusters.values().filter(|_| !rules.is_empty()) {
        let Some(profile) = cluster.labels.get(PROFILE_LABEL) else { continue };
        let name = cluster.labels.get(NAME_LABEL).unwrap_or(&cluster.name);
        // The import names a profile with words of its clusters' names, and perhaps a number.
        let is_derived = |word: &str| name.split('-').any(|own| own == word) || word.parse::<u32>().is_ok();
        if members.insert(profile.as_str(), cluster).is_some() || profile.split('-').all(is_derived) {
            known.insert(profile);
        }
    }
    members.retain(|profile, _| !known.contains(profile));
    let notes = members.into_iter().map(|(profile, cluster)| {
        let text =
            format!("no other cluster has {PROFILE_LABEL}: {profile}, and no bundle names it; check its spelling");
        cluster.defect("metadata.labels", text).as_note().sanitized()
    });
    notes.collect()
}

/// Equal for units that deploy the same in the same way.
pub(crate) fn describe(unit: &Unit) -> String {
    let Unit { application, engine, settings, values_files, values, patches, variables, supplied, .. } = unit;
    let needs: Vec<&String> = unit.needs.iter().map(|need| &need.name).collect();
    format!("{:?}", (application, engine, settings, values_files, values, patches, variables, supplied.keys(), needs))
}

/// Equal for clusters that get the same, apart from their particulars.
fn signature(units: &[Unit], cluster: &str) -> BTreeSet<String> {
    let own = units.iter().filter(|unit| unit.only_cluster() == Some(cluster));
    own.filter_map(|unit| unit.newcomer.as_deref()).map(describe).collect()
}

impl Profiles {
    /// Also adds the label to the clusters. One that a person has declared without it gets none.
    pub(crate) fn assign(context: &Context<'_>, units: &[Unit]) -> Self {
        let clusters = units.iter().filter_map(Unit::only_cluster).filter(|_| context.options.is_shared());
        let (mut profiles, mut alike) = (BTreeMap::new(), BTreeMap::<_, Vec<&str>>::new());
        for cluster in clusters.collect::<BTreeSet<_>>() {
            let known = match declared_labels(context, cluster).map(|labels| labels.get(PROFILE_LABEL)) {
                Some(None) => continue,
                Some(declared) => declared.cloned(),
                None => earlier_profile(context, cluster),
            };
            profiles.extend(known.map(|profile| (cluster.to_owned(), profile)));
            // Stages that are equal today get their releases at different times.
            let stage = cluster.split('-').find(|word| !context.options.keeps_groups && STAGES.contains(word));
            alike.entry((signature(units, cluster), stage)).or_default().push(cluster);
        }
        for members in alike.into_values() {
            let is_free = |name: &str| profiles.values().all(|taken| taken != name);
            let known = members.iter().find_map(|member| profiles.get(*member)).cloned();
            let common = names::common_words(&members).unwrap_or_else(|| members[0].to_owned());
            let profile = known.unwrap_or_else(|| free_name(&common, is_free));
            for member in members {
                profiles.entry(member.to_owned()).or_insert_with(|| profile.clone());
            }
        }
        let mut firsts = BTreeMap::new();
        let mut ordered: Vec<_> = profiles.iter().collect();
        // A cluster that a person has added comes last.
        ordered.sort_by_key(|(cluster, _)| {
            context.catalog.clusters.get(*cluster).is_some_and(|own| own.file != declaration_path("clusters", cluster))
        });
        for (cluster, profile) in ordered {
            firsts.entry(profile.clone()).or_insert_with(|| cluster.clone());
            context.cluster(cluster, Labels::from([(PROFILE_LABEL.to_owned(), profile.clone())]));
        }
        Self { by_cluster: profiles, firsts }
    }

    /// Whether new clusters follow the unit's cluster.
    pub(crate) fn is_first(&self, unit: &Unit) -> bool {
        let profile = unit.only_cluster().and_then(|cluster| self.by_cluster.get(cluster));
        profile.is_some_and(|profile| Some(&*self.firsts[profile]) == unit.only_cluster())
    }

    /// Whether a bundle of these units selects by profile.
    pub(crate) fn can_select(&self, units: &[&Unit]) -> bool {
        !self.by_cluster.is_empty() && units.iter().all(|unit| unit.only_cluster().is_some() && !unit.is_site_data)
    }

    /// Groups the units and their newcomers by a key, and gives each group disjoint selectors and, if it has one, a name.
    pub(crate) fn select<K: PartialEq>(&self, units: &[&Unit], key: impl Fn(&Unit) -> K) -> Vec<Selection<K>> {
        if !self.can_select(units) {
            let own = |unit: &&Unit| Selection {
                key: key(unit),
                selectors: unit.selectors.clone(),
                name: Some(unit.variant.clone()).filter(|name| !name.is_empty() && unit.selectors.len() == 1),
            };
            return units.iter().map(own).collect();
        }
        let mut groups: Vec<(K, Audience<'_>)> = Vec::new();
        let position = |groups: &mut Vec<(K, Audience<'_>)>, key: K| {
            groups.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
                groups.push((key, Audience::default()));
                groups.len() - 1
            })
        };
        for unit in units {
            let index = position(&mut groups, key(unit));
            groups[index].1.clusters.extend(unit.only_cluster());
        }
        for newcomer in units.iter().filter(|unit| self.is_first(unit)).filter_map(|unit| unit.newcomer.as_deref()) {
            let index = position(&mut groups, key(newcomer));
            groups[index].1.followed.extend(newcomer.only_cluster());
        }
        let selection = |(key, audience)| Selection { key, selectors: self.selectors(&audience), name: None };
        groups.into_iter().map(selection).collect()
    }

    fn selectors(&self, Audience { clusters, followed }: &Audience<'_>) -> Vec<Selector> {
        let followed = self.firsts.iter().filter(|(_, first)| followed.contains(first.as_str()));
        let profiles: &[String] = &followed.map(|(profile, _)| profile.clone()).collect::<Vec<_>>();
        let has_profile = |cluster: &str| self.by_cluster.get(cluster).is_some_and(|own| profiles.contains(own));
        let (any, mut selectors) = (Selector::default(), Vec::new());
        if !profiles.is_empty() {
            let is_every = profiles.len() > 1 && self.by_cluster.keys().all(|cluster| has_profile(cluster));
            let mut selector = match is_every {
                true => with(&any, PROFILE_LABEL, Operator::Exists, &[]),
                false => with(&any, PROFILE_LABEL, Operator::In, profiles),
            };
            let others =
                self.by_cluster.keys().filter(|cluster| has_profile(cluster) && !clusters.contains(cluster.as_str()));
            let others: Vec<String> = others.cloned().collect();
            if !others.is_empty() {
                selector = with(&selector, NAME_LABEL, Operator::NotIn, &others);
            }
            selectors.push(selector);
        }
        let rest: Vec<String> = clusters.iter().filter(|name| !has_profile(name)).map(|name| (*name).into()).collect();
        if !rest.is_empty() {
            selectors.push(with(&any, NAME_LABEL, Operator::In, &rest));
        }
        selectors
    }

    /// Selects a cluster, and the new clusters of its profile.
    pub(crate) fn of(&self, cluster: &str) -> Option<Selector> {
        Some(crate::selectors::labelled(PROFILE_LABEL, self.by_cluster.get(cluster)?))
    }
}

/// Some imported clusters, and the new clusters that follow one of `followed`.
#[derive(Default)]
struct Audience<'a> {
    clusters: BTreeSet<&'a str>,
    followed: BTreeSet<&'a str>,
}

/// The clusters whose units have one key.
pub(crate) struct Selection<K> {
    pub(crate) key: K,
    pub(crate) selectors: Vec<Selector>,
    pub(crate) name: Option<String>,
}
