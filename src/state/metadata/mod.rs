//! What the controller knows and decides.
//!
//! One way to change it: a `decide` function reads the [`Image`] and returns [`Record`]s; the records are
//! written to the metadata log; [`Image::apply`] is the only thing that writes the image. Replaying the
//! log therefore rebuilds it. Nothing here knows files, clients or wire error codes.

mod broker_image;
mod clients;
pub mod configs;
pub mod decide;
pub mod group_configs;
pub mod ignored_configs;
mod image;
mod image_records;
mod partition_image;
mod record;
mod record_bytes;
mod record_messages;
mod settings;

pub use broker_image::{BrokerImage, Endpoint};
pub use clients::{Clients, QuotaEntity, QuotaValue};
pub use image::{Image, TopicImage};
pub use partition_image::{LeaderRecovery, PartitionChange, PartitionImage};
pub use record::{Record, Resource};
pub use record_bytes::RecordError;
pub use settings::{
    BrokerSettings, ConfigSource, EffectiveConfig, Step, TopicSettings, is_broker_config,
    without_effect,
};
