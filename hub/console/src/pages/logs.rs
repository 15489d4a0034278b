//! The log of one container, or the output of a playbook. Each read is audited, so the page is live only while it follows.

use maud::{Markup, html};
use proto_model::logs::TRUNCATED;
use proto_wire::status::{LogRun, LogSource, StreamLogsRequest};
use tonic::{Code, Status};

use crate::client::{Client, Result};
use crate::limits;
use crate::location::Location;
use crate::log_tail::LogTail;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count};

/// `pod` is `NAME` or `NAMESPACE/NAME`. Without a Pod or a container, the page shows the worst, and its crash if it has one.
pub(crate) fn link(cluster: &str, bundle: &str, pod: &str, container: &str) -> Location {
    let page = Location::of("clusters", &format!("{cluster}/logs"));
    page.with("bundle", bundle).with("pod", pod).with("container", container)
}

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location, cluster: &str) -> Result<()> {
    page.is_static = true;
    let request = request(at, cluster)?;
    let (bundle, follow) = (at.get("bundle"), request.follow);
    let tail = client.cached("log", String::new(), async { Ok(LogTail::open(client, request).await) }).await?;
    let tail = tail.borrow();
    if let Some(Err(error)) = &tail.end
        && matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument)
    {
        return Err(error.clone());
    }
    page.is_static = !follow || tail.end.is_some();
    page.title = format!("Log of {bundle} in {cluster}");
    let objects = Location::of("clusters", cluster).with("tab", "objects").with("bundle", bundle);
    let details = html! { span { a href=(objects) { (bundle) } " in " (view::cluster_link(cluster)) } };
    let Some(source) = &tail.source else {
        page.add(Slot::Top, "header", view::item_header("Clusters", "Log", "", details, html! {}));
        let is_chosen = ["pod", "container"].iter().any(|name| !at.get(name).is_empty());
        let other = html! { @if is_chosen { a href=(link(cluster, bundle, "", "")) { "Show the default log" } } };
        page.add(Slot::Main, "log", view::card("Output", other, lines(&tail, follow)));
        return Ok(());
    };
    page.add(Slot::Top, "header", view::item_header("Clusters", "Log", "", details, chooser(at, source)));
    // Further links stay with this container, although another may become the worst.
    let shown = link(cluster, bundle, &source.pod, &source.container).keeping(at, &["tail"]);
    let tab = |name: &String| (name.clone(), shown.clone().with("container", name), *name == source.container);
    page.add(Slot::Top, "containers", view::tabs("Logs", source.containers.iter().map(tab)));
    page.add(Slot::Top, "log-end", end_notice(&tail, follow));
    let title = format!("{}: {}", if source.ended { "Last run" } else { "Current run" }, source.state);
    page.add(Slot::Main, "log", view::card(&title, run_links(&shown, source, !page.is_static), lines(&tail, follow)));
    Ok(())
}

fn request(at: &Location, cluster: &str) -> Result<StreamLogsRequest> {
    let tail = Some(at.get("tail")).filter(|text| !text.is_empty()).map(str::parse::<u16>).transpose();
    let tail = tail.map_err(|_| Status::invalid_argument("`tail` must be a number of lines, such as 200"))?;
    let follow = at.get("follow") == "true";
    let run = match at.get("previous") {
        "" if !follow => LogRun::Crashed,
        "" | "false" | "0" => LogRun::Unspecified,
        _ => LogRun::Previous,
    };
    Ok(StreamLogsRequest {
        cluster: cluster.into(),
        bundle: at.get("bundle").into(),
        pod: at.get("pod").into(),
        container: at.get("container").into(),
        run: run.into(),
        tail_lines: tail.map(i32::from),
        follow,
    })
}

fn chooser(at: &Location, source: &LogSource) -> Markup {
    let pods: Vec<_> = source.pods.iter().map(|pod| (pod.as_str(), pod.as_str())).collect();
    let label = match source.pods_omitted {
        0 => "Pod".to_owned(),
        more => format!("Pod ({more} more not listed)"),
    };
    let (usual, most) = (limits::LOG_TAIL_LINES_DEFAULT.to_string(), limits::CONSOLE_LOG_LINES_MAX.to_string());
    let tails = [("20", "20"), ("", &*usual), (&*most, &*most)];
    let tail = view::select_field("tail", "Last lines", at.get("tail"), &tails);
    let shown = at.clone().with("pod", &source.pod).with("container", &source.container);
    // Two forms, because another Pod may lack this container.
    html! {
        div.log-filters {
            @if !pods.is_empty() {
                (view::filters(at, &["bundle", "tail"], view::select_field("pod", &label, &source.pod, &pods)))
            }
            (view::filters(&shown, &["bundle", "pod", "container", "previous", "follow"], tail))
        }
    }
}

fn run_links(shown: &Location, source: &LogSource, is_following: bool) -> Markup {
    let (newest, is_pod) = (shown.clone().with("previous", "false"), !source.pod.is_empty());
    html! {
        div.log-actions {
            @if source.restarts > 0 { span.muted { (count(source.restarts, "restart")) } }
            @if source.restarts > 0 && !source.ended {
                a.button href=(shown.clone().with("previous", "true")) { "Previous run" }
            }
            a.button href=(newest) {
                @if is_following { "Stop following" } @else if is_pod && source.ended { "Newest run" } @else { "Reload" }
            }
            @if !source.ended && !is_following { a.button href=(shown.clone().with("follow", "true")) { "Follow" } }
        }
    }
}

fn end_notice(tail: &LogTail, follow: bool) -> Markup {
    let (title, text) = match &tail.end {
        Some(Err(error)) if !tail.lines.is_empty() => ("The log was interrupted", error.message()),
        Some(Ok(())) if follow => ("The log has ended", "The container stopped, or its Pod was deleted."),
        None if !follow => {
            ("The newest lines are missing", "The link is slow. Ask for fewer lines, or use `drover logs`.")
        }
        _ => return html! {},
    };
    view::notice(Tone::Wait, title, view::message(text))
}

fn lines(tail: &LogTail, follow: bool) -> Markup {
    match &tail.end {
        _ if !tail.lines.is_empty() => html! {
            div.log tabindex="0" role="group" aria-label="Log lines" {
                pre {
                    @for line in &tail.lines { (line.text) @if line.truncated { em.muted { (TRUNCATED) } } "\n" }
                }
            }
            @if tail.dropped > 0 {
                p.more { "Not shown: " (count(tail.dropped, "earlier line")) ". " code { "drover logs" } " has no limit." }
            }
        },
        Some(Err(error)) => view::empty("No log to show", error.message()),
        Some(Ok(())) => view::empty("The log is empty", "It shows what the container writes to stdout and stderr."),
        None if follow => view::empty("Waiting for lines", ""),
        None => view::empty("No line has arrived", "Reload the page to try again."),
    }
}
