//! Names a process after what it runs: its script, module, jar or main class, or else its executable.
//!
//! A command line can hold passwords. So only an interpreter's first operand can become the name, and only if it is an
//! existing file or has the form of a module or class.

use std::path::{Path, PathBuf};

const MAX_NAME_CHARS: usize = 64;

/// Executables without their version, and their languages.
const INTERPRETERS: &[(&str, &str)] = &[
    ("python", "Python"),
    ("pypy", "Python"),
    ("java", "Java"),
    ("node", "Node"),
    ("nodejs", "Node"),
    ("bun", "Node"),
    ("ruby", "Ruby"),
    ("php", "PHP"),
    ("dotnet", ".NET"),
];

/// Programs that open connections for other programs.
const PROXIES: &[&str] = &[
    "docker-proxy",
    "envoy",
    "haproxy",
    "kubectl",
    "nginx",
    "pasta",
    "rootlesskit",
    "rootlessport",
    "slirp4netns",
    "socat",
    "ssh",
    "sshd",
    "sshd-session",
    "stunnel",
    "toxiproxy-server",
];

/// The options of these interpreters whose value is the next argument.
const OPTIONS_WITH_VALUE: &[&str] = &[
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--add-modules",
    "--add-opens",
    "--add-exports",
    "-W",
    "-X",
    "-r",
    "--require",
    "--import",
    "--loader",
    "--env-file",
];

/// Many programs have a script of such a name, so its folder is named, too.
const USUAL_SCRIPTS: &[&str] = &["main", "__main__", "index", "app", "server", "run"];
const USUAL_FOLDERS: &[&str] = &["src", "dist", "build", "bin", "lib", "libs", "target"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramName {
    pub name: String,
    /// Empty unless the executable is an interpreter.
    pub language: &'static str,
}

pub(crate) fn is_proxy(executable: &str) -> bool {
    PROXIES.contains(&executable)
}

/// `find_file` returns the whole path of an argument that names an existing file.
pub(crate) fn program_name(
    executable: &str,
    arguments: &[&str],
    find_file: impl Fn(&str) -> Option<PathBuf>,
) -> ProgramName {
    let unversioned = executable.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    let (name, language) = match INTERPRETERS.iter().find(|(name, _)| *name == unversioned) {
        Some((interpreter, language)) => {
            let script = first_operand(*language == "Java", arguments, find_file);
            (
                script.unwrap_or_else(|| (*interpreter).to_owned()),
                *language,
            )
        }
        None => (executable.to_owned(), ""),
    };
    let name = name.chars().take(MAX_NAME_CHARS).collect();
    ProgramName { name, language }
}

fn first_operand(
    is_java: bool,
    arguments: &[&str],
    find_file: impl Fn(&str) -> Option<PathBuf>,
) -> Option<String> {
    let mut arguments = arguments.iter().copied();
    loop {
        match arguments.next()? {
            "-c" | "-e" | "--eval" | "-" => return None,
            "-m" | "--module" => {
                let module = arguments.next()?.rsplit('/').next()?;
                return is_dotted_name(module).then(|| module.to_owned());
            }
            option if OPTIONS_WITH_VALUE.contains(&option) => _ = arguments.next(),
            option if option.starts_with(['-', '@']) => {}
            operand => {
                let class = operand.rsplit('.').next().filter(|class| {
                    is_java && is_dotted_name(operand) && class.starts_with(char::is_uppercase)
                });
                let script = find_file(operand).and_then(|path| script_name(&path));
                return script.or(class.map(str::to_owned));
            }
        }
    }
}

fn is_dotted_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || matches!(c, '.' | '_'))
}

fn script_name(path: &Path) -> Option<String> {
    let (file, stem) = (path.file_name()?.to_str()?, path.file_stem()?.to_str()?);
    if USUAL_SCRIPTS.contains(&stem) {
        let folders = path.ancestors().skip(1);
        let mut folders = folders.filter_map(|folder| folder.file_name()?.to_str());
        let folder = folders.find(|folder| !USUAL_FOLDERS.contains(folder));
        return Some(folder.map_or(file.to_owned(), |folder| format!("{folder}/{file}")));
    }
    if path.extension().is_some_and(|extension| extension == "jar") {
        let is_version = |at: &usize| stem[at + 1..].starts_with(|c: char| c.is_ascii_digit());
        let version = stem.match_indices('-').map(|(at, _)| at).find(is_version);
        return Some(stem[..version.unwrap_or(stem.len())].to_owned());
    }
    Some(file.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_named_after_what_it_runs_and_never_after_another_argument() {
        let files = [
            "shop.py",
            "dist/index.js",
            "target/order-service-0.1-SNAPSHOT.jar",
            "key.pem",
        ];
        let find_file = |name: &str| {
            files
                .contains(&name)
                .then(|| Path::new("/srv/web").join(name))
        };
        for (line, name, language) in [
            ("python3.12 -u shop.py key.pem", "shop.py", "Python"),
            ("python3 -m shop.worker hunter2", "shop.worker", "Python"),
            ("python3 -c login('hunter2') key.pem", "python", "Python"),
            ("node --token hunter2 dist/index.js", "node", "Node"),
            ("node -r key.pem dist/index.js", "web/index.js", "Node"),
            (
                "java -Dpassword=hunter2 -jar target/order-service-0.1-SNAPSHOT.jar",
                "order-service",
                "Java",
            ),
            ("java -cp Lib com.acme.Billing Hunter2", "Billing", "Java"),
            ("kcat -X sasl.password=hunter2 key.pem", "kcat", ""),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let found = program_name(words[0], &words[1..], find_file);
            assert_eq!(
                (found.name.as_str(), found.language),
                (name, language),
                "{line}"
            );
        }
    }
}
