//! Resolves the settings of a share group from its own configurations and the broker's.

use klar_model::configs::parse_reset_duration_ms;
use klar_model::{Isolation, ShareGroupSettings};

use super::image::MetadataImage;
use super::record::ConfigResourceId;
use super::settings::BrokerSettings;

/// The name of a group's numeric configuration, followed by those of the broker's default, minimum and maximum.
macro_rules! bounded {
    ($name:literal) => {
        [
            concat!("share.", $name),
            concat!("group.share.", $name),
            concat!("group.share.min.", $name),
            concat!("group.share.max.", $name),
        ]
    };
}

impl BrokerSettings {
    /// The settings that apply to a share group, which need not exist. Numbers are clamped to the broker's bounds.
    pub fn share_group(&self, image: &MetadataImage, group: &str) -> ShareGroupSettings {
        let configs = image.configs_of(&ConfigResourceId::Group(group.to_owned()));
        let own = |name: &str| Some(configs?.get(name)?.trim());
        let flag = |name: &str| own(name).map(|value| value.eq_ignore_ascii_case("true"));
        let number = |[name, default, min, max]: [&str; 4]| {
            let value = own(name).and_then(|value| value.parse().ok());
            let value = value.unwrap_or_else(|| self.number(image, default));
            let value = value.min(self.number(image, max));
            i32::try_from(value.max(self.number(image, min))).unwrap_or(i32::MAX)
        };
        // An earlier release accepted some durations that mean nothing.
        let is_valid = |text: &&str| *text == "earliest" || parse_reset_duration_ms(text).is_some();
        let reset = own("share.auto.offset.reset").filter(is_valid);
        let dead_letter_topic = own("errors.deadletterqueue.topic.name").filter(|t| !t.is_empty());
        let overrides = configs.into_iter().flatten();
        ShareGroupSettings {
            lock_duration_ms: number(bounded!("record.lock.duration.ms")),
            delivery_count_limit: i16::try_from(number(bounded!("delivery.count.limit")))
                .unwrap_or(i16::MAX),
            max_record_locks: number(bounded!("partition.max.record.locks")),
            session_timeout_ms: number(bounded!("session.timeout.ms")),
            heartbeat_interval_ms: number(bounded!("heartbeat.interval.ms")),
            auto_offset_reset: reset.unwrap_or("latest").to_owned(),
            isolation: match own("share.isolation.level") {
                Some("read_committed") => Isolation::ReadCommitted,
                _ => Isolation::ReadUncommitted,
            },
            allows_renewal: flag("share.renew.acknowledge.enable").unwrap_or(true),
            dead_letter_topic: dead_letter_topic.map(str::to_owned),
            copies_dead_letters: flag("errors.deadletterqueue.copy.record.enable").unwrap_or(false),
            overrides: overrides.map(|(n, v)| (n.clone(), v.clone())).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_durations_are_read_as_iso_8601() {
        let parse = |text: &str| parse_reset_duration_ms(&format!("by_duration:{text}"));
        assert_eq!(parse("P1DT2H3M4.5S"), Some(93_784_500));
        assert_eq!(parse("pt0.0019s"), Some(1));
        for invalid in [
            "", "P", "PT", "P1H", "PT1D", "PT1S1M", "PT1.5M", "PT-1S", "PTS", "PT1",
        ] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
