//! `drover logs`: prints the log of a bundle's container, or the output of its last playbook run.

use std::process::ExitCode;

use anyhow::Result;
use proto_model::limits;
use proto_model::logs::TRUNCATED;
use proto_wire::status::{LogRun, LogSource, StreamLogsRequest};
use tonic::{Code, Status};

use super::qualify_bundle;
use crate::client::Client;
use crate::error::{Error, plain_cause};
use crate::output::{self, count};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// One of the bundle's Pods. Default: the worst
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    pod: Option<String>,
    /// Container; for an Ansible bundle, the kind of run: apply, health or check. Default: the worst
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Print the container's last run that has ended, such as the one that crashed
    #[arg(short, long)]
    previous: bool,
    /// Number of lines from the end of the log, or -1 for all
    #[arg(long, value_name = "LINES", default_value_t = limits::LOG_TAIL_LINES_DEFAULT, allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i32).range(-1..))]
    tail: i32,
    /// Keep printing new lines until the container stops
    #[arg(short, long)]
    follow: bool,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let run = if arguments.previous { LogRun::Previous } else { LogRun::Unspecified };
    let request = StreamLogsRequest {
        cluster: arguments.cluster,
        bundle: qualify_bundle(&arguments.bundle),
        pod: arguments.pod.unwrap_or_default(),
        container: arguments.container.unwrap_or_default(),
        run: run.into(),
        tail_lines: Some(arguments.tail),
        follow: arguments.follow,
    };
    let opened = client.status_call(async |mut client| client.stream_logs(request.clone()).await).await;
    let (mut messages, mut printed, mut is_following) = (opened.map_err(from_spoke)?, 0, false);
    while let Some(message) = messages.message().await.map_err(|status| interrupted(&status))? {
        if let Some(source) = &message.source {
            is_following = request.follow && !source.ended;
            output::write_stderr(describe(source, &request).trim_end());
        }
        // The hub has escaped the text. Sanitizing it again would replace the tabs of stack traces.
        let lines =
            message.lines.iter().flat_map(|line| [&*line.text, if line.truncated { TRUNCATED } else { "" }, "\n"]);
        output::write_data(&lines.collect::<String>())?;
        printed += message.lines.len();
    }
    if is_following {
        output::write_stderr("The log has ended: the container stopped, or its Pod was deleted.");
    } else if usize::try_from(arguments.tail) == Ok(printed) {
        output::write_stderr(&format!("Printed the last {}; --tail -1 prints all.", count(printed as u64, "line")));
    } else if printed == 0 {
        output::write_stderr("The log is empty.");
    }
    Ok(ExitCode::SUCCESS)
}

fn from_spoke(error: Error) -> Error {
    match error {
        Error::Refused(reason) => Error::SpokeUnavailable(reason),
        other => other,
    }
}

/// The log is not opened again, because that would repeat or skip lines.
fn interrupted(status: &Status) -> Error {
    match status.code() {
        Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled => {
            Error::SpokeUnavailable(format!("the log was interrupted at the hub: {}", plain_cause(status.message())))
        }
        _ => from_spoke(Error::from_status(status)),
    }
}

fn describe(source: &LogSource, request: &StreamLogsRequest) -> String {
    let LogSource { pod, container, state, restarts, .. } = source;
    let mut title = match pod.as_str() {
        "" => format!("Last {container} run: {state}"),
        _ => format!("Pod {pod}, container {container}: {state}"),
    };
    if *restarts > 0 {
        title += &format!("; {}", count(u64::from(*restarts), "restart"));
        title += if source.ended { "" } else { " (--previous prints the run before)" };
    }
    let mut text = String::new();
    output::push_line(&mut text, &title);
    let pods = source.pods.len() as u64 + u64::from(source.pods_omitted);
    if request.pod.is_empty() && pods > 1 {
        let list = format!("drover get objects {} {} --tree", request.cluster, request.bundle);
        output::push_line(&mut text, &format!("Choose another of the {pods} Pods with --pod; `{list}` lists them."));
    }
    if request.container.is_empty() && source.containers.len() > 1 {
        output::push_line(&mut text, &format!("Choose with -c: {}.", source.containers.join(", ")));
    }
    text
}
