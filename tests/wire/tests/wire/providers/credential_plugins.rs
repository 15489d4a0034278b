//! Runs the spoke and `drover cluster join` with a kubeconfig's credential plugin.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::process;
use tests_wire::hub::{DECLARATIONS, Hub};
use tests_wire::receiver::Receiver;

use super::status;

#[test]
#[ignore = "slow end-to-end test"]
fn plugin_is_named_started_once_and_never_quoted() -> Result<()> {
    let (hub, server) = (Hub::start_with(&[("drover.yaml", DECLARATIONS)])?, Receiver::serve(|_| status(401))?);
    let dir = hub.fleet.dir();
    let run = |program: &str, args: &str, mut exec: Json, expected: &str| {
        exec["env"] = json!([{"name": "SECRET", "value": "hunter2"}]);
        let kubeconfig = json!({"current-context": "a", "users": [{"name": "a", "user": {"exec": exec}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": {"server": server.url()}}]});
        fs::write(dir.join("kubeconfig"), kubeconfig.to_string())?;
        let mut command = hub.fleet.command(program);
        command.args(args.split(' ')).arg("--kubeconfig=kubeconfig").current_dir(dir).env("NO_PROXY", "*");
        command.env("DROVER_CONTEXT", hub.fleet.context()).env("DROVER_SPOKE_IMAGE", "spoke:1");
        let output = process::output(command)?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(!output.status.success() && text.contains(expected) && !text.contains("hunter2"), "{text}");
        Ok(())
    };
    let shell = |script: &str| json!({"command": "sh", "args": ["-c", script, "--client-secret=hunter2"]});
    let failed = "credential plugin sh failed (exit status: 1)";
    run("drover-spoke", "--dir=spoke --cluster=a", shell("echo $SECRET; echo $SECRET >&2; exit 1"), failed)?;

    let join = |exec: Json, expected: &str| run("drover", "cluster join a", exec, expected);
    join(shell("echo $SECRET; exit 1"), failed)?;
    join(shell("echo status: $SECRET"), "plugin sh returned no valid credential")?;
    let missing = json!({"command": "absent-plugin", "installHint": "To install it:\nbrew install it"});
    join(missing.clone(), "plugin absent-plugin cannot be started")?;
    join(missing, "To install it: brew install it")?;
    let token = |year: u32| format!("echo status: {{token: $SECRET, expirationTimestamp: {year}-01-01T00:00:00Z}}");
    join(shell(&format!("mkdir once && {}", token(2020))), failed)?;
    join(shell(&format!("echo >> starts; {}", token(2999))), "rejected its credentials")?;
    assert_eq!(fs::read_to_string(dir.join("starts"))?, "\n");
    assert_eq!(server.about("")[0].header("authorization"), "Bearer hunter2");
    Ok(())
}
