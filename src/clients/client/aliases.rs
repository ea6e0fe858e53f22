//! Earlier names of public items. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

use klar_base::ids::{PartitionIndex, Time};

use crate::*;
#[doc(hidden)]
pub use crate::{
    AbortResponse as AbortAnswer, AdminClient as Admin, AdminResponse as AdminAnswer,
    BrokerAddress as Address, ClientAction as Action, ClientConfig as LinksConfig,
    ClientError as CallError, ClientMachine as Machine, CompressionCodec as Codec,
    ConsumerGroupMetadata as GroupMetadata, DeliveryReport as Delivery, FetchProgress as Progress,
    FetchedRecords as Fetched, GroupConsumerConfig as GroupConfig,
    GroupSubscription as Subscription, InvalidTransactionState as OutOfTurn, OffsetSpec as Start,
    OwnedPartitionView as OwnedView, PartitionAssignor as Assignor, PartitionPlacement as Placed,
    PlacementRequest as Placement, RecordTemplate as Template, RecordView as Record,
    VisitCounts as Visited,
};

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
