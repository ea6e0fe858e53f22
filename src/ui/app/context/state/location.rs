//! Where the user is: view, subject, tab, filter and selection, as one value that can be stored and restored.

/// The version of a subject that is shown, and the one that it is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VersionSelection {
    /// `None` is the latest version.
    pub shown: Option<i32>,
    pub compared: Option<i32>,
}
