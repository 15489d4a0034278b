//! The flags that configure the spoke.

use anyhow::{Result, ensure};
use proto_install::manifests;
use proto_install::options::{ASK_MODES, ClusterApi, Options, parse_image, parse_name};
use serde_json::Value as Json;

/// `make dist REGISTRY=…` sets it.
const RELEASE_IMAGE: Option<&str> = option_env!("DROVER_RELEASE_SPOKE_IMAGE");

#[derive(clap::Args)]
#[command(next_help_heading = "Spoke options")]
pub(super) struct SpokeOptions {
    /// The spoke's image, such as registry.example.com/drover-spoke:0.6.0; without a tag, the version of this program
    #[arg(long, env = "DROVER_SPOKE_IMAGE", hide_env_values = true, value_parser = parse_image,
        default_value = RELEASE_IMAGE, required = RELEASE_IMAGE.is_none())]
    pub(super) image: String,
    /// Secret in the namespace drover-system with credentials for the image's registry (repeatable)
    #[arg(long = "image-pull-secret", value_name = "NAME", value_parser = parse_name)]
    image_pull_secrets: Vec<String>,
    /// HTTP proxy through which the spoke reaches the hub; pass a URL with credentials in the environment
    #[arg(long, value_name = "URL", env = "DROVER_SPOKE_PROXY", hide_env_values = true)]
    proxy: Option<String>,
    /// Hosts that the spoke reaches without the proxy, as in NO_PROXY
    #[arg(long, value_name = "HOSTS", requires = "proxy")]
    no_proxy: Option<String>,
    /// File with the CA certificates that the spoke trusts for a wss:// address, in PEM; its image has none
    #[arg(long, value_name = "FILE", value_parser = read_certificates)]
    pub(super) websocket_ca: Option<String>,
    /// Instead of granting cluster-admin, let the spoke apply each bundle only as the bundle's service account
    #[arg(long, requires = "impersonate")]
    pub(super) restricted: bool,
    /// Name of a service account that a restricted spoke may impersonate, in any namespace (repeatable)
    #[arg(long, value_name = "NAME", requires = "restricted", value_delimiter = ',', value_parser = parse_name)]
    impersonate: Vec<String>,
    /// Secret with shared age keys for SOPS, such as flux-system/sops-age; the default namespace is drover-system
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    age_key_secret: Option<proto_model::encrypted::SecretName>,
    /// Use an age key only for the bundles of these sources, such as own=main. KEY is `own`, `shared` or a public key.
    /// With this flag, a key that is not named serves no source (repeatable)
    #[arg(long, value_name = "KEY=SOURCE,...")]
    age_key_sources: Vec<proto_sops::KeySources>,
    /// Another ConfigMap from which the cluster supplies variables; PREFIX precedes each key (repeatable)
    #[arg(long, value_name = "[NAMESPACE/]NAME[:PREFIX]")]
    variables_configmap: Vec<proto_model::supplied::VariableSource>,
    /// Like --variables-configmap, for a Secret whose values never leave the cluster (repeatable)
    #[arg(long, value_name = "[NAMESPACE/]NAME[:PREFIX]")]
    variables_secret: Vec<proto_model::supplied::VariableSource>,
    /// Which live queries the spoke answers; `drover logs` needs `logs`, and `drover plan --live` needs `plan`.
    /// Both include `diff`. Default: diff
    #[arg(long, value_name = "MODE", value_parser = ASK_MODES)]
    ask: Option<String>,
    /// Let the spoke only read and dry-run, for `drover compare`. In a cluster that has joined, --observe=false ends
    /// that, and without the flag the spoke keeps its mode
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", conflicts_with = "cluster_api")]
    pub(super) observe: Option<bool>,
    /// Priority class of the spoke's Pod, such as system-cluster-critical
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    priority_class: Option<String>,
    /// Taint that the spoke's Pod tolerates, with any value and effect (repeatable)
    #[arg(long = "tolerate", value_name = "KEY")]
    tolerations: Vec<String>,
    /// Make this a management cluster: its spoke installs a spoke, with the same image, in each Cluster API cluster
    #[arg(long)]
    cluster_api: bool,
    /// Image pull Secret in the namespace drover-system to copy to each Cluster API cluster (repeatable)
    #[arg(long, value_name = "NAME", requires = "cluster_api", value_parser = parse_name)]
    cluster_api_image_pull_secret: Vec<String>,
    /// Taint that the spokes of Cluster API clusters tolerate (repeatable)
    #[arg(long, value_name = "KEY", requires = "cluster_api")]
    cluster_api_tolerate: Vec<String>,
    /// Run the spokes of Cluster API clusters in the host's network, so that they start before a network plugin
    #[arg(long, requires = "cluster_api")]
    cluster_api_host_network: bool,
}

impl SpokeOptions {
    pub(super) fn proxy(&self) -> Option<&str> {
        self.proxy.as_deref().filter(|url| !url.is_empty())
    }

    /// Checked here rather than by the parser, whose errors would quote the credentials.
    pub(super) fn check_proxy(&self) -> Result<()> {
        let is_valid = |text| url::Url::parse(text).is_ok_and(|url| url.scheme() == "http" && url.has_host());
        ensure!(
            self.proxy().is_none_or(is_valid),
            "--proxy must be http://[USER:PASSWORD@]HOST[:PORT]; percent-encode special characters in the credentials"
        );
        Ok(())
    }

    /// The objects in the order in which to apply them.
    pub(super) fn objects(&self, cluster: &str, token: &str) -> Result<Vec<Json>> {
        let cluster_api = self.cluster_api.then(|| ClusterApi {
            image: self.image.clone(),
            image_pull_secrets: self.cluster_api_image_pull_secret.clone(),
            tolerations: self.cluster_api_tolerate.clone(),
            host_network: self.cluster_api_host_network,
        });
        let options = Options {
            image: self.image.clone(),
            image_pull_secrets: self.image_pull_secrets.clone(),
            proxy: self.proxy().map(str::to_owned),
            no_proxy: self.no_proxy.clone(),
            websocket_ca: self.websocket_ca.clone(),
            impersonate: self.restricted.then(|| self.impersonate.clone()),
            age_key_secret: self.age_key_secret.as_ref().map(ToString::to_string),
            variables_config_maps: self.variables_configmap.iter().map(ToString::to_string).collect(),
            variables_secrets: self.variables_secret.iter().map(ToString::to_string).collect(),
            age_key_sources: self.age_key_sources.iter().map(ToString::to_string).collect(),
            ask: self.ask.clone(),
            observe: self.observe == Some(true),
            priority_class: self.priority_class.clone(),
            tolerations: self.tolerations.clone(),
            host_network: None,
            cluster_api,
        };
        Ok(manifests::objects(&options, cluster, token)?)
    }
}

/// Returns only the certificates, because the file may also hold a private key.
fn read_certificates(path: &str) -> Result<String, String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    // Linux refuses to start a process with a longer variable.
    const BYTES_MAX: usize = 120 * 1024;
    let text = std::fs::read_to_string(path).map_err(|error| format!("cannot read the file: {error}"))?;
    let bodies = text.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
    let pem: String = bodies.flat_map(|body| [BEGIN, body, END, "\n"]).collect();
    match pem.len() {
        0 => Err("the file has no PEM certificate".into()),
        1..=BYTES_MAX => Ok(pem),
        _ => Err("the file has more than 120 KiB of certificates; keep only the CAs of this address".into()),
    }
}
