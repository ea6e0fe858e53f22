//! Links a JSON schema and its references into one document, and bounds the work that the document can cause.
//!
//! Every `$ref` of the linked document is an index into one list. So the validator, the limits and the compatibility
//! check all follow the same references, and the validator has nothing to look up.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::keywords::{REFERENCE_KEYWORDS, SubschemaRole, subschemas, subschemas_mut};
use super::patterns::from_java;
use super::references::JsonReferences;
use crate::SchemaError;
use crate::limits::{
    MAX_BUNDLE_BYTES, MAX_IN_PLACE_DEPTH, MAX_IN_PLACE_SUBSCHEMAS, MAX_PATTERNS, MAX_SUBSCHEMAS,
    MAX_VALIDATION_DEPTH, MAX_VALIDATION_STEPS,
};

const TARGETS: &str = "klar-targets";
const TARGET_PREFIX: &str = "#/klar-targets/";

#[derive(Debug, PartialEq)]
pub struct LinkedSchema {
    /// A `$ref` to the first target, which is the root, beside the list of targets.
    document: Value,
    /// The index of each target in the root document, other than the root, and a `$ref` that names it.
    local_names: Vec<(usize, String)>,
}

fn reference_to(target: usize) -> Value {
    json!({"$ref": format!("{TARGET_PREFIX}{target}")})
}

fn document_of(targets: Vec<Value>) -> Value {
    let mut document = reference_to(0);
    document[TARGETS] = Value::Array(targets);
    document
}

struct SchemaLinker<'a> {
    root: &'a Value,
    references: &'a JsonReferences,
    /// The subschemas that a `$ref` names, each with its document.
    targets: Vec<(&'a Value, &'a Value)>,
    index_by_address: BTreeMap<*const Value, usize>,
    local_names: Vec<(usize, String)>,
    keeps_definitions: bool,
    subschema_count: usize,
    patterns: BTreeSet<String>,
}

impl<'a> SchemaLinker<'a> {
    fn link(&mut self, schema: &mut Value, document: &'a Value) -> Result<(), SchemaError> {
        self.subschema_count += 1;
        if self.subschema_count > MAX_SUBSCHEMAS {
            let message = format!("the schema has more than {MAX_SUBSCHEMAS} subschemas");
            return Err(SchemaError::new(message));
        }
        let Some(object) = schema.as_object_mut() else {
            return Ok(());
        };
        for keyword in [
            "$id",
            "id",
            "$schema",
            "$anchor",
            "$dynamicAnchor",
            "$recursiveAnchor",
        ] {
            object.remove(keyword);
        }
        if !self.keeps_definitions {
            object.remove("definitions");
            object.remove("$defs");
        }
        if let Some(Value::String(pattern)) = object.get_mut("pattern") {
            *pattern = from_java(pattern);
        }
        if let Some(Value::Object(by_pattern)) = object.get_mut("patternProperties") {
            let entries = std::mem::take(by_pattern).into_iter();
            by_pattern.extend(entries.map(|(pattern, schema)| (from_java(&pattern), schema)));
        }
        for keyword in REFERENCE_KEYWORDS {
            if let Some(reference) = object.remove(keyword) {
                let index = self.target_index(&reference, document)?;
                object.insert("$ref".to_owned(), format!("{TARGET_PREFIX}{index}").into());
            }
        }
        let pattern = object.get("pattern").and_then(Value::as_str);
        self.patterns.extend(pattern.map(str::to_owned));
        if let Some(Value::Object(by_pattern)) = object.get("patternProperties") {
            self.patterns.extend(by_pattern.keys().cloned());
        }
        if self.patterns.len() > MAX_PATTERNS {
            let message = format!("the schema has more than {MAX_PATTERNS} different patterns");
            return Err(SchemaError::new(message));
        }
        let mut children = subschemas_mut(schema).into_iter();
        children.try_for_each(|child| self.link(child, document))
    }

    fn target_index(
        &mut self,
        reference: &Value,
        document: &'a Value,
    ) -> Result<usize, SchemaError> {
        let resolve = |reference| self.references.resolve(self.root, document, reference);
        let target = reference.as_str().and_then(resolve);
        let Some(target) = target.filter(|(one, _)| one.is_object() || one.is_boolean()) else {
            return Err(SchemaError::new(format!(
                "the $ref {reference} names neither a part of the schema nor one of its references"
            )));
        };
        let entry = self.index_by_address.entry(target.0);
        Ok(*entry.or_insert_with(|| {
            if std::ptr::eq(target.1, self.root) {
                let name = reference.as_str().unwrap_or_default().to_owned();
                self.local_names.push((self.targets.len(), name));
            }
            self.targets.push(target);
            self.targets.len() - 1
        }))
    }
}

impl LinkedSchema {
    pub fn new(
        root: &Value,
        references: &JsonReferences,
        keeps_definitions: bool,
    ) -> Result<LinkedSchema, SchemaError> {
        let mut linker = SchemaLinker {
            root,
            references,
            targets: vec![(root, root)],
            index_by_address: BTreeMap::from([(std::ptr::from_ref(root), 0)]),
            local_names: Vec::new(),
            keeps_definitions,
            subschema_count: 0,
            patterns: BTreeSet::new(),
        };
        let (mut linked, mut bytes) = (Vec::new(), 0);
        while let Some(&(target, document)) = linker.targets.get(linked.len()) {
            // Targets can contain each other, so their copies can be larger than the text.
            bytes += target.to_string().len();
            if bytes > 2 * MAX_BUNDLE_BYTES {
                return Err(SchemaError::new(
                    "the targets of the schema's $refs are too large",
                ));
            }
            let mut copy = target.clone();
            linker.link(&mut copy, document)?;
            linked.push(copy);
        }
        let document = document_of(linked);
        let schema = LinkedSchema {
            document,
            local_names: linker.local_names,
        };
        let mut measured = BTreeMap::new();
        let mut pending: Vec<&Value> = schema.targets().iter().collect();
        while let Some(subschema) = pending.pop() {
            schema.measure(subschema, 0, &mut measured)?;
            pending.extend(subschemas(subschema, None));
        }
        Ok(schema)
    }

    /// The document with its deep subschemas turned into targets. The library compiles a few nested targets by
    /// recursion and the rest from a list, so this bounds its stack.
    pub fn shallow_document(&self) -> Value {
        const MAX_TARGET_DEPTH: usize = 6;
        let (mut targets, mut done) = (self.targets().to_vec(), 0);
        while let Some(mut target) = targets.get_mut(done).map(Value::take) {
            let mut level = vec![&mut target];
            for _ in 0..MAX_TARGET_DEPTH {
                level = level.into_iter().flat_map(subschemas_mut).collect();
            }
            for deep in level {
                let reference = reference_to(targets.len());
                targets.push(std::mem::replace(deep, reference));
            }
            targets[done] = target;
            done += 1;
        }
        document_of(targets)
    }

    /// The subschemas that a `$ref` can name. The first is the root.
    pub fn targets(&self) -> &[Value] {
        self.document[TARGETS].as_array().map_or(&[], Vec::as_slice)
    }

    /// The targets inside the root document, each with a `$ref` that names it.
    pub fn local_targets(&self) -> impl Iterator<Item = (&str, &Value)> {
        let names = self.local_names.iter();
        names.map(|(index, name)| (name.as_str(), &self.targets()[*index]))
    }

    /// The subschema that the `$ref` of `schema` names, if it has one.
    pub fn target_of(&self, schema: &Value) -> Option<&Value> {
        let index = schema.get("$ref")?.as_str()?.strip_prefix(TARGET_PREFIX)?;
        self.targets().get(index.parse::<usize>().ok()?)
    }

    /// The subschemas that describe the same value as `schema`.
    fn in_place<'a>(&'a self, schema: &'a Value) -> impl Iterator<Item = &'a Value> {
        let children = subschemas(schema, Some(SubschemaRole::InPlace));
        children.into_iter().chain(self.target_of(schema))
    }

    /// The height and size of the tree of subschemas that describe the same value as `schema`.
    fn measure(
        &self,
        schema: &Value,
        depth: usize,
        measured: &mut BTreeMap<*const Value, (usize, usize)>,
    ) -> Result<(usize, usize), SchemaError> {
        let known = measured.get(&std::ptr::from_ref(schema)).copied();
        if depth + known.map_or(0, |(height, _)| height) > MAX_IN_PLACE_DEPTH {
            return Err(SchemaError::new(format!(
                "$ref, allOf, anyOf or oneOf form a cycle, or a chain of more than {MAX_IN_PLACE_DEPTH} schemas"
            )));
        }
        if let Some(known) = known {
            return Ok(known);
        }
        let (mut height, mut size) = (0, 1);
        for child in self.in_place(schema) {
            let (child_height, child_size) = self.measure(child, depth + 1, measured)?;
            (height, size) = (height.max(child_height + 1), size + child_size);
            if size > MAX_IN_PLACE_SUBSCHEMAS {
                return Err(SchemaError::new(format!(
                    "more than {MAX_IN_PLACE_SUBSCHEMAS} subschemas describe one value"
                )));
            }
        }
        measured.insert(schema, (height, size));
        Ok((height, size))
    }

    /// Whether validation stays within its limits even if it tries every alternative. A recursive schema can take
    /// time that is exponential in the depth of the value.
    pub fn can_validate(&self, value: &Value) -> bool {
        let mut steps = 0;
        let mut pending = vec![(&self.document, value, 0)];
        while let Some((schema, value, depth)) = pending.pop() {
            // Every member is looked at, and is queued for every pattern.
            let members = value.as_object().map_or(0, |members| members.len());
            let patterns = schema["patternProperties"]
                .as_object()
                .map_or(0, |all| all.len());
            steps += members * (1 + patterns) + value.as_array().map_or(0, Vec::len);
            if steps > MAX_VALIDATION_STEPS || depth > MAX_VALIDATION_DEPTH {
                return false;
            }
            let before = pending.len();
            pending.extend(self.in_place(schema).map(|child| (child, value, depth + 1)));
            steps += pending.len() - before;
            let mut visit = |child, member| pending.push((child, member, depth + 1));
            for_each_member(schema, value, &mut visit);
        }
        true
    }
}

/// Visits the members of `value`, each with every subschema that may describe it.
fn for_each_member<'a>(
    schema: &'a Value,
    value: &'a Value,
    visit: &mut impl FnMut(&'a Value, &'a Value),
) {
    static ANY_NAME: Value = Value::Null;
    let subschemas_of = |keywords: &[&str]| -> Vec<&'a Value> {
        let found = keywords.iter().filter_map(|keyword| schema.get(keyword));
        found.filter(|one| one.is_object()).collect()
    };
    match value {
        Value::Object(members) => {
            let others = subschemas_of(&["additionalProperties", "unevaluatedProperties"]);
            let by_pattern = schema["patternProperties"].as_object();
            for (name, member) in members {
                match schema["properties"].get(name) {
                    Some(property) => visit(property, member),
                    None => others.iter().for_each(|other| visit(other, member)),
                }
                for (_, property) in by_pattern.into_iter().flatten() {
                    visit(property, member);
                }
                if let Some(names) = schema.get("propertyNames") {
                    visit(names, &ANY_NAME);
                }
            }
        }
        Value::Array(items) => {
            let all = subschemas_of(&["items", "additionalItems", "unevaluatedItems", "contains"]);
            for (index, item) in items.iter().enumerate() {
                let positional = ["items", "prefixItems"].map(|keyword| schema[keyword].get(index));
                for one in positional.into_iter().flatten().chain(all.iter().copied()) {
                    visit(one, item);
                }
            }
        }
        _ => {}
    }
}
