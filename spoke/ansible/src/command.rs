//! The arguments, environment and support files of one `ansible-playbook` run.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::Stdio;

use serde_json::json;
use spoke_core::port::playbook::{PlaybookRun, Purpose};
use tokio::process::Command;

use crate::layout::Layout;
use crate::supervisor;

const CALLBACK: &str = include_str!("../callback/drover.py");
const EXTRA_VARS: &str = "extra-vars.json";
const LOCALHOST: &str = "localhost.yml";

pub(crate) fn write_support_files(layout: &Layout, run: &PlaybookRun) -> io::Result<()> {
    // It is left over if the machine lost power during a run.
    let _ = fs::remove_dir_all(layout.tmp());
    DirBuilder::new().mode(0o700).create(layout.tmp())?;
    // Not a memory file or a pipe: Ansible resolves the path, and before 2.19 reads only regular files.
    fs::write(layout.tmp().join(EXTRA_VARS), &run.extra_vars)?;
    fs::create_dir_all(layout.ansible("callback"))?;
    fs::write(layout.ansible("callback/drover.py"), CALLBACK)?;
    let localhost = json!({
        "ansible_connection": "local",
        "ansible_python_interpreter": "{{ ansible_playbook_python }}",
        "ansible_remote_tmp": layout.tmp().to_string_lossy(),
    });
    fs::write(layout.ansible(LOCALHOST), json!({"all": {"hosts": {"localhost": localhost}}}).to_string())
}

/// The supervisor, with `program` and its arguments.
pub(crate) fn build(layout: &Layout, program: &Path, inventory: Option<&Path>, run: &PlaybookRun) -> Command {
    // This path still names the running version after an upgrade has replaced the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("drover-spoke").arg(supervisor::FLAG).arg(&layout.dir).arg(&run.bundle).arg(program);
    let mut extra_vars = OsString::from("--extra-vars=@");
    extra_vars.push(layout.tmp().join(EXTRA_VARS));
    command.arg(extra_vars).arg("--inventory");
    // `./` keeps a path from being read as an option.
    match (&run.inventory, inventory) {
        (Some(own), _) => command.arg(format!("./{own}")),
        (None, Some(default)) => command.arg(default),
        (None, None) => command.arg(layout.ansible(LOCALHOST)),
    };
    command.args(run.limit.iter().map(|limit| format!("--limit={limit}")));
    command.args(run.purpose.is_check_mode().then_some("--check"));
    command.args((run.purpose == Purpose::Diff).then_some("--diff"));
    command.arg(format!("./{}", run.playbook));
    command.env_remove("DROVER_TOKEN").envs([
        ("ANSIBLE_STDOUT_CALLBACK", "drover"),
        ("ANSIBLE_NOCOLOR", "true"),
        ("ANSIBLE_FORCE_COLOR", "false"),
        // By default, Ansible only warns about a broken inventory and goes on without its hosts.
        ("ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED", "true"),
    ]);
    command.env("ANSIBLE_HOME", layout.ansible("home")).env("ANSIBLE_CALLBACK_PLUGINS", layout.ansible("callback"));
    for name in ["ANSIBLE_LOCAL_TEMP", "ANSIBLE_SSH_CONTROL_PATH_DIR", "ANSIBLE_PERSISTENT_CONTROL_PATH_DIR"] {
        command.env(name, layout.tmp());
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}
