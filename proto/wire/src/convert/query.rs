//! Converts queries and their answers to and from protobuf, for the sync stream and for forwarding between replicas.

use proto_model::limits;
use proto_model::name::check_full_bundle;
use proto_model::query::{Answer, Query, QueryKind, QueryResult, Question};

use super::{
    WireError, comparison, dry_run, live_diff, logs, object_list, object_tree, prepull, required, required_text,
};
use crate::sync as msg;
use crate::sync::answer::Outcome;
use crate::sync::query::Question as Kind;

/// The name in `Hello.queries`.
pub(super) fn capability(kind: QueryKind) -> &'static str {
    match kind {
        QueryKind::Diff => "diff",
        QueryKind::Objects => "objects",
        QueryKind::Tree => "tree",
        QueryKind::Log => "log",
        QueryKind::Compare => "compare",
        QueryKind::DryRun => "dry_run",
        QueryKind::Prepull => "prepull",
    }
}

#[must_use]
pub fn write_query(id: u64, query: &Query) -> msg::Query {
    let question = match &query.question {
        Question::Diff => Kind::Diff(msg::DiffQuestion {}),
        Question::Objects(page) => Kind::Objects(object_list::write_question(page)),
        Question::Tree(query) => Kind::Tree(object_tree::write_question(query)),
        Question::Log(query) => Kind::Log(logs::write_question(query)),
        Question::DryRun(query) => Kind::DryRun(dry_run::write_question(query)),
        Question::Prepull(query) => Kind::Prepull(prepull::write_question(query)),
        Question::Compare { cursor, lists_units } => {
            Kind::Compare(msg::CompareQuestion { cursor: cursor.clone(), lists_units: *lists_units })
        }
    };
    msg::Query { id, bundle: query.bundle.clone(), question: Some(question) }
}

pub fn read_query(query: msg::Query) -> Result<Query, WireError> {
    let question = match query.question.ok_or(WireError::UnknownField("query"))? {
        Kind::Diff(_) => Question::Diff,
        Kind::Objects(page) => Question::Objects(object_list::read_question(page)?),
        Kind::Tree(query) => Question::Tree(object_tree::read_question(query)?),
        Kind::Log(query) => Question::Log(logs::read_question(query)),
        Kind::DryRun(query) => Question::DryRun(dry_run::read_question(query)),
        Kind::Prepull(query) => Question::Prepull(prepull::read_question(query)?),
        Kind::Compare(msg::CompareQuestion { cursor, lists_units }) => {
            return Ok(Query { bundle: String::new(), question: Question::Compare { cursor, lists_units } });
        }
    };
    check_full_bundle(&query.bundle)?;
    Ok(Query { bundle: query.bundle, question })
}

#[must_use]
pub fn write_answer(id: u64, result: Result<&Answer, &String>) -> msg::Answer {
    let outcome = match result {
        Ok(Answer::Diff(diff)) => Outcome::Diff(live_diff::write_diff(diff)),
        Ok(Answer::DiffPending) => {
            Outcome::Refused("the playbook has not finished in check mode yet; ask again for its result".into())
        }
        Ok(Answer::Objects(page)) => Outcome::Objects(object_list::write_page(page)),
        Ok(Answer::Tree(tree)) => Outcome::Tree(object_tree::write_tree(tree)),
        Ok(Answer::LogAccepted) => Outcome::Log(msg::LogAccepted {}),
        Ok(Answer::DryRun(finding)) => Outcome::DryRun(dry_run::write_finding(finding)),
        Ok(Answer::Prepull(progress)) => Outcome::Prepull(prepull::write_progress(progress)),
        Ok(Answer::Comparison(page)) => Outcome::Comparison(comparison::write_page(page)),
        Err(reason) => Outcome::Refused(reason.clone()),
    };
    msg::Answer { id, outcome: Some(outcome), diff_pending: matches!(result, Ok(Answer::DiffPending)) }
}

pub fn read_answer(answer: msg::Answer) -> Result<QueryResult, WireError> {
    Ok(match required("answer.outcome", answer.outcome)? {
        Outcome::Diff(diff) => Ok(Answer::Diff(live_diff::read_diff(diff)?)),
        Outcome::Objects(page) => Ok(Answer::Objects(object_list::read_page(page)?)),
        Outcome::Tree(tree) => Ok(Answer::Tree(object_tree::read_tree(tree)?)),
        Outcome::Log(_) => Ok(Answer::LogAccepted),
        Outcome::DryRun(finding) => Ok(Answer::DryRun(dry_run::read_finding(finding))),
        Outcome::Prepull(progress) => Ok(Answer::Prepull(prepull::read_progress(progress))),
        Outcome::Comparison(page) => Ok(Answer::Comparison(comparison::read_page(page)?)),
        Outcome::Refused(_) if answer.diff_pending => Ok(Answer::DiffPending),
        Outcome::Refused(reason) => Err(required_text("answer.refused", reason, limits::FAILURE_BYTES_MAX)?),
    })
}
