//! Validates the JSON Web Token of an OAUTHBEARER login, as one of Kafka's two validators does: the default one for unsecured
//! tokens, or the one for tokens that a key of a JWKS has signed.

use klar_base::wall_clock::WallTime;
use klar_model::LoginFailure;
use serde_json::Value;

use crate::exchange::{AuthenticatedUser, shown_text};
use crate::jaas::JaasConfig;
use crate::json_web_keys::{JsonWebKeySet, decode_base64_url};
use crate::settings::{
    MechanismSettingLookup, SecuritySettingError, SettingFileReader, comma_separated,
    path_of_file_url,
};

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const EXPECTED_ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const EXPECTED_AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
/// The settings that protect nothing unless tokens must be signed.
pub(crate) const SIGNED_TOKEN_SETTINGS: [&str; 3] = [JWKS_URL, EXPECTED_ISSUER, EXPECTED_AUDIENCE];
const DEFAULT_CLOCK_SKEW_S: i64 = 30;
/// The longest token. Its JSON is parsed before anybody has logged in.
const MAX_TOKEN_BYTES: usize = 64 * 1024;

/// What a listener requires of a token.
pub(crate) struct TokenValidator {
    /// `None` accepts unsecured tokens, and only those.
    keys: Option<JsonWebKeySet>,
    subject_claim: String,
    clock_skew_ms: i64,
    issuer: Option<String>,
    /// The token must name one of them, if there are any.
    audiences: Vec<String>,
    scope_claim: String,
    required_scopes: Vec<String>,
}

/// Why a token is refused.
pub(crate) struct TokenRejection {
    pub failure: LoginFailure,
    /// The JSON error for the client (RFC 7628).
    pub status: String,
}

impl From<LoginFailure> for TokenRejection {
    fn from(failure: LoginFailure) -> TokenRejection {
        let status = r#"{"status":"invalid_token"}"#.to_owned();
        TokenRejection { failure, status }
    }
}

fn invalid(why: impl Into<String>) -> LoginFailure {
    LoginFailure::InvalidToken { why: why.into() }
}

impl TokenValidator {
    pub fn is_unsecured(&self) -> bool {
        self.keys.is_none()
    }

    /// The validator for unsecured tokens, from the `unsecuredValidator…` options of the login module.
    pub fn unsecured(jaas: Option<&JaasConfig>) -> Result<TokenValidator, &'static str> {
        let option = |name: &str| {
            let value = jaas?.option(&format!("unsecuredValidator{name}"))?.trim();
            (!value.is_empty()).then_some(value)
        };
        let skew = option("AllowableClockSkewMs").map_or(Ok(0), str::parse::<u32>);
        let skew =
            skew.map_err(|_| "unsecuredValidatorAllowableClockSkewMs must be a number, 0 or more")?;
        let scopes = option("RequiredScope")
            .unwrap_or_default()
            .split_whitespace();
        Ok(TokenValidator {
            keys: None,
            subject_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            clock_skew_ms: i64::from(skew),
            issuer: None,
            audiences: Vec::new(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scopes: scopes.map(str::to_owned).collect(),
        })
    }

    /// The validator for signed tokens, from the `sasl.oauthbearer.*` settings.
    pub fn signed(
        settings: MechanismSettingLookup<'_>,
        read_file: SettingFileReader<'_>,
    ) -> Result<TokenValidator, SecuritySettingError> {
        let Some(path) = settings.get(JWKS_URL).and_then(path_of_file_url) else {
            let why = "klar does not fetch keys. Save the JWKS in a file, and set this to file:/path/to/jwks.json";
            return Err(settings.error(JWKS_URL, why));
        };
        let bytes = read_file(&path).map_err(|why| settings.error(JWKS_URL, why))?;
        let keys = JsonWebKeySet::parse(&bytes).map_err(|why| {
            settings.error(JWKS_URL, format!("the file is not a usable JWKS: {why}"))
        })?;
        let audiences = comma_separated(settings.get(EXPECTED_AUDIENCE).unwrap_or_default());
        let audiences: Vec<String> = audiences.map(str::to_owned).collect();
        let issuer = settings.get(EXPECTED_ISSUER).map(str::to_owned);
        for (name, claim, is_set) in [
            (EXPECTED_AUDIENCE, "audience", !audiences.is_empty()),
            (EXPECTED_ISSUER, "issuer", issuer.is_some()),
        ] {
            let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
            if !is_set && !settings.is_true(&waiver) {
                let why = format!(
                    "it is not set. Set it, or set {waiver}=true to accept tokens of any {claim}"
                );
                return Err(settings.error(name, why));
            }
        }
        let skew_s =
            settings.number("sasl.oauthbearer.clock.skew.seconds", DEFAULT_CLOCK_SKEW_S)?;
        let subject_claim = settings.get("sasl.oauthbearer.sub.claim.name");
        Ok(TokenValidator {
            keys: Some(keys),
            subject_claim: subject_claim.unwrap_or("sub").to_owned(),
            clock_skew_ms: skew_s.max(0).saturating_mul(1_000),
            issuer,
            audiences,
            scope_claim: String::new(),
            required_scopes: Vec::new(),
        })
    }

    pub fn validate(
        &self,
        token: &str,
        wall_clock: WallTime,
    ) -> Result<AuthenticatedUser, TokenRejection> {
        let claims = self.verified_claims(token)?;
        let subject = claims[&self.subject_claim].as_str();
        let subject = subject.filter(|subject| !subject.trim().is_empty());
        let subject = subject
            .ok_or_else(|| invalid(format!("it has no claim \"{}\"", self.subject_claim)))?;
        let expires_at_ms = self.check_times(&claims, subject, wall_clock.as_ms())?;
        self.check_issuer_and_audience(&claims)?;
        self.check_scopes(&claims)?;
        Ok(AuthenticatedUser {
            name: subject.to_owned(),
            expires_at: Some(WallTime::from_ms(expires_at_ms)),
            reply: Vec::new(),
        })
    }

    /// The token's claims, if it is signed as the listener requires.
    fn verified_claims(&self, token: &str) -> Result<Value, LoginFailure> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(invalid(format!(
                "it is longer than {MAX_TOKEN_BYTES} bytes"
            )));
        }
        let malformed = || invalid("it is not a JSON Web Token");
        let object = |part: &str| {
            let json =
                decode_base64_url(part).and_then(|bytes| serde_json::from_slice(&bytes).ok());
            json.filter(Value::is_object).ok_or_else(malformed)
        };
        let (signed, signature) = token.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        let header = object(header)?;
        match &self.keys {
            Some(_) if !header["crit"].is_null() => {
                return Err(invalid("it has a critical header that klar does not know"));
            }
            Some(keys) => {
                let signature = decode_base64_url(signature).ok_or_else(malformed)?;
                keys.verify(&header, signed, &signature).map_err(invalid)?;
            }
            None if header["alg"] == "none" && signature.is_empty() => {}
            None => {
                return Err(invalid(
                    "the listener takes only unsecured tokens, with \"alg\":\"none\" and no signature",
                ));
            }
        }
        object(claims)
    }

    /// Returns when the token expires, in milliseconds.
    fn check_times(&self, claims: &Value, subject: &str, now_ms: i64) -> Result<i64, LoginFailure> {
        let time_ms = |name: &str| match &claims[name] {
            Value::Null => Ok(None),
            value => match value.as_f64() {
                Some(seconds) => Ok(Some((seconds * 1_000.0) as i64)),
                None => Err(invalid(format!("its claim \"{name}\" is not a number"))),
            },
        };
        let expires = time_ms("exp")?.ok_or_else(|| invalid("it has no claim \"exp\""))?;
        if now_ms.saturating_sub(self.clock_skew_ms) >= expires {
            return Err(LoginFailure::TokenExpired {
                subject: shown_text(subject),
                expired_ms_ago: now_ms.saturating_sub(expires),
            });
        }
        let (issued, is_signed) = (time_ms("iat")?, self.keys.is_some());
        if is_signed && issued.is_none() {
            return Err(invalid("it has no claim \"iat\""));
        }
        if issued.is_some_and(|issued| issued >= expires) {
            return Err(invalid("it expires before it was issued"));
        }
        // Kafka's two validators take the start of a token's life from different claims.
        let start_claim = if is_signed { "nbf" } else { "iat" };
        if time_ms(start_claim)?
            .is_some_and(|start| start > now_ms.saturating_add(self.clock_skew_ms))
        {
            return Err(invalid(format!(
                "its claim \"{start_claim}\" is in the future"
            )));
        }
        Ok(expires)
    }

    fn check_issuer_and_audience(&self, claims: &Value) -> Result<(), LoginFailure> {
        let issuer = claims["iss"].as_str().unwrap_or_default();
        if let Some(expected) = self.issuer.as_ref().filter(|expected| *expected != issuer) {
            let (issuer, expected) = (shown_text(issuer), shown_text(expected));
            return Err(invalid(format!(
                "its issuer is \"{issuer}\", not \"{expected}\""
            )));
        }
        let named = texts_of_claim(&claims["aud"]);
        if self.audiences.is_empty()
            || self
                .audiences
                .iter()
                .any(|one| named.contains(&one.as_str()))
        {
            return Ok(());
        }
        let (named, expected) = (
            shown_text(&named.join(",")),
            shown_text(&self.audiences.join(",")),
        );
        Err(invalid(format!(
            "its audience is \"{named}\", not \"{expected}\""
        )))
    }

    fn check_scopes(&self, claims: &Value) -> Result<(), TokenRejection> {
        let scopes = texts_of_claim(&claims[&self.scope_claim]);
        let is_missing =
            |required: &&String| !scopes.iter().any(|scope| scope.trim() == required.as_str());
        let Some(missing) = self.required_scopes.iter().find(is_missing) else {
            return Ok(());
        };
        let required = Value::from(format!("[{}]", self.required_scopes.join(", ")));
        Err(TokenRejection {
            failure: invalid(format!("it lacks the scope \"{}\"", shown_text(missing))),
            status: format!(r#"{{"status":"insufficient_scope", "scope":{required}}}"#),
        })
    }
}

/// The texts of a claim that is one text or a list of them.
fn texts_of_claim(claim: &Value) -> Vec<&str> {
    match claim {
        Value::Array(elements) => elements.iter().filter_map(Value::as_str).collect(),
        single => single.as_str().into_iter().collect(),
    }
}
