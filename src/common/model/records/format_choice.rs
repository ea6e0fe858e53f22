//! The formats that a user can choose for keys and values.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::RecordPart;

/// How to decode or encode the keys or the values of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "ReleasedFormatChoice", into = "ReleasedFormatChoice")]
pub enum FormatChoice {
    /// Recognises the format of each record.
    #[default]
    Auto,
    /// Avro, Protobuf or JSON with a schema id in the payload or in a header.
    Registry,
    Json,
    Text,
    /// This variant and the next five are the formats of Kafka's serializers with these names.
    Short,
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    /// Protobuf without a schema: fields are named by their numbers.
    Protobuf,
    /// Protobuf or Avro with the schema in a `.proto` file, an `.avsc` file or a folder of `.avsc` files.
    SchemaFile {
        /// An absolute path.
        file: PathBuf,
        /// `None` is Protobuf's first message, or the Avro record that fits.
        message: Option<String>,
    },
    Bytes,
    MessagePack,
    Cbor,
    Utf16,
    Latin1,
    TimeWindowed,
    SessionWindowed,
}

impl FormatChoice {
    /// Each format but a schema file, with its name in options and in menus.
    pub const NAMED: [(FormatChoice, &str, &str); 18] = [
        (Self::Auto, "auto", "Automatic"),
        (Self::Registry, "registry", "Schema registry"),
        (Self::Json, "json", "JSON"),
        (Self::Text, "text", "String"),
        (Self::Short, "short", "Short (16 bits)"),
        (Self::Integer, "integer", "Integer (32 bits)"),
        (Self::Long, "long", "Long (64 bits)"),
        (Self::Float, "float", "Float"),
        (Self::Double, "double", "Double"),
        (Self::Uuid, "uuid", "UUID"),
        (Self::Bytes, "bytes", "Bytes"),
        (Self::Protobuf, "protobuf", "Protobuf without a schema"),
        (Self::MessagePack, "msgpack", "MessagePack"),
        (Self::Cbor, "cbor", "CBOR"),
        (Self::Utf16, "utf-16", "UTF-16 text"),
        (Self::Latin1, "latin-1", "Latin-1 text"),
        (
            Self::TimeWindowed,
            "windowed",
            "Time window of Kafka Streams",
        ),
        (
            Self::SessionWindowed,
            "session-windowed",
            "Session window of Kafka Streams",
        ),
    ];

    pub fn from_option_name(name: &str) -> Option<FormatChoice> {
        let mut formats = FormatChoice::NAMED.into_iter();
        formats.find_map(|(format, known, _)| known.eq_ignore_ascii_case(name).then_some(format))
    }

    /// `None` for a schema file.
    pub fn option_name(&self) -> Option<&'static str> {
        let mut formats = FormatChoice::NAMED.into_iter();
        formats.find_map(|(format, name, _)| (format == *self).then_some(name))
    }
}

/// [`FormatChoice`] as the library, commands and stored files have it. Programs may match it exhaustively, so it cannot
/// grow, and a later format is a path such as `klar:cbor`. No file is mistaken for one, since its path is absolute.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReleasedFormatChoice {
    #[default]
    Auto,
    Registry,
    Json,
    Text,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    Protobuf,
    ProtoFile {
        file: PathBuf,
        message: Option<String>,
    },
    Bytes,
}

const LATER_FORMAT_PREFIX: &str = "klar:";

impl From<FormatChoice> for ReleasedFormatChoice {
    fn from(choice: FormatChoice) -> ReleasedFormatChoice {
        match choice {
            FormatChoice::Auto => Self::Auto,
            FormatChoice::Registry => Self::Registry,
            FormatChoice::Json => Self::Json,
            FormatChoice::Text => Self::Text,
            FormatChoice::Short => Self::Short,
            FormatChoice::Integer => Self::Integer,
            FormatChoice::Long => Self::Long,
            FormatChoice::Float => Self::Float,
            FormatChoice::Double => Self::Double,
            FormatChoice::Uuid => Self::Uuid,
            FormatChoice::Protobuf => Self::Protobuf,
            FormatChoice::Bytes => Self::Bytes,
            FormatChoice::SchemaFile { file, message } => Self::ProtoFile { file, message },
            FormatChoice::MessagePack
            | FormatChoice::Cbor
            | FormatChoice::Utf16
            | FormatChoice::Latin1
            | FormatChoice::TimeWindowed
            | FormatChoice::SessionWindowed => {
                let name = choice.option_name().unwrap_or_default();
                Self::ProtoFile {
                    file: format!("{LATER_FORMAT_PREFIX}{name}").into(),
                    message: None,
                }
            }
        }
    }
}

impl From<ReleasedFormatChoice> for FormatChoice {
    fn from(choice: ReleasedFormatChoice) -> FormatChoice {
        match choice {
            ReleasedFormatChoice::Auto => Self::Auto,
            ReleasedFormatChoice::Registry => Self::Registry,
            ReleasedFormatChoice::Json => Self::Json,
            ReleasedFormatChoice::Text => Self::Text,
            ReleasedFormatChoice::Short => Self::Short,
            ReleasedFormatChoice::Integer => Self::Integer,
            ReleasedFormatChoice::Long => Self::Long,
            ReleasedFormatChoice::Float => Self::Float,
            ReleasedFormatChoice::Double => Self::Double,
            ReleasedFormatChoice::Uuid => Self::Uuid,
            ReleasedFormatChoice::Protobuf => Self::Protobuf,
            ReleasedFormatChoice::Bytes => Self::Bytes,
            ReleasedFormatChoice::ProtoFile { file, message } => file
                .to_str()
                .and_then(|path| path.strip_prefix(LATER_FORMAT_PREFIX))
                .and_then(FormatChoice::from_option_name)
                .unwrap_or(Self::SchemaFile { file, message }),
        }
    }
}

/// The fields are for the library. klar itself uses [`TopicFormats::new`] and [`TopicFormats::of`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicFormats {
    pub key: ReleasedFormatChoice,
    pub value: ReleasedFormatChoice,
}

impl TopicFormats {
    pub fn new(key: FormatChoice, value: FormatChoice) -> TopicFormats {
        TopicFormats {
            key: key.into(),
            value: value.into(),
        }
    }

    pub fn of(&self, part: RecordPart) -> FormatChoice {
        match part {
            RecordPart::Key => self.key.clone().into(),
            RecordPart::Value => self.value.clone().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_format_is_stored_as_earlier_releases_stored_it() {
        let file = FormatChoice::SchemaFile {
            file: "/a.avsc".into(),
            message: None,
        };
        for (format, stored) in [
            (FormatChoice::Long, json!("long")),
            (
                FormatChoice::MessagePack,
                json!({"proto_file": {"file": "klar:msgpack", "message": null}}),
            ),
            (
                file,
                json!({"proto_file": {"file": "/a.avsc", "message": null}}),
            ),
        ] {
            assert_eq!(serde_json::to_value(&format).unwrap(), stored);
            assert_eq!(
                serde_json::from_value::<FormatChoice>(stored).unwrap(),
                format
            );
        }

        for (format, ..) in FormatChoice::NAMED {
            let formats = TopicFormats::new(FormatChoice::Auto, format.clone());
            assert_eq!(formats.of(RecordPart::Value), format);
        }
    }
}
