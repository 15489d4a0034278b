//! Calls any RPC, or runs `drover`, with a chosen certificate or token.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use hub_server::identity::Context;
use hub_web::Passthrough;
use prost::Message;
use tests_tools::fleet::Fleet;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::STEP_TIMEOUT;
use crate::hub::{Credentials, channel};

/// A connection to one replica.
#[derive(Clone)]
pub struct Caller {
    pub channel: Channel,
    pub token: Option<String>,
}

impl Caller {
    pub fn anonymous(context: &Context, address: &str) -> Result<Self> {
        Ok(Self { channel: channel(context, address, None)?, token: None })
    }

    /// Uses the context's certificate.
    pub fn operator(context: &Context, address: &str) -> Result<Self> {
        let credentials = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
        Ok(Self { channel: channel(context, address, Some(&credentials))?, token: None })
    }

    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.trim().to_owned()), ..self.clone() }
    }

    /// Sends one encoded request to `rpc`, such as `drover.control.v1.Control/Execute`.
    pub async fn open(&self, rpc: &str, request: Vec<u8>) -> Result<Streaming<Bytes>, Status> {
        let internal = |error: &dyn std::error::Error| Status::internal(error.to_string());
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            let header = format!("Bearer {token}").parse().map_err(|error| internal(&error))?;
            request.metadata_mut().insert("authorization", header);
        }
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = format!("/{rpc}").parse().map_err(|error| internal(&error))?;
        client.server_streaming(request, path, Passthrough).await.map(tonic::Response::into_inner)
    }

    /// The first encoded response; empty if a stream ends without one.
    pub async fn first(&self, rpc: &str, request: Vec<u8>) -> Result<Bytes, Status> {
        let first = timeout(STEP_TIMEOUT, async { self.open(rpc, request).await?.message().await }).await;
        first.map_err(|_| Status::deadline_exceeded(rpc))?.map(Option::unwrap_or_default)
    }

    pub async fn call<R: Message + Default>(&self, rpc: &str, request: impl Message) -> Result<R, Status> {
        R::decode(self.first(rpc, request.encode_to_vec()).await?).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Reads a stream until it fails.
pub async fn final_error(mut stream: Streaming<Bytes>) -> Result<Status> {
    loop {
        match timeout(STEP_TIMEOUT, stream.message()).await.context("the stream stays open")? {
            Ok(message) => ensure!(message.is_some(), "the stream ended without an error"),
            Err(status) => return Ok(status),
        }
    }
}

pub fn read_context(path: &Path) -> Result<Context> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

/// `drover` with the context file `NAME.json` in the fleet's directory. The first admin's is `context`.
pub struct Cli<'a> {
    pub fleet: &'a Fleet,
    pub context: &'a str,
    pub token: &'a str,
}

impl<'a> Cli<'a> {
    #[must_use]
    pub fn new(fleet: &'a Fleet, context: &'a str) -> Self {
        Self { fleet, context, token: "" }
    }

    /// Checks the exit code and that `text` is printed. Returns stdout and stderr.
    pub fn expect(&self, line: &str, code: i32, text: &str) -> Result<(String, String)> {
        let output = tests_tools::fleet::until_answered(code, text, || {
            let mut command = self.fleet.command("drover");
            command.args(line.split(' ')).current_dir(self.fleet.dir());
            command.env("DROVER_CONTEXT", format!("{}.json", self.context)).env("DROVER_API_TOKEN", self.token);
            tests_tools::process::output(command)
        })?;
        let (stdout, stderr) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        eprintln!("{}$ drover {line}\n{stderr}{stdout}", self.context);
        let is_expected = output.status.code() == Some(code) && (stdout.contains(text) || stderr.contains(text));
        ensure!(is_expected, "{line}: expected {code} and {text:?}, got {}\n{stderr}{stdout}", output.status);
        Ok((stdout, stderr))
    }
}

/// A `RoleBinding` document for one subject, such as `Operator ann`. `scope` has further fields of its spec.
#[must_use]
pub fn binding(name: &str, role: &str, subject: &str, scope: &str) -> String {
    let (kind, subject) = subject.split_once(' ').unwrap_or_default();
    format!(
        "---\napiVersion: drover.dev/v1alpha1\nkind: RoleBinding\nmetadata: {{name: {name}}}\n\
         spec: {{role: {role}, subjects: [{{kind: {kind}, name: {subject}}}], {scope}}}\n"
    )
}

/// Creates an operator and returns its context.
pub fn create_operator(fleet: &Fleet, name: &str, role: &str) -> Result<Context> {
    let file = fleet.dir().join(format!("{name}.json"));
    fleet.drover(&["operator", "create", name, "--role", role, "--file", &file.to_string_lossy()])?;
    read_context(&file)
}
