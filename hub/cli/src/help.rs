//! Groups the commands in `drover --help` by task, and adds examples to the common ones.

use std::fmt::Write as _;

use clap::Command;

/// Each title continues "Commands".
const GROUPS: &[(&str, &[&str])] = &[
    ("to get started", &["up", "demo", "init", "login", "ui"]),
    ("for a checkout, before you push", &["lint", "render", "plan", "simulate", "lock", "secret"]),
    ("to see what runs, and why", &["status", "get", "explain", "diff", "logs", "inventory"]),
    ("to release", &["rollout", "wait", "history", "rollback", "freeze", "unfreeze", "suspend", "resume"]),
    ("to manage the fleet", &["cluster", "source", "hub", "operator", "token", "whoami"]),
    ("to migrate", &["import", "compare"]),
    ("for this program", &["completion", "version"]),
];

/// Pairs of a purpose and a command line. Each is shown in the help of the command that it runs.
const EXAMPLES: &[(&str, &str)] = &[
    ("Run the example fleet", "up"),
    ("Run your own repository on simulated clusters", "up --source ./fleet"),
    ("See a bad release stop at the canary", "demo break"),
    ("Start a repository in a new folder", "init fleet"),
    ("Sign in to a hub's console address", "login https://drover.example.com"),
    ("Check the checkout in this folder", "lint"),
    ("Print the manifests that one cluster gets", "render storefront --cluster store-berlin"),
    ("Show what your branch changes", "plan --against origin/main"),
    ("Also let the clusters dry-run it", "plan --against origin/main --live"),
    ("See what happens if one cluster fails", "simulate --bundle storefront --fail store-berlin"),
    ("Pin the remote charts and bases of this checkout", "lock"),
    ("Show only what is broken", "status --unhealthy"),
    ("Follow one region", "status -l region=eu --watch"),
    ("List the stores that do not match Git", "get clusters -l tier=store --behind"),
    ("Show which version runs where", "get versions"),
    ("List a bundle's objects with their Pods", "get objects store-berlin storefront --tree"),
    ("Find out why a cluster has not got a change", "explain store-berlin storefront"),
    ("Show the fields that differ from Git", "diff store-berlin storefront"),
    ("Read the log of a container before it crashed", "logs store-berlin storefront --previous"),
    ("Show the waves, and what the rollout waits for", "rollout describe storefront"),
    ("Follow a rollout until it ends", "rollout watch storefront"),
    ("Approve the waiting wave, for the commit that you reviewed", "rollout approve storefront --commit 3f9c2ab"),
    ("Fail a pipeline unless its commit becomes healthy", "wait --commit 3f9c2ab --timeout 30m"),
    ("List the releases that a rollback can return to", "history storefront"),
    ("Preview a rollback", "rollback storefront --dry-run"),
    ("Return to the release before the current one", "rollback storefront --reason INC-204"),
    ("Follow Git again", "rollback storefront --unpin"),
    ("Keep releases from the stores over a weekend", "freeze -l tier=store --for 3d --reason stocktaking"),
    ("Repair a cluster by hand without Drover undoing it", "suspend store-berlin --for 2h --reason INC-204"),
    ("Let Drover manage the cluster again", "resume store-berlin"),
    ("Install a spoke in a cluster", "cluster join store-berlin --image registry.example.com/drover-spoke:latest"),
    ("Create a token for a spoke that you install yourself", "cluster join-token --cluster store-berlin"),
    ("Back up a running hub", "hub backup hub.tar.zst.age --age-recipient age1…"),
    ("Create a token for a dashboard", "token create dashboard --role viewer"),
    ("See what an import would write", "import --from flux --dry-run"),
    ("Check that a takeover changes nothing", "compare store-berlin"),
];

pub(crate) fn with_groups_and_examples(root: Command) -> Command {
    let (groups, header) = (groups(&root), root.get_styles().get_header());
    let options = format!("{header}Options:{header:#}\n{{options}}");
    let template = format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{options}{{after-help}}");
    with_examples(root.help_template(template), &[])
}

fn groups(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut text = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(text, "{header}Commands {title}:{header:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {literal}{:width$}{literal:#}  {about}", command.get_name());
        }
        text.push('\n');
    }
    text
}

/// `path` has the names of the commands from below the root to this one.
fn with_examples(command: Command, path: &[String]) -> Command {
    if command.has_subcommands() {
        return command.mut_subcommands(|subcommand| {
            let path = [path, &[subcommand.get_name().to_owned()]].concat();
            with_examples(subcommand, &path)
        });
    }
    let own = EXAMPLES.iter().filter(|(_, line)| line.split(' ').take(path.len()).eq(path));
    let lines: String = own.map(|(purpose, line)| format!("\n  # {purpose}\n  drover {line}")).collect();
    let header = *command.get_styles().get_header();
    if lines.is_empty() { command } else { command.after_help(format!("{header}Examples:{header:#}{lines}")) }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::arguments::Arguments;

    #[test]
    fn every_command_is_in_one_group() {
        let root = Arguments::command();
        let mut commands =
            Vec::from_iter(root.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.iter().copied()));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn duplicates_work_and_are_in_no_help() {
        let root = with_groups_and_examples(Arguments::command());
        let parse =
            |line: &str| root.clone().try_get_matches_from(["drover"].into_iter().chain(line.split_whitespace()));
        for (parent, name, rest) in [
            ("", "describe", "cluster a"),
            ("", "describe", "rollout web"),
            ("get", "rollouts", ""),
            ("rollout", "undo", "web"),
            ("rollout", "history", "web"),
        ] {
            assert!(parse(&format!("{parent} {name} {rest}")).is_ok(), "{parent} {name}");
            let help = parse(&format!("{parent} --help")).err().map(|help| help.to_string()).unwrap_or_default();
            assert!(help.contains("Commands") && !help.contains(&format!("\n  {name} ")), "{help}");
        }
    }

    #[test]
    fn every_example_is_valid_and_in_the_help_of_its_command() {
        let root = with_groups_and_examples(Arguments::command());
        for (_, line) in EXAMPLES {
            let words = || ["drover"].into_iter().chain(line.split(' '));
            let parsed = root.clone().try_get_matches_from(words());
            assert!(parsed.is_ok(), "{line}: {parsed:?}");
            let help = root.clone().term_width(0).try_get_matches_from(words().chain(["--help"])).err();
            let help = help.map(|help| help.to_string()).unwrap_or_default();
            assert!(help.contains(&format!("\n  drover {line}\n")), "{help}");
        }
    }
}
