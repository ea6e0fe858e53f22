//! Compares the properties of objects and the items of arrays. A member that only one side lists is compared with what
//! the other side says about unlisted members.

use std::collections::BTreeSet;

use regex::RegexBuilder;
use serde_json::Value;

use super::forms::{SchemaForm, SchemaPart};
use super::{JsonComparison, SchemaPair};
use crate::error_type::ErrorType::{self, *};
use crate::limits::MAX_PATTERN_BYTES;
use crate::reasons::{ReasonList, field_path, place};

/// What an object or array says about a member that it does not list.
#[derive(Clone, Copy)]
enum UnlistedMember<'a> {
    Allowed,
    Forbidden,
    Described(SchemaPart<'a>),
}

use UnlistedMember::{Allowed, Described, Forbidden};

/// What it is called if only one side lists a member, by what the other side says about unlisted members.
struct MemberErrorTypes {
    added_to_open: ErrorType,
    removed_from_closed: ErrorType,
    /// For an added and for a removed member that does not fit a subschema.
    not_covered: Option<[ErrorType; 2]>,
}

const ITEM_ERROR_TYPES: MemberErrorTypes = MemberErrorTypes {
    added_to_open: ItemAddedToOpen,
    removed_from_closed: ItemRemovedFromClosed,
    not_covered: Some([ItemAddedNotCovered, ItemRemovedNotCovered]),
};

/// By `additionalProperties`, `additionalItems` or `items`.
fn additional<'a>(part: SchemaPart<'a>, keyword: &str) -> UnlistedMember<'a> {
    match part.keyword(keyword) {
        None | Some(Value::Bool(true)) => Allowed,
        Some(Value::Bool(false)) => Forbidden,
        Some(schema) => Described(part.subschema(schema)),
    }
}

/// By `unevaluatedProperties` or `unevaluatedItems`.
fn unevaluated<'a>(part: SchemaPart<'a>, keyword: &str) -> UnlistedMember<'a> {
    match part.child(keyword) {
        Some(child) if child.form == SchemaForm::Nothing => Forbidden,
        Some(child) if child.form != SchemaForm::Anything => Described(child),
        _ => Allowed,
    }
}

fn entries<'a>(
    part: SchemaPart<'a>,
    keyword: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    part.keyword(keyword)
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
}

fn names(list: &[Value]) -> BTreeSet<&str> {
    list.iter().filter_map(Value::as_str).collect()
}

/// The keywords for the items of an array, which differ between drafts.
struct ArrayItems<'a> {
    all: Option<SchemaPart<'a>>,
    first: &'a [Value],
    rest: UnlistedMember<'a>,
}

fn array_items(part: SchemaPart<'_>) -> ArrayItems<'_> {
    let (first, rest) = (
        part.list("prefixItems"),
        additional(part, "additionalItems"),
    );
    let (all, first, rest) = match (part.keyword("items"), additional(part, "items")) {
        (Some(Value::Array(first)), _) => (None, first.as_slice(), rest),
        _ if !part.is_modern() => (part.child("items"), first, rest),
        (_, Described(all)) if first.is_empty() => (Some(all), first, Allowed),
        (_, rest) => (None, first, rest),
    };
    ArrayItems { all, first, rest }
}

impl<'a> JsonComparison<'a, '_> {
    pub(super) fn compare_objects(&mut self, pair: &SchemaPair<'a>) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let sides = [pair.expected, pair.written];
        let [required, present] = sides.map(|side| names(side.list("required")));
        let listed = sides
            .into_iter()
            .flat_map(|side| entries(side, "properties"));
        for name in listed
            .map(|(name, _)| name.as_str())
            .collect::<BTreeSet<_>>()
        {
            let path = field_path(&pair.path, name);
            let members =
                sides.map(|side| Some(side.subschema(side.value["properties"].get(name)?)));
            let mut is_needed = required.contains(name) && !present.contains(name);
            let unlisted = match members {
                [Some(expected), None] => {
                    let unlisted = self.unlisted_property(pair.written, name);
                    let is_free =
                        matches!((unlisted, expected.form), (Allowed, SchemaForm::Anything));
                    is_needed = required.contains(name) && !is_free;
                    unlisted
                }
                [None, _] => self.unlisted_property(pair.expected, name),
                _ => Allowed,
            };
            let lacks_default = members[0].is_some_and(|expected| !expected.has_default());
            if is_needed && lacks_default {
                let error_type = match (members[1], unlisted) {
                    (Some(_), _) => RequiredAttributeAdded,
                    (None, Allowed) => RequiredPropertyAddedToOpen,
                    (None, _) => RequiredPropertyAddedToUnopen,
                };
                let reason = format!(
                    "{reader} requires the field {path}, but records of {writer} may lack it."
                );
                let remedies = [
                    "Make it optional, or give it a default value.",
                    "Keep the field required.",
                ];
                self.report(error_type, &path, reason, remedies);
            }
            if !self.is_lenient
                || matches!(
                    (members, unlisted),
                    ([Some(_), Some(_)], _) | (_, Described(_))
                )
            {
                let error_types = self.property_error_types(is_needed, lacks_default);
                self.compare_member(members, unlisted, &error_types, &path);
            }
        }
        self.compare_dependencies(pair);
        let keyword = "additionalProperties";
        let error_types = [AdditionalPropertiesRemoved, AdditionalPropertiesNarrowed];
        self.compare_unlisted(
            pair,
            keyword,
            error_types,
            sides.map(|side| additional(side, keyword)),
        );
        let error_types = [UnevaluatedPropertiesRemoved, UnevaluatedPropertiesNarrowed];
        self.compare_unevaluated(pair, "unevaluatedProperties", error_types);
    }

    fn property_error_types(&self, is_required: bool, lacks_default: bool) -> MemberErrorTypes {
        MemberErrorTypes {
            added_to_open: match (is_required, lacks_default) {
                (true, true) => RequiredPropertyAddedToOpen,
                (true, false) => RequiredPropertyWithDefaultAddedToOpen,
                (false, _) => OptionalPropertyAddedToOpen,
            },
            removed_from_closed: PropertyRemovedFromClosed,
            not_covered: (!self.is_lenient)
                .then_some([PropertyAddedNotCovered, PropertyRemovedNotCovered]),
        }
    }

    fn unlisted_property(&mut self, object: SchemaPart<'a>, name: &str) -> UnlistedMember<'a> {
        let mut has_patterns = false;
        for (pattern, property) in entries(object, "patternProperties") {
            has_patterns = true;
            let compile = || {
                RegexBuilder::new(pattern)
                    .size_limit(MAX_PATTERN_BYTES)
                    .build()
                    .ok()
            };
            let regex = self.patterns.entry(pattern).or_insert_with(compile);
            if self.reasons.spend(1) && regex.as_ref().is_some_and(|regex| regex.is_match(name)) {
                return Described(object.subschema(property));
            }
        }
        match (
            additional(object, "additionalProperties"),
            unevaluated(object, "unevaluatedProperties"),
        ) {
            // An object with patterns counts as closed for the names that match none.
            (Allowed, Allowed) if has_patterns => Forbidden,
            (Allowed, unlisted) | (unlisted, _) => unlisted,
        }
    }

    /// Compares the reader's and the writer's member. `unlisted` stands in for the one that is absent.
    fn compare_member(
        &mut self,
        members: [Option<SchemaPart<'a>>; 2],
        unlisted: UnlistedMember<'a>,
        error_types: &MemberErrorTypes,
        path: &str,
    ) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        match (members, unlisted) {
            ([Some(expected), Some(written)], _) => self.queue(expected, written, path),
            ([Some(expected), None], Described(written))
            | ([None, Some(written)], Described(expected)) => {
                let enclosing = match (error_types.not_covered, members[0]) {
                    (Some([added, _]), Some(_)) => self.reasons.enclosing.adding(added),
                    (Some([_, removed]), None) => self.reasons.enclosing.adding(removed),
                    (None, _) => self.reasons.enclosing.clone(),
                };
                self.queue_within(enclosing, expected, written, path);
            }
            ([Some(expected), None], Allowed) if expected.form != SchemaForm::Anything => {
                let reason = format!(
                    "{writer} allows anything that it does not list, so its records may have a field {path} that does \
                     not fit {reader}."
                );
                let close = if path.ends_with(']') {
                    "An item can be added only to a closed list. Use the level FORWARD, or a new subject."
                } else {
                    "A property can be added only to an object that had \"additionalProperties\": false. \
                     Use the level FORWARD, the compatibilityPolicy LENIENT, or a new subject."
                };
                self.report(
                    error_types.added_to_open,
                    path,
                    reason,
                    [close, "Keep the field."],
                );
            }
            ([None, Some(written)], Forbidden) if written.form != SchemaForm::Nothing => {
                let reason = format!(
                    "records of {writer} can have the field {path}, but {reader} does not list it."
                );
                self.report(
                    error_types.removed_from_closed,
                    path,
                    reason,
                    [
                        "Keep the field.",
                        "Do not add it, or use the level BACKWARD.",
                    ],
                );
            }
            _ => {}
        }
    }

    /// Compares what the reader and the writer say with `keyword` about the members that they do not list. The error
    /// types are for a reader that forbids them, and for one that restricts them.
    fn compare_unlisted(
        &mut self,
        pair: &SchemaPair<'a>,
        keyword: &str,
        [removed, narrowed]: [ErrorType; 2],
        sides: [UnlistedMember<'a>; 2],
    ) {
        let is_object = pair.expected.form == SchemaForm::Object;
        match sides {
            [Described(expected), Described(written)] => {
                let path = field_path(&pair.path, if is_object { "*" } else { "[]" });
                self.queue(expected, written, &path);
            }
            [Allowed, _] | [_, Forbidden] => {}
            _ if is_object && self.is_lenient => {}
            _ => {
                let ReasonList { reader, writer, .. } = *self.reasons;
                let place = place(&pair.path);
                let reason = format!(
                    "{reader} restricts {place} with \"{keyword}\" in a way that {writer} does not."
                );
                let is_closed = matches!(sides[0], Forbidden);
                self.report(
                    if is_closed { removed } else { narrowed },
                    &pair.path,
                    reason,
                    [
                        "Do not add or tighten this keyword.",
                        "Keep this keyword as it is.",
                    ],
                );
            }
        }
    }

    fn compare_unevaluated(
        &mut self,
        pair: &SchemaPair<'a>,
        keyword: &str,
        error_types: [ErrorType; 2],
    ) {
        let sides = [pair.expected, pair.written];
        // Adding the keyword counts as a restriction, even if it allows everything.
        let sides = match sides.map(|side| side.child(keyword)) {
            [Some(added), None] if added.form != SchemaForm::Nothing => [Described(added), Allowed],
            _ => sides.map(|side| unevaluated(side, keyword)),
        };
        self.compare_unlisted(pair, keyword, error_types, sides);
    }

    fn compare_dependencies(&mut self, pair: &SchemaPair<'a>) {
        const KEYWORDS: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
        let ReasonList { reader, writer, .. } = *self.reasons;
        for (name, expected) in KEYWORDS
            .into_iter()
            .flat_map(|one| entries(pair.expected, one))
        {
            let mut written = KEYWORDS
                .into_iter()
                .filter_map(|one| pair.written.keyword(one)?.get(name));
            let written = written.find(|one| one.is_array() == expected.is_array());
            match (expected, written) {
                (Value::Array(expected), None) if expected.is_empty() => {}
                (Value::Array(expected), Some(Value::Array(written)))
                    if names(expected).is_subset(&names(written)) => {}
                (Value::Array(_), _) | (_, None) => {
                    let error_type = match (expected.as_array(), written.and_then(Value::as_array))
                    {
                        (None, _) => DependencySchemaAdded,
                        (_, None) => DependencyArrayAdded,
                        (Some(expected), Some(written))
                            if names(expected).is_superset(&names(written)) =>
                        {
                            DependencyArrayExtended
                        }
                        _ => DependencyArrayChanged,
                    };
                    let path = field_path(&pair.path, name);
                    let reason = format!(
                        "the field {path} has a dependency in {reader} that it lacks in {writer}."
                    );
                    self.report(
                        error_type,
                        &path,
                        reason,
                        ["Do not add a dependency.", "Keep the dependency."],
                    );
                }
                (_, Some(written)) => {
                    self.queue(
                        pair.expected.subschema(expected),
                        pair.written.subschema(written),
                        &pair.path,
                    );
                }
            }
        }
    }

    pub(super) fn compare_arrays(&mut self, pair: &SchemaPair<'a>) {
        let [expected, written] = [pair.expected, pair.written].map(array_items);
        match (expected.all, written.all) {
            (Some(expected), Some(written)) => {
                self.queue(expected, written, &field_path(&pair.path, "[]"))
            }
            (Some(_), None) => {
                self.compare_unlisted(pair, "items", [SchemaAdded; 2], [Forbidden, Allowed])
            }
            (None, _) => {}
        }
        let (shorter, rest) = if expected.first.len() < written.first.len() {
            (pair.expected, expected.rest)
        } else {
            (pair.written, written.rest)
        };
        let unlisted = match rest {
            Allowed => unevaluated(shorter, "unevaluatedItems"),
            other => other,
        };
        for position in 0..expected.first.len().max(written.first.len()) {
            let members = [
                (pair.expected, expected.first),
                (pair.written, written.first),
            ]
            .map(|(side, first)| first.get(position).map(|one| side.subschema(one)));
            self.compare_member(
                members,
                unlisted,
                &ITEM_ERROR_TYPES,
                &field_path(&pair.path, &format!("[{position}]")),
            );
        }
        let keyword = if pair.expected.is_modern() {
            "items"
        } else {
            "additionalItems"
        };
        let error_types = [AdditionalItemsRemoved, AdditionalItemsNarrowed];
        self.compare_unlisted(pair, keyword, error_types, [expected.rest, written.rest]);
        let error_types = [UnevaluatedItemsRemoved, UnevaluatedItemsNarrowed];
        self.compare_unevaluated(pair, "unevaluatedItems", error_types);
    }
}
