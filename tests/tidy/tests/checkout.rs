//! Runs every style rule on the checkout.

use anyhow::Result;
use tests_tidy::{cycles, delivery, edges, expect_none, features, links, owners, sentences, shape, tree, words};

#[test]
fn crates_use_only_lower_layers() -> Result<()> {
    expect_none(&edges::violations(&edges::crates()?))
}

#[test]
fn fetching_and_rendering_need_only_declarations() -> Result<()> {
    expect_none(&edges::uses_of_the_state(&edges::crates()?))
}

#[test]
fn components_have_no_import_cycles() -> Result<()> {
    let files = tree::files()?;
    let cycle = |folder: &str| {
        let mut imports = cycles::Imports::default();
        for file in files.iter().filter(|file| file.is_rust() && !is_test_file(&file.path)) {
            if let Some(path) = file.path.strip_prefix(&format!("{folder}/src/")) {
                imports.add(path, file.text().unwrap_or_default());
            }
        }
        Some(format!("{folder}: {}", imports.cycle()?))
    };
    let folders = [
        "hub/desired",
        "hub/releases",
        "hub/delivery",
        "hub/core",
        "hub/views",
        "hub/render",
        "hub/server",
        "spoke/core",
        "spoke/agent",
    ];
    expect_none(&folders.into_iter().filter_map(cycle).collect::<Vec<_>>())
}

#[test]
fn imports_in_desired_run_one_way() -> Result<()> {
    imports_run_one_way("hub/desired", "desired")
}

#[test]
fn imports_in_status_run_one_way() -> Result<()> {
    imports_run_one_way("hub/views", "status")
}

#[test]
fn imports_in_the_release_engine_run_one_way() -> Result<()> {
    imports_run_one_way("hub/releases", "rules")?;
    imports_run_one_way("hub/releases", "facts")
}

fn imports_run_one_way(crate_folder: &str, module: &str) -> Result<()> {
    let folder = format!("{crate_folder}/src/{module}/");
    let mut imports = cycles::Imports::default();
    for file in tree::files()?.iter().filter(|file| file.is_rust() && !is_test_file(&file.path)) {
        if let Some(path) = file.path.strip_prefix(&folder) {
            imports.add_child(module, path, file.text().unwrap_or_default());
        }
    }
    expect_none(&imports.cycle().into_iter().chain(imports.through_parent()).collect::<Vec<_>>())
}

#[test]
fn only_its_owner_changes_a_part_of_the_state() -> Result<()> {
    let violations: Vec<String> = tree::files()?
        .iter()
        .filter(|file| file.is_rust() && !is_test_file(&file.path))
        .flat_map(|file| owners::violations(&file.path, file.text().unwrap_or_default()))
        .collect();
    expect_none(&violations)
}

#[test]
fn the_types_of_delivery_stay_small() -> Result<()> {
    let files = tree::files()?;
    let sources = files.iter().filter(|file| file.is_rust() && !is_test_file(&file.path));
    expect_none(&delivery::violations(sources.map(|file| (file.path.as_str(), file.text().unwrap_or_default()))))
}

#[test]
fn statuses_do_not_parse_sentences() -> Result<()> {
    let files = tree::files()?;
    let sources = files.iter().filter(|file| file.is_rust() && !is_test_file(&file.path));
    expect_none(&Vec::from_iter(
        sources.flat_map(|file| sentences::violations(&file.path, file.text().unwrap_or_default())),
    ))
}

#[test]
fn functions_are_short_and_files_have_a_module_comment() -> Result<()> {
    let violations: Vec<String> = tree::files()?
        .iter()
        .filter(|file| file.is_rust())
        .flat_map(|file| shape::violations(&file.path, file.text().unwrap_or_default()))
        .collect();
    expect_none(&violations)
}

#[test]
fn no_unfinished_work_or_machine_paths() -> Result<()> {
    let violations: Vec<String> =
        tree::files()?.iter().filter_map(|file| Some(words::violations(&file.path, file.text()?))).flatten().collect();
    expect_none(&violations)
}

#[test]
fn links_and_named_pages_exist() -> Result<()> {
    let all = tree::files()?;
    let files = links::Files::from_iter(all.iter().map(|file| (file.path.as_str(), file.text().unwrap_or_default())));
    let violations = |path: &&str| match links::is_markdown(path) {
        true => links::in_page(path, &files),
        false if is_test_file(path) || path.starts_with("tests/") => Vec::new(),
        false => links::in_source(path, &files),
    };
    expect_none(&files.keys().flat_map(violations).collect::<Vec<_>>())
}

#[test]
fn pure_crates_perform_no_io() -> Result<()> {
    let folders: Vec<String> = edges::PURE.iter().map(|name| format!("{}/src/", name.replacen('-', "/", 1))).collect();
    let is_pure = |path: &str| folders.iter().any(|folder| path.starts_with(folder)) && !is_test_file(path);
    let violations: Vec<String> = tree::files()?
        .iter()
        .filter(|file| file.is_rust() && is_pure(&file.path))
        .flat_map(|file| words::impurities(&file.path, file.text().unwrap_or_default()))
        .collect();
    expect_none(&violations)
}

#[test]
fn tests_compile_no_dependency_of_the_programs_again() -> Result<()> {
    expect_none(&features::violations()?)
}

#[test]
fn no_file_is_large() -> Result<()> {
    let violations: Vec<String> = tree::files()?
        .iter()
        .filter(|file| file.bytes.len() > words::FILE_BYTES_MAX)
        .map(|file| format!("{}: {} bytes, more than {}", file.path, file.bytes.len(), words::FILE_BYTES_MAX))
        .collect();
    expect_none(&violations)
}

#[test]
fn every_crate_takes_the_shared_lints() -> Result<()> {
    let violations: Vec<String> = tree::files()?
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.toml"))
        .filter(|file| !file.text().is_some_and(|text| text.contains("[lints]\nworkspace = true")))
        .map(|file| format!("{}: lacks `[lints] workspace = true`", file.path))
        .collect();
    expect_none(&violations)
}

fn is_test_file(path: &str) -> bool {
    path.ends_with("tests.rs") || path.contains("/tests/")
}
