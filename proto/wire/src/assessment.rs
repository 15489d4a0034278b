//! Reads the hub's assessments, which protobuf makes optional.

use crate::status::{
    Bundle, BundleAssessment, BundleDeployment, BundleDetails, Cluster, ClusterAssessment, ClusterDetails, Connection,
    DeploymentDetails, Headline, Health, Rollout, RolloutDetails, Severity,
};

macro_rules! assessed {
    ($($message:ident),+) => {
        $(impl $message {
            #[must_use]
            pub fn severity(&self) -> Severity {
                self.assessment.as_ref().map_or(Severity::Unspecified, |assessment| assessment.severity())
            }

            #[must_use]
            pub fn headline(&self) -> Option<&Headline> {
                self.assessment.as_ref()?.headline.as_ref()
            }

            /// The headline's text; empty if there is none.
            #[must_use]
            pub fn reason(&self) -> &str {
                self.headline().map_or("", |headline| &headline.text)
            }
        })+
    };
}

assessed!(Bundle, BundleDetails, BundleDeployment, DeploymentDetails, Cluster, ClusterDetails, Rollout, RolloutDetails);

macro_rules! assessed_rollout {
    ($($message:ident),+) => {
        $(impl $message {
            #[must_use]
            pub fn change_commit(&self) -> &str {
                self.assessment.as_ref().map_or(&self.commit, |assessment| &assessment.change_commit)
            }

            /// Empty unless a release has failed or is failing.
            #[must_use]
            pub fn failed_commit(&self) -> &str {
                self.assessment.as_ref().map_or("", |assessment| &assessment.failed_commit)
            }

            /// `None` unless it is a rollback, or follows one.
            #[must_use]
            pub fn restored_clusters(&self) -> Option<u32> {
                self.assessment.as_ref()?.restored_clusters
            }
        })+
    };
}

assessed_rollout!(Rollout, RolloutDetails);

impl Bundle {
    #[must_use]
    pub fn assessed_health(&self) -> Health {
        self.assessment.as_ref().map_or(self.health(), BundleAssessment::health)
    }
}

impl ClusterDetails {
    #[must_use]
    pub fn health(&self) -> Health {
        self.assessment.as_ref().map_or(Health::Unspecified, ClusterAssessment::health)
    }

    #[must_use]
    pub fn connection(&self) -> Connection {
        self.assessment.as_ref().map_or(Connection::Unspecified, ClusterAssessment::connection)
    }

    /// The message of the hold on the whole cluster; empty if there is none.
    #[must_use]
    pub fn hold_message(&self) -> &str {
        self.hold.as_ref().map_or("", |hold| &hold.message)
    }
}
