//! The I/O of a host spoke: runs `ansible-playbook` and keeps the ledger on disk. The decisions are in `spoke_core`.
//!
//! ```text
//! drover-spoke ─► drover-spoke --supervise-ansible ─► ansible-playbook ─► workers, ssh
//! ```
//!
//! | In `--dir` | Content |
//! |---|---|
//! | `host-id`, `ledger/` | the [`StateFolder`] |
//! | `ansible/bundles/` | each bundle's files |
//! | `ansible/handlers/` | each bundle's handlers that were notified and have not run; the plugin writes it |
//! | `ansible/lock` | locked until the last process of a run has exited |
//! | `ansible/tmp/` | extra vars, Ansible's temporary files and ssh's control sockets; deleted after each run |
//! | `ansible/home/`, `ansible/callback/`, `ansible/python/` | `ANSIBLE_HOME`, the plugin that reports events, and its modules |

mod command;
mod events;
mod files;
mod layout;
pub mod limits;
mod runner;
mod state_folder;
pub mod supervisor;
mod transcript;
mod vault;

pub use runner::Runner;
pub use state_folder::StateFolder;
