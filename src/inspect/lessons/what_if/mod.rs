//! The questions of the *What if…* menu, each of which is tried on a running demo and then put back.
//!
//! A lesson is a file and brings its own topics. A question acts on a demo's, so `script` derives its commands from a
//! snapshot. It waits for a lesson's conditions, and undoes faults as a lesson does. `setup` adds what only questions
//! change: racks, replicas, leaders and the demo's clients.

mod demo;
mod question;
mod run;
mod script;
mod setup;

pub use demo::WhatIfDemo;
pub use question::{MissingBrokers, WhatIfQuestion};
pub use run::{WhatIfPhase, WhatIfRun};
