//! Ready-made record templates: keys and values with placeholders for fake data.

pub struct ProducePreset {
    pub name: &'static str,
    pub key: &'static str,
    pub value: &'static str,
}

/// The templates offered, simplest first.
pub const TEMPLATES: &[ProducePreset] = &[
    ProducePreset {
        name: "Counter",
        key: "key-{int 0 7}",
        value: "{n}",
    },
    ProducePreset {
        name: "Orders",
        // The key is the article; a second pick in the value would name another one.
        key: "{pick bike-17|lamp-8|pump-4|rack-6|lock-2}",
        value: r#"{"order": {n}, "qty": {int 1 5}, "price": {float 5 900}, "city": "{city}", "at": "{now}"}"#,
    },
    ProducePreset {
        name: "People",
        key: "{uuid}",
        value: r#"{"name": "{name}", "email": "{email}", "city": "{city}"}"#,
    },
    ProducePreset {
        name: "Clicks",
        key: "user-{int 1 200}",
        value: r#"{"page": "/{word}/{word}", "ms": {int 3 900}, "at": {now_ms}}"#,
    },
    ProducePreset {
        name: "Sensor",
        key: "sensor-{int 1 24}",
        value: r#"{"celsius": {float 12 31}, "at": {now_ms}}"#,
    },
];

/// What *Send many* begins with if there is neither a value nor a schema.
pub const DEFAULT_TEMPLATE: &ProducePreset = &TEMPLATES[1];

/// What the placeholders are, for the panel's hint.
pub const PLACEHOLDERS: &str = "{n} counter · {uuid} · {int 1 9} · {int 1 9 cycle} in turn · {float 0 9 2} with 2 decimal places · {pick a|b|c} · {cycle a|b|c} · \
{name} · {email} · {city} · {word} · {now} · {now_ms} · {past 7d} · {past 7d date}";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Every key a template of one `{pick …}` or `{int …}` makes; none for other templates.
    fn keys(template: &str) -> Vec<String> {
        let Some((before, rest)) = template.split_once('{') else {
            return Vec::new();
        };
        let (placeholder, after) = rest.split_once('}').unwrap();
        let values: Vec<String> = match placeholder.split_once(' ') {
            Some(("pick", list)) => list.split('|').map(str::to_owned).collect(),
            Some(("int", ends)) => {
                let (low, high) = ends.split_once(' ').unwrap();
                let (low, high): (i64, i64) = (low.parse().unwrap(), high.parse().unwrap());
                (low..=high).map(|number| number.to_string()).collect()
            }
            _ => Vec::new(),
        };
        let whole = |value| format!("{before}{value}{after}");
        values.into_iter().map(whole).collect()
    }

    /// A new topic has three partitions, and a template's records should reach all of them.
    #[test]
    fn a_templates_keys_reach_all_of_three_partitions() {
        for template in TEMPLATES {
            let keys = keys(template.key);
            let reached: BTreeSet<i32> = keys
                .iter()
                .map(|key| klar_base::ids::partition_for_key(key.as_bytes(), 3).0)
                .collect();
            assert!(keys.is_empty() || reached.len() == 3, "{}", template.name);
        }
    }
}
