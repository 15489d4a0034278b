//! The hub's applications, by id. There are gaps where it has dropped some.

use std::ops::{Deref, DerefMut, Index, IndexMut};

use super::application::Application;
use super::deployments::AppId;

/// Oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applications(Vec<Application>);

impl Applications {
    #[must_use]
    pub fn find(&self, id: AppId) -> Option<&Application> {
        self.0.get(self.position(id)).filter(|app| app.id == id)
    }

    #[must_use]
    pub fn ids(&self) -> Vec<AppId> {
        self.0.iter().map(|app| app.id).collect()
    }

    /// Adds the application if it is missing.
    pub(crate) fn entry(&mut self, id: AppId) -> &mut Application {
        if self.find(id).is_none() {
            self.0.insert(self.position(id), Application { id, ..Application::default() });
        }
        &mut self[id]
    }

    pub(crate) fn remove(&mut self, id: AppId) {
        self.0.retain(|app| app.id != id);
    }

    fn position(&self, id: AppId) -> usize {
        self.0.partition_point(|app| app.id < id)
    }
}

impl Deref for Applications {
    type Target = [Application];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Applications {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

/// For an id that a fact names. No such application is dropped.
impl Index<AppId> for Applications {
    type Output = Application;

    fn index(&self, id: AppId) -> &Application {
        let app = &self.0[self.position(id)];
        debug_assert_eq!(app.id, id);
        app
    }
}

impl IndexMut<AppId> for Applications {
    fn index_mut(&mut self, id: AppId) -> &mut Application {
        let position = self.position(id);
        debug_assert_eq!(self.0[position].id, id);
        &mut self.0[position]
    }
}
