//! Keeps a value that is derived from the registry until its input changes.
//!
//! A value for small schemas is computed at once, so that nothing flickers while the user types. Larger ones are computed
//! on another thread, one at a time.

use std::sync::Arc;

use klar_model::{RegistrySnapshot, SchemaSource};

use crate::context::background_task::BackgroundMemo;

/// The most bytes of schemas that are parsed within a frame.
const MAX_INLINE_BYTES: usize = 16 * 1024;

type MemoKey<I> = (Arc<RegistrySnapshot>, I);

pub struct RegistryMemo<I, V>(BackgroundMemo<MemoKey<I>, V>);

impl<I, V> Default for RegistryMemo<I, V> {
    fn default() -> Self {
        RegistryMemo(BackgroundMemo::default())
    }
}

impl<I: Clone + PartialEq + Send + 'static, V: Send + 'static> RegistryMemo<I, V> {
    /// The value for this input, or `None` while it is being computed. `schemas` are those that `compute` will parse.
    ///
    /// After a change in the registry, the earlier value for the same input is returned until the new one is ready.
    pub fn get<'s>(
        &mut self,
        ctx: &egui::Context,
        registry: &Arc<RegistrySnapshot>,
        input: I,
        schemas: impl IntoIterator<Item = &'s SchemaSource>,
        compute: fn(&RegistrySnapshot, &I) -> V,
    ) -> Option<&V> {
        let key = (Arc::clone(registry), input);
        let work = move |(registry, input): &MemoKey<I>| compute(registry, input);
        let (done, value) = self
            .0
            .latest(ctx, &key, |_| is_large(registry, schemas), work)?;
        (done.1 == key.1).then_some(value)
    }
}

fn is_large<'s>(
    registry: &RegistrySnapshot,
    schemas: impl IntoIterator<Item = &'s SchemaSource>,
) -> bool {
    let mut bytes = 0;
    schemas.into_iter().any(|schema| {
        let bundle = registry.bundle(schema.clone()).unwrap_or_default();
        let referenced = bundle.dependencies.iter().map(|(_, one)| one.text.len());
        bytes += schema.text.len() + referenced.sum::<usize>();
        bytes > MAX_INLINE_BYTES
    })
}
