//! Keeps macOS from throttling klar while its window is hidden. On other systems this does nothing.
//!
//! App Nap delays the timers and the I/O of the whole process, so the brokers would stall just while the user works on
//! a client in another window. See "Extend App Nap" in Apple's Energy Efficiency Guide for Mac Apps.

/// Exempts this process from App Nap until it exits. The display and the Mac still go to sleep when they are idle.
pub fn disable_app_nap() {
    #[cfg(target_os = "macos")]
    {
        use objc2_foundation::{NSActivityOptions, NSProcessInfo, ns_string};

        let activity = NSProcessInfo::processInfo().beginActivityWithOptions_reason(
            NSActivityOptions::UserInitiatedAllowingIdleSystemSleep,
            ns_string!("Running Kafka brokers and clients"),
        );
        // Releasing the token would end the activity, and the brokers can outlive the window.
        std::mem::forget(activity);
    }
}
