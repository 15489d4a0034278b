//! `drover cluster replace`: lets a rebuilt cluster join under its old name.

use std::process::ExitCode;

use anyhow::Result;
use proto_model::ProblemReason;
use proto_wire::control::ReplaceCluster;
use proto_wire::control::execute_request::Command;
use proto_wire::status::GetClusterRequest;

use super::membership;
use crate::client::Client;
use crate::output;

pub(super) async fn run(mut client: Client, arguments: membership::Arguments) -> Result<ExitCode> {
    let request = GetClusterRequest { cluster: arguments.cluster.clone(), ..<_>::default() };
    // The command itself reports an unknown cluster, or a hub that cannot be reached.
    let status = client.status_call(async |mut hub| hub.get_cluster(request.clone()).await).await.unwrap_or_default();
    for deployment in status.cluster.iter().flat_map(|cluster| &cluster.deployments) {
        if deployment.problems.iter().any(|problem| problem.reason == ProblemReason::CutOff.as_str()) {
            let (cluster, bundle) = (&arguments.cluster, &deployment.bundle);
            output::write_stderr(&format!(
                "warning: a release of {bundle} cut {cluster} off from the hub, and the replacement gets it again; \
                 to avoid that, roll back or push a fix, run `drover cluster remove {cluster} --now`, and add the site \
                 as a new cluster"
            ));
        }
    }
    membership::run(client, arguments, |cluster| Command::ReplaceCluster(ReplaceCluster { cluster })).await
}
