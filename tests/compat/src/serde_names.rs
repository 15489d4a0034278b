//! The serialized names of every type that derives serde, read from the source.
//!
//! This covers rare variants and private types that no byte fixture reaches, and every field of `-o json`. A type may move
//! or be renamed, and may gain members. Its released members must keep their serialized names and order.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use syn::punctuated::Punctuated;
use syn::visit::Visit;
use syn::{Attribute, Expr, ExprLit, Fields, Lit, Meta, Token};

const FILE: &str = "serde-names.txt";
/// `hub/git` and `hub/render` serialize only for child processes of the same binary.
const CRATES: [&str; 12] = [
    "proto/model",
    "proto/sops",
    "proto/wire",
    "hub/core",
    "hub/delivery",
    "hub/releases",
    "hub/raft",
    "hub/server",
    "hub/cli",
    "spoke/core",
    "spoke/kube",
    "spoke/agent",
];
/// The crates that were cut from `hub/core`. Their types are listed under that name, as in the released fixtures, so
/// that a type which was renamed since is still found.
const PARTS_OF_HUB_CORE: [&str; 3] = ["hub/desired", "hub/migrate", "hub/views"];

pub fn record(folder: &Path) -> Result<()> {
    crate::save_list(&folder.join(FILE), &types()?.into_iter().collect())
}

/// Checks the source against the fixtures of every release.
///
/// # Errors
/// A released member was renamed, removed or reordered.
pub fn check() -> Result<()> {
    let current = types()?;
    crate::for_each_release(|folder| check_release(folder, &current))
}

fn check_release(folder: &Path, current: &[String]) -> Result<()> {
    let released = fs::read_to_string(folder.join(FILE))?;
    let removed = crate::removed()?;
    let without_removed = |line: &str| {
        let name = line.split(' ').take(2).collect::<Vec<_>>().join(" ");
        let kept = line.split(' ').filter(|member| !removed.contains(&format!("{name} {member}")));
        (!removed.contains(&name)).then(|| kept.collect::<Vec<_>>().join(" "))
    };
    let released: Vec<String> = released.lines().filter_map(without_removed).collect();
    let broken = unmatched(released.iter().map(String::as_str).collect(), current.to_vec());
    ensure!(
        broken.is_empty(),
        "these types lost or reordered a serialized member; keep the old name with #[serde(rename = \"...\")]:\n{}",
        broken.join("\n")
    );
    Ok(())
}

/// Released types that no current type extends. Each current type stands for one released type at most.
#[must_use]
pub fn unmatched(mut released: Vec<&str>, mut current: Vec<String>) -> Vec<&str> {
    // The largest released type takes the smallest type that fits it, so a small type cannot take another's match.
    released.sort_by_key(|line| std::cmp::Reverse(line.split(' ').count()));
    current.sort_by_key(|line| line.split(' ').count());
    // A type that changed both its crate and its name could be confused with any other.
    for (may_be_renamed, may_have_moved) in [(false, false), (true, false), (false, true)] {
        released.retain(|old| {
            let extends = |new: &String| {
                let (mut old, mut new) = (old.split_whitespace(), new.split_whitespace());
                let (same_crate, same_name) = (old.next() == new.next(), old.next() == new.next());
                (same_crate || may_have_moved)
                    && (same_name || may_be_renamed)
                    && old.all(|member| new.any(|other| other == member))
            };
            current.iter().position(extends).map(|index| current.remove(index)).is_none()
        });
    }
    released
}

/// One line for each type: crate, name and members.
fn types() -> Result<Vec<String>> {
    Ok(scan(&["Serialize", "Deserialize"])?.types)
}

/// The string literals that match arms yield outside of tests.
pub(crate) fn arm_values() -> Result<BTreeSet<String>> {
    Ok(scan(&["=> \""])?.values)
}

/// Parsing is slow, so it skips the files that have none of the `markers`.
fn scan(markers: &'static [&'static str]) -> Result<Scanner> {
    let mut scanner = Scanner { markers, ..Scanner::default() };
    for name in CRATES {
        scanner.crate_name = name;
        scanner.scan(&crate::checkout().join(name).join("src"))?;
    }
    scanner.crate_name = "hub/core";
    for name in PARTS_OF_HUB_CORE {
        scanner.scan(&crate::checkout().join(name).join("src"))?;
    }
    Ok(scanner)
}

#[derive(Default)]
struct Scanner {
    markers: &'static [&'static str],
    crate_name: &'static str,
    types: Vec<String>,
    values: BTreeSet<String>,
}

impl Scanner {
    fn scan(&mut self, path: &Path) -> Result<()> {
        if path.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with("tests")) {
            return Ok(());
        }
        if path.is_dir() {
            return fs::read_dir(path)?.try_for_each(|entry| self.scan(&entry?.path()));
        }
        if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(path)?;
            if self.markers.iter().any(|marker| text.contains(marker)) {
                self.visit_file(&syn::parse_file(&text).with_context(|| format!("cannot parse {}", path.display()))?);
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &syn::Ident, attributes: &[Attribute], members: Vec<String>) {
        let is_serde = options(attributes, "derive").iter().any(|meta| {
            meta.path().segments.last().is_some_and(|last| last.ident == "Serialize" || last.ident == "Deserialize")
        });
        if !is_serde {
            return;
        }
        let layout = ["rename_all", "rename_all_fields", "tag", "content", "untagged", "transparent"];
        let layout = layout.iter().filter_map(|key| Some(format!("#{key}={}", serde_option(attributes, key)?)));
        // One word, so that adding a layout option is a change too.
        let layout: String = layout.collect();
        self.types.push(format!("{} {name} [{layout}] {}", self.crate_name, members.join(" ")));
    }
}

impl Visit<'_> for Scanner {
    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        if module.ident != "tests" {
            syn::visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_struct(&mut self, item: &syn::ItemStruct) {
        self.add(&item.ident, &item.attrs, field_names(&item.fields));
    }

    fn visit_item_enum(&mut self, item: &syn::ItemEnum) {
        let mut members = Vec::new();
        for variant in &item.variants {
            let name = serde_option(&variant.attrs, "rename").unwrap_or_else(|| variant.ident.to_string());
            members.push(name.clone());
            members.extend(field_names(&variant.fields).iter().map(|field| format!("{name}.{field}")));
        }
        self.add(&item.ident, &item.attrs, members);
    }

    fn visit_arm(&mut self, arm: &syn::Arm) {
        self.values.extend(string_literal(&arm.body));
        syn::visit::visit_arm(self, arm);
    }
}

fn field_names(fields: &Fields) -> Vec<String> {
    let stored = fields.iter().enumerate().filter(|(_, field)| serde_option(&field.attrs, "skip").is_none());
    let name = |(index, field): (usize, &syn::Field)| {
        let flattened = serde_option(&field.attrs, "flatten").map(|_| "#flatten".to_owned());
        let renamed = flattened.or_else(|| serde_option(&field.attrs, "rename"));
        renamed.unwrap_or_else(|| field.ident.as_ref().map_or_else(|| index.to_string(), ToString::to_string))
    };
    stored.map(name).collect()
}

fn options(attributes: &[Attribute], name: &str) -> Vec<Meta> {
    let named = attributes.iter().filter(|attribute| attribute.path().is_ident(name));
    named.flat_map(|one| one.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)).flatten().collect()
}

/// The value of `#[serde(key = "value")]`; empty for `#[serde(key)]`.
fn serde_option(attributes: &[Attribute], key: &str) -> Option<String> {
    let meta = options(attributes, "serde").into_iter().find(|meta| meta.path().is_ident(key))?;
    Some(meta.require_name_value().ok().and_then(|pair| string_literal(&pair.value)).unwrap_or_default())
}

fn string_literal(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}
