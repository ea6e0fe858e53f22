//! A registry with its log, without sockets. The fuzz target uses it too.

use std::collections::BTreeMap;

use klar_registry::{EncodedRecord, RestRequest, RestResponse, SchemaRegistry};

#[derive(Default)]
pub struct LoggedRegistry {
    pub registry: SchemaRegistry,
    pub log: Vec<EncodedRecord>,
}

impl LoggedRegistry {
    /// `request` is a method and a target, such as `GET /subjects`.
    pub fn send(&mut self, request: &str, body: &[u8]) -> RestResponse {
        let (method, target) = request.split_once(' ').unwrap_or((request, ""));
        let decision = self.registry.decide(&RestRequest {
            method: method.to_owned(),
            target: target.to_owned(),
            body: body.to_vec().into(),
            application: None,
        });
        let may_write = decision.response.status == 200 && method != "GET";
        assert!(may_write || decision.records.is_empty());
        for record in decision.records {
            self.registry.apply(&record.key, record.value.as_deref());
            self.log.push(record);
        }
        decision.response
    }

    /// Asserts that the log rebuilds the state: whole, compacted, and once its tombstones have expired.
    pub fn check_replay(&self) {
        self.registry.state().check();
        let keys = self
            .log
            .iter()
            .enumerate()
            .map(|(at, record)| (&record.key, at));
        let latest: BTreeMap<_, _> = keys.collect();
        for stage in 0..3 {
            let mut replayed = SchemaRegistry::default();
            for (at, record) in self.log.iter().enumerate() {
                let is_dropped =
                    stage >= 1 && latest[&record.key] != at || stage == 2 && record.value.is_none();
                if !is_dropped {
                    replayed.apply(&record.key, record.value.as_deref());
                }
            }
            assert_eq!(replayed.state(), self.registry.state(), "stage {stage}");
        }
    }
}
