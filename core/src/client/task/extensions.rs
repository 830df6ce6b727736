//! A map from types to values, in which libraries attach their state to a client or a session.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::Arc;

use crate::nonpoison::Mutex;

/// The storage behind `Client::extension` and `Client::client_extension`, in which libraries attach their own state to
/// a session or a client. It holds at most one value of each type.
#[derive(Debug, Default)]
pub(crate) struct ClientExtensionMap(Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>);

impl ClientExtensionMap {
    /// Returns the value of type `T`, creating it with `init` on first use.
    pub(crate) fn get_or_init<T: Send + Sync + 'static>(&self, init: impl FnOnce() -> T) -> Arc<T> {
        let mut values = self.0.lock();
        if let Some(value) = values.get(&TypeId::of::<T>()).cloned().and_then(|value| value.downcast().ok()) {
            return value;
        }
        let value = Arc::new(init());
        values.insert(TypeId::of::<T>(), Arc::clone(&value) as Arc<dyn Any + Send + Sync>);
        value
    }
}
