//! UpdateFeatures (57): changes the cluster's feature levels.
//!
//! Every feature runs at a fixed level. A request for that level succeeds without a change; a
//! request for any other level fails as a whole with INVALID_UPDATE_VERSION.
//!
//! Differs from Apache Kafka: no feature can be downgraded.

use klar_protocol::apis::FEATURES;
use klar_protocol::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use klar_protocol::{ErrorCode, WireReader};

use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// The first version whose successful response has no per-feature results.
const FIRST_VERSION_WITHOUT_RESULTS: i16 = 2;

pub(super) fn handle(
    _: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = UpdateFeaturesRequest::decode(reader, context.version)?;
    check_entry_count(request.feature_updates.len())?;
    let mut response = UpdateFeaturesResponse::default();
    let mut updates = request.feature_updates.iter();
    response.error_message =
        updates.find_map(|update| feature_level_error(&update.feature, update.max_version_level));
    if response.error_message.is_some() {
        response.error_code = context.error_code(ErrorCode::InvalidUpdateVersion);
    } else if context.version < FIRST_VERSION_WITHOUT_RESULTS {
        let updates = request.feature_updates.into_iter();
        let granted = updates.map(|update| UpdatableFeatureResult {
            feature: update.feature,
            ..UpdatableFeatureResult::default()
        });
        response.results = granted.collect();
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// The error message if a feature cannot run at this level.
fn feature_level_error(name: &str, level: i16) -> Option<String> {
    let why = match FEATURES.iter().find(|feature| feature.name == name) {
        None => "The controller does not support the given feature.".to_owned(),
        Some(feature) if level == feature.finalized => return None,
        Some(feature) => format!("The feature is fixed at level {}.", feature.finalized),
    };
    let context = format!("Invalid update version {level} for feature {name}.");
    Some(format!("{context} {why}"))
}
