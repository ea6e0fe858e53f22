//! The types of a problem. They are defined in `klar-model`, because snapshots remember problems.

pub use klar_model::{DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject};
