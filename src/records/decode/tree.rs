//! Builds a [`FieldTree`] within its size limit, and writes one as JSON.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_model::{FieldNode, FieldTree, FieldTreeLimit, FieldValue};

use crate::json::JsonWriter;
use crate::sink::{ContainerKind, FieldScalar, FieldSink};
use crate::time;

pub struct TreeBuilder {
    tree: FieldTree,
    limit: FieldTreeLimit,
    used_bytes: usize,
    /// The open containers that are in the tree.
    open: Vec<usize>,
    /// How many containers are open that were left out.
    omitted_depth: usize,
    next_name: String,
    /// The names and type names so far, which the elements of a list share.
    names: BTreeSet<Arc<str>>,
}

impl TreeBuilder {
    pub fn new(limit: FieldTreeLimit) -> TreeBuilder {
        TreeBuilder {
            tree: FieldTree::default(),
            limit,
            used_bytes: 0,
            open: Vec::new(),
            omitted_depth: 0,
            next_name: String::new(),
            names: BTreeSet::new(),
        }
    }

    pub fn finish(mut self) -> FieldTree {
        self.tree.nodes.shrink_to_fit();
        self.tree
    }

    /// Counts the next value in its parent, and returns whether the tree has room for it.
    fn admit(&mut self) -> bool {
        if self.omitted_depth > 0 {
            return false;
        }
        let Some(parent) = self.open.last() else {
            return true;
        };
        // Lists and nested objects leave room, so that a large one does not push out the fields after it.
        let (len, reserved_eighths) = match &mut self.tree.nodes[*parent].value {
            FieldValue::List { len } => (len, 2),
            FieldValue::Object { len } => (len, usize::from(self.open.len() > 1)),
            _ => return false,
        };
        *len = len.saturating_add(1);
        let is_within = |used: usize, limit: usize| used < limit - limit / 8 * reserved_eighths;
        let has_room = is_within(self.tree.nodes.len(), self.limit.nodes)
            && is_within(self.used_bytes, self.limit.total_bytes);
        self.tree.truncated |= !has_room;
        has_room
    }

    /// How many of these bytes the tree can hold.
    fn reserve(&mut self, len: usize) -> usize {
        let left = self.limit.total_bytes.saturating_sub(self.used_bytes);
        let kept = len.min(self.limit.field_bytes).min(left);
        self.used_bytes += kept;
        self.tree.truncated |= kept < len;
        kept
    }

    fn fit<'t>(&mut self, text: &'t str) -> &'t str {
        &text[..text.floor_char_boundary(self.reserve(text.len()))]
    }

    fn shared(&mut self, name: &str) -> Arc<str> {
        if let Some(known) = self.names.get(name) {
            return Arc::clone(known);
        }
        let name: Arc<str> = name.into();
        self.names.insert(Arc::clone(&name));
        name
    }

    /// Adds a node without a value, if there is room for it and its whole name.
    fn push(&mut self, type_name: &str) -> Option<usize> {
        let name = std::mem::take(&mut self.next_name);
        if !self.admit() || self.reserve(name.len()) < name.len() {
            return None;
        }
        let node = FieldNode {
            name: self.shared(&name),
            type_name: self.shared(type_name),
            value: FieldValue::Null,
            descendants: 0,
        };
        self.tree.nodes.push(node);
        Some(self.tree.nodes.len() - 1)
    }
}

impl FieldSink for TreeBuilder {
    fn field(&mut self, name: &str) -> bool {
        if self.omitted_depth > 0 {
            return false;
        }
        name.clone_into(&mut self.next_name);
        true
    }

    fn scalar(&mut self, type_name: &str, value: FieldScalar<'_>) {
        let Some(index) = self.push(type_name) else {
            return;
        };
        self.tree.nodes[index].value = match value {
            FieldScalar::Null => FieldValue::Null,
            FieldScalar::Bool(value) => FieldValue::Bool(value),
            FieldScalar::Number(digits) => match self.fit(digits) {
                kept if kept == digits => FieldValue::Number(kept.to_owned()),
                // The first digits alone would be another number.
                kept => FieldValue::Text(kept.to_owned()),
            },
            FieldScalar::Text(text) => FieldValue::Text(self.fit(text).to_owned()),
            FieldScalar::Symbol(text) => FieldValue::Symbol(self.fit(text).to_owned()),
            FieldScalar::Bytes(bytes) => {
                FieldValue::Bytes(bytes[..self.reserve(bytes.len())].to_vec())
            }
            FieldScalar::Timestamp(nanos) => {
                let (seconds, nanos) = time::split_seconds(nanos);
                FieldValue::Timestamp { seconds, nanos }
            }
        };
    }

    fn open(&mut self, type_name: &str, kind: ContainerKind) {
        let Some(index) = self.push(type_name) else {
            self.omitted_depth += 1;
            return;
        };
        self.tree.nodes[index].value = match kind {
            ContainerKind::Object => FieldValue::Object { len: 0 },
            ContainerKind::List => FieldValue::List { len: 0 },
        };
        self.open.push(index);
    }

    fn close(&mut self) {
        if self.omitted_depth > 0 {
            self.omitted_depth -= 1;
        } else if let Some(index) = self.open.pop() {
            self.tree.nodes[index].descendants = (self.tree.nodes.len() - index - 1) as u32;
        }
    }

    fn reset(&mut self) {
        *self = TreeBuilder::new(self.limit);
    }
}

/// The value as a scalar, or else its kind of container.
pub fn as_scalar(value: &FieldValue) -> Result<FieldScalar<'_>, ContainerKind> {
    Ok(match value {
        FieldValue::Null => FieldScalar::Null,
        FieldValue::Bool(value) => FieldScalar::Bool(*value),
        FieldValue::Number(digits) => FieldScalar::Number(digits),
        FieldValue::Text(text) => FieldScalar::Text(text),
        FieldValue::Symbol(text) => FieldScalar::Symbol(text),
        FieldValue::Bytes(bytes) => FieldScalar::Bytes(bytes),
        FieldValue::Timestamp { seconds, nanos } => {
            FieldScalar::Timestamp(time::join_seconds(*seconds, (*nanos).into()))
        }
        FieldValue::Object { .. } => return Err(ContainerKind::Object),
        FieldValue::List { .. } => return Err(ContainerKind::List),
    })
}

/// One node of a tree, with everything inside it, as JSON.
pub fn node_json(tree: &FieldTree, index: usize, pretty: bool) -> String {
    let mut json = Vec::new();
    let mut writer = JsonWriter::new(&mut json, pretty);
    let mut open: Vec<(usize, ContainerKind)> = Vec::new();
    for at in index..tree.end_of(index) {
        while open.pop_if(|(end, _)| *end <= at).is_some() {
            writer.close();
        }
        let node = &tree.nodes[at];
        if let Some((_, ContainerKind::Object)) = open.last() {
            writer.field(&node.name);
        }
        match as_scalar(&node.value) {
            Ok(scalar) => writer.scalar("", scalar),
            Err(kind) => {
                writer.open("", kind);
                open.push((tree.end_of(at), kind));
            }
        }
    }
    open.iter().for_each(|_| writer.close());
    String::from_utf8(json).unwrap_or_default()
}
