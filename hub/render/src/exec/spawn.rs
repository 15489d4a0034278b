//! Starts child processes from one thread that lives as long as this process. The parent-death signal is tied to the
//! *thread* that started a child, and runtime threads can exit at any time.

use std::process::{Child, Command};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};

type Request = (Command, Sender<io::Result<Child>>);

pub(super) fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<Sender<Request>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, requests) = channel::<Request>();
        let serve = move || {
            for (mut command, reply) in requests {
                // If the caller is gone, the handle is dropped here.
                let _ = reply.send(command.spawn());
            }
        };
        // If the thread cannot start, the receiver is dropped and every request fails.
        let _ = thread::Builder::new().name("render-spawner".into()).spawn(serve);
        sender
    });
    let lost = || io::Error::other("the thread that starts programs has exited");
    let (reply, answer) = channel();
    spawner.send((command, reply)).map_err(|_| lost())?;
    answer.recv().map_err(|_| lost())?
}
