//! Decides how a cluster that is added later runs each application: like an imported one, without its particulars.
//!
//! A value or path is particular if no other cluster has it, and either it has the cluster's name or other clusters run
//! the application too. `host: shop.east.example` becomes `host: ${web.host}`, which has no default, and
//! `overlays/east` becomes `overlays/${cluster.labels.cluster-name}`.
//!
//! **Invariant:** the imported clusters render the same with and without this module.

mod leftover_names;
mod own_paths;
mod own_values;
mod report;

use std::collections::BTreeMap;

use crate::context::Context;
use crate::profiles::has_followers;
use crate::unit::Unit;
use crate::values;
pub(crate) use report::{findings, variables};

/// The old tools give a cluster these names by default, and values have them for other reasons.
const STOCK_NAMES: [&str; 3] = ["default", "in-cluster", "local"];

/// One cluster's unit, and the same application elsewhere.
struct Comparison<'a> {
    context: &'a Context<'a>,
    unit: &'a Unit,
    cluster: &'a str,
    /// See [`Context::aliases`].
    alias: Option<String>,
    others: Vec<&'a Unit>,
    /// Starts the names of its new variables.
    prefix: String,
    /// Its bundle at the last import, if clusters that a person added run that.
    followed: Option<&'a str>,
}

/// Sets [`Unit::newcomer`].
pub(crate) fn plan(context: &Context<'_>, units: &mut [Unit]) {
    units.iter_mut().for_each(|unit| unit.newcomer = None);
    let newcomer = |comparison: Comparison<'_>| match context.options.keeps_groups {
        // Clusters that were added since that import run these values.
        true => Some(comparison.unit.clone()),
        false => comparison.newcomer(),
    };
    let all = comparisons(context, &Vec::from_iter(&*units));
    let newcomers: Vec<Option<Unit>> = all.into_iter().map(|comparison| comparison.and_then(newcomer)).collect();
    for (unit, newcomer) in units.iter_mut().zip(newcomers) {
        unit.newcomer = newcomer.map(Box::new);
    }
}

/// One for each unit; `None` if no profile selects it.
fn comparisons<'a>(context: &'a Context<'a>, units: &[&'a Unit]) -> Vec<Option<Comparison<'a>>> {
    let mut by_application: BTreeMap<(&str, bool), Vec<&Unit>> = BTreeMap::new();
    for unit in units {
        by_application.entry((&unit.application, unit.is_chart())).or_default().push(unit);
    }
    let compare = |unit: &'a Unit| {
        let cluster = unit.only_cluster().filter(|_| context.options.is_shared() && !unit.is_site_data)?;
        let namesakes = by_application[&(&*unit.application, unit.is_chart())].iter().copied();
        let (beside, others): (Vec<&Unit>, Vec<&Unit>) =
            namesakes.partition(|other| other.only_cluster() == Some(cluster));
        let prefix = match &unit.settings.namespace {
            Some(namespace) if beside.len() > 1 => format!("{}.{namespace}", unit.application),
            _ => unit.glob.as_ref().map_or(&unit.application, |(glob, _)| &glob.declaration).clone(),
        };
        let id = unit.id();
        let earlier = context.options.earlier.values().find(|file| file.applications.contains(&id));
        let earlier = earlier.filter(|_| !context.options.keeps_groups && has_followers(context, cluster));
        let alias = context.aliases.borrow().get(cluster).cloned();
        Some(Comparison { context, unit, cluster, alias, others, prefix, followed: earlier.map(|file| &*file.text) })
    };
    units.iter().copied().map(compare).collect()
}

impl Comparison<'_> {
    /// `None` if a particular is in a field that takes no variables.
    fn newcomer(&self) -> Option<Unit> {
        let mut newcomer = self.unit.clone();
        self.replace_paths(&mut newcomer)?;
        self.replace_values(&mut newcomer);
        let listed = newcomer.variables.len() + newcomer.unknown_variables.len();
        (listed < hub_desired::limits::VARIABLES_PER_BUNDLE_MAX).then_some(newcomer)
    }

    fn names_cluster(&self, text: &str) -> bool {
        let mut names = std::iter::once(self.cluster).chain(self.alias.as_deref());
        names.any(|name| !STOCK_NAMES.contains(&name) && find_word(text, name).is_some())
    }

    /// For a text that no other imported cluster has. `variable` would replace it.
    fn is_particular(&self, text: &str, variable: &str) -> bool {
        !text.is_empty() && (!self.others.is_empty() || self.names_cluster(text)) && !self.is_followed(text, variable)
    }

    /// Whether added clusters already run it. They keep it when the imported ones that shared it move on.
    fn is_followed(&self, text: &str, variable: &str) -> bool {
        let earlier = self.followed.filter(|earlier| find_word(earlier, text).is_some()).and_then(values::parse);
        earlier
            .and_then(|mut earlier| earlier.remove("spec"))
            .is_some_and(|spec| spec["variables"].get(variable).is_none_or(|listed| listed.get("default").is_some()))
    }
}

/// The last position of `word` with no letter or digit beside it.
fn find_word(text: &str, word: &str) -> Option<usize> {
    let is_whole = |start: &usize| {
        !text[..*start].ends_with(char::is_alphanumeric)
            && !text[start + word.len()..].starts_with(char::is_alphanumeric)
    };
    text.rmatch_indices(word).map(|(start, _)| start).find(is_whole)
}

/// Such as `1.2` or `v1.2.3-rc1`, but not an IP address. A new cluster follows the versions of its profile.
fn is_version(text: &str) -> bool {
    let numbers = text.strip_prefix('v').unwrap_or(text).split(['-', '+', '@']).next().unwrap_or_default();
    matches!(numbers.split('.').count(), 2 | 3) && numbers.split('.').all(|part| part.parse::<u32>().is_ok())
}
