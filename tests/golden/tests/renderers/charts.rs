//! Tests fetching, caching and verifying charts from an HTTP repository.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use hub_desired::desired::lock::Origin;
use hub_render::ChartCache;
use proto_model::Digest;
use tests_tools::{Program, tools};

use crate::case::programs;

/// Serves a folder until the test process exits.
pub(crate) fn serve(folder: PathBuf) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // Ignore clients that disconnect.
            let _ = respond(stream, &folder);
        }
    });
    Ok(url)
}

fn respond(mut stream: TcpStream, folder: &Path) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    let request_line = lines.next().transpose()?.unwrap_or_default();
    while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    let name = request_line.split([' ', '?']).nth(1).unwrap_or_default().trim_start_matches('/').to_owned();
    match std::fs::read(folder.join(name)) {
        Ok(bytes) => {
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", bytes.len())?;
            stream.write_all(&bytes)
        }
        Err(_) => write!(stream, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"),
    }
}

pub(crate) fn helm(args: &[&str]) -> Result<()> {
    let status =
        Command::new(tools::program(Program::Helm)?).args(args).stdout(std::process::Stdio::null()).status()?;
    ensure!(status.success(), "helm {args:?}");
    Ok(())
}

/// A repository with one version of one chart.
fn repository(folder: &Path) -> Result<Origin> {
    let text = folder.to_str().context("the path is not UTF-8")?;
    let chart = folder.join("web");
    std::fs::create_dir(&chart)?;
    std::fs::write(chart.join("Chart.yaml"), "apiVersion: v2\nname: web\nversion: 1.2.3\n")?;
    helm(&["package", &chart.to_string_lossy(), "-d", text])?;
    let repo = serve(folder.to_owned())?;
    helm(&["repo", "index", text, "--url", &repo])?;
    Ok(Origin { repo: Some(repo), oci: None, chart: "web".into(), version: "1.2.3".into() })
}

pub(crate) fn caches_fetched_chart() -> Result<()> {
    let (folder, cache) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let origin = repository(folder.path())?;
    let (programs, charts) = (programs()?, ChartCache::in_folder(cache.path().join("charts")));
    let archive = std::fs::read(folder.path().join("web-1.2.3.tgz"))?;
    ensure!(programs.pull(&origin, None).map_err(anyhow::Error::msg)? == archive, "the archive differs");
    let digest = Digest::of(&archive);
    ensure!(
        *charts.get(&programs, &origin, None, &digest).map_err(anyhow::Error::msg)? == *archive,
        "the archive differs"
    );
    // The chart is cached, so the repository is no longer needed.
    std::fs::remove_file(folder.path().join("index.yaml"))?;
    ensure!(charts.get(&programs, &origin, None, &digest).is_ok(), "the chart must be cached");
    let error =
        charts.get(&programs, &origin, None, &Digest::of(b"other")).err().context("an uncached chart must fail")?;
    ensure!(error.contains("cannot be fetched") && error.contains("web 1.2.3"), "{error}");
    Ok(())
}

pub(crate) fn rejects_digest_mismatch() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let origin = repository(folder.path())?;
    let programs = programs()?;
    let error = ChartCache::default()
        .get(&programs, &origin, None, &Digest::of(b"other"))
        .err()
        .context("a digest mismatch must fail")?;
    ensure!(error.contains("does not match the digest in drover.lock") && error.contains("--update"), "{error}");
    let missing = Origin { version: "9.9.9".into(), ..origin };
    let error = programs.pull(&missing, None).err().context("there is no such version")?;
    ensure!(error.contains("9.9.9"), "{error}");
    Ok(())
}
