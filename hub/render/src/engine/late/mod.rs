//! Renders an input with late variables once for all its clusters.
//!
//! The program gets a placeholder for each variable, and each placeholder in its output becomes a reference for the spoke.
//! It also runs with the values of some clusters, the *samples*. Binding the shared rendering must give the same objects.
//! The other clusters follow one by one, as inputs of their own.
//!
//! | Template | With a placeholder | Shared | Sample `edge-1` |
//! |---|---|---|---|
//! | `{{ .site }}.example` | `zq1f0c77e2z.example` | `${site}.example` | `edge-1.example`: passes |
//! | `{{ upper .site }}` | `ZQ1F0C77E2Z` | `ZQ1F0C77E2Z` | `EDGE-1`: refused |
//! | a checksum annotation | `9fe1…` | `9fe1… site=${site}` | `138f…`: passes |
//!
//! A value from a cluster's Secret is unknown here, so its sample is a stand-in.
//!
//! **Invariant:** samples decide whether there is a shared rendering, never what it is. A new cluster starts no rollout.

mod checksums;
mod compare;
mod literals;
mod placeholders;
mod samples;
mod secrets;

use std::collections::BTreeSet;
use std::{panic, thread};

use hub_desired::desired::{LateValues, Purpose, RefusedValues, RenderInput, listed_name};
use hub_desired::source::catalog::Defect;
use proto_model::Digest;

use crate::engine::input::Read;
use crate::engine::pipeline::{self, Output};
use crate::error::{RenderError, at_file};
use crate::exec::Runner;
use crate::late_cache::Shared;
use crate::limits;
use crate::parallel::parallel_map;
use compare::Difference;
use literals::Literals;
use samples::Sample;

pub(super) fn output(
    runner: Runner<'_>,
    input: &RenderInput,
    late: &LateValues,
    read: Read<'_>,
) -> Result<Output, RenderError> {
    // A stand-in need not fit the chart's schema.
    let runner = Runner { skips_schema: runner.skips_schema || input.late_secrets().next().is_some(), ..runner };
    let job = Job { runner, input, late, read };
    if let Some(instance) = &input.instance {
        let unknown = || vec![at_file(&input.path, format!("cluster {} has no late values", instance.cluster))];
        let values = late.clusters.get(&instance.cluster).ok_or_else(unknown)?;
        return match instance.purpose {
            // A generated value can hide its input, as a certificate does, so it must come from the real one.
            Purpose::GeneratedValues => job.run(runner, values),
            Purpose::LateCheck => {
                job.check_cluster(Sample { cluster: &instance.cluster, values }).map(|()| Output::default())
            }
        };
    }
    let literals = Literals::of(input, read);
    let (cache, key) = (&runner.programs.late_cache, job.cache_key());
    // A cached rendering may be stale, as with a chart that prints the date, so it never decides a refusal.
    let shared =
        match key.and_then(|key| cache.get(&key)).map(|shared| job.check(shared, &samples::choose(late, &literals))) {
            Some(Ok(shared)) => shared,
            Some(Err(error)) if error.is_transient => return Err(error),
            _ => job.share(&literals, || samples::choose(late, &literals))?,
        };
    if let Some(key) = key {
        cache.insert(key, &shared);
    }
    Ok(Output { objects: shared.objects, notes: shared.notes, ..Output::default() })
}

struct Job<'a> {
    runner: Runner<'a>,
    input: &'a RenderInput,
    late: &'a LateValues,
    read: Read<'a>,
}

impl Job<'_> {
    fn run(&self, runner: Runner<'_>, values: &[String]) -> Result<Output, RenderError> {
        let mut input = self.input.clone();
        input.early.0.extend(self.late.table(values).0);
        pipeline::output(runner, &input, self.read)
    }

    /// The samples are validated against the chart's schema instead.
    fn run_placeholders(&self, values: &[String]) -> Result<Output, RenderError> {
        let result = self.run(Runner { skips_schema: true, ..self.runner }, values);
        result.map_err(|error| prefixed(error, &format!("a placeholder does not render, so {}", self.advice())))
    }

    fn run_sample(&self, sample: &Sample<'_>) -> Result<Output, RenderError> {
        self.run(self.runner, sample.values).map_err(|error| RenderError {
            refused: Some(refusal(sample)),
            ..prefixed(error, &format!("cluster {}", sample.cluster))
        })
    }

    /// Builds and checks the shared rendering. The first samples run meanwhile, and show which checksums follow late values.
    fn share<'s>(&self, literals: &Literals, choose: impl FnOnce() -> Vec<Sample<'s>>) -> Result<Shared, RenderError> {
        let (own, others) = placeholders::choose(self.late, literals);
        let (all, outputs, with_placeholders) = thread::scope(|scope| {
            let running = scope.spawn(|| self.run_placeholders(&own));
            let all = choose();
            let outputs = in_parallel(all.len().min(limits::CONCURRENT_RENDERINGS_MAX), |at| self.run_sample(&all[at]));
            (all, outputs, running.join().unwrap_or_else(|cause| panic::resume_unwind(cause)))
        });
        // If both fail, neither the placeholder nor that cluster's values are the cause.
        let outputs = outputs
            .map_err(|error| RenderError { refused: error.refused.filter(|_| with_placeholders.is_ok()), ..error })?;
        let Output { mut objects, notes, generated, .. } = with_placeholders?;
        secrets::check_generated(self.input, self.late, &own, &generated)?;
        let samples = &all[..outputs.len()];
        placeholders::to_references(&mut objects, self.late, &own);
        let mut shared = Shared { objects, notes, checksums: BTreeSet::new(), passed: BTreeSet::new() };
        let found = in_parallel(samples.len(), |at| self.differences(&shared, samples[at].values, &outputs[at]))?;
        let changed = checksums::among(found.iter().flatten());
        let by_variable = if own.len() == 1 || changed.is_empty() {
            vec![changed]
        } else {
            in_parallel(own.len(), |index| {
                let mut values = own.clone();
                values[index].clone_from(&others[index]);
                Ok(checksums::among(self.differences(&shared, &values, &self.run_placeholders(&values)?)?.iter()))
            })?
        };
        checksums::follow(&mut shared, self.late, &by_variable, self.input)?;
        samples.iter().zip(found).try_for_each(|(sample, found)| self.judge(&mut shared, sample, found))?;
        self.check(shared, &all)
    }

    /// Costs one run while the shared rendering is cached.
    fn check_cluster(&self, sample: Sample<'_>) -> Result<(), RenderError> {
        let cache = &self.runner.programs.late_cache;
        let key = self.cache_key();
        let check_key = key.map(|key| Digest::of_parts([&key.0[..], &self.input.digest.0]));
        if check_key.is_some_and(|key| cache.has_passed(&key)) {
            return Ok(());
        }
        // A rendering from one sample may follow other checksums, so it must never become the one that clusters get.
        let rebuilt_key = key.map(|key| Digest::of(&key.0));
        let cached = [key, rebuilt_key].into_iter().flatten().find_map(|key| cache.get(&key));
        match cached.map(|shared| self.check(shared, &[sample])) {
            Some(Ok(_)) => {}
            Some(Err(error)) if error.is_transient => return Err(error),
            _ => {
                let rebuilt = self.share(&Literals::of(self.input, self.read), || vec![sample]);
                let rebuilt = rebuilt.map_err(|error| RenderError { refused: Some(refusal(&sample)), ..error })?;
                rebuilt_key.into_iter().for_each(|key| cache.insert(key, &rebuilt));
            }
        }
        check_key.into_iter().for_each(|key| cache.record_pass(key));
        Ok(())
    }

    /// Checks the samples that have not passed yet.
    fn check(&self, mut shared: Shared, samples: &[Sample<'_>]) -> Result<Shared, RenderError> {
        const MAX: usize = limits::LATE_SAMPLES_MAX;
        if samples.len() > MAX {
            let cause = "the bundle's files mention their values";
            let message =
                format!("more than {MAX} clusters need a check of their own, because {cause}; {}", self.advice());
            return Err(vec![at_file(&self.input.path, message)].into());
        }
        shared.passed.retain(|values| samples.iter().any(|sample| sample.values == values));
        let open: Vec<_> = samples.iter().filter(|sample| !shared.passed.contains(sample.values)).collect();
        for batch in open.chunks(limits::CONCURRENT_RENDERINGS_MAX) {
            let found = in_parallel(batch.len(), |at| {
                self.differences(&shared, batch[at].values, &self.run_sample(batch[at])?)
            })?;
            batch.iter().zip(found).try_for_each(|(sample, found)| self.judge(&mut shared, sample, found))?;
        }
        Ok(shared)
    }

    fn differences(&self, shared: &Shared, values: &[String], real: &Output) -> Result<Vec<Difference>, RenderError> {
        compare::differences(self.input, &shared.objects, &real.objects, &self.late.table(values))
            .map_err(|defect| vec![defect].into())
    }

    fn judge(&self, shared: &mut Shared, sample: &Sample<'_>, found: Vec<Difference>) -> Result<(), RenderError> {
        let is_expected = |one: &Difference| one.checksum().is_some_and(|field| shared.checksums.contains(&field));
        let defect = |one: &Difference| one.defect(sample.cluster, &self.advice());
        let defects: Vec<Defect> = found.iter().filter(|one| !is_expected(one)).map(defect).collect();
        if !defects.is_empty() {
            return Err(RenderError { refused: Some(refusal(sample)), ..defects.into() });
        }
        shared.passed.insert(sample.values.to_vec());
        Ok(())
    }

    fn advice(&self) -> String {
        if let Some(advice) = secrets::advice(self.input) {
            return advice;
        }
        let names: BTreeSet<&str> = self.late.names.keys().map(|name| listed_name(name)).collect();
        format!("remove `late: true` from variable {}", Vec::from_iter(names).join(" or "))
    }

    /// `None` for a rendering with decrypted values, or one that is not checked.
    fn cache_key(&self) -> Option<Digest> {
        if self.runner.has_plaintext || self.late.clusters.is_empty() {
            return None;
        }
        // The key covers contents because the file ids of a working tree are only paths.
        let contents: Vec<_> = self.input.all_files().filter_map(|file| (self.read)(&file.path)).collect();
        let options = [u8::from(self.runner.skips_schema)];
        let head = [&self.late.shared.0[..], &options[..]];
        Some(Digest::of_parts(head.into_iter().chain(contents.iter().map(|bytes| &**bytes))))
    }
}

/// The results in order, or the first error.
fn in_parallel<T: Send>(
    count: usize,
    work: impl Fn(usize) -> Result<T, RenderError> + Sync,
) -> Result<Vec<T>, RenderError> {
    let mut results = parallel_map(count, work);
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

fn refusal(sample: &Sample<'_>) -> RefusedValues {
    RefusedValues { cluster: sample.cluster.to_owned(), values: sample.values.to_vec() }
}

fn prefixed(mut error: RenderError, prefix: &str) -> RenderError {
    if !error.is_transient {
        error.defects.iter_mut().for_each(|defect| defect.message = format!("{prefix}: {}", defect.message));
    }
    error
}
