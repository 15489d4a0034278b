//! Points commands and flags of kubectl, Argo CD and Flux that `drover` lacks to the right command.

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Replaces clap's guess at a misspelling if the rejected word is a known habit.
pub(crate) fn add_tip(mut error: Error) -> Error {
    let word = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let tip = match error.kind() {
        ErrorKind::InvalidSubcommand => for_command(&word(ContextKind::InvalidSubcommand)),
        ErrorKind::UnknownArgument => for_flag(&word(ContextKind::InvalidArg)),
        ErrorKind::InvalidValue if word(ContextKind::InvalidArg).starts_with("--output") => {
            for_format(&word(ContextKind::InvalidValue))
        }
        _ => None,
    };
    if let Some(tip) = tip {
        for guess in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::SuggestedValue] {
            error.remove(guess);
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn for_command(word: &str) -> Option<&'static str> {
    Some(match word {
        "sync" | "refresh" | "reconcile" => "`drover source refresh` fetches Git now, and clusters sync by themselves",
        "apply" | "edit" | "patch" | "scale" | "set" | "label" | "restart" => {
            "changes come from Git: preview one with `drover plan`, push it, and follow it with `drover wait`"
        }
        "delete" => "remove a bundle or an object in Git, and a cluster with `drover cluster remove`",
        "po" | "pod" | "pods" | "tree" => "use `drover get objects CLUSTER BUNDLE --tree`",
        "all" | "deploy" | "deployment" | "deployments" => {
            "`drover status` lists the bundles in each cluster, and `drover get objects CLUSTER` their objects"
        }
        "app" | "apps" | "applications" | "kustomizations" | "helmreleases" => "use `drover get bundles`",
        "approve" => "use `drover rollout approve BUNDLE`",
        "events" => "use `drover get events`",
        "exec" | "port-forward" => "Drover opens no connection into a Pod; `drover logs CLUSTER BUNDLE` shows its log",
        "config" => "a context is a file; select it with --context FILE or $DROVER_CONTEXT",
        _ => return None,
    })
}

fn for_flag(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "-A" | "--all-namespaces" => "lists already cover all clusters and namespaces; omit this flag",
        "-w" | "--watch" => "`drover status -w`, `drover get clusters -w` and `drover rollout watch` follow changes",
        "--no-headers" | "--sort-by" | "--field-selector" => JQ,
        "--since" | "--since-time" => "`drover logs` takes --tail N, and `drover get events` takes --since",
        "--show-labels" => "`drover get clusters` always shows the labels",
        _ => return None,
    })
}

const JQ: &str = "pipe `-o json` to jq, as in: drover get clusters -o json | jq -r '.clusters[].cluster'";

fn for_format(format: &str) -> Option<&'static str> {
    ["jsonpath", "custom-columns", "go-template", "name"].iter().any(|name| format.starts_with(name)).then_some(JQ)
}
