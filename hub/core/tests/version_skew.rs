//! Spokes that are older than the hub.

use proto_model::variant::{APPLY_RULES, Settings};

use crate::hub::*;

impl Hub {
    /// A ConfigMap whose bundle needs the newest apply rules.
    fn newest_variant(&mut self, name: &str) -> Pair {
        let manifest = serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}});
        self.variant_of(Settings { apply_rules: APPLY_RULES, ..Settings::default() }, &[manifest])
    }

    fn connect_spoke(&mut self, cluster: &str, rules: u32) {
        self.queue_rules(cluster, rules);
        self.run();
    }
}

#[test]
fn spoke_of_any_release_gets_its_own_upgrade_and_only_then_new_features() {
    for rules in 0..APPLY_RULES {
        let mut hub = Hub::new(&["new", "old"]);
        hub.connect_spoke("old", rules);
        let web = hub.release("c1", 1);
        let (new_web, spoke) = (hub.newest_variant("object-0"), hub.variant("ConfigMap", &["spoke".into()]));
        hub.publish("c2", &[("web", new_web), ("spoke", spoke)]);
        assert_eq!((hub.assigned("web", 0), hub.assigned("web", 1)), (Some(new_web), Some(web)), "apply rules {rules}");
        assert_eq!(hub.assigned("spoke", 1), Some(spoke), "apply rules {rules}");
        hub.connect_spoke("old", APPLY_RULES);
        assert_eq!(hub.assigned("web", 1), Some(new_web), "apply rules {rules}");
    }
}

#[test]
fn object_moving_to_a_held_bundle_stays_in_the_cluster() {
    let mut hub = Hub::new(&["old"]);
    hub.connect_spoke("old", 0);
    hub.release("c1", 2);
    let (kept, moved) = (hub.variant("ConfigMap", &names(1)), hub.newest_variant("object-1"));
    hub.publish("c2", &[("web", kept), ("api", moved)]);
    let permit = hub.entries("web").permit(0);
    assert_eq!((hub.assigned("api", 0), permit.deletions, permit.keep.len()), (None, 0, 1));
    hub.connect_spoke("old", APPLY_RULES);
    assert_eq!((hub.assigned("web", 0), hub.assigned("api", 0)), (Some(kept), Some(moved)));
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
