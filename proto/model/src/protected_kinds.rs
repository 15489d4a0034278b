//! The kinds whose objects stand for machines or data, or take a CRD or Namespace with them, and are therefore protected
//! like volume claims.
//!
//! The table is not part of the default deletion guard, whose value is stored in the log.

use crate::GroupKind;

/// Each provider of Cluster API names its own kinds. Its templates are immutable and are replaced with every upgrade.
const ALL_BUT_TEMPLATES: &str = "all but templates";

/// Project, API group, and kinds as the project's CRDs name them.
const TABLE: &[(&str, &str, &str)] = &[
    ("Kubernetes", "", "PersistentVolume"),
    ("Kubernetes", "snapshot.storage.k8s.io", "VolumeSnapshot VolumeSnapshotContent"),
    ("Kubernetes", "objectbucket.io", "ObjectBucket ObjectBucketClaim"),
    // Machines
    ("Cluster API", "cluster.x-k8s.io", "Cluster ClusterClass Machine MachineDeployment MachinePool MachineSet"),
    ("Cluster API", "controlplane.cluster.x-k8s.io", ALL_BUT_TEMPLATES),
    ("Cluster API", "infrastructure.cluster.x-k8s.io", ALL_BUT_TEMPLATES),
    ("EKS Anywhere", "anywhere.eks.amazonaws.com", "Cluster"),
    ("k0smotron", "k0smotron.io", "Cluster"),
    ("Karpenter", "karpenter.sh", "NodePool"),
    ("KubeVirt", "kubevirt.io", "KubeVirt VirtualMachine"),
    ("KubeVirt", "cdi.kubevirt.io", "CDI DataVolume"),
    ("Metal3", "metal3.io", "BareMetalHost"),
    ("OpenShift", "machine.openshift.io", "Machine MachineSet"),
    ("Rancher", "provisioning.cattle.io", "Cluster"),
    // Databases, brokers and storage
    ("Altinity", "clickhouse.altinity.com", "ClickHouseInstallation"),
    ("CloudNativePG", "postgresql.cnpg.io", "Cluster Database"),
    ("Crunchy Data", "postgres-operator.crunchydata.com", "PostgresCluster"),
    ("Dragonfly", "dragonflydb.io", "Dragonfly"),
    ("Elastic", "elasticsearch.k8s.elastic.co", "Elasticsearch"),
    ("Longhorn", "longhorn.io", "Volume"),
    ("MariaDB", "k8s.mariadb.com", "Database MariaDB"),
    ("MinIO", "minio.min.io", "Tenant"),
    ("MongoDB", "atlas.mongodb.com", "AtlasDeployment AtlasProject"),
    ("MongoDB", "mongodbcommunity.mongodb.com", "MongoDBCommunity"),
    ("MySQL", "mysql.oracle.com", "InnoDBCluster"),
    ("Percona", "pgv2.percona.com", "PerconaPGCluster"),
    ("Percona", "ps.percona.com", "PerconaServerMySQL"),
    ("Percona", "psmdb.percona.com", "PerconaServerMongoDB"),
    ("Percona", "pxc.percona.com", "PerconaXtraDBCluster"),
    ("RabbitMQ", "rabbitmq.com", "Queue RabbitmqCluster Vhost"),
    ("Redis", "app.redislabs.com", "RedisEnterpriseCluster RedisEnterpriseDatabase"),
    ("Redis", "databases.spotahome.com", "RedisFailover"),
    ("Redis", "redis.redis.opstreelabs.in", "Redis RedisCluster RedisReplication"),
    ("Redpanda", "cluster.redpanda.com", "Redpanda Topic"),
    ("Rook", "ceph.rook.io", "CephBlockPool CephCluster CephFilesystem CephObjectStore"),
    ("ScyllaDB", "scylla.scylladb.com", "ScyllaCluster"),
    ("Strimzi", "kafka.strimzi.io", "Kafka KafkaNodePool KafkaTopic"),
    ("TiDB", "pingcap.com", "TidbCluster"),
    ("Zalando", "acid.zalan.do", "postgresql"),
    // Cloud resources
    ("ACK", "dynamodb.services.k8s.aws", "Table"),
    ("ACK", "ec2.services.k8s.aws", "Instance"),
    ("ACK", "ecr.services.k8s.aws", "Repository"),
    ("ACK", "eks.services.k8s.aws", "Cluster Nodegroup"),
    ("ACK", "elasticache.services.k8s.aws", "CacheCluster ReplicationGroup"),
    ("ACK", "kms.services.k8s.aws", "Key"),
    ("ACK", "rds.services.k8s.aws", "DBCluster DBInstance GlobalCluster"),
    ("ACK", "s3.services.k8s.aws", "Bucket"),
    ("ACK", "sqs.services.k8s.aws", "Queue"),
    ("Azure Service Operator", "cache.azure.com", "Redis"),
    ("Azure Service Operator", "compute.azure.com", "Disk VirtualMachine"),
    ("Azure Service Operator", "containerservice.azure.com", "ManagedCluster ManagedClustersAgentPool"),
    ("Azure Service Operator", "dbformysql.azure.com", "FlexibleServer FlexibleServersDatabase"),
    ("Azure Service Operator", "dbforpostgresql.azure.com", "FlexibleServer FlexibleServersDatabase"),
    ("Azure Service Operator", "documentdb.azure.com", "DatabaseAccount MongodbDatabase SqlDatabase"),
    ("Azure Service Operator", "keyvault.azure.com", "Vault"),
    ("Azure Service Operator", "resources.azure.com", "ResourceGroup"),
    ("Azure Service Operator", "sql.azure.com", "Server ServersDatabase"),
    ("Azure Service Operator", "storage.azure.com", "StorageAccount StorageAccountsBlobServicesContainer"),
    ("Config Connector", "alloydb.cnrm.cloud.google.com", "AlloyDBCluster"),
    ("Config Connector", "bigquery.cnrm.cloud.google.com", "BigQueryDataset BigQueryTable"),
    ("Config Connector", "bigtable.cnrm.cloud.google.com", "BigtableInstance BigtableTable"),
    ("Config Connector", "compute.cnrm.cloud.google.com", "ComputeDisk ComputeInstance"),
    ("Config Connector", "container.cnrm.cloud.google.com", "ContainerCluster ContainerNodePool"),
    ("Config Connector", "kms.cnrm.cloud.google.com", "KMSCryptoKey"),
    ("Config Connector", "redis.cnrm.cloud.google.com", "RedisCluster RedisInstance"),
    ("Config Connector", "resourcemanager.cnrm.cloud.google.com", "Project"),
    ("Config Connector", "spanner.cnrm.cloud.google.com", "SpannerDatabase SpannerInstance"),
    ("Config Connector", "sql.cnrm.cloud.google.com", "SQLDatabase SQLInstance"),
    ("Config Connector", "storage.cnrm.cloud.google.com", "StorageBucket"),
    ("Crossplane", "dynamodb.aws.upbound.io", "Table"),
    ("Crossplane", "ec2.aws.upbound.io", "EBSVolume Instance"),
    ("Crossplane", "eks.aws.upbound.io", "Cluster NodeGroup"),
    ("Crossplane", "elasticache.aws.upbound.io", "Cluster ReplicationGroup"),
    ("Crossplane", "kms.aws.upbound.io", "Key"),
    ("Crossplane", "rds.aws.upbound.io", "Cluster ClusterInstance GlobalCluster Instance"),
    ("Crossplane", "s3.aws.upbound.io", "Bucket"),
    ("Crossplane", "sqs.aws.upbound.io", "Queue"),
    ("Crossplane", "azure.upbound.io", "ResourceGroup"),
    ("Crossplane", "containerservice.azure.upbound.io", "KubernetesCluster KubernetesClusterNodePool"),
    ("Crossplane", "cosmosdb.azure.upbound.io", "Account"),
    ("Crossplane", "dbformysql.azure.upbound.io", "FlexibleDatabase FlexibleServer"),
    ("Crossplane", "dbforpostgresql.azure.upbound.io", "FlexibleServer FlexibleServerDatabase"),
    ("Crossplane", "keyvault.azure.upbound.io", "Vault"),
    ("Crossplane", "sql.azure.upbound.io", "MSSQLDatabase MSSQLServer"),
    ("Crossplane", "storage.azure.upbound.io", "Account Container"),
    ("Crossplane", "bigquery.gcp.upbound.io", "Dataset Table"),
    ("Crossplane", "cloudplatform.gcp.upbound.io", "Project"),
    ("Crossplane", "compute.gcp.upbound.io", "Disk Instance"),
    ("Crossplane", "container.gcp.upbound.io", "Cluster NodePool"),
    ("Crossplane", "kms.gcp.upbound.io", "CryptoKey"),
    ("Crossplane", "spanner.gcp.upbound.io", "Database Instance"),
    ("Crossplane", "sql.gcp.upbound.io", "Database DatabaseInstance"),
    ("Crossplane", "storage.gcp.upbound.io", "Bucket"),
    // Their deletion removes CRDs, and with them all resources
    ("Crossplane", "apiextensions.crossplane.io", "CompositeResourceDefinition ManagedResourceDefinition"),
    ("Crossplane", "pkg.crossplane.io", "Configuration ConfigurationRevision Provider ProviderRevision"),
    ("Gatekeeper", "templates.gatekeeper.sh", "ConstraintTemplate"),
    ("Kratix", "platform.kratix.io", "Promise PromiseRelease"),
    ("kro", "kro.run", "ResourceGraphDefinition"),
    ("KubeVirt", "hco.kubevirt.io", "HyperConverged"),
    ("OLM", "olm.operatorframework.io", "ClusterExtension ClusterExtensionRevision"),
    ("Tekton", "operator.tekton.dev", "TektonConfig TektonPipeline TektonTrigger"),
    // Their deletion removes namespaces, or whole clusters
    ("Accurate", "accurate.cybozu.com", "SubNamespace"),
    ("Capsule", "capsule.clastix.io", "Tenant"),
    ("Gardener", "core.gardener.cloud", "Project Shoot"),
    ("Hive", "hive.openshift.io", "ClusterClaim ClusterDeployment ClusterPool MachinePool"),
    ("HNC", "hnc.x-k8s.io", "SubnamespaceAnchor"),
    ("HyperShift", "hypershift.openshift.io", "HostedCluster NodePool"),
    ("Kamaji", "kamaji.clastix.io", "TenantControlPlane"),
    ("Kargo", "kargo.akuity.io", "Project"),
    ("kcp", "tenancy.kcp.io", "Workspace"),
    ("kiosk", "tenancy.kiosk.sh", "Account Space"),
    ("Kubeflow", "kubeflow.org", "Profile"),
    ("KubeSphere", "tenant.kubesphere.io", "Workspace WorkspaceTemplate"),
    ("Open Cluster Management", "cluster.open-cluster-management.io", "ManagedCluster"),
    ("OpenShift", "project.openshift.io", "Project ProjectRequest"),
    ("Rancher", "management.cattle.io", "Cluster Project"),
];

#[must_use]
pub fn stands_for_machines_or_data(kind: &GroupKind) -> bool {
    // Crossplane 2 has a namespaced twin of each group.
    let twin = kind.group.strip_suffix(".m.upbound.io").map(|service| format!("{service}.upbound.io"));
    let group = twin.as_deref().unwrap_or(&kind.group);
    TABLE.iter().find(|(_, known, _)| *known == group).is_some_and(|(.., kinds)| match *kinds {
        ALL_BUT_TEMPLATES => !kind.kind.ends_with("Template"),
        listed => listed.split(' ').any(|known| known.eq_ignore_ascii_case(&kind.kind)),
    })
}

/// Whether an operator defines the kind. It may have made such an object the owner of a CRD or Namespace.
#[must_use]
pub fn is_custom(kind: &GroupKind) -> bool {
    kind.group.contains('.') && !kind.group.ends_with(".k8s.io")
}

/// The kinds that the table lists by name.
pub fn listed() -> impl Iterator<Item = GroupKind> {
    let rows = TABLE.iter().filter(|(.., kinds)| *kinds != ALL_BUT_TEMPLATES);
    rows.flat_map(|(_, group, kinds)| {
        kinds.split(' ').map(|kind| GroupKind { group: (*group).into(), kind: kind.into() })
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn covers_any_provider_and_no_template() {
        for (api_version, kind, expected) in [
            ("cluster.x-k8s.io/v1beta2", "Cluster", true),
            ("cluster.x-k8s.io/v1beta2", "MachineHealthCheck", false),
            ("infrastructure.cluster.x-k8s.io/v1", "DemoCluster", true),
            ("infrastructure.cluster.x-k8s.io/v1beta2", "AWSMachineTemplate", false),
            ("controlplane.cluster.x-k8s.io/v1beta2", "KubeadmControlPlane", true),
            ("rds.aws.m.upbound.io/v1beta1", "Instance", true),
            ("s3.aws.upbound.io/v1beta1", "BucketPolicy", false),
            ("example.com/v1", "Cluster", false),
        ] {
            assert_eq!(stands_for_machines_or_data(&GroupKind::of(api_version, kind)), expected, "{kind}");
        }
        assert_eq!(TABLE.iter().map(|(_, group, _)| group).collect::<BTreeSet<_>>().len(), TABLE.len());
    }

    #[test]
    fn the_reference_has_the_same_table() {
        let row = |(project, group, kinds): &(&str, &str, &str)| {
            let group = if group.is_empty() { "core".into() } else { format!("`{group}`") };
            let kinds = if *kinds == ALL_BUT_TEMPLATES { (*kinds).into() } else { kinds.replace(' ', ", ") };
            format!("| {project} | {group} | {kinds} |\n")
        };
        let table: String = TABLE.iter().map(row).collect();
        let page = include_str!("../../../docs/reference/protected-kinds.md");
        assert!(page.ends_with(&format!("|---|---|---|\n{table}")), "the page must end with:\n{table}");
    }
}
