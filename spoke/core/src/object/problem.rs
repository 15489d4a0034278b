//! Puts an object's problem into words.

use proto_model::ObjectProblem;

pub(crate) fn describe(problem: &ObjectProblem) -> String {
    match &problem.object {
        Some(object) => format!("{object} {}", problem.message),
        None => problem.message.clone(),
    }
}
