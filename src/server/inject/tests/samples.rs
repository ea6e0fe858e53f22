//! Requests and successful responses of any API and version, written from the field tables.
//!
//! Every array has two elements. They name the topics `t0` and `t1`, the partitions 0 and 1, the groups `g0` and `g1`,
//! and the transactional ids `x0` and `x1`.

use bytes::Bytes;
use klar_base::ids::{ProducerEpoch, ProducerId, TopicId};
use klar_protocol::apis::api;
use klar_protocol::fields::{FieldSchema, MessageSchema, WireType};
use klar_protocol::records::BatchBuilder;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter, response};

pub const CLIENT_ID: &str = "shop";
pub const CORRELATION_ID: i32 = 4711;

pub fn topic_id(index: u8) -> TopicId {
    TopicId([index + 1; 16])
}

pub fn topic_name(id: TopicId) -> Option<String> {
    let index = (0..2).find(|index| topic_id(*index) == id)?;
    Some(format!("t{index}"))
}

pub fn batch(producer_id: i64) -> Bytes {
    let mut batch = BatchBuilder::new().producer(ProducerId(producer_id), ProducerEpoch(0), 5);
    batch.push(0, None, Some(&[7; 600]), &[]);
    batch.build().unwrap().into()
}

pub fn request_header(api_key: ApiKey, api_version: i16) -> WireWriter {
    let header = RequestHeader {
        api_key,
        api_version,
        correlation_id: CORRELATION_ID,
        client_id: Some(CLIENT_ID.to_owned()),
    };
    let mut writer = WireWriter::new();
    header.encode(&mut writer).unwrap();
    writer
}

pub fn response_header(key: ApiKey, version: i16) -> WireWriter {
    let mut writer = WireWriter::new();
    response::encode_header(&mut writer, key, version, CORRELATION_ID);
    writer
}

/// The choices that decide which errors fit a request.
#[derive(Debug, Clone, Copy)]
pub struct SampleShape {
    /// Whether topics are named by id in the versions that have both a name and an id.
    pub prefers_topic_ids: bool,
    /// Whether the optional transactional id is set, and a coordinator key is one.
    pub is_transactional: bool,
    pub resource_type: i8,
    pub acks: i16,
    pub producer_id: i64,
    pub share_session_epoch: i32,
}

pub const PLAIN: SampleShape = SampleShape {
    prefers_topic_ids: false,
    is_transactional: false,
    resource_type: 2,
    acks: -1,
    producer_id: 1,
    share_session_epoch: 1,
};

/// Each error fits one of these.
pub const SHAPES: [SampleShape; 3] = [
    PLAIN,
    SampleShape {
        prefers_topic_ids: true,
        is_transactional: true,
        resource_type: 32,
        ..PLAIN
    },
    SampleShape {
        resource_type: 4,
        share_session_epoch: 0,
        ..PLAIN
    },
];

impl SampleShape {
    pub fn request(self, key: ApiKey, version: i16) -> Bytes {
        let writer = request_header(key, version);
        self.write(writer, api(key).request, version).finish_value()
    }

    pub fn response(self, key: ApiKey, version: i16) -> Vec<Bytes> {
        let writer = response_header(key, version);
        self.write(writer, api(key).response, version)
            .finish_frame()
    }

    fn write(self, mut writer: WireWriter, schema: &MessageSchema, version: i16) -> WireWriter {
        let is_flexible = version >= schema.flexible_from;
        writer.set_flexible(is_flexible);
        let mut sample = SampleWriter {
            shape: self,
            writer,
            version,
            is_flexible,
        };
        sample.structure(schema.fields, 0);
        sample.writer
    }
}

struct SampleWriter {
    shape: SampleShape,
    writer: WireWriter,
    version: i16,
    is_flexible: bool,
}

impl SampleWriter {
    fn structure(&mut self, rows: &[FieldSchema], index: u8) {
        let version = self.version;
        let rows = rows.iter().filter(|row| row.tag < 0 && row.is_in(version));
        let has_name = rows.clone().any(|row| row.entity == "topicName");
        let has_id = rows.clone().any(|row| row.name == "topic_id");
        for row in rows {
            let is_unset = match (row.entity, row.name) {
                ("topicName", _) => has_id && self.shape.prefers_topic_ids,
                ("transactionalId", _) => !self.shape.is_transactional,
                _ => false,
            };
            if row.array {
                if self.is_flexible {
                    self.writer.uvarint(3);
                } else {
                    self.writer.i32(2);
                }
                (0..2).for_each(|index| self.element(row, index));
            } else if is_unset && row.may_be_null_in(version) {
                self.writer.nullable_string(None, true, row.name).unwrap();
            } else if row.name == "topic_id" && has_name && !self.shape.prefers_topic_ids {
                self.writer.uuid(TopicId::ZERO);
            } else {
                if row.kind == WireType::Struct && row.may_be_null_in(version) {
                    self.writer.i8(1);
                }
                self.element(row, index);
            }
        }
        self.writer.no_tags();
    }

    fn element(&mut self, row: &FieldSchema, index: u8) {
        let number = match row.name {
            "acks" => self.shape.acks.into(),
            "share_session_epoch" => self.shape.share_session_epoch.into(),
            "key_type" => self.shape.is_transactional.into(),
            "resource_type" => self.shape.resource_type.into(),
            name if name.ends_with("error_code") => 0,
            name if name == "index" || name.starts_with("partition") => index.into(),
            _ => 1,
        };
        let prefix = match (row.entity, row.name) {
            ("topicName", _) => 't',
            ("transactionalId", _) => 'x',
            (_, "key" | "coordinator_keys") if self.shape.is_transactional => 'x',
            (_, "resource_name") if self.shape.resource_type == 2 => 't',
            _ => 'g',
        };
        match row.kind {
            WireType::Bool | WireType::Int8 => self.writer.i8(number as i8),
            WireType::Int16 | WireType::Uint16 => self.writer.i16(number as i16),
            WireType::Int32 => self.writer.i32(number as i32),
            WireType::Int64 | WireType::Float64 => self.writer.i64(number),
            WireType::Uuid => self.writer.uuid(topic_id(index)),
            WireType::String => self.writer.string(&format!("{prefix}{index}")).unwrap(),
            WireType::Bytes => self.writer.bytes(&Bytes::from_static(b"data")).unwrap(),
            WireType::Records => self.writer.bytes(&batch(self.shape.producer_id)).unwrap(),
            WireType::Struct => self.structure(row.fields, index),
        }
    }
}
