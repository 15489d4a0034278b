//! Reports the settings of Argo CD itself that change how it treats every Application.

use crate::context::Context;
use crate::finding::{Finding, Level};

/// The start of a key in `argocd-cm` or in the values of Argo CD's chart, and its equivalent.
const KEYS: [(&str, &str); 5] = [
    ("resource.customizations.ignoreDifferences.", "add the fields to `ignore` with `driftOnly`"),
    ("resource.customizations.health.", "declare a HealthCheck, unless Drover has a rule for the kind"),
    ("resource.customizations:", "write `ignore` with `driftOnly`, and HealthChecks"),
    ("resource.exclusions:", "remove such objects from the bundles, because Drover applies every kind"),
    ("resource.inclusions:", "remove other objects from the bundles, because Drover applies every kind"),
];

pub(super) fn report(context: &Context<'_>) {
    let repository = &context.repository;
    for file in repository.snapshot.files.keys().filter(|file| repository.is_parsed(file)) {
        for (number, line) in (1..).zip(repository.text(file).lines().map(str::trim_start)) {
            let Some((_, advice)) = KEYS.iter().find(|(start, _)| line.starts_with(start)) else { continue };
            let key = line.split(':').next().unwrap_or_default();
            let text = format!("{key}: the settings of Argo CD itself are not translated; {advice}");
            context.report([Finding::at(Level::Untranslated, file, number, text)]);
        }
    }
}
