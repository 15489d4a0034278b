//! Runs the commands with the environment of a spoke's Pod, as `kubectl exec` does.

use std::process::{Command, Output};

fn spoke(line: &str, env: &[(&str, &str)]) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_drover-spoke"));
    command.current_dir(&dir).env_clear().env("DROVER_DIR", "state").envs(env.iter().copied());
    command.args(line.split(' ')).output().unwrap()
}

#[test]
fn commands_ignore_the_variables_of_the_run_mode() {
    for line in ["status", "explain", "inventory web", "suspend --for 1h --reason night", "resume", "health -f absent"]
    {
        let expected = spoke(line, &[]);
        // No spoke runs here. A usage error would be 2.
        assert_eq!(expected.status.code(), Some(1), "{line}: {expected:?}");
        for variable in [("DROVER_TOKEN", "x"), ("DROVER_TEST_LEASE_SECS", "9"), ("DROVER_TEST_LEASE_SECS", "invalid")]
        {
            assert_eq!(spoke(line, &[variable]), expected, "{line} with {variable:?}");
        }
    }
}

#[test]
fn run_mode_reads_the_token() {
    let output = spoke("--memory --dir state --cluster a", &[("DROVER_TOKEN", "@absent")]);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("cannot read the join token from absent"), "{errors}");
}

#[test]
fn keepalive_outside_its_range_is_a_usage_error() {
    for (value, is_valid) in [("29s", false), ("30s", true), ("10m", true), ("11m", false), ("300", false)] {
        let output = spoke("--memory --dir state --cluster a", &[("DROVER_KEEPALIVE", value)]);
        let errors = String::from_utf8(output.stderr).unwrap();
        let expected = if is_valid { "is not enrolled" } else { "expected a duration from 30s to 10m" };
        assert!(errors.contains(expected), "{value}: {errors}");
    }
}
