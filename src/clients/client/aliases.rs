//! Earlier names of public methods. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

use klar_base::ids::{PartitionIndex, Time};

use crate::*;

#[doc(hidden)]
impl Consumer {
    pub fn ask_offset(
        &mut self,
        now: Time,
        topic: &str,
        partition: PartitionIndex,
        at: OffsetSpec,
    ) -> OffsetQuery {
        self.lookup_offset(now, topic, partition, at)
    }
}

#[doc(hidden)]
impl Producer {
    pub fn coordinator_trouble(&self) -> &str {
        self.last_coordinator_error()
    }

    pub fn look_again(&mut self, topic: &str) {
        self.invalidate_metadata(topic)
    }
}
