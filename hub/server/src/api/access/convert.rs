//! Converts between the access types of `hub_core` and protobuf messages.

use hub_core::access::{Grant, Role, Subject, SubjectKind};
use hub_core::state::{Access, Credential};
use proto_wire::{access as wire, timestamp};
use tonic::Status;

use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;

pub(super) fn role(role: Option<Role>) -> wire::Role {
    match role {
        None => wire::Role::Unspecified,
        Some(Role::Viewer) => wire::Role::Viewer,
        Some(Role::Planner) => wire::Role::Planner,
        Some(Role::Operator) => wire::Role::Operator,
        Some(Role::Admin) => wire::Role::Admin,
    }
}

pub(super) fn parse_role(number: i32) -> Result<Option<Role>, Status> {
    let mut all = [None, Some(Role::Viewer), Some(Role::Planner), Some(Role::Operator), Some(Role::Admin)].into_iter();
    all.find(|one| i32::from(role(*one)) == number)
        .ok_or_else(|| invalid_field("role", format!("role is {number}, which is not a role")))
}

fn kind(kind: SubjectKind) -> i32 {
    i32::from(match kind {
        SubjectKind::Operator => wire::SubjectKind::Operator,
        SubjectKind::Token => wire::SubjectKind::Token,
        SubjectKind::User => wire::SubjectKind::User,
        SubjectKind::Workload => wire::SubjectKind::Workload,
    })
}

pub(super) fn parse_kind(number: i32) -> Result<SubjectKind, Status> {
    let mut all = [SubjectKind::Operator, SubjectKind::Token, SubjectKind::User].into_iter();
    all.find(|one| kind(*one) == number).ok_or_else(|| {
        invalid_field("kind", "kind must be SUBJECT_KIND_OPERATOR, SUBJECT_KIND_TOKEN or SUBJECT_KIND_USER")
    })
}

pub(super) fn caller(caller: &Caller) -> wire::Caller {
    let principal = &caller.claims.principal;
    wire::Caller {
        name: principal.subject.name.clone(),
        kind: kind(principal.subject.kind),
        groups: principal.groups.clone(),
        authentication: caller.authentication.into(),
        issue_time: timestamp(caller.claims.issued_unix_millis),
        expire_time: timestamp(caller.claims.expires_unix_millis),
        grants: caller.rights.grants.iter().map(grant).collect(),
        fleet_role: role(caller.rights.fleet_role()).into(),
        actor: caller.actor(),
    }
}

fn grant(grant: &Grant) -> wire::Grant {
    wire::Grant {
        role: role(Some(grant.role)).into(),
        sources: grant.sources.clone().unwrap_or_default(),
        cluster_selector: grant.clusters.as_ref().map(ToString::to_string).unwrap_or_default(),
        binding: grant.binding.clone().unwrap_or_default(),
    }
}

pub(super) fn credential(id: &str, record: &Credential) -> wire::Credential {
    wire::Credential {
        id: id.to_owned(),
        kind: kind(record.subject.kind),
        name: record.subject.name.clone(),
        role: role(record.role).into(),
        creator: record.creator.clone(),
        create_time: timestamp(record.created_unix_millis),
        expire_time: timestamp(record.expires_unix_millis),
        revoke_time: record.revoked_unix_millis.and_then(timestamp),
    }
}

pub(super) fn list(access: &Access) -> wire::ListCredentialsResponse {
    let mut records: Vec<(&String, &Credential)> = access.credentials.iter().collect();
    records.sort_by_key(|(_, record)| (&record.subject, record.created_unix_millis));
    let revocations = access.revoked.iter().map(|(actor, at)| {
        let subject = Subject::from_actor(actor);
        wire::Revocation { kind: kind(subject.kind), name: subject.name, revoke_time: timestamp(*at) }
    });
    wire::ListCredentialsResponse {
        credentials: records.into_iter().map(|(id, record)| credential(id, record)).collect(),
        revocations: revocations.collect(),
    }
}
