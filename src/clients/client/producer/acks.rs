//! `acks` and idempotence: which values go together, and how a running producer changes them.

use klar_base::ids::Time;
use klar_model::Acks;

use super::{Producer, ProducerIdState};
use crate::ClientError;

impl Producer {
    /// Changes the settings of the next requests, including those that retry a batch.
    ///
    /// # Errors
    /// Idempotence is enabled without acks=all, or disabled for a transactional producer.
    pub fn set_acks(&mut self, acks: Acks, idempotence: bool) -> Result<(), ClientError> {
        check_idempotence(acks, idempotence)?;
        if self.transactions.is_some() && !idempotence {
            return Err(ClientError::Settings(
                "transactions need acks=all and idempotence",
            ));
        }

        self.config.acks = acks;
        if std::mem::replace(&mut self.config.idempotence, idempotence) != idempotence {
            self.id_state = ProducerIdState::initial(idempotence);
        }
        Ok(())
    }

    pub fn is_idempotent(&self) -> bool {
        self.config.idempotence
    }
}

impl ProducerIdState {
    pub(super) fn initial(idempotence: bool) -> ProducerIdState {
        if idempotence {
            ProducerIdState::Missing {
                not_before: Time(i64::MIN),
            }
        } else {
            ProducerIdState::NotNeeded
        }
    }
}

pub(super) fn check_idempotence(acks: Acks, idempotence: bool) -> Result<(), ClientError> {
    if idempotence && acks != Acks::All {
        return Err(ClientError::Settings("idempotence needs acks=all"));
    }
    Ok(())
}
