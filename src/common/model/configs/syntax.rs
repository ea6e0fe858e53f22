//! Parses the configuration values that have a syntax of their own: lists, throttled replicas and reset policies.

/// Why a value is refused, in Kafka's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Invalid value {value} for configuration {name}: {why}")]
pub struct InvalidConfigValue {
    pub name: String,
    pub value: String,
    pub why: String,
}

/// `latest`, `earliest`, or how far back as an ISO 8601 duration: `by_duration:PT1H`.
pub(super) fn is_reset(text: &str) -> bool {
    text == "latest" || text == "earliest" || parse_reset_duration_ms(text).is_some()
}

/// The milliseconds of a `share.auto.offset.reset` of the form `by_duration:PnDTnHnMn.nS`; `None` for any other text.
pub fn parse_reset_duration_ms(text: &str) -> Option<i64> {
    let duration = text.strip_prefix("by_duration:")?.to_ascii_uppercase();
    let duration = duration.strip_prefix('P')?;
    let (mut days, mut time) = duration.split_once('T').unwrap_or((duration, ""));
    if duration.is_empty() || duration.ends_with('T') {
        return None;
    }
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let take = |rest: &mut &str, unit: char, unit_ms: i64| {
        let Some((number, after)) = rest.split_once(unit) else {
            return Some(0);
        };
        *rest = after;
        let split = number.split_once(['.', ',']).filter(|_| unit == 'S');
        let (whole, fraction) = split.unwrap_or((number, ""));
        if !is_digits(whole) || !is_digits(fraction) || fraction.len() > 9 {
            return None;
        }
        let fraction_ms: i64 = format!("{fraction:0<3.3}").parse().ok()?;
        let whole_ms = whole.parse::<i64>().ok()?.saturating_mul(unit_ms);
        Some(whole_ms.saturating_add(fraction_ms))
    };
    let parts = [
        take(&mut days, 'D', 86_400_000)?,
        take(&mut time, 'H', 3_600_000)?,
        take(&mut time, 'M', 60_000)?,
        take(&mut time, 'S', 1_000)?,
    ];
    (days.is_empty() && time.is_empty()).then(|| parts.into_iter().fold(0, i64::saturating_add))
}

/// Checks a list of throttled replicas.
pub(super) fn check_replicas(name: &str, text: &str) -> Result<(), InvalidConfigValue> {
    let is_number = |number: &str| !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    let is_replica = |element: &str| {
        let pair = element.split_once(':');
        pair.is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    if text == "*" || list_elements(text).all(is_replica) {
        return Ok(());
    }
    let elements: Vec<&str> = list_elements(text).collect();
    Err(InvalidConfigValue {
        name: name.to_owned(),
        value: format!("[{}]", elements.join(", ")),
        why: format!(
            "{name} must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],..."
        ),
    })
}

/// The elements of a list value: `compact, delete` has two, an empty text none.
pub fn list_elements(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|e| !e.is_empty())
}
