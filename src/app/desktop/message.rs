//! A message box for a user who started klar with a click and has neither its window nor a terminal.

/// Shows why there is no window, and blocks until the box is closed.
pub fn show(why: &str) {
    rfd::MessageDialog::new()
        .set_level(rfd::MessageLevel::Error)
        .set_title("klar")
        .set_description(why)
        .show();
}
