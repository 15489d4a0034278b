//! Access to a Cluster API management cluster, and to the workload clusters whose kubeconfigs it holds.

mod kubeconfig;
mod management;
mod watch;
mod workload;

pub use management::ManagementCluster;
pub use watch::ClusterEvent;
pub use workload::WorkloadCluster;
