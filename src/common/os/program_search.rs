//! Finds a program by `PATH` and `PATHEXT`, as a Windows shell does. The standard library tries only `.exe`, but `npm`, `mvn`
//! and `gradlew` are batch files there.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// The extensions that start without a file association, in the default order of `PATHEXT`.
const RUNNABLE_EXTENSIONS: &str = ".com;.exe;.bat;.cmd";

/// The first file that is `name` with an extension from `pathext`. As in PowerShell, a bare name is not looked up in the
/// current directory.
pub fn find_program(name: &OsStr, path: &OsStr, pathext: Option<&str>) -> Option<PathBuf> {
    let pathext = pathext.unwrap_or(RUNNABLE_EXTENSIONS).to_ascii_lowercase();
    let is_runnable =
        |extension: &&str| RUNNABLE_EXTENSIONS.split(';').any(|one| one == *extension);
    let with_extension = |stem: PathBuf| {
        pathext
            .split(';')
            .filter(is_runnable)
            .find_map(|extension| {
                let file = stem.with_added_extension(&extension[1..]);
                file.is_file().then_some(file)
            })
    };
    if Path::new(name).file_name()? != name {
        return with_extension(name.into());
    }
    std::env::split_paths(path)
        .filter(|directory| !directory.as_os_str().is_empty())
        .find_map(|directory| with_extension(directory.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_in_the_order_of_path_and_then_of_pathext() {
        let home = tempfile::tempdir().unwrap();
        let at = |file: &str| home.path().join(file);
        let files =
            "a/npm a/npm.js a/npm.cmd b/npm.exe b/mvn.exe b/mvn.cmd b/python3.12.exe c/gradlew.bat";
        for file in files.split(' ').map(at) {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "").unwrap();
        }
        let path = std::env::join_paths([at("a"), at("b")]).unwrap();
        let gradlew = at("c/gradlew");
        for (name, pathext, expected) in [
            ("npm", None, Some("a/npm.cmd")),
            ("npm", Some(".JS;;.EXE"), Some("b/npm.exe")),
            ("mvn", None, Some("b/mvn.exe")),
            ("mvn", Some(".CMD;.EXE"), Some("b/mvn.cmd")),
            ("python3.12", None, Some("b/python3.12.exe")),
            (gradlew.to_str().unwrap(), None, Some("c/gradlew.bat")),
            ("gradlew", None, None),
            ("./npm", None, None),
            ("", None, None),
        ] {
            let found = find_program(name.as_ref(), &path, pathext);
            assert_eq!(found, expected.map(at), "{name} with {pathext:?}");
        }
    }
}
