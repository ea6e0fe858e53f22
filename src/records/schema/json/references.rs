//! Resolves `$ref` among a JSON schema and its references. Nothing is ever fetched.
//!
//! A `$ref` is relative to the document that contains it. An `$id` inside a document can be the target of a `$ref`, but
//! does not change the base of those below it.

use std::collections::BTreeMap;

use jsonschema::uri;
use klar_model::SchemaBundle;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::keywords::role_of;
use crate::limits::MAX_NAME_BYTES;
use crate::{SchemaError, json_text};

/// The address of a root schema without an `$id`.
const DEFAULT_BASE: &str = "klar:///";

#[derive(Debug)]
struct ReferencedDocument {
    value: Value,
    base: String,
}

/// The documents that a root schema refers to. The root is document 0, and is passed in where it is needed.
#[derive(Debug)]
pub struct JsonReferences {
    root_base: String,
    documents: Vec<ReferencedDocument>,
    /// The document and JSON pointer for every reference name, `$id` and anchor.
    addresses: BTreeMap<String, (usize, String)>,
}

fn join(base: &str, reference: &str) -> String {
    let joined =
        uri::from_str(base).and_then(|base| uri::resolve_against(&base.borrow(), reference));
    let joined = joined.as_ref().map_or(reference, |joined| joined.as_str());
    joined.trim_end_matches('#').to_owned()
}

/// The `$id` of a schema, which draft 4 calls `id`.
fn id_of(schema: &Value) -> Option<&str> {
    let id = schema.get("$id").or(schema.get("id"))?.as_str()?;
    (id.len() <= MAX_NAME_BYTES).then_some(id)
}

impl JsonReferences {
    pub fn new(root: &Value, bundle: &SchemaBundle) -> Result<JsonReferences, SchemaError> {
        let base_of = |document: &Value, address: &str| {
            let id = id_of(document).and_then(|id| id.split('#').next());
            join(address, id.unwrap_or_default())
        };
        let root_base = base_of(root, DEFAULT_BASE);
        let mut references = JsonReferences {
            root_base: root_base.clone(),
            documents: Vec::new(),
            addresses: BTreeMap::from([(root_base.clone(), (0, String::new()))]),
        };
        references.index(root, 0, &root_base, &mut Vec::new());
        // The root's own references come last in the bundle, and win if two have the same name.
        for (reference, source) in bundle.dependencies.iter().rev() {
            let name = &reference.name;
            if name.len() > MAX_NAME_BYTES {
                return Err(SchemaError::name_too_long());
            }
            let value = json_text::parse(&source.text).map_err(|error| error.in_reference(name))?;
            let address = join(&root_base, name);
            let (number, base) = (references.documents.len() + 1, base_of(&value, &address));
            for address in [name.trim_end_matches('#').to_owned(), address, base.clone()] {
                let entry = references.addresses.entry(address);
                entry.or_insert((number, String::new()));
            }
            references.index(&value, number, &base, &mut Vec::new());
            references
                .documents
                .push(ReferencedDocument { value, base });
        }
        Ok(references)
    }

    /// Records the ids and anchors in a schema, which is at `path` in its document.
    fn index(&mut self, schema: &Value, document: usize, base: &str, path: &mut Vec<String>) {
        let anchors = ["$anchor", "$dynamicAnchor"].into_iter();
        let anchors =
            anchors.filter_map(|keyword| Some(format!("#{}", schema.get(keyword)?.as_str()?)));
        let is_short = path.iter().map(String::len).sum::<usize>() <= 8 * MAX_NAME_BYTES;
        for id in anchors
            .chain(id_of(schema).map(str::to_owned))
            .filter(|_| is_short)
        {
            let entry = self.addresses.entry(join(base, &id));
            entry.or_insert_with(|| (document, path.concat()));
        }
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let escaped = |name: &str| name.replace('~', "~0").replace('/', "~1");
            let children: Vec<(String, &Value)> = match (role_of(keyword), value) {
                (Some((_, true)), Value::Object(map)) => map
                    .iter()
                    .map(|(name, one)| (format!("/{keyword}/{}", escaped(name)), one))
                    .collect(),
                (Some((_, false)), Value::Array(list)) => (0..)
                    .zip(list)
                    .map(|(index, one)| (format!("/{keyword}/{index}"), one))
                    .collect(),
                (Some((_, false)), one) => vec![(format!("/{keyword}"), one)],
                _ => Vec::new(),
            };
            for (step, child) in children {
                path.push(step);
                self.index(child, document, base, path);
                path.pop();
            }
        }
    }

    /// The subschema that `reference` names, and the document that contains it.
    pub fn resolve<'a>(
        &'a self,
        root: &'a Value,
        document: &'a Value,
        reference: &str,
    ) -> Option<(&'a Value, &'a Value)> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let base_of = |document: &Value| {
            let mut documents = self.documents.iter();
            let found = documents.find(|one| std::ptr::eq(&one.value, document));
            found.map_or(&self.root_base, |one| &one.base)
        };
        let at_address = |address: &str| {
            let (number, pointer) = self.addresses.get(address)?;
            let referenced = number.checked_sub(1);
            let document = referenced.map_or(root, |index| &self.documents[index].value);
            Some((document.pointer(pointer)?, document))
        };
        let (resource, document) = match address {
            "" => (document, document),
            _ => at_address(address).or_else(|| at_address(&join(base_of(document), address)))?,
        };
        if fragment.is_empty() || fragment.starts_with('/') {
            let pointer = percent_decode_str(fragment).decode_utf8().ok()?;
            // Confluent's registry also finds the members of `definitions` under `$defs`.
            let renamed = || {
                resource.pointer(&format!(
                    "/definitions/{}",
                    pointer.strip_prefix("/$defs/")?
                ))
            };
            Some((resource.pointer(&pointer).or_else(renamed)?, document))
        } else {
            at_address(&join(base_of(document), &format!("#{fragment}")))
        }
    }
}
