//! The flags with which replicas find each other and form a hub by themselves.

use std::net::SocketAddr;
use std::path::PathBuf;

use proto_model::token::{is_address, is_hub_address};

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Replicas")]
#[group(skip)]
pub struct Peers {
    /// The address at which other replicas reach this one. It is not given to spokes or operators [default: the first
    /// advertised address].
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub peer_address: Option<String>,
    /// Address on which to admit replicas that run `drover-hub bootstrap` [default: disabled].
    #[arg(long, value_name = "ADDR", requires = "bootstrap_secret_file")]
    pub bootstrap_listen: Option<SocketAddr>,
    /// File containing the secret that those replicas must know.
    #[arg(long, value_name = "FILE", requires = "bootstrap_listen")]
    pub bootstrap_secret_file: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct Bootstrap {
    /// The replica's data directory.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses at which spokes and operators reach the hub. They replace those stored in the directory.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT", value_parser = hub_address)]
    pub advertise: Vec<String>,
    /// The address at which other replicas will reach this one; the same as for `drover-hub run`.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub peer_address: String,
    /// The bootstrap addresses of all replicas, this one included, in the same order on each.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT", value_parser = address)]
    pub peers: Vec<String>,
    /// This replica's position in --peers, from 0. Only replica 0 creates a hub.
    #[arg(long, value_name = "NUMBER")]
    pub index: usize,
    /// Address on which to answer the other replicas; the same as --bootstrap-listen of `drover-hub run`.
    #[arg(long, value_name = "ADDR")]
    pub listen: SocketAddr,
    /// File containing a random secret of at least 32 bytes that all replicas share. It gives access to the hub's keys.
    #[arg(long, value_name = "FILE")]
    pub secret_file: PathBuf,
    /// Never create a new hub. If no replica has data, wait for `drover-hub restore` to fill the directory.
    #[arg(long)]
    pub no_create: bool,
    #[command(flatten)]
    pub ca: super::CaFiles,
}

fn hub_address(text: &str) -> Result<String, String> {
    if is_hub_address(text) { Ok(text.to_owned()) } else { address(text).map_err(|error| error + ", or wss://HOST") }
}

fn address(text: &str) -> Result<String, String> {
    if is_address(text) {
        Ok(text.to_owned())
    } else {
        Err("expected HOST:PORT, such as `hub.example.com:7443`".into())
    }
}
