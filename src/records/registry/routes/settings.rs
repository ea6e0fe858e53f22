//! The routes `/config` and `/mode`, for the registry and for one subject. A subject needs no versions to have either.

use klar_model::CompatibilityLevel;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::context::{RouteContext, RouteResult, has_content, no_data_rules, without_context};
use crate::records::{RegistryMode, RegistryRecord, SubjectConfig};
use crate::rest::RestError;
use crate::state::{check_config_size, check_setting_limit, check_subject_name};

#[derive(Deserialize)]
struct ModeRequestBody {
    mode: Option<String>,
}

fn owned_scope(context: &RouteContext<'_>) -> Option<String> {
    context.scope().map(str::to_owned)
}

fn not_set(context: &RouteContext<'_>, code: u32, setting: &str) -> RestError {
    let message = format!(
        "Subject '{}' has no {setting} of its own.",
        context.subject()
    );
    RestError::new(code, message)
}

fn invalid_subject_error(why: String) -> RestError {
    RestError::new(
        RestError::INVALID_SUBJECT,
        format!("Invalid subject: {why}."),
    )
}

pub fn get_config(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, scope) = (context.state, owned_scope(context));
    if scope.is_none() || context.flag("defaultToGlobal") {
        return Ok(json!(state.effective_config(context.scope())).into());
    }
    let missing = || not_set(context, RestError::NO_SUBJECT_CONFIG, "config");
    Ok(json!(state.configs.get(&scope).ok_or_else(missing)?).into())
}

fn invalid_setting(why: impl std::fmt::Display) -> RestError {
    RestError::new(
        RestError::INVALID_SETTING,
        format!("Invalid config: {why}."),
    )
}

/// The value of a setting. `None`, for `null`, removes the setting.
fn typed<T: DeserializeOwned>(name: &str, value: &Value) -> Result<Option<T>, RestError> {
    Option::deserialize(value).map_err(|why| {
        RestError::new(
            RestError::BAD_REQUEST,
            format!("Invalid request body: {name}: {why}."),
        )
    })
}

fn parse_level(name: String) -> Result<CompatibilityLevel, RestError> {
    CompatibilityLevel::from_name(&name).ok_or_else(|| {
        let levels = CompatibilityLevel::ALL
            .map(CompatibilityLevel::name)
            .join(", ");
        let message = format!("'{name}' is not a compatibility level. Use one of {levels}.");
        RestError::new(RestError::INVALID_LEVEL, message)
    })
}

/// Applies one member of a request. A setting that would have no effect is refused.
fn change_setting(
    config: &mut SubjectConfig,
    name: &str,
    value: &Value,
    is_subject: bool,
) -> Result<(), RestError> {
    let text = || Ok::<_, RestError>(typed::<String>(name, value)?.filter(|text| !text.is_empty()));
    match name {
        "compatibility" => {
            config.compatibility_level = typed(name, value)?.map(parse_level).transpose()?
        }
        "normalize" => config.normalize = typed(name, value)?,
        "validateNewSchemas" => config.validate_new_schemas = typed(name, value)?,
        "compatibilityGroup" => config.compatibility_group = text()?,
        "defaultMetadata" => config.default_metadata = typed(name, value)?,
        "overrideMetadata" => config.override_metadata = typed(name, value)?,
        "compatibilityPolicy" => {
            config.compatibility_policy = text()?.map(|policy| policy.to_uppercase());
            if !matches!(
                config.compatibility_policy.as_deref(),
                None | Some("STRICT" | "LENIENT")
            ) {
                return Err(invalid_setting(format!(
                    "{name} is STRICT or LENIENT, not {value}"
                )));
            }
        }
        "alias" if is_subject => {
            config.alias = text()?.map(|alias| without_context(&alias).to_owned());
            let checked = config.alias.as_deref().map_or(Ok(()), check_subject_name);
            checked.map_err(invalid_subject_error)?;
        }
        _ if !has_content(value) => {}
        "alias" => return Err(invalid_setting("only a subject can have an alias")),
        "defaultRuleSet" | "overrideRuleSet" | "validateRules" => return Err(no_data_rules(name)),
        _ => {
            return Err(invalid_setting(format!(
                "klar does not have the setting {name}"
            )));
        }
    }
    Ok(())
}

/// A request and its response name the level `compatibility`, but a response to GET `compatibilityLevel`.
pub fn put_config(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, scope) = (context.state, owned_scope(context));
    let mut body: Map<String, Value> = context.json_body()?;
    // Python's client sends a level that it has read under the name that it had there.
    if let Some(level) = body.remove("compatibilityLevel").filter(has_content)
        && !body.get("compatibility").is_some_and(has_content)
    {
        body.insert("compatibility".into(), level);
    }
    let before = state.configs.get(&scope).cloned().unwrap_or_default();
    let mut after = before.clone();
    for (name, value) in &body {
        change_setting(&mut after, name, value, scope.is_some())?;
    }
    check_config_size(&after).map_err(invalid_setting)?;
    context.check_writable()?;
    check_setting_limit(&state.configs, &scope).map_err(invalid_subject_error)?;
    let mut response = json!(after);
    if let Some(level) = response
        .as_object_mut()
        .and_then(|all| all.remove("compatibilityLevel"))
    {
        response["compatibility"] = level;
    }
    if after != before {
        context
            .records
            .push(RegistryRecord::Config(scope, Some(after)));
    }
    Ok(response.into())
}

/// Responds with the config that was in effect.
pub fn delete_config(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, scope) = (context.state, owned_scope(context));
    if state.configs.contains_key(&scope) {
        context.check_writable()?;
        context.records.push(RegistryRecord::Config(scope, None));
    } else if scope.is_some() {
        return Err(not_set(context, RestError::SUBJECT_NOT_FOUND, "config"));
    }
    Ok(json!(state.effective_config(context.scope())).into())
}

pub fn get_mode(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, scope) = (context.state, owned_scope(context));
    if scope.is_some() && !state.modes.contains_key(&scope) && !context.flag("defaultToGlobal") {
        return Err(not_set(context, RestError::NO_SUBJECT_MODE, "mode"));
    }
    Ok(json!({"mode": state.effective_mode(context.scope())}).into())
}

pub fn put_mode(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, scope) = (context.state, owned_scope(context));
    let name = context
        .json_body::<ModeRequestBody>()?
        .mode
        .unwrap_or_default();
    let mode: RegistryMode = serde_json::from_value(name.to_uppercase().into()).map_err(|_| {
        let modes = "READWRITE, READONLY, READONLY_OVERRIDE or IMPORT";
        let message = format!("'{name}' is not a mode. Use {modes}.");
        RestError::new(RestError::INVALID_MODE, message)
    })?;
    check_setting_limit(&state.modes, &scope).map_err(invalid_subject_error)?;
    let is_affected = |name: &str| scope.as_ref().is_none_or(|subject| subject == name);
    if mode == RegistryMode::Import
        && state.effective_mode(context.scope()) != mode
        && !context.flag("force")
        && (state.all_versions()).any(|(name, _, version)| !version.deleted && is_affected(name))
    {
        let message =
            "IMPORT mode is for an empty registry or subject. Add force=true to set it anyway.";
        return Err(RestError::new(RestError::NOT_PERMITTED, message));
    }
    if state.modes.get(&scope) != Some(&mode) {
        context
            .records
            .push(RegistryRecord::Mode(scope, Some(mode)));
    }
    Ok(json!({"mode": mode}).into())
}

/// Responds with the mode that was set.
pub fn delete_mode(context: &mut RouteContext<'_>) -> RouteResult {
    let scope = owned_scope(context);
    let before = context.state.modes.get(&scope).copied();
    if before.is_some() {
        context.records.push(RegistryRecord::Mode(scope, None));
    } else if scope.is_some() {
        return Err(not_set(context, RestError::SUBJECT_NOT_FOUND, "mode"));
    }
    Ok(json!({"mode": before.unwrap_or_default()}).into())
}
