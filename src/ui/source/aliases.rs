//! Earlier names of public items. They stay, hidden from the documentation, so that programs written against a release
//! keep compiling. klar's own code does not use them.

#[doc(hidden)]
pub use crate::{
    SnapshotSource as Source, SourceCapabilities as Abilities, expand_template as filled,
};
