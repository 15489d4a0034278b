//! Splits render inputs into batches whose files fit in memory.
//!
//! **Invariant:** the data that one commit makes the hub read is bounded, and only a few batches are in memory at once.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::RenderInput;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Batch {
    pub(super) inputs: Vec<RenderInput>,
    pub(super) paths: BTreeSet<String>,
    /// Total size of the files.
    pub(super) bytes: u64,
    /// Git object ids of the files. Identical files are loaded once.
    loaded: BTreeSet<String>,
}

impl Batch {
    /// The extra bytes and the number of files that `input` adds. Stops after the first file beyond `bundle_max`, which
    /// is enough for the renderer to reject the bundle.
    fn added_by(&self, input: &RenderInput, sizes: &BTreeMap<String, u64>, bundle_max: u64) -> (u64, usize) {
        let (mut added, mut own, mut ids) = (0, 0, BTreeSet::new());
        for (count, file) in input.all_files().enumerate() {
            if own > bundle_max {
                return (added, count);
            }
            let size = sizes.get(file.stored_path()).copied().unwrap_or_default();
            own += size;
            if !self.loaded.contains(&file.id) && ids.insert(&file.id) {
                added += size;
            }
        }
        (added, input.all_files().count())
    }

    fn push(&mut self, input: RenderInput, files: usize, bytes: u64) {
        for file in input.all_files().take(files) {
            self.paths.insert(file.stored_path().clone());
            self.loaded.insert(file.id.clone());
        }
        self.bytes += bytes;
        self.inputs.push(input);
    }
}

/// Splits inputs, in order, into batches of at most `max` bytes. `sizes` lists the files that will be read.
pub(super) fn batches(
    inputs: Vec<RenderInput>,
    sizes: &BTreeMap<String, u64>,
    bundle_max: u64,
    max: u64,
) -> Vec<Batch> {
    let (mut batches, mut current) = (Vec::new(), Batch::default());
    for input in inputs {
        let (mut bytes, mut files) = current.added_by(&input, sizes, bundle_max);
        if !current.inputs.is_empty() && current.bytes + bytes > max {
            batches.push(std::mem::take(&mut current));
            (bytes, files) = current.added_by(&input, sizes, bundle_max);
        }
        current.push(input, files, bytes);
    }
    if !current.inputs.is_empty() {
        batches.push(current);
    }
    batches
}

/// The paths that fit into `budget` bytes, taken in order, and the remaining budget.
pub(crate) fn first_within(
    paths: BTreeSet<String>,
    sizes: &BTreeMap<String, u64>,
    budget: u64,
) -> (BTreeSet<String>, u64) {
    let mut remaining = budget;
    let fits = |path: &String| {
        let size = sizes.get(path).copied().unwrap_or_default();
        let fits = size <= remaining;
        remaining -= if fits { size } else { 0 };
        fits
    };
    (paths.into_iter().filter(fits).collect(), remaining)
}

#[cfg(test)]
mod tests {
    use hub_desired::desired::InputFile;

    use super::*;

    /// Sizes by path. The tests use a file's size as its object id.
    fn sizes(files: &[(&str, u64)]) -> BTreeMap<String, u64> {
        files.iter().map(|&(path, size)| (path.to_owned(), size)).collect()
    }

    fn input(bundle: &str, sizes: &BTreeMap<String, u64>, paths: &[&str]) -> RenderInput {
        let id = |path: &str| sizes.get(path).map_or_else(String::new, u64::to_string);
        let files = paths.iter().map(|&path| InputFile { path: path.to_owned(), id: id(path), target: None }).collect();
        RenderInput { bundle: bundle.to_owned(), files, ..RenderInput::default() }
    }

    fn describe(batches: &[Batch]) -> Vec<String> {
        let one = |batch: &Batch| {
            let bundles: Vec<&str> = batch.inputs.iter().map(|input| &*input.bundle).collect();
            let paths: Vec<&str> = batch.paths.iter().map(|path| &**path).collect();
            format!("{} reads {} ({})", bundles.join(" "), paths.join(" "), batch.bytes)
        };
        batches.iter().map(one).collect()
    }

    #[test]
    fn splits_inputs_by_file_size() {
        let sizes = sizes(&[("a", 40), ("b", 50), ("c", 20), ("base", 30), ("same", 30)]);
        let inputs = vec![
            input("one", &sizes, &["a", "base"]),
            input("two", &sizes, &["base", "same"]),
            input("three", &sizes, &["c", "same"]),
            input("four", &sizes, &["b", "base"]),
            input("none", &sizes, &[]),
        ];
        let expected = ["one two three reads a base c same (90)", "four none reads b base (80)"];
        assert_eq!(describe(&batches(inputs, &sizes, 100, 100)), expected);
        assert!(batches(Vec::new(), &sizes, 100, 100).is_empty());
    }

    #[test]
    fn reads_oversized_bundle_only_past_the_limit() {
        let sizes = sizes(&[("a", 40), ("b", 41), ("c", 42), ("d", 43)]);
        let inputs = vec![input("large", &sizes, &["a", "b", "c", "d"]), input("small", &sizes, &["d"])];
        assert_eq!(describe(&batches(inputs, &sizes, 80, 120)), ["large reads a b (81)", "small reads d (43)"]);
    }

    #[test]
    fn skips_files_beyond_the_budget() {
        let sizes = sizes(&[("a", 40), ("b", 70), ("c", 20)]);
        let paths = ["a", "b", "c", "unknown"].map(str::to_owned).into();
        let (found, remaining) = first_within(paths, &sizes, 100);
        assert_eq!((found, remaining), (["a", "c", "unknown"].map(str::to_owned).into(), 40));
    }
}
