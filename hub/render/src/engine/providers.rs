//! Finds the custom APIs that the bundles in a chart's `dependsOn` define, by rendering those bundles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use hub_core::desired::RenderInput;
use proto_model::{Digest, limits};

use crate::engine::helm::capabilities::defined_by;
use crate::engine::input::Read;
use crate::engine::manifests::at_file;
use crate::error::Unrendered;
use crate::exec::Runs;

/// Caches the APIs that renderings define, because many charts depend on the same few bundles.
#[derive(Debug, Default)]
pub(crate) struct Cache(Mutex<BTreeMap<Digest, BTreeSet<String>>>);

impl Cache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Digest, BTreeSet<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The APIs that an input's providers define. Fails if a provider does not render, because continuing without its APIs
/// could delete objects from clusters.
pub(crate) fn apis(runner: Runs<'_>, input: &RenderInput, read: Read<'_>) -> Result<BTreeSet<String>, Unrendered> {
    let (mut all, mut key, cache) = (BTreeSet::new(), Digest::default(), &runner.programs.provided);
    for (at, provider) in input.providers.iter().enumerate() {
        let failed = |is_transient| {
            let message = format!(
                "the chart checks for custom APIs, and its dependency {} does not render; fix that bundle first",
                provider.bundle
            );
            Unrendered { defects: vec![at_file(&input.path, message)], passes: is_transient }
        };
        let own = provider.input.as_deref().ok_or_else(|| failed(false))?;
        // The key covers contents because the file ids of a working tree are only paths.
        let contents: Vec<_> = own.files.iter().filter_map(|file| read(&file.path)).collect();
        key =
            Digest::of_parts([&key.0[..], &own.digest.0[..]].into_iter().chain(contents.iter().map(|bytes| &**bytes)));
        if let Some(known) = cache.lock().get(&key) {
            all.extend(known.iter().cloned());
            continue;
        }
        let own = RenderInput { providers: input.providers[..at].to_vec(), ..own.clone() };
        let rendered = runner.programs.render(&own, read, runner.is_wanted).map_err(|error| failed(error.passes))?;
        let defined: BTreeSet<String> =
            rendered.objects.iter().flat_map(|object| defined_by(&object.manifest())).collect();
        all.extend(defined.iter().cloned());
        let mut cache = cache.lock();
        if cache.len() >= limits::CRD_CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(key, defined);
    }
    Ok(all)
}
