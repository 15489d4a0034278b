//! Reads Argo CD's Applications and ApplicationSets, starting at each cluster's roots.
//!
//! Which files are roots, and which cluster Secrets an installation has, shows only by following the Applications. So they
//! are first followed in a scratch context, whose units and findings are dropped.

mod application;
mod build_variables;
mod clusters;
mod discover_command;
mod generators;
mod git;
mod glob;
pub(crate) mod go_template;
mod installation;
mod merge;
mod plugin;
mod remote;
mod roots;
mod row;
mod set;
mod source;
mod source_files;
mod template;
mod walk;

use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::Object;
pub(crate) use walk::OWN;
use walk::{API_VERSION, Index, Trace, Walk};

/// A cluster Secret can lead to Applications that deploy further Secrets.
const SECRET_ROUNDS_MAX: usize = 4;

pub(crate) fn read(context: &Context<'_>) {
    let repository = &context.repository;
    context.report(repository.unreadable(|_, text| text.contains(API_VERSION)));
    installation::report(context);
    let (scratch, index) = (Context::new(repository.snapshot, context.options, context.programs), Index::new(context));
    let roots = roots::find(context, &scratch, &index);
    let mut secrets = clusters::Secrets::new();
    for _ in (0..SECRET_ROUNDS_MAX).filter(|_| !index.secret_files.is_empty()) {
        let found = Walk::survey(&scratch, &index, &secrets, &roots).secrets;
        if found == secrets {
            break;
        }
        secrets = found;
    }
    let trace = Walk::run(context, &index, &secrets, &roots);
    report_unreached(context, &index, &trace, roots.iter().any(|root| root.cluster.is_some()));
}

fn report_unreached(context: &Context<'_>, index: &Index, trace: &Trace, has_named_clusters: bool) {
    let repository = &context.repository;
    for file in index.own_files.union(&index.secret_files).filter(|file| !trace.files.contains(*file)) {
        if let Some(chart) = repository.chart_of_template(file).filter(|_| index.own_files.contains(file)) {
            let advice = format!(
                "no cluster's root leads to this chart of Applications; if it is in use, pass --cluster \
                 NAME={chart},VALUES_FILE for each cluster"
            );
            context.report([Finding::at(Level::Skipped, chart, 0, advice).because(Cause::Unreached)]);
        }
        for object in repository.documents(file).iter().map(Object::of) {
            clusters::report_indirect(context, &object);
            if walk::is_application(&object) {
                context.unreached(&object);
            } else if has_named_clusters && clusters::is_secret(&object) {
                let advice = "no root leads to this cluster; if the Argo CD in NAME has it, add --cluster NAME=FILE";
                context.report([object.root().skip(advice).because(Cause::Unreached)]);
            }
        }
    }
}
