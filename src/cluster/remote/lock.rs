//! What each command may do to a remote cluster. Everything that writes is refused until the user unlocks it.

use klar_base::ids::Time;
use klar_inspect::{Command, Failure, MAX_UNLOCKED_MIN};

/// What a command does to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It reads, or ends something that klar began.
    Reads,
    Writes,
    /// It needs brokers inside this program.
    Local,
}

#[derive(Default)]
pub struct Lock {
    pub open_until: Option<Time>,
}

impl Lock {
    /// Opens it for so many minutes; 0 closes it. Returns the sentence that says so.
    pub fn turn(&mut self, now: Time, minutes: u32) -> Result<String, Failure> {
        if minutes > MAX_UNLOCKED_MIN {
            return Err(Failure {
                name: "TOO_LONG".into(),
                what: format!(
                    "a cluster stays unlocked for at most {MAX_UNLOCKED_MIN} minutes, not {minutes}"
                ),
                what_to_do: "Choose a shorter time, and unlock it again when that is over.".into(),
            });
        }
        self.open_until = Some(now.plus_ms(i64::from(minutes) * 60_000));
        Ok(match minutes {
            0 => "The cluster is read-only again.".to_owned(),
            _ => format!("klar may change the cluster for {minutes} min."),
        })
    }

    /// True once when its time is over.
    pub fn falls_shut(&mut self, now: Time) -> bool {
        self.open_until.take_if(|until| *until <= now).is_some()
    }

    pub fn check(&self, now: Time, effect: Effect) -> Result<(), Failure> {
        match effect {
            Effect::Writes if self.open_until.is_none_or(|until| until <= now) => Err(Failure {
                name: "LOCKED".into(),
                what: "this cluster is open read-only".into(),
                what_to_do: "Unlock it first.".into(),
            }),
            Effect::Local => Err(only_local()),
            Effect::Reads | Effect::Writes => Ok(()),
        }
    }
}

pub fn only_local() -> Failure {
    Failure {
        name: "NOT_KLARS_CLUSTER".into(),
        what: "klar does that only to brokers that it runs itself".into(),
        what_to_do: "Try it on klar's own cluster.".into(),
    }
}

/// It has no wildcard, so that whoever adds a command has to decide.
pub fn effect(command: &Command) -> Effect {
    use Command::*;
    match command {
        Browse(_)
        | BrowseMore
        | PauseBrowse
        | StopBrowse
        | FindOffsets { .. }
        | ListMoves
        | ExportRecords(_)
        | ExportIsolated { .. }
        | CancelTransfer { .. }
        | StopProducer { .. }
        | PauseConsumer { .. }
        | CrashConsumer { .. }
        | StopConsumer { .. }
        | Unlock { .. } => Effect::Reads,
        CreateTopic { .. }
        | DeleteTopic { .. }
        | EmptyTopic { .. }
        | AddPartitions { .. }
        | AlterTopic { .. }
        | AlterBrokers { .. }
        | Produce(_)
        | StartProducer(_)
        | StartConsumer { .. }
        | ResumeConsumer { .. }
        | ElectLeader { .. }
        | MoveReplicas { .. }
        | CancelMove { .. }
        | CommitOffsets { .. }
        | DeleteOffsets { .. }
        | DeleteGroup { .. }
        | ImportRecords(_)
        | ProduceTransaction(_)
        | ImportTransaction { .. }
        | StartTransactions(_)
        | EndTransaction { .. }
        | StartIsolated { .. }
        | AbortTransaction { .. }
        | AbortHanging { .. } => Effect::Writes,
        UndoDelete { .. }
        | ApplyRetention { .. }
        | KillBroker { .. }
        | StopBroker { .. }
        | RestartBroker { .. }
        | PauseBroker { .. }
        | ResumeBroker { .. }
        | PullPlug
        | CutLink { .. }
        | SlowLink { .. }
        | HealLink { .. }
        | HealLinks
        | SlowTime { .. }
        | PauseTime
        | ResumeTime
        | Step
        | FreezeReplication
        | ThawReplication
        | AddBroker
        | RemoveBroker { .. }
        | ApplyStart { .. }
        | ResetToStart { .. }
        | ExportStart { .. }
        | RemoveMade { .. }
        | CompactNow { .. }
        | Stop => Effect::Local,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_open_for_exactly_the_time_asked_for() {
        let mut lock = Lock::default();
        let writes = |lock: &Lock, ms| lock.check(Time::from_ms(ms), Effect::Writes).is_ok();
        assert!(!writes(&lock, 0));
        assert!(lock.turn(Time(0), MAX_UNLOCKED_MIN + 1).is_err());
        assert!(!writes(&lock, 0));
        lock.turn(Time(0), 1).unwrap();
        assert!(writes(&lock, 59_999) && !writes(&lock, 60_000));
        assert!(lock.check(Time(0), Effect::Local).is_err());
        let shut = [59_999, 60_000, 60_001].map(|ms| lock.falls_shut(Time::from_ms(ms)));
        assert_eq!(shut, [false, true, false]);
    }
}
