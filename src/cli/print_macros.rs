//! Replaces the standard print macros throughout the command line, because those panic on a closed pipe (`2>&1 | head`).

/// A failed write is ignored, since there is nowhere left to report it.
macro_rules! eprint {
    ($($arguments:tt)*) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stderr(), format_args!($($arguments)*));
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
            std::process::exit(1);
        }
    };
}
