//! Converts object list requests and responses to and from protobuf.

use proto_model::limits;
use proto_model::object_list::{self, ObjectHealth, ObjectPage, ObjectQuery};

use super::enums::{read_health, write_health};
use super::report::{read_identity, write_identity};
use super::{WireError, at_most, required};
use crate::sync as msg;

pub(super) fn write_question(query: &ObjectQuery) -> msg::ObjectsQuestion {
    let after = query.after.as_ref().map(|(health, identity)| msg::ObjectHealth {
        object: Some(write_identity(identity)),
        health: write_health(*health),
        message: String::new(),
    });
    msg::ObjectsQuestion { after, limit: query.limit }
}

pub(super) fn read_question(question: msg::ObjectsQuestion) -> Result<ObjectQuery, WireError> {
    let after = question.after.map(read_object).transpose()?.map(|last| (last.health, last.object));
    Ok(ObjectQuery { after, limit: question.limit })
}

pub(super) fn write_page(page: &ObjectPage) -> msg::ObjectPage {
    let objects = page.objects.iter().map(write_object).collect();
    msg::ObjectPage { objects, total: page.total, has_more: page.has_more }
}

pub(super) fn read_page(page: msg::ObjectPage) -> Result<ObjectPage, WireError> {
    at_most("object_list.objects", page.objects.len(), limits::PAGE_ITEMS_MAX)?;
    let objects = page.objects.into_iter().map(read_object).collect::<Result<_, _>>()?;
    Ok(ObjectPage { objects, total: page.total, has_more: page.has_more })
}

pub(super) fn write_object(object: &ObjectHealth) -> msg::ObjectHealth {
    msg::ObjectHealth {
        object: Some(write_identity(&object.object)),
        health: write_health(object.health),
        message: object.message.clone(),
    }
}

pub(super) fn read_object(object: msg::ObjectHealth) -> Result<ObjectHealth, WireError> {
    at_most("object.message", object.message.len(), limits::PROBLEM_BYTES_MAX)?;
    let identity = read_identity(required("object.object", object.object)?)?;
    if !object_list::is_listable(&identity) {
        return Err(WireError::TooLong { field: "object.object", max: limits::OBJECT_LIST_NAME_BYTES_MAX });
    }
    Ok(ObjectHealth { object: identity, health: read_health(object.health)?, message: object.message })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use prost::Message as _;
    use proto_model::delta::{ToHub, ToSpoke};
    use proto_model::query::{Answer, Query, Question};
    use proto_model::{GroupKind, Health, Identity};

    use super::*;
    use crate::{to_hub, to_spoke};

    fn identity(part_bytes: usize) -> Identity {
        let part = || "x".repeat(part_bytes);
        Identity { kind: GroupKind { group: part(), kind: part() }, namespace: part(), name: part() }
    }

    #[test]
    fn largest_request_is_one_message() {
        let request = |part_bytes| {
            let bundle = "s".repeat(limits::SOURCE_NAME_BYTES_MAX) + "/" + &"b".repeat(limits::BUNDLE_NAME_BYTES_MAX);
            let query = ObjectQuery { after: Some((Health::Unknown, identity(part_bytes))), limit: u32::MAX };
            ToSpoke::Query { id: u64::MAX, query: Query { bundle, question: Question::Objects(query) } }
        };
        let largest = request(limits::OBJECT_LIST_NAME_BYTES_MAX);
        let [message] = <[_; 1]>::try_from(to_spoke::encode(&largest).unwrap()).unwrap();
        assert!(message.encoded_len() <= limits::SYNC_MESSAGE_BYTES_MAX);
        assert_eq!(to_spoke::Reader::default().accept(message), Ok(Some(to_spoke::FromHub::Payload(largest))));
        assert!(to_spoke::encode(&request(limits::SYNC_MESSAGE_BYTES_MAX)).is_err());
    }

    #[test]
    fn largest_pages_and_refusals_round_trip_in_small_messages() {
        let (query, text) = (ObjectQuery { after: None, limit: u32::MAX }, "m".repeat(999));
        let page = |part_bytes| {
            let identity = identity(part_bytes);
            Ok(Answer::Objects(query.select(std::iter::repeat_n((&identity, Health::Degraded, text.as_str()), 2_000))))
        };
        for result in [page(1), page(128), page(5_000), Err("declined".into())] {
            let response = ToHub::Answer { id: u64::MAX / 2, result };
            let (messages, mut reader) = (to_hub::encode(&response).unwrap(), to_hub::Reader::default());
            assert!(messages.iter().all(|message| message.encoded_len() <= limits::SYNC_MESSAGE_BYTES_MAX));
            let decoded: Vec<_> = messages.into_iter().filter_map(|message| reader.accept(message).unwrap()).collect();
            assert_eq!(decoded, [response]);
        }
    }
}
