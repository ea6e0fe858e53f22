//! The names by which Confluent's registry reports incompatibilities, and for which test suites look.
//!
//! A name describes the change from the writer's schema to the reader's. So under `FORWARD`, where the old schema reads,
//! a new message is `MESSAGE_REMOVED`.

use std::collections::BTreeSet;

macro_rules! error_types {
    ($($variant:ident = $name:literal,)*) => {
        /// The `errorType` of an incompatibility.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum ErrorType {
            $($variant,)*
        }

        impl ErrorType {
            pub const ALL: &[ErrorType] = &[$(ErrorType::$variant,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(ErrorType::$variant => $name,)*
                }
            }
        }
    };
}

error_types! {
    // klar's own: Confluent's registry has no name for these.
    SchemaTypeChanged = "SCHEMA_TYPE_CHANGED",
    ComparisonTooComplex = "COMPARISON_TOO_COMPLEX",

    // Avro: `SchemaIncompatibilityType` of Apache Avro's Java library.
    NameMismatch = "NAME_MISMATCH",
    TypeMismatch = "TYPE_MISMATCH",
    FixedSizeMismatch = "FIXED_SIZE_MISMATCH",
    MissingEnumSymbols = "MISSING_ENUM_SYMBOLS",
    MissingUnionBranch = "MISSING_UNION_BRANCH",
    ReaderFieldMissingDefaultValue = "READER_FIELD_MISSING_DEFAULT_VALUE",

    // Protobuf: `Difference.Type` of Confluent's provider.
    PackageChanged = "PACKAGE_CHANGED",
    MessageRemoved = "MESSAGE_REMOVED",
    FieldKindChanged = "FIELD_KIND_CHANGED",
    FieldScalarKindChanged = "FIELD_SCALAR_KIND_CHANGED",
    FieldNamedTypeChanged = "FIELD_NAMED_TYPE_CHANGED",
    FieldNumericLabelChanged = "FIELD_NUMERIC_LABEL_CHANGED",
    RequiredFieldAdded = "REQUIRED_FIELD_ADDED",
    RequiredFieldRemoved = "REQUIRED_FIELD_REMOVED",
    OneofFieldRemoved = "ONEOF_FIELD_REMOVED",
    MultipleFieldsMovedToOneof = "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
    FieldMovedToExistingOneof = "FIELD_MOVED_TO_EXISTING_ONEOF",

    // JSON Schema, likewise: types and combinations.
    TypeChanged = "TYPE_CHANGED",
    TypeNarrowed = "TYPE_NARROWED",
    NotTypeExtended = "NOT_TYPE_EXTENDED",
    SumTypeNarrowed = "SUM_TYPE_NARROWED",
    ProductTypeExtended = "PRODUCT_TYPE_EXTENDED",
    CombinedTypeChanged = "COMBINED_TYPE_CHANGED",
    CombinedTypeSubschemasChanged = "COMBINED_TYPE_SUBSCHEMAS_CHANGED",

    // JSON Schema: restrictions.
    MinimumAdded = "MINIMUM_ADDED",
    MinimumIncreased = "MINIMUM_INCREASED",
    MaximumAdded = "MAXIMUM_ADDED",
    MaximumDecreased = "MAXIMUM_DECREASED",
    ExclusiveMinimumAdded = "EXCLUSIVE_MINIMUM_ADDED",
    ExclusiveMinimumIncreased = "EXCLUSIVE_MINIMUM_INCREASED",
    ExclusiveMaximumAdded = "EXCLUSIVE_MAXIMUM_ADDED",
    ExclusiveMaximumDecreased = "EXCLUSIVE_MAXIMUM_DECREASED",
    MultipleOfAdded = "MULTIPLE_OF_ADDED",
    MultipleOfExpanded = "MULTIPLE_OF_EXPANDED",
    MultipleOfChanged = "MULTIPLE_OF_CHANGED",
    MinLengthAdded = "MIN_LENGTH_ADDED",
    MinLengthIncreased = "MIN_LENGTH_INCREASED",
    MaxLengthAdded = "MAX_LENGTH_ADDED",
    MaxLengthDecreased = "MAX_LENGTH_DECREASED",
    PatternAdded = "PATTERN_ADDED",
    PatternChanged = "PATTERN_CHANGED",
    MinItemsAdded = "MIN_ITEMS_ADDED",
    MinItemsIncreased = "MIN_ITEMS_INCREASED",
    MaxItemsAdded = "MAX_ITEMS_ADDED",
    MaxItemsDecreased = "MAX_ITEMS_DECREASED",
    MinContainsAdded = "MIN_CONTAINS_ADDED",
    MinContainsIncreased = "MIN_CONTAINS_INCREASED",
    MaxContainsAdded = "MAX_CONTAINS_ADDED",
    MaxContainsDecreased = "MAX_CONTAINS_DECREASED",
    UniqueItemsAdded = "UNIQUE_ITEMS_ADDED",
    MinPropertiesAdded = "MIN_PROPERTIES_ADDED",
    MinPropertiesIncreased = "MIN_PROPERTIES_INCREASED",
    MaxPropertiesAdded = "MAX_PROPERTIES_ADDED",
    MaxPropertiesDecreased = "MAX_PROPERTIES_DECREASED",
    EnumArrayNarrowed = "ENUM_ARRAY_NARROWED",
    EnumArrayChanged = "ENUM_ARRAY_CHANGED",

    // JSON Schema: objects.
    RequiredAttributeAdded = "REQUIRED_ATTRIBUTE_ADDED",
    RequiredPropertyAddedToUnopen = "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
    RequiredPropertyAddedToOpen = "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    RequiredPropertyWithDefaultAddedToOpen = "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    OptionalPropertyAddedToOpen = "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    PropertyRemovedFromClosed = "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    PropertyAddedNotCovered = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    PropertyRemovedNotCovered = "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    AdditionalPropertiesRemoved = "ADDITIONAL_PROPERTIES_REMOVED",
    AdditionalPropertiesNarrowed = "ADDITIONAL_PROPERTIES_NARROWED",
    UnevaluatedPropertiesRemoved = "UNEVALUATED_PROPERTIES_REMOVED",
    UnevaluatedPropertiesNarrowed = "UNEVALUATED_PROPERTIES_NARROWED",
    DependencyArrayAdded = "DEPENDENCY_ARRAY_ADDED",
    DependencyArrayExtended = "DEPENDENCY_ARRAY_EXTENDED",
    DependencyArrayChanged = "DEPENDENCY_ARRAY_CHANGED",
    DependencySchemaAdded = "DEPENDENCY_SCHEMA_ADDED",

    // JSON Schema: arrays.
    SchemaAdded = "SCHEMA_ADDED",
    ItemAddedToOpen = "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
    ItemRemovedFromClosed = "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    ItemAddedNotCovered = "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    ItemRemovedNotCovered = "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    AdditionalItemsRemoved = "ADDITIONAL_ITEMS_REMOVED",
    AdditionalItemsNarrowed = "ADDITIONAL_ITEMS_NARROWED",
    UnevaluatedItemsRemoved = "UNEVALUATED_ITEMS_REMOVED",
    UnevaluatedItemsNarrowed = "UNEVALUATED_ITEMS_NARROWED",
}

/// The names that an incompatibility takes from the types around it.
///
/// klar's sentence is about the innermost cause. Confluent's registry sometimes names an enclosing type as well, or
/// only that one.
#[derive(Debug, Clone, Default)]
pub struct EnclosingTypes {
    error_types: BTreeSet<ErrorType>,
    hides_inner: bool,
}

impl EnclosingTypes {
    /// What is found further inside is also reported as `error_type`.
    pub fn adding(&self, error_type: ErrorType) -> EnclosingTypes {
        EnclosingTypes {
            error_types: self.around(error_type),
            hides_inner: self.hides_inner,
        }
    }

    /// What is found further inside is reported as `error_type` instead of its own.
    pub fn replacing(&self, error_type: ErrorType) -> EnclosingTypes {
        EnclosingTypes {
            error_types: self.around(error_type),
            hides_inner: true,
        }
    }

    /// All names of an incompatibility whose own is `inner`. There is at least one.
    pub fn around(&self, inner: ErrorType) -> BTreeSet<ErrorType> {
        let mut error_types = self.error_types.clone();
        if !self.hides_inner {
            error_types.insert(inner);
        }
        error_types
    }
}
