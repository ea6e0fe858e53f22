//! The questions of the *What if…* menu, each of which is tried on a running topic and then put back.
//!
//! A lesson is a file and brings its own topics. A question acts on the topic in view, so `script` derives its actions from
//! a snapshot. Both use the same runner. `plan` lists what else a question has to change, and `setup` and `clients` change it
//! and put it back. `stored` keeps what that takes in the data directory.

mod clients;
mod plan;
mod question;
mod run;
mod script;
mod setup;
mod stored;
mod subject;

pub use plan::WhatIfPlan;
pub use question::WhatIfQuestion;
pub use run::{WhatIfPhase, WhatIfRun};
pub use stored::StoredQuestion;
pub use subject::WhatIfSubject;
