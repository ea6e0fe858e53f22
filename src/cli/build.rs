//! The root package's build script. It adds the commit to `klar --version`, if there is a checkout and Git to read it.
//!
//! No crate depends on the root package, so a new commit rebuilds nothing else. Uncommitted changes are not shown.

use std::path::Path;
use std::process::Command;

/// What a commit or a checkout changes in Git's directory, with either way of storing references.
const WATCHED_GIT_PATHS: [&str; 3] = ["HEAD", "refs/heads", "reftable"];

fn main() {
    // Without any such line, Cargo would run this after every change to a file of the package.
    println!("cargo::rerun-if-changed=src/cli/build.rs");

    for name in WATCHED_GIT_PATHS {
        // Cargo treats a missing path as changed in every build.
        if let Some(path) = rev_parse(["--git-path", name])
            && Path::new(&path).exists()
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }

    if let Some(commit) = rev_parse(["--short=8", "HEAD"]) {
        let version = env!("CARGO_PKG_VERSION");
        println!("cargo::rustc-env=KLAR_VERSION_WITH_COMMIT={version} ({commit})");
    }
}

fn rev_parse(arguments: [&str; 2]) -> Option<String> {
    // Git would otherwise search upwards, and find the commit of a project that has a copy of klar's source.
    let mut git = Command::new("git");
    git.args(["--git-dir=.git", "rev-parse"]).args(arguments);

    let output = git.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
