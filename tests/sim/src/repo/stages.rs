//! Links the repository's bundles into one pipeline, in the order of their names. Commits that add, remove or rename a
//! bundle therefore also add, remove and change `promotedFrom`.

use std::sync::Arc;

use hub_desired::source::catalog::DurationSpec;
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Wave};

use super::{Bundle, Item, ItemKind, Key, Repo, full_name};

impl Repo {
    pub(super) fn upstream(&self, name: &str) -> Option<String> {
        let mut earlier = self.content.bundles.keys().filter(|other| self.has_stages && other.as_str() < name);
        earlier.next_back().map(|other| full_name(other))
    }

    /// Replaces the bundles with stages `b0`, `b1` and so on, each with one Deployment and one wave.
    pub(crate) fn set_pipeline(&mut self, soaks_minutes: &[u64]) {
        self.content.bundles.clear();
        for (index, minutes) in soaks_minutes.iter().enumerate() {
            let name = format!("b{index}");
            let key =
                Key { kind: ItemKind::Deployment, namespace: "shop".into(), name: name.clone(), is_sharded: false };
            let waves = vec![Wave { soak: Some(DurationSpec::minutes(*minutes)), ..Wave::default() }];
            let policy = Some(Arc::new(RolloutPolicySpec { waves, ..RolloutPolicySpec::built_in() }));
            self.content
                .bundles
                .insert(name, Bundle { items: [(key, Item::default())].into(), policy, ..Bundle::default() });
        }
    }

    /// Commits a change to every stage.
    pub(crate) fn release(&mut self) {
        self.counter += 1;
        self.commits += 1;
        for item in self.content.bundles.values_mut().filter_map(|bundle| bundle.items.values_mut().next()) {
            item.revision = self.counter;
        }
    }
}
