//! Forms a hub from replicas that share a secret and know each other's addresses, as the Pods of a StatefulSet do.
//!
//! A replica without data asks the others for a replica token and joins with it. The first replica creates the hub, but
//! only after every other one has answered that it has no data either. A replica that lost its disk therefore never
//! starts a second hub while the others are down.

mod inviter;
mod transport;

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use proto_model::replica_token::ReplicaToken;
use proto_wire::peer::bootstrap_server::Bootstrap;
use proto_wire::peer::{InviteRequest, InviteResponse};
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use crate::identity::{self, HubFile};
use crate::runtime::spawn;
use crate::storage::data_dir::{DataDir, State};
use crate::{args, limits, replicas};

pub(crate) use inviter::Inviter;
pub(crate) use transport::SharedSecret;

/// How often an unchanged reason for waiting is logged again.
const REMINDER: Duration = Duration::from_secs(60);

/// A peer's answer: its replica token, none if it has no data, or why it did not answer.
type Answer = Result<Option<String>, String>;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Create,
    Join(String),
    Wait(String),
}

/// Makes sure that the directory holds a replica of the hub, and returns the hub's id. Safe to run before every start.
pub async fn run(args: &args::Bootstrap) -> Result<String> {
    let (dir, count) = (DataDir::new(&args.dir), args.peers.len());
    ensure!(args.index < count, "--index is {}, but --peers has {count} addresses; the first has index 0", args.index);
    identity::hosts(&args.advertise)?;
    let secret = SharedSecret::read(&args.secret_file)?;
    remove_incomplete(&dir)?;
    if state(&dir)? == State::Foreign {
        return Err(identity::Error::Foreign(args.dir.clone()).into());
    }
    if state(&dir)? == State::Empty {
        let server = spawn(secret.serve(args.listen, NoData)?);
        let result = initialize(&dir, args, &secret).await;
        server.abort();
        result?;
    }
    identity::set_advertised(&dir, &args.advertise)?;
    Ok(HubFile::load(&dir)?.hub_id)
}

async fn initialize(dir: &DataDir, args: &args::Bootstrap, secret: &SharedSecret) -> Result<()> {
    let others: Vec<&String> = (0..).zip(&args.peers).filter(|(at, _)| *at != args.index).map(|one| one.1).collect();
    let mut logged = (String::new(), Instant::now());
    // `drover-hub restore` can fill the directory meanwhile.
    while state(dir)? != State::Ready {
        let request = InviteRequest { peer_address: args.peer_address.clone() };
        let answers = join_all(others.iter().map(|peer| secret.invite(peer, request.clone()))).await;
        let reason = match next_step(args.index == 0, args.no_create, answers) {
            Step::Create => {
                let intermediate = args.ca.read()?;
                let hub = identity::init(dir, &args.advertise, None, intermediate.as_ref(), SystemTime::now()).await?;
                info!(hub_id = hub.hub_id, context = %hub.context.display(), "created a new hub");
                break;
            }
            Step::Join(token) => {
                let token = ReplicaToken::parse(&token)?;
                match replicas::join(dir, &args.advertise, Some(&args.peer_address), &token).await {
                    Ok(hub_id) => {
                        info!(hub_id, "joined the hub");
                        break;
                    }
                    Err(identity::Error::NotAdmitted(reason)) => {
                        remove_incomplete(dir)?;
                        format!("cannot join the hub yet: {reason}")
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Step::Wait(reason) => reason,
        };
        if reason != logged.0 || logged.1.elapsed() > REMINDER {
            info!("{reason}");
            logged = (reason, Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(limits::BOOTSTRAP_RETRY_MILLIS)).await;
    }
    Ok(())
}

fn next_step(is_first: bool, no_create: bool, answers: Vec<Answer>) -> Step {
    if let Some(token) = answers.iter().flatten().flatten().next() {
        return Step::Join(token.clone());
    }
    let failures: Vec<String> = answers.into_iter().filter_map(Result::err).collect();
    if !failures.is_empty() {
        Step::Wait(format!("waiting for the other replicas, which may have the hub's data: {}", failures.join("; ")))
    } else if !is_first {
        Step::Wait("no replica has data; waiting for the first replica to create the hub".into())
    } else if no_create {
        Step::Wait("no replica has data and --no-create is set; waiting for `drover-hub restore`".into())
    } else {
        Step::Create
    }
}

fn state(dir: &DataDir) -> Result<State> {
    dir.state().with_context(|| format!("read {}", dir.root().display()))
}

/// A directory whose initialization was interrupted has never served, so it holds nothing that was acknowledged.
fn remove_incomplete(dir: &DataDir) -> Result<()> {
    if state(dir)? != State::Incomplete {
        return Ok(());
    }
    warn!(dir = %dir.root().display(), "removing the files of an unfinished initialization");
    let remove = || {
        for entry in std::fs::read_dir(dir.root())? {
            match entry?.path() {
                // The marker goes last, so that another interruption leaves the directory incomplete, not foreign.
                path if path == dir.init_marker() => {}
                path if path.is_dir() => std::fs::remove_dir_all(path)?,
                path => std::fs::remove_file(path)?,
            }
        }
        std::fs::remove_file(dir.init_marker())
    };
    remove().with_context(|| format!("empty {}", dir.root().display()))
}

/// Answers the other replicas while this one has no data.
struct NoData;

#[tonic::async_trait]
impl Bootstrap for NoData {
    async fn invite(&self, _: Request<InviteRequest>) -> Result<Response<InviteResponse>, Status> {
        Ok(Response::new(InviteResponse { token: String::new() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_replica_creates_a_hub_and_only_if_all_others_are_empty() {
        let (empty, down) = (Ok(None), Err("down".to_owned()));
        assert_eq!(next_step(true, false, vec![]), Step::Create);
        assert_eq!(next_step(true, false, vec![empty.clone(), empty.clone()]), Step::Create);
        assert!(matches!(next_step(true, false, vec![empty.clone(), down.clone()]), Step::Wait(_)));
        assert!(matches!(next_step(false, false, vec![empty.clone(), empty.clone()]), Step::Wait(_)));
        assert!(matches!(next_step(true, true, vec![empty.clone(), empty]), Step::Wait(_)));
        assert_eq!(next_step(true, true, vec![down, Ok(Some("token".into()))]), Step::Join("token".into()));
    }
}
