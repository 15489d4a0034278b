//! Finds the custom APIs that the bundles in a chart's `dependsOn` define, by rendering those bundles.

use std::collections::BTreeSet;

use hub_desired::desired::RenderInput;
use proto_model::Digest;

use crate::engine::encrypted;
use crate::engine::helm::capabilities::defined_by;
use crate::engine::input::Read;
use crate::error::{RenderError, at_file};
use crate::exec::Runner;
use crate::limits;

/// The APIs that an input's providers define. Fails if no input of a provider renders, because continuing without its
/// APIs could delete objects from clusters.
pub(crate) fn apis(runner: Runner<'_>, input: &RenderInput, read: Read<'_>) -> Result<BTreeSet<String>, RenderError> {
    let (mut all, mut key, cache) = (BTreeSet::new(), Digest::default(), &runner.programs.crd_apis);
    for (index, provider) in input.providers.iter().enumerate() {
        let failed = |is_transient| {
            let message = format!(
                "the chart checks for custom APIs, and its dependency {} does not render; fix that bundle first",
                provider.bundle
            );
            RenderError { defects: vec![at_file(&input.path, message)], is_transient, refused: None }
        };
        provider.input.as_ref().ok_or_else(|| failed(false))?;
        // The key covers contents because the file ids of a working tree are only paths.
        let contents: Vec<_> = provider.files().filter_map(|file| read(&file.path)).collect();
        let digests = [&key].into_iter().chain(provider.inputs().map(|own| &own.digest)).map(|digest| &digest.0[..]);
        key = Digest::of_parts(digests.chain(contents.iter().map(|bytes| &**bytes)));
        if let Some(known) = cache.lock().get(&key) {
            all.extend(known.iter().cloned());
            continue;
        }
        let mut results = provider.inputs().map(|own| {
            encrypted::render(
                runner,
                &RenderInput { providers: input.providers[..index].to_vec(), ..own.clone() },
                read,
            )
        });
        // A transient error must not choose the rendering, because the result is stored.
        let result = results.find(|result| result.as_ref().err().is_none_or(|error| error.is_transient));
        let rendered = result.ok_or_else(|| failed(false))?.map_err(|_| failed(true))?;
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
