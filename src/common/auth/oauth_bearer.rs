//! The server's side of OAUTHBEARER (RFC 7628). Extensions (KIP-342) are accepted and ignored, as by Kafka's own handlers.

use klar_base::wall_clock::WallTime;

use crate::exchange::{AuthenticatedUser, LoginRefusal, shown_text, split_gs2_header};
use crate::token_validator::{TokenRejection, TokenValidator};

/// Checks the client's first message. The inner error is a bad token, which takes another round: the server sends the
/// reason, and fails the login once the client has acknowledged it.
pub(crate) fn verify_bearer(
    validator: &TokenValidator,
    message: &str,
    wall_clock: WallTime,
) -> Result<Result<AuthenticatedUser, TokenRejection>, LoginRefusal> {
    let (authorization_id, token) = split_first_message(message).ok_or_else(|| {
        LoginRefusal::malformed("the client's first OAUTHBEARER message is malformed")
    })?;
    match validator.validate(token, wall_clock) {
        Ok(user) if !authorization_id.is_empty() && authorization_id != user.name => {
            let (requested, name) = (shown_text(&authorization_id), shown_text(&user.name));
            Err(LoginRefusal::explained(format!(
                "Authentication failed: Client requested an authorization id ({requested}) that is different from the \
                 token's principal name ({name})"
            )))
        }
        validated => Ok(validated),
    }
}

/// Returns the authorization id and the token.
fn split_first_message(message: &str) -> Option<(String, &str)> {
    let (authorization_id, rest) = split_gs2_header(message)?;
    let pairs = rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?;
    let auth = pairs
        .split('\x01')
        .find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| (authorization_id, token.trim_start()))
}
