//! UpdateFeatures (57): which levels the cluster's features run at.
//!
//! Every feature runs at the highest level this program speaks. Asking for that level is granted, because it is so
//! already; asking for another is refused with INVALID_UPDATE_VERSION, and then nothing of the request is done.
//!
//! Differs from Apache Kafka: no feature can be downgraded.

use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_wire::apis::FEATURES;
use klar_wire::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use klar_wire::{ErrorCode, Reader};

/// First version that does not list the features of a request that was granted.
const WITHOUT_RESULTS: i16 = 2;

pub(super) fn answer(_: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = UpdateFeaturesRequest::decode(reader, asked.version)?;
    check_entries(request.feature_updates.len())?;
    let mut response = UpdateFeaturesResponse::default();
    let mut updates = request.feature_updates.iter();
    response.error_message = updates.find_map(|one| refuse(&one.feature, one.max_version_level));
    if response.error_message.is_some() {
        response.error_code = asked.code(ErrorCode::InvalidUpdateVersion);
    } else if asked.version < WITHOUT_RESULTS {
        let updates = request.feature_updates.into_iter();
        let granted = updates.map(|one| UpdatableFeatureResult {
            feature: one.feature,
            ..UpdatableFeatureResult::default()
        });
        response.results = granted.collect();
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Why a feature cannot run at a level.
fn refuse(name: &str, level: i16) -> Option<String> {
    let why = match FEATURES.iter().find(|feature| feature.name == name) {
        None => "The controller does not support the given feature.".to_owned(),
        Some(feature) if level == feature.finalized => return None,
        Some(feature) => format!("It runs at level {} and stays there.", feature.finalized),
    };
    let asked = format!("Invalid update version {level} for feature {name}.");
    Some(format!("{asked} {why}"))
}
