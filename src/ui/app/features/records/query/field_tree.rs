//! The fields of a decoded key or value as the rows of a tree that folds. Nothing here recurses.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use klar_decode::node_json;
use klar_model::{FieldTree, FieldValue};
use klar_query::record_text::SyntaxStyle;

/// An object with more nodes than this starts folded.
const MAX_UNFOLDED_NODES: u32 = 50;

pub fn style_of(value: &FieldValue) -> SyntaxStyle {
    match value {
        FieldValue::Text(_) => SyntaxStyle::String,
        FieldValue::Number(_) | FieldValue::Timestamp { .. } => SyntaxStyle::Number,
        FieldValue::Bool(_) | FieldValue::Symbol(_) => SyntaxStyle::Keyword,
        FieldValue::Bytes(_) => SyntaxStyle::Plain,
        FieldValue::Null | FieldValue::Object { .. } | FieldValue::List { .. } => {
            SyntaxStyle::Punctuation
        }
    }
}

/// A node for the clipboard: text as it is, and everything else as in JSON, without quotes around a single value.
pub fn clipboard_text(tree: &FieldTree, index: usize) -> String {
    match &tree.nodes[index].value {
        FieldValue::Number(text) | FieldValue::Text(text) | FieldValue::Symbol(text) => {
            text.clone()
        }
        _ => node_json(tree, index, true).trim_matches('"').to_owned(),
    }
}

/// One line of a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldTreeRow {
    /// The node's index in the tree.
    pub index: usize,
    pub depth: usize,
    /// The node's position, if it is an element of a list.
    pub position: Option<usize>,
    /// Identifies the node's path, so that the same field is folded in the next record.
    pub path_hash: u64,
    /// `None` if there is nothing inside the node.
    pub is_unfolded: Option<bool>,
}

/// An object or a list whose nodes are being visited.
struct OpenContainer {
    end: usize,
    is_list: bool,
    visited: usize,
    path_hash: u64,
}

impl OpenContainer {
    fn at(tree: &FieldTree, index: usize, path_hash: u64) -> OpenContainer {
        OpenContainer {
            end: tree.end_of(index),
            is_list: matches!(tree.nodes[index].value, FieldValue::List { .. }),
            visited: 0,
            path_hash,
        }
    }
}

/// The rows that are not folded away. Small objects start unfolded and everything else folded; `toggled` has the paths
/// that are the other way round. The root has a row only if there is nothing inside it.
pub fn tree_rows(tree: &FieldTree, toggled: &BTreeSet<u64>) -> Vec<FieldTreeRow> {
    let (mut rows, mut open, mut index) = (Vec::new(), Vec::new(), 0);
    if tree.nodes.len() > 1 {
        open.push(OpenContainer::at(tree, 0, 0));
        index = 1;
    }
    while let Some(node) = tree.nodes.get(index) {
        while open.pop_if(|parent| parent.end <= index).is_some() {}
        let (mut position, mut hasher) = (None, DefaultHasher::new());
        if let Some(parent) = open.last_mut() {
            position = parent.is_list.then_some(parent.visited);
            parent.visited += 1;
            (parent.path_hash, position, &node.name).hash(&mut hasher);
        }
        let path_hash = hasher.finish();
        let starts_unfolded = matches!(node.value, FieldValue::Object { .. })
            && node.descendants <= MAX_UNFOLDED_NODES;
        let is_unfolded =
            (node.descendants > 0).then(|| starts_unfolded != toggled.contains(&path_hash));
        rows.push(FieldTreeRow {
            index,
            depth: open.len().saturating_sub(1),
            position,
            path_hash,
            is_unfolded,
        });
        if is_unfolded == Some(true) {
            open.push(OpenContainer::at(tree, index, path_hash));
            index += 1;
        } else {
            index = tree.end_of(index);
        }
    }
    rows
}
