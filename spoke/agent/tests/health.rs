//! Runs the `drover-spoke health` command and checks its output and exit code.

use std::io::Write as _;
use std::process::{Command, Output, Stdio};

const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, status: {phase: Lost}}";

fn health(args: &[&str], stdin: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_drover-spoke"));
    command.arg("health").args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // The command rejects invalid checks without reading its input, and may have exited by now.
    if let Err(error) = child.stdin.take().unwrap().write_all(stdin.as_bytes()) {
        assert_eq!(error.kind(), std::io::ErrorKind::BrokenPipe, "{error}");
    }
    child.wait_with_output().unwrap()
}

#[test]
fn prints_verdicts_to_stdout_and_exits_zero() {
    let output = health(&["-f", "-"], CLAIM);
    let table = "OBJECT                      HEALTH    REASON\n\
                 PersistentVolumeClaim data  Degraded  phase Lost: its PersistentVolume no longer exists\n";
    assert_eq!((output.status.code(), String::from_utf8(output.stdout).unwrap().as_str()), (Some(0), table));
    let output = health(&["-f", "-", "-o", "json"], CLAIM);
    let found: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let expected = serde_json::json!([{
        "object": "PersistentVolumeClaim data", "health": "Degraded", "reason": "phase Lost: its PersistentVolume no longer exists",
    }]);
    assert_eq!((output.status.code(), found), (Some(0), expected));
}

#[test]
fn unreadable_input_is_reported_on_stderr_and_exits_one() {
    let failure = |args: &[&str], stdin: &str| {
        let output = health(args, stdin);
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
        String::from_utf8(output.stderr).unwrap()
    };
    let stderr = failure(&["-f", "-"], "kind: Pod");
    assert_eq!(stderr, "error: -: object 1 has no apiVersion; expected the output of `kubectl get -o yaml`\n");
    let stderr = failure(&["-f", "/nonexistent/objects"], "");
    assert!(stderr.starts_with("error: cannot read /nonexistent/objects: "), "{stderr}");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "kind: Bundle").unwrap();
    let path = file.path().display().to_string();
    let stderr = failure(&["-f", "-", "--checks", &path], CLAIM);
    assert!(stderr.starts_with(&format!("error: {path}: document 1 is not a valid HealthCheck: ")), "{stderr}");
}

#[test]
fn control_characters_are_replaced_in_the_table_and_kept_in_json() {
    let widget =
        r#"{apiVersion: a.io/v1, kind: W, metadata: {name: w}, status: {phase: Failed, message: "a\e[2J\r\nb"}}"#;
    let table = String::from_utf8(health(&["-f", "-"], widget).stdout).unwrap();
    assert!(table.ends_with("phase is Failed: a [2J  b\n"), "{table:?}");
    let json = String::from_utf8(health(&["-f", "-", "-o", "json"], widget).stdout).unwrap();
    assert!(json.contains(r"a\u001b[2J\r\nb"), "{json}");
}
