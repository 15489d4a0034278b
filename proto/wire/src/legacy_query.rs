//! Translates queries for a hub or spoke that predates `Query`. It has two pairs of messages instead: `Ask` and `Answer`
//! for a diff, and `ObjectQuery` and `ObjectList` for an object list. New kinds of query need nothing here.

use proto_model::query::{Capabilities, QueryKind};

use crate::sync as msg;
use crate::sync::answer::Outcome;
use crate::sync::hub_message::Kind;
use crate::sync::object_list::Outcome as ListOutcome;
use crate::sync::query::Question;

/// Marks the id of an `ObjectQuery` inside the spoke, so that its answer leaves as an `ObjectList`. The id alone would
/// not tell, because an older hub numbers each pair from 1.
pub(crate) const OBJECT_LIST_BIT: u64 = 1 << 63;

pub(crate) fn capabilities(hello: &msg::Hello) -> Capabilities {
    let versions = [(QueryKind::Diff, hello.asks), (QueryKind::Objects, hello.object_lists)];
    let kinds: Box<[_]> = versions.into_iter().filter_map(|(kind, version)| (version > 0).then_some(kind)).collect();
    Capabilities { is_legacy: !kinds.is_empty(), kinds }
}

/// `None` for a question that has no pair.
pub(crate) fn to_request(msg::Query { id, bundle, question }: msg::Query) -> Option<Kind> {
    match question {
        Some(Question::Diff(_)) => Some(Kind::Ask(msg::Ask { id, bundle })),
        Some(Question::Objects(msg::ObjectsQuestion { after, limit })) => {
            Some(Kind::ObjectQuery(msg::ObjectQuery { id, bundle, after, limit }))
        }
        _ => None,
    }
}

pub(crate) fn from_ask(msg::Ask { id, bundle }: msg::Ask) -> msg::Query {
    msg::Query { id, bundle, question: Some(Question::Diff(msg::DiffQuestion {})) }
}

pub(crate) fn from_object_query(msg::ObjectQuery { id, bundle, after, limit }: msg::ObjectQuery) -> msg::Query {
    let question = Some(Question::Objects(msg::ObjectsQuestion { after, limit }));
    msg::Query { id: id | OBJECT_LIST_BIT, bundle, question }
}

/// `None` unless it answers an `ObjectQuery`.
pub(crate) fn to_object_list(answer: &msg::Answer) -> Option<msg::ObjectList> {
    let outcome = match answer.outcome.as_ref().filter(|_| answer.id & OBJECT_LIST_BIT != 0) {
        Some(Outcome::Objects(page)) => ListOutcome::Page(page.clone()),
        Some(Outcome::Refused(reason)) => ListOutcome::Refused(reason.clone()),
        _ => return None,
    };
    Some(msg::ObjectList { id: answer.id & !OBJECT_LIST_BIT, outcome: Some(outcome) })
}

pub(crate) fn from_object_list(list: msg::ObjectList) -> msg::Answer {
    let outcome = list.outcome.map(|outcome| match outcome {
        ListOutcome::Page(page) => Outcome::Objects(page),
        ListOutcome::Refused(reason) => Outcome::Refused(reason),
    });
    msg::Answer { id: list.id, outcome, diff_pending: false }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use prost::Message as _;
    use proto_model::delta::{ToHub, ToSpoke};
    use proto_model::object_list::{ObjectPage, ObjectQuery};
    use proto_model::query::{Answer, Query, Question};

    use super::*;
    use crate::sync::spoke_message::Kind as Sent;
    use crate::to_spoke::FromHub;
    use crate::{to_hub, to_spoke};

    /// Each query with the message of an older hub, which gives both the same id.
    fn pairs() -> [(Query, Kind); 2] {
        let bundle = || "main/web".to_owned();
        let objects = Question::Objects(ObjectQuery { after: None, limit: 5 });
        let object_query = msg::ObjectQuery { id: 1, bundle: bundle(), after: None, limit: 5 };
        [
            (Query { bundle: bundle(), question: Question::Diff }, Kind::Ask(msg::Ask { id: 1, bundle: bundle() })),
            (Query { bundle: bundle(), question: objects }, Kind::ObjectQuery(object_query)),
        ]
    }

    #[test]
    fn only_an_old_spoke_is_sent_the_old_messages() {
        let old = capabilities(&msg::Hello { asks: 1, object_lists: 1, ..Default::default() });
        for (query, kind) in pairs() {
            let sent = |spoke: &Capabilities| {
                to_spoke::encode_query(1, &query, spoke).unwrap().messages().next().unwrap().kind
            };
            assert_eq!(sent(&old), Some(kind));
            assert!(matches!(sent(&Capabilities::all()), Some(Kind::Query(_))));
        }
        assert_eq!(*capabilities(&msg::Hello { asks: 1, ..Default::default() }).kinds, [QueryKind::Diff]);
    }

    #[test]
    fn old_hub_is_answered_in_the_pair_that_it_used() {
        let [diff_id, list_id] = pairs().map(|(expected, kind)| {
            let read = to_spoke::Reader::default().accept(msg::HubMessage { kind: Some(kind) });
            let Ok(Some(FromHub::Payload(ToSpoke::Query { id, query }))) = read else { panic!("{read:?}") };
            assert_eq!(query, expected);
            id
        });
        let chunk = |data: Vec<u8>| msg::Chunk { data: data.into(), last: true };
        let list = |outcome| Sent::ObjectList(chunk(msg::ObjectList { id: 1, outcome: Some(outcome) }.encode_to_vec()));
        let refusal = msg::Answer { id: 1, outcome: Some(Outcome::Refused("no".into())), diff_pending: false };
        let page = Answer::Objects(ObjectPage { total: 3, ..Default::default() });
        for (id, result, kind) in [
            (diff_id, Err("no".into()), Sent::Answer(chunk(refusal.encode_to_vec()))),
            (list_id, Err("no".into()), list(ListOutcome::Refused("no".into()))),
            (list_id, Ok(page), list(ListOutcome::Page(msg::ObjectPage { total: 3, ..Default::default() }))),
        ] {
            let message = msg::SpokeMessage { kind: Some(kind) };
            assert_eq!(to_hub::encode(&ToHub::Answer { id, result: result.clone() }), Ok(vec![message.clone()]));
            assert_eq!(to_hub::Reader::default().accept(message), Ok(Some(ToHub::Answer { id: 1, result })));
        }
    }
}
