//! Builds the objects that install a spoke. They equal those of the chart, so that a bundle can take them over.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::Digest;
use proto_model::join::NAMESPACE;
use serde_json::{Value as Json, json};

/// The name of the Deployment, its service account and its cluster-admin binding.
pub(super) const NAME: &str = "drover-spoke";
pub(super) const TOKEN_SECRET: &str = "drover-join";
pub(super) const PROXY_SECRET: &str = "drover-proxy";
/// On the Pod template, because a Pod reads the token only when it starts.
pub(super) const TOKEN_CHECKSUM: &str = "drover.dev/token-checksum";

const DEPLOYMENT: &str = include_str!("deployment.yaml");
const RESTRICTED: &str = include_str!("../../../../../deploy/spoke/restricted.yaml");
const RBAC: &str = "rbac.authorization.k8s.io/v1";

#[derive(clap::Args)]
#[command(next_help_heading = "Spoke options")]
pub(super) struct SpokeOptions {
    /// The spoke's image, such as registry.example.com/drover-spoke:0.1.0; without a tag, the version of this program
    #[arg(long, env = "DROVER_SPOKE_IMAGE", hide_env_values = true, value_parser = parse_image)]
    image: String,
    /// Secret in the namespace drover-system with credentials for the image's registry (repeatable)
    #[arg(long = "image-pull-secret", value_name = "NAME", value_parser = parse_name)]
    image_pull_secrets: Vec<String>,
    /// HTTP proxy through which the spoke reaches the hub; pass a URL with credentials in the environment
    #[arg(long, value_name = "URL", env = "DROVER_SPOKE_PROXY", hide_env_values = true)]
    proxy: Option<String>,
    /// Hosts that the spoke reaches without the proxy, as in NO_PROXY
    #[arg(long, value_name = "HOSTS", requires = "proxy")]
    no_proxy: Option<String>,
    /// Instead of granting cluster-admin, let the spoke apply each bundle only as the bundle's service account
    #[arg(long, requires = "impersonate")]
    pub(super) restricted: bool,
    /// Name of a service account that a restricted spoke may impersonate, in any namespace (repeatable)
    #[arg(long, value_name = "NAME", requires = "restricted", value_delimiter = ',', value_parser = parse_name)]
    impersonate: Vec<String>,
    /// Secret with shared age keys for SOPS, such as flux-system/sops-age; the default namespace is drover-system
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    age_key_secret: Option<proto_model::encrypted::SecretName>,
    /// Priority class of the spoke's Pod, such as system-cluster-critical
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    priority_class: Option<String>,
    /// Taint that the spoke's Pod tolerates, with any value and effect (repeatable)
    #[arg(long = "tolerate", value_name = "KEY")]
    tolerations: Vec<String>,
}

fn parse_image(text: &str) -> Result<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@[]".contains(&byte);
    let name = text.rsplit('/').next().unwrap_or_default();
    let is_valid = !name.is_empty() && !name.ends_with(':') && !text.contains("://") && text.bytes().all(is_allowed);
    ensure!(is_valid, "expected REGISTRY/NAME:TAG, such as registry.example.com/drover-spoke:0.1.0");
    Ok(if name.contains(':') { text.to_owned() } else { format!("{text}:{}", env!("CARGO_PKG_VERSION")) })
}

fn parse_name(text: &str) -> Result<String> {
    let is_label = |part: &str| proto_model::name::check_label("name", part, 253).is_ok();
    ensure!(text.split('.').all(is_label), "expected the name of a Kubernetes object, without a namespace");
    Ok(text.to_owned())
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
        let account =
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": NAME, "namespace": NAMESPACE}});
        let mut objects = vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})];
        objects.push(kept(account));
        let rbac = if self.restricted { self.restricted_rbac()? } else { vec![admin_binding()] };
        objects.extend(rbac.into_iter().map(kept));
        objects.push(secret(TOKEN_SECRET, [("token", token)]));
        if let Some(url) = self.proxy() {
            let no_proxy = self.no_proxy.as_deref().map(|hosts| ("NO_PROXY", hosts));
            objects.push(secret(PROXY_SECRET, [("HTTPS_PROXY", url)].into_iter().chain(no_proxy)));
        }
        objects.push(kept(self.deployment(cluster, token)?));
        Ok(objects)
    }

    fn restricted_rbac(&self) -> Result<Vec<Json>> {
        let mut objects: Vec<Json> = serde_saphyr::from_multiple(RESTRICTED).context("invalid built-in roles")?;
        objects.retain(|object| object["apiVersion"] == RBAC);
        for object in &mut objects {
            if object["rules"][0]["verbs"] == json!(["impersonate"]) {
                object["rules"][0]["resourceNames"] = json!(self.impersonate);
            }
            // Kubernetes fills in the rules of an aggregated role, and a repeated apply must not empty them.
            if let Some(role) = object.as_object_mut().filter(|role| role.contains_key("aggregationRule")) {
                role.remove("rules");
            }
        }
        Ok(objects)
    }

    fn deployment(&self, cluster: &str, token: &str) -> Result<Json> {
        let mut deployment: Json = serde_saphyr::from_str(DEPLOYMENT).context("invalid built-in Deployment")?;
        let template = &mut deployment["spec"]["template"];
        template["metadata"]["annotations"][TOKEN_CHECKSUM] = checksum(token).into();
        let pod = &mut template["spec"];
        pod["containers"][0]["image"] = self.image.as_str().into();
        pod["containers"][0]["args"][1] = cluster.into();
        if let Some((secret, args)) = self.age_key_secret.as_ref().zip(pod["containers"][0]["args"].as_array_mut()) {
            args.extend([json!("--age-key-secret"), json!(secret.to_string())]);
        }
        if !self.image_pull_secrets.is_empty() {
            pod["imagePullSecrets"] = self.image_pull_secrets.iter().map(|name| json!({"name": name})).collect();
        }
        if !self.tolerations.is_empty() {
            pod["tolerations"] = self.tolerations.iter().map(|key| json!({"key": key, "operator": "Exists"})).collect();
        }
        if let Some(class) = &self.priority_class {
            pod["priorityClassName"] = class.as_str().into();
        }
        Ok(deployment)
    }
}

pub(super) fn checksum(token: &str) -> String {
    Digest::of(token.as_bytes()).to_string()
}

pub(super) fn admin_binding() -> Json {
    json!({
        "apiVersion": RBAC, "kind": "ClusterRoleBinding", "metadata": {"name": NAME},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE}],
    })
}

/// A spoke that is later deployed as a bundle must not delete itself or its permissions.
fn kept(mut object: Json) -> Json {
    object["metadata"]["annotations"]["drover.dev/prune"] = "keep".into();
    object
}

fn secret<'a>(name: &str, data: impl IntoIterator<Item = (&'a str, &'a str)>) -> Json {
    let data: Json = data.into_iter().map(|(key, value)| (key, STANDARD.encode(value))).collect();
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE}, "data": data})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_gets_a_tag_unless_it_has_a_tag_or_digest() {
        let tagged = format!("localhost:5000/spoke:{}", env!("CARGO_PKG_VERSION"));
        assert_eq!(parse_image("localhost:5000/spoke").ok(), Some(tagged));
        for complete in ["spoke:1", "r.example/a/spoke@sha256:ab"] {
            assert_eq!(parse_image(complete).ok().as_deref(), Some(complete));
        }
        for bad in ["", "a b", "r.example/", "spoke:", "https://r.example/spoke"] {
            assert!(parse_image(bad).is_err(), "{bad}");
        }
    }
}
