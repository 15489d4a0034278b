//! Tests which words of a command line are completed with names, and the generated scripts.

use clap::CommandFactory;
use hub_cli::arguments::Arguments;
use hub_cli::completion::{Position, position};
use hub_cli::names::Kind;

#[test]
fn finds_the_words_that_take_a_name() {
    let name = |kind, prefix| Some(Position { kind, prefix, context: None });
    for (line, expected) in [
        ("explain sto", name(Kind::Cluster, "sto")),
        ("explain -o json store-a ", name(Kind::Bundle, "")),
        ("explain store-a web ", None),
        ("explain --", None),
        ("explain -o ", None),
        ("status --unhealthy --cluster a", name(Kind::Cluster, "a")),
        ("status --bundle=w", name(Kind::Bundle, "w")),
        ("status --bundle = w", name(Kind::Bundle, "w")),
        ("status --bundle =", name(Kind::Bundle, "")),
        ("status ", None),
        ("rollout status w", name(Kind::Bundle, "w")),
        ("rollout undo --reason why ", name(Kind::Bundle, "")),
        ("rollout ", None),
        ("render web --cluster ", None),
        ("--context c.json history ", Some(Position { kind: Kind::Bundle, prefix: "", context: Some("c.json") })),
    ] {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        assert_eq!(position(Arguments::command(), &words), expected, "{line}");
    }
}

#[test]
fn zsh_script_asks_for_names_before_the_static_completion() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_drover")).args(["completion", "zsh"]).output().unwrap();
    let script = String::from_utf8(output.stdout).unwrap();
    assert!(script.starts_with("#compdef drover\n"));
    for part in ["\n_drover() {\n", "\n_drover_static() {\n", "drover __complete"] {
        assert_eq!(script.matches(part).count(), 1, "{part}");
    }
}
