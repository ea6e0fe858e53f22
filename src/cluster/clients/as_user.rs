//! The user as whom one of klar's own producers or consumers acts (`Command::AsUser`).

use klar_model::{Failure, FailureKind, one_line};

/// The longest name that fits into the proof with which klar's own clients connect.
const MAX_USER_BYTES: usize = u8::MAX as usize;

/// `None` is klar itself, to which ACLs and quotas do not apply.
pub type ActingUser = Option<String>;

pub fn check_user_name(user: &str) -> Result<(), Failure> {
    if (1..=MAX_USER_BYTES).contains(&user.len()) {
        return Ok(());
    }
    Err(Failure {
        name: "INVALID_USER".into(),
        what: format!(
            "a user's name has 1 to {MAX_USER_BYTES} bytes, but this one has {}",
            user.len()
        ),
        what_to_do: "Give the name alone, such as alice for User:alice".into(),
    })
}

pub fn cannot_act_as_user_failure() -> Failure {
    Failure {
        name: "NOT_AS_USER".into(),
        what: "only producing and consuming can run as a user, and such commands cannot be nested"
            .into(),
        what_to_do: "Send the inner command by itself".into(),
    }
}

/// Says who was denied what. Kafka's authorization errors name neither. Other failures are returned unchanged.
pub fn explain_denial(user: &ActingUser, topic_verb: &str, failure: Failure) -> Failure {
    let (Some(user), Some(kind)) = (user, failure.kind()) else {
        return failure;
    };
    let denied = match kind {
        FailureKind::TopicAuthorizationFailed => format!("{topic_verb} this topic"),
        FailureKind::GroupAuthorizationFailed => "use this group".to_owned(),
        FailureKind::TransactionalIdAuthorizationFailed => "use this transactional id".to_owned(),
        // An idempotent producer gets no producer id unless it may write to some topic (KIP-679).
        FailureKind::ClusterAuthorizationFailed => "write to any topic".to_owned(),
        _ => return failure,
    };
    Failure {
        what: format!("User:{} may not {denied}", one_line(user)),
        what_to_do: "The Security view and `klar ctl events` show the rule that decided".into(),
        ..failure
    }
}
