//! The commands that use the admin socket of a running spoke: `status`, `explain`, `inventory`, `suspend` and `resume`.

use anyhow::{Context as _, bail};
use serde::Serialize;
use spoke_agent::admin;
use spoke_core::status::local::{AdminRequest, AdminResponse};

use crate::cli::args::{BundleArgs, Output, QueryArgs, SuspendArgs};
use crate::cli::output::{self, write_stdout};

pub(super) fn status(args: &QueryArgs) -> anyhow::Result<()> {
    match admin::request(&args.dir, AdminRequest::Status)? {
        AdminResponse::Status(status) => print(args, &*status, output::status),
        _ => unexpected_response(),
    }
}

/// Prints all objects of one bundle or, without a bundle, only those with problems.
pub(super) fn explain(args: &BundleArgs) -> anyhow::Result<()> {
    match admin::request(&args.query.dir, AdminRequest::Explain { bundle: args.bundle.clone() })? {
        AdminResponse::Explained(bundles) => print(&args.query, &bundles, |bundles| output::explained(bundles)),
        _ => unexpected_response(),
    }
}

pub(super) fn inventory(args: &BundleArgs) -> anyhow::Result<()> {
    match admin::request(&args.query.dir, AdminRequest::Inventory { bundle: args.bundle.clone() })? {
        AdminResponse::Inventory(bundles) => print(&args.query, &bundles, |bundles| output::inventory(bundles)),
        _ => unexpected_response(),
    }
}

pub(super) fn suspend(args: SuspendArgs) -> anyhow::Result<()> {
    let SuspendArgs { bundle, secs, reason, query } = args;
    change_suspension(&query, AdminRequest::Suspend { bundle, secs, reason })
}

pub(super) fn resume(args: &BundleArgs) -> anyhow::Result<()> {
    change_suspension(&args.query, AdminRequest::Resume { bundle: args.bundle.clone() })
}

/// Sends the request and prints the suspensions that are active afterwards.
fn change_suspension(args: &QueryArgs, request: AdminRequest) -> anyhow::Result<()> {
    match admin::request(&args.dir, request)? {
        AdminResponse::Suspended(all) => print(args, &all, |all| output::suspended(all)),
        _ => unexpected_response(),
    }
}

fn unexpected_response() -> anyhow::Result<()> {
    bail!(
        "unexpected response from the spoke, which may be a different version; use the same binary as the running spoke"
    )
}

fn print<T: Serialize>(args: &QueryArgs, response: &T, table: impl Fn(&T) -> String) -> anyhow::Result<()> {
    write_stdout(&match args.output {
        Output::Table => proto_model::printable::lines(&table(response)),
        Output::Json => serde_json::to_string_pretty(response).context("cannot encode JSON")? + "\n",
    })
}
