//! Pushes an application's images. They share all layers, so a node unpacks the programs once.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use tests_tools::{Program, fleet, layer, tools};

use super::definition::Application;
use crate::cluster::Cluster;

/// The first call downloads packages, so it must come from outside the node.
pub(super) fn runtime_layer(application: &Application) -> Result<PathBuf> {
    layer::from_conda(&application.runtime.packages, &application.runtime.paths)
}

pub(super) fn push(cluster: &Cluster, application: &Application) -> Result<()> {
    let programs = cluster.dir.path().join("programs.tar");
    let mut tar = Command::new("tar");
    tar.current_dir(&application.dir).args(["--create", "--mode=a+rX", "--file"]).arg(&programs).arg("programs");
    fleet::run(tar)?;

    let crane = tools::program(Program::Crane)?;
    let base = cluster.image(&format!("{}-base:1", application.name));
    let mut append = Command::new(&crane);
    append.args(["append", "--base", &cluster.image("busybox:1"), "--new_tag", &base]);
    append.arg("--new_layer").arg(runtime_layer(application)?).arg("--new_layer").arg(programs);
    fleet::run(append)?;

    for (name, image) in &application.images {
        for (tag, variables) in &image.tags {
            let mut mutate = Command::new(&crane);
            mutate.args(["mutate", &base, "--tag", &cluster.image(&format!("{name}:{tag}"))]);
            mutate.args(["--user", layer::USER, "--workdir=/tmp", "--entrypoint", &image.entrypoint.join(",")]);
            mutate.arg(format!("--env=PATH={}", layer::PATH)).arg(format!("--env=VERSION={tag}"));
            mutate.args(variables.iter().map(|(key, value)| format!("--env={key}={value}")));
            fleet::run(mutate)?;
        }
    }
    Ok(())
}
