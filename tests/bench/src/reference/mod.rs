//! The reference for `delivery` and `streams`: plain tonic over mutual TLS, with a server that computes and stores nothing. Each
//! broadcast has as many bytes and messages as Drover sends to a spoke for one commit. Each client appends a record of
//! the size of a spoke's ledger write to its own file, syncs it and acks.

pub(crate) mod clients;
pub(crate) mod server;

use anyhow::{Context as _, Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::path::Path;
use std::time::Duration;

use tests_tools::sys;
use tests_wire::procfs;

use crate::child::Child;
use crate::stats::Times;
use crate::{RunSize, folder};

#[derive(Default)]
pub(crate) struct Figures {
    /// From the first send to the last ack.
    pub(crate) last_ack: Times,
    /// The server's CPU time per broadcast.
    pub(crate) cpu: Times,
    /// The CPU time of all clients per broadcast.
    pub(crate) clients_cpu: Times,
    /// The server's memory for one connected stream, in bytes, before and after the broadcasts.
    pub(crate) rss_per_stream: u64,
    pub(crate) rss_per_stream_used: u64,
}

pub(crate) fn measure(shape: RunSize, delta_bytes: u64, record_bytes: u64) -> Result<Figures> {
    let (_temp_dir, dir) = folder()?;
    make_certificates(&dir)?;
    let path = dir.to_str().context("the temporary folder is not UTF-8")?;
    let bytes = delta_bytes.to_string();
    let mut server = Child::start(&["reference-server", "--dir", path, "--bytes", &bytes])?;
    let address = server.receive()?["address"].as_str().context("no address")?.to_owned();
    let disconnected = procfs::rss_bytes(server.pid())?;
    let record = record_bytes.to_string();
    let mut clients = Vec::new();
    for (first, count) in shape.shares() {
        let (first, count) = (first.to_string(), count.to_string());
        clients.push(Child::start(&[
            "reference-clients",
            "--dir",
            path,
            "--address",
            &address,
            "--first",
            &first,
            "--count",
            &count,
            "--record-bytes",
            &record,
        ])?);
    }
    for client in &mut clients {
        client.receive_within(shape.timeout()).context("the reference clients failed to start")?;
    }
    let per_stream =
        |pid| anyhow::Ok(procfs::rss_bytes(pid)?.saturating_sub(disconnected) / shape.spokes.max(1) as u64);
    let mut figures = Figures { rss_per_stream: per_stream(server.pid())?, ..Figures::default() };
    let clients_cpu = || clients.iter().map(|one| Ok(procfs::cpu_time(one.pid())?.own)).sum::<Result<Duration>>();
    for round in 0..=shape.rounds {
        let cpu = (sys::cpu_time(server.pid())?, clients_cpu()?);
        let answer = server.request("go")?;
        ensure!(answer["acks"] == shape.spokes, "not every reference client acked once: {answer}");
        let micros = answer["micros"].as_u64().context("the reference server returned no duration")?;
        // The first round warms up connections and files.
        if round > 0 {
            figures.last_ack.push(Duration::from_micros(micros));
            figures.cpu.push(sys::cpu_time(server.pid())?.saturating_sub(cpu.0));
            figures.clients_cpu.push(clients_cpu()?.saturating_sub(cpu.1));
        }
        std::thread::sleep(Duration::from_millis(300));
    }
    figures.rss_per_stream_used = per_stream(server.pid())?;
    Ok(figures)
}

fn make_certificates(dir: &Path) -> Result<()> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let ca = params.self_signed(&key)?;
    let issuer = Issuer::new(params, key);
    std::fs::write(dir.join("ca.pem"), ca.pem())?;
    for (name, usage) in
        [("server", ExtendedKeyUsagePurpose::ServerAuth), ("client", ExtendedKeyUsagePurpose::ClientAuth)]
    {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = CertificateParams::new(vec!["reference".to_owned()])?;
        params.extended_key_usages = vec![usage];
        std::fs::write(dir.join(format!("{name}.pem")), params.signed_by(&key, &issuer)?.pem())?;
        std::fs::write(dir.join(format!("{name}.key")), key.serialize_pem())?;
    }
    Ok(())
}
