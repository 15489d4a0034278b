//! Translates the configuration of Argo CD, Flux and Rancher Fleet into declarations, for `drover import`.
//!
//! It does no I/O: a file tree goes in, and new files and findings come out. Helm and Kustomize are reached through
//! [`Programs`]. `argocd`, `flux` and `fleet` each read their tool's objects into units, `merging` and `bundles` group
//! the units of an application, and `declarations` writes them. `finish` removes the old tool's objects at the end.
//!
//! **Invariant:** a field is either read through `object::Field` and listed in `settings`, or reported. A bundle that
//! would differ from what the old tool deploys is written as a comment.

mod applications;
mod argocd;
mod bundles;
mod chart_variables;
mod cluster_values;
mod comments;
mod content;
mod context;
mod corrections;
mod declarations;
mod dependencies;
mod diff_rules;
mod finding;
mod finish;
mod fleet;
mod flux;
mod folders;
mod ignore_file;
mod image_policies;
mod inspect;
mod merging;
mod names;
mod newcomers;
mod object;
mod old_tool;
mod overlay;
mod ownership;
mod path_variables;
mod paths;
mod policies;
mod profiles;
mod repository;
mod selectors;
mod settings;
mod unit;
mod values;
mod variable_sets;
mod yaml_text;

use std::collections::BTreeSet;

use hub_desired::source::tree::Snapshot;

pub use applications::Application;
pub use context::{Generated, Held, Layout, Linted, Options, Programs, Root};
pub use declarations::{Import, NewFile};
pub use finding::{Cause, Finding, Level, Place};
pub use finish::{Finished, Migration, finish};
pub use paths::{OUTPUT_FOLDER, public_url};
pub use profiles::unknown_profiles;
pub use repository::is_input;

/// The tool to import from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    ArgoCd,
    Flux,
    Fleet,
}

/// The result of [`translate`].
pub struct Translation {
    pub import: Import,
    /// The paths for [`Options::outdated`] in the next import.
    pub outdated: BTreeSet<String>,
}

/// Translates a tree. `snapshot` must have the content of the links, and of the files that [`is_input`] accepts.
#[must_use]
pub fn translate(tool: Tool, snapshot: &Snapshot, options: &Options, programs: &dyn Programs) -> Translation {
    let context = context::Context::new(snapshot, options, programs);
    match tool {
        Tool::ArgoCd => argocd::read(&context),
        Tool::Flux => flux::read(&context),
        Tool::Fleet => fleet::read(&context),
    }
    if tool == Tool::Flux && options.takes_over_releases {
        context.units.borrow_mut().iter_mut().for_each(unit::Unit::take_over_release);
    }
    old_tool::disable(&context, tool);
    variable_sets::prepare(&context);
    chart_variables::check(&context);
    let withheld = corrections::withhold(&context);
    comments::move_all(&context);
    let import = declarations::write(&context);
    Translation { outdated: withheld.paths(&import.files), import }
}
