//! Spokes that are older than the hub.

use proto_model::variant::APPLY_RULES;

use super::*;
use crate::sync::admission;

impl Hub {
    fn variant_needing(&mut self, rules: u32, objects: &[String]) -> Pair {
        let pair = self.facts.variant("ConfigMap", objects);
        self.facts.2.insert(pair.variant, rules);
        pair
    }

    fn connect_spoke(&mut self, cluster: &str, rules: u32) {
        if let Some(command) =
            admission::spoke_rules(&self.fleet, cluster, self.fleet.clusters()[cluster].session_id(), rules)
        {
            self.queue.push(command);
        }
        self.run();
    }

    fn assignment(&self, cluster: &str, bundle: &str) -> Option<Pair> {
        self.fleet.assigned(&self.fleet.bundles()[bundle], self.fleet.clusters()[cluster].number)
    }
}

fn upgraded_hub() -> Hub {
    let mut hub = Hub::new(&["old", "new"]);
    hub.connect_spoke("old", 0);
    hub.connect_spoke("new", 2);
    hub
}

#[test]
fn holds_only_the_bundle_that_needs_a_newer_spoke() {
    let mut hub = upgraded_hub();
    let (before, after) = (hub.variant_needing(1, &names(1)), hub.variant_needing(2, &names(2)));
    let spoke = hub.variant_needing(1, &["spoke".into()]);
    hub.publish("c1", &[("web", before)]);
    hub.publish("c2", &[("web", after), ("spoke", spoke)]);
    assert_eq!(hub.assignment("new", "main/web"), Some(after));
    assert_eq!(hub.assignment("old", "main/web"), Some(before));
    assert_eq!(hub.assignment("old", "main/spoke"), Some(spoke));
    hub.connect_spoke("old", 2);
    assert_eq!(hub.assignment("old", "main/web"), Some(after));
}

#[test]
fn spoke_of_any_release_gets_its_own_upgrade() {
    for rules in 0..APPLY_RULES {
        let mut hub = Hub::new(&["old"]);
        hub.connect_spoke("old", rules);
        let (web, new_web) = (hub.variant_needing(1, &names(1)), hub.variant_needing(APPLY_RULES, &names(2)));
        let spoke = hub.variant_needing(0, &["spoke".into()]);
        hub.publish("c1", &[("web", web)]);
        hub.publish("c2", &[("web", new_web), ("spoke", spoke)]);
        assert_eq!(hub.assignment("old", "main/web"), Some(web), "apply rules {rules}");
        assert_eq!(hub.assignment("old", "main/spoke"), Some(spoke), "apply rules {rules}");
        hub.connect_spoke("old", APPLY_RULES);
        assert_eq!(hub.assignment("old", "main/web"), Some(new_web), "apply rules {rules}");
    }
}

#[test]
fn object_moving_to_a_held_bundle_stays_with_its_owner() {
    let mut hub = upgraded_hub();
    let objects = names(2);
    let both = hub.variant_needing(0, &objects);
    let (kept, moved) = (hub.variant_needing(0, &objects[..1]), hub.variant_needing(2, &objects[1..]));
    hub.publish("c1", &[("web", both)]);
    hub.publish("c2", &[("web", kept), ("api", moved)]);
    assert_eq!((hub.assignment("old", "main/web"), hub.assignment("old", "main/api")), (Some(both), None));
    hub.connect_spoke("old", 2);
    assert_eq!((hub.assignment("old", "main/web"), hub.assignment("old", "main/api")), (Some(kept), Some(moved)));
}

#[test]
fn downgraded_spoke_gets_no_new_features() {
    let mut hub = upgraded_hub();
    hub.connect_spoke("new", 0);
    let pair = hub.variant_needing(2, &names(1));
    hub.publish("c1", &[("web", pair)]);
    assert_eq!(hub.assignment("new", "main/web"), None);
}

#[test]
fn age_recipients_outlast_a_downgrade() {
    use proto_model::encrypted::AgeRecipients;

    let mut hub = Hub::new(&["new"]);
    let keys = AgeRecipients { own: Some("age1own".into()), shared: Vec::new() };
    let command = |hub: &Hub, reported: &AgeRecipients| {
        hub.fleet.age_recipients_of_spoke("new", hub.fleet.clusters()["new"].session_id(), reported)
    };
    assert_eq!(command(&hub, &AgeRecipients::default()), None);
    let store = command(&hub, &keys).unwrap();
    hub.queue.push(store);
    hub.run();
    assert_eq!(hub.fleet.clusters()["new"].age_recipients.as_deref(), Some(&keys));
    assert_eq!((command(&hub, &keys), command(&hub, &AgeRecipients::default())), (None, None));
}
