//! Tests that the answer to a question about a tree stays with its session.

use proto_model::Settings;
use proto_model::delta::{ToHub, ToSpoke};
use proto_model::object_list::ObjectQuery;
use proto_model::object_tree::TreeQuery;
use proto_model::query::{Query, Question};

use super::fake::{World, config};
use crate::agent::Event;

#[test]
fn a_late_tree_does_not_answer_the_next_sessions_query() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    let ask = |world: &mut World| {
        let question = Question::Tree(TreeQuery::Page(ObjectQuery { after: None, limit: 1 }));
        world.hub(ToSpoke::Query { id: 1, query: Query { bundle: "main/web".into(), question } });
        world.log().iter().find_map(|line| line.strip_prefix("read tree ")?.parse::<u64>().ok()).unwrap()
    };
    let first = ask(&mut world);
    world.step(Event::Disconnected);
    world.connect();
    world.step(Event::Answered { token: first, result: Err("first".into()) });
    let second = ask(&mut world);
    world.step(Event::Answered { token: second, result: Err("second".into()) });
    let answers: Vec<_> = world.sent.iter().filter(|message| matches!(message, ToHub::Answer { .. })).collect();
    assert_eq!(answers, [&ToHub::Answer { id: 1, result: Err("second".into()) }]);
}
