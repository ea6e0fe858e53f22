//! Replaces the standard print macros throughout the command line, because those panic on a closed pipe (`2>&1 | head`).

/// Keeps its place among the lines of the log.
macro_rules! eprint {
    ($($arguments:tt)*) => {{
        klar_runtime::stderr_queue::write_message(&std::fmt::format(format_args!($($arguments)*)));
    }};
}

macro_rules! eprintln {
    ($($arguments:tt)*) => {
        eprint!("{}\n", format_args!($($arguments)*))
    };
}

/// Any failure other than a closed pipe ends the program. Nothing is escaped, so users' names go through `print.rs`.
macro_rules! println {
    ($($arguments:tt)*) => {
        if let Err(error) = $crate::cli::print::print_unescaped(&format!($($arguments)*)) {
            eprintln!("klar: {error}");
            klar_runtime::stderr_queue::flush();
            std::process::exit(1);
        }
    };
}
