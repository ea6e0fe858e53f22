//! Installs the foreign clients below `tests/clients/.installed` and says how to start their drivers.
//! An installation is done again when a file that describes it changes; one that fails is a failed test.

use std::collections::hash_map::DefaultHasher;
use std::fs;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// One client: what it needs from the system, the files that pin its version, the shell commands that
/// install it into the current directory, and the driver's command line. `$DRIVERS` is where the drivers are.
struct ClientPackage {
    names: &'static [&'static str],
    /// The arguments of `.ci/languages`.
    languages: &'static [&'static str],
    /// Other programs that must be there, each with the Debian packages that bring it.
    programs: &'static [(&'static str, &'static str)],
    pins: &'static [&'static str],
    install: &'static str,
}

const CLIENTS: &[ClientPackage] = &[
    ClientPackage {
        names: &["kcat", "confluent", "kafka_python"],
        languages: &["python"],
        programs: &[("kcat", "kcat")],
        pins: &["python/requirements.txt", "python/.python-version"],
        // lz4 has no wheel for Python 3.15. Where no pyenv provides the version of that file, pip compiles lz4.
        install: "to=$PWD && { (cd \"$DRIVERS/python\" && python3 -m venv \"$to/venv\") || python3 -m venv venv; } && \
                  venv/bin/python -m pip install -q -r \"$DRIVERS/python/requirements.txt\"",
    },
    ClientPackage {
        names: &["java"],
        languages: &["java"],
        programs: &[],
        pins: &[
            "java/pom.xml",
            "java/Admin.java",
            "java/Billing.java",
            "java/Busy.java",
            "java/Driver.java",
            "java/Member.java",
            "java/ShareMember.java",
            "java/Steady.java",
            "java/Transform.java",
        ],
        install: "cp \"$DRIVERS/java/pom.xml\" . && \
                  mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs && \
                  javac -cp 'libs/*' -d classes \"$DRIVERS\"/java/*.java",
    },
    ClientPackage {
        names: &["tools"],
        languages: &["java"],
        programs: &[],
        pins: &[
            "tools/pom.xml",
            "tools/BusyStreams.java",
            "tools/Totals.java",
            "tools/WordCount.java",
        ],
        install: "cp \"$DRIVERS/tools/pom.xml\" . && \
                  mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs && \
                  javac -cp 'libs/*' -d classes \"$DRIVERS\"/tools/*.java",
    },
    ClientPackage {
        names: &["connect"],
        languages: &["java"],
        programs: &[],
        pins: &["connect/pom.xml"],
        install: "cp \"$DRIVERS/connect/pom.xml\" . && \
                  mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs",
    },
    ClientPackage {
        names: &["kafka_go", "sarama", "franz"],
        languages: &["go"],
        programs: &[],
        pins: &[
            "go/go.mod",
            "go/go.sum",
            "go/main.go",
            "go/admin.go",
            "go/kafka_go.go",
            "go/login.go",
            "go/sarama.go",
            "go/send.go",
            "go/busy/main.go",
            "go/member/main.go",
            "go/share/main.go",
            "go/steady/main.go",
            "go/transform/main.go",
        ],
        install: "to=$PWD && cd \"$DRIVERS/go\" && go build -mod=readonly -o \"$to/driver\" . && \
                  go build -mod=readonly -o \"$to/group-member\" ./member && \
                  go build -mod=readonly -o \"$to/busy\" ./busy && \
                  go build -mod=readonly -o \"$to/share-member\" ./share && \
                  go build -mod=readonly -o \"$to/steady\" ./steady && \
                  go build -mod=readonly -o \"$to/transform\" ./transform",
    },
    ClientPackage {
        names: &["kafkajs"],
        languages: &["node"],
        programs: &[],
        pins: &[
            "node/package.json",
            "node/package-lock.json",
            "node/driver.js",
            "node/member.js",
            "node/billing.js",
            "node/busy.js",
            "node/shipping.js",
        ],
        install: "cp \"$DRIVERS\"/node/package*.json \"$DRIVERS\"/node/*.js . && \
                  npm ci --no-audit --no-fund --loglevel=error",
    },
    ClientPackage {
        names: &["healthy-spring"],
        languages: &["java"],
        programs: &[],
        pins: &[
            "../../../docs/examples/check/spring/pom.xml",
            "healthy/spring",
        ],
        install: "cp \"$ROOT/docs/examples/check/spring/pom.xml\" . && \
                  mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs && \
                  javac -cp 'libs/*' -d classes \"$DRIVERS\"/healthy/spring/*.java",
    },
    ClientPackage {
        names: &["healthy-nest"],
        languages: &["node"],
        programs: &[],
        pins: &["healthy/nest"],
        install: "cp \"$DRIVERS\"/healthy/nest/* . && npm install --no-audit --no-fund --loglevel=error",
    },
    // kafka-python 3 cannot be installed beside version 2.
    ClientPackage {
        names: &["remedies-python"],
        languages: &["python"],
        programs: &[],
        pins: &["remedies/requirements.txt"],
        install: "python3 -m venv venv && \
                  venv/bin/python -m pip install -q -r \"$DRIVERS/remedies/requirements.txt\"",
    },
    // The module of the Go drivers, with an older sarama.
    ClientPackage {
        names: &["sarama-1.45"],
        languages: &["go"],
        programs: &[],
        pins: &["go/go.mod", "go/go.sum"],
        install: "cp \"$DRIVERS\"/go/go.{mod,sum} . && go get github.com/IBM/sarama@v1.45.2",
    },
    // The serializers of `schemas.rs` are apart from the clients above, because they bring many more packages.
    ClientPackage {
        names: &["schemas-files"],
        languages: &[],
        programs: &[("protoc", "protobuf-compiler")],
        pins: &[
            "schemas/files/customer.proto",
            "schemas/files/order1.proto",
            "schemas/files/order2.proto",
            "schemas/files/order3.proto",
            "schemas/files/order4.proto",
        ],
        install: "\"$ROOT/.ci/packages\" libprotobuf-dev && ln -s \"$DRIVERS\"/schemas/files/* . && \
                  for n in 1 2 3 4; do protoc --include_imports -o order$n.desc order$n.proto || exit; done",
    },
    ClientPackage {
        names: &["formats"],
        languages: &["python"],
        programs: &[],
        // The sample system and the table of writes are linted here, because this is where the linters are.
        pins: &["formats", "writes", "../../sample"],
        install: "cp \"$DRIVERS\"/{formats,writes}/* \"$ROOT\"/tests/sample/*.py . && \
                  python3 -m venv venv && \
                  venv/bin/python -m pip install -q -r requirements.txt && \
                  venv/bin/ruff check *.py && venv/bin/ruff format --check *.py && \
                  venv/bin/mypy --strict --ignore-missing-imports *.py",
    },
    ClientPackage {
        names: &["schemas-python"],
        languages: &["python"],
        programs: &[],
        pins: &["schemas/python/requirements.txt"],
        install: "python3 -m venv venv && \
                  venv/bin/python -m pip install -q -r \"$DRIVERS/schemas/python/requirements.txt\"",
    },
    ClientPackage {
        names: &["schemas-franz", "schemas-go"],
        languages: &["go"],
        programs: &[("gcc", "build-essential")],
        pins: &[
            "schemas/go/go.mod",
            "schemas/go/go.sum",
            "schemas/go/main.go",
            "schemas/go/confluent.go",
            "schemas/go/franz.go",
        ],
        install: "to=$PWD && cd \"$DRIVERS/schemas/go\" && go build -mod=readonly -o \"$to/driver\" .",
    },
    ClientPackage {
        names: &["schemas-node"],
        languages: &["node"],
        programs: &[],
        pins: &[
            "schemas/node/package.json",
            "schemas/node/package-lock.json",
            "schemas/node/driver.js",
        ],
        install: "cp \"$DRIVERS\"/schemas/node/* . && npm ci --no-audit --no-fund --loglevel=error",
    },
    ClientPackage {
        names: &["schemas-avro"],
        languages: &["java"],
        programs: &[],
        pins: &["schemas/avro/pom.xml", "schemas/avro/Verdicts.java"],
        install: "cp \"$DRIVERS/schemas/avro/pom.xml\" . && \
                  mvn -q -B dependency:copy-dependencies -DoutputDirectory=libs && \
                  javac -cp 'libs/*' -d classes \"$DRIVERS\"/schemas/avro/*.java",
    },
    // The projects of docs/examples: what they depend on. `examples.rs` copies the projects themselves.
    ClientPackage {
        names: &["example-junit"],
        languages: &["java"],
        programs: &[],
        pins: &["../../../docs/examples/junit/pom.xml"],
        install: "cp \"$ROOT/docs/examples/junit/pom.xml\" . && mvn -q -B dependency:resolve",
    },
    ClientPackage {
        names: &["example-pytest"],
        languages: &["python"],
        programs: &[],
        pins: &["../../../docs/examples/pytest/requirements.txt"],
        install: "python3 -m venv venv && \
                  venv/bin/python -m pip install -q -r \"$ROOT/docs/examples/pytest/requirements.txt\"",
    },
    ClientPackage {
        names: &["example-node"],
        languages: &["node"],
        programs: &[],
        pins: &["../../../docs/examples/node/package.json"],
        install: "cp \"$ROOT/docs/examples/node/package.json\" . && \
                  npm install --no-audit --no-fund --loglevel=error",
    },
    ClientPackage {
        names: &["example-go"],
        languages: &["go"],
        programs: &[],
        pins: &[
            "../../../docs/examples/go/go.mod",
            "../../../docs/examples/go/go.sum",
        ],
        install: "cd \"$ROOT/docs/examples/go\" && go mod download",
    },
    // The programs of docs/examples/check, built as its README says, so that `check.rs` can run the same commands.
    ClientPackage {
        names: &["check-python"],
        languages: &["python"],
        programs: &[],
        pins: &["../../../docs/examples/check/python"],
        install: "cp \"$ROOT\"/docs/examples/check/python/{*.py,requirements.txt} . && \
                  python3 -m venv venv && \
                  venv/bin/python -m pip install -q -r requirements.txt && \
                  venv/bin/ruff check *.py && venv/bin/ruff format --check *.py && venv/bin/mypy --strict *.py",
    },
    ClientPackage {
        names: &["check-java"],
        languages: &["java"],
        programs: &[],
        pins: &["../../../docs/examples/check/java"],
        install: "cp -r \"$ROOT\"/docs/examples/check/java/{pom.xml,src} . && \
                  mvn -q -B compile dependency:copy-dependencies",
    },
    ClientPackage {
        names: &["check-spring"],
        languages: &["java"],
        programs: &[],
        pins: &["../../../docs/examples/check/spring"],
        install: "cp -r \"$ROOT\"/docs/examples/check/spring/{pom.xml,src} . && \
                  mvn -q -B compile dependency:copy-dependencies",
    },
    ClientPackage {
        names: &["check-go"],
        languages: &["go"],
        programs: &[],
        pins: &["../../../docs/examples/check/go"],
        install: "to=$PWD && cd \"$ROOT/docs/examples/check/go\" && ! gofmt -l . | grep . && \
                  go vet ./... && go build -mod=readonly -buildvcs=false -o \"$to/bin/\" ./...",
    },
    ClientPackage {
        names: &["check-node"],
        languages: &["node"],
        programs: &[],
        pins: &["../../../docs/examples/check/node"],
        install: "cp \"$ROOT\"/docs/examples/check/node/{*.js,package.json} . && \
                  npm install --no-audit --no-fund --loglevel=error",
    },
];

#[test]
#[ignore = "only installs: make test-all runs it before the tests"]
fn every_client() {
    for client in CLIENTS {
        installed(client);
    }
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub fn drivers() -> PathBuf {
    root().join("tests/clients/drivers")
}

/// Where a client is installed; installs it first when needed.
pub fn home(client: &str) -> PathBuf {
    let row = CLIENTS
        .iter()
        .find(|row| row.names.contains(&client))
        .expect("a client of the table");
    installed(row)
}

/// The command that starts this client's driver.
pub fn driver(client: &str) -> Command {
    let home = home(client);
    let (program, arguments): (PathBuf, Vec<String>) = match client {
        "java" => (
            "java".into(),
            vec!["-cp".into(), "libs/*:classes".into(), "Driver".into()],
        ),
        "franz" | "kafka_go" | "sarama" => (home.join("driver"), vec![client.into()]),
        "kafkajs" => ("node".into(), vec!["driver.js".into()]),
        python => {
            let file = match python {
                "kcat" => "kcat.py",
                "confluent" => "confluent.py",
                _ => "pure.py",
            };
            let script = drivers().join("python").join(file).display().to_string();
            (home.join("venv/bin/python"), vec!["-B".into(), script])
        }
    };
    let mut command = Command::new(program);
    command.args(arguments).current_dir(&home);
    command
}

/// The command that runs one of Apache Kafka's own programs by its main class.
pub fn tool(class: &str) -> Command {
    small_java_program("tools", class)
}

/// The command that runs Kafka Connect in one process.
pub fn connect() -> Command {
    small_java_program("connect", "org.apache.kafka.connect.cli.ConnectStandalone")
}

/// The command that runs the Spring Boot application with retry topics.
pub fn spring_payments(bootstrap: &str) -> Command {
    let mut spring = small_java_program("healthy-spring", "payments.Payments");
    spring.env("SPRING_KAFKA_BOOTSTRAP_SERVERS", bootstrap);
    spring.env("SPRING_KAFKA_CONSUMER_AUTO_OFFSET_RESET", "earliest");
    spring
}

/// The command that runs one of the NestJS programs.
pub fn nest_program(script: &str, bootstrap: &str) -> Command {
    let mut node = Command::new("node");
    node.arg(home("healthy-nest").join(script)).arg(bootstrap);
    node
}

/// The command that prints the verdicts of Apache Avro's Java library on pairs of schemas.
pub fn avro_checker() -> Command {
    program("schemas-avro", "Verdicts")
}

/// The command that runs a client's serializers, in the directory of their schemas.
pub fn serializers(client: &str) -> Command {
    let installed = home(&format!("schemas-{client}"));
    let (program, argument): (PathBuf, PathBuf) = match client {
        "python" => (
            installed.join("venv/bin/python"),
            drivers().join("schemas/python/driver.py"),
        ),
        "node" => ("node".into(), installed.join("driver.js")),
        go => (installed.join("driver"), go.into()),
    };
    let mut command = Command::new(program);
    command.arg(argument).current_dir(home("schemas-files"));
    command
}

/// The command that starts the configurable producer or consumer, as the program `Billing` or `Shipping`.
pub fn application(client: &str, name: &str) -> Command {
    let file = name.to_lowercase();
    match client {
        "java" => small_java_program(client, name),
        "confluent" => script(&format!("{file}.py")),
        _ => {
            let mut node = Command::new("node");
            node.arg(home(client).join(format!("{file}.js")));
            node
        }
    }
}

/// The command that runs a main class with little CPU time, so that dozens can run at once.
pub fn small_java_program(client: &str, class: &str) -> Command {
    program_with_options(
        client,
        class,
        &[
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-XX:-UsePerfData",
        ],
    )
}

fn program(client: &str, class: &str) -> Command {
    program_with_options(client, class, &[])
}

fn program_with_options(client: &str, class: &str, jvm_options: &[&str]) -> Command {
    let home = home(client);
    let mut command = Command::new("java");
    command
        .args(jvm_options)
        .args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-Xmx256m"])
        .args(["-cp", "libs/*:classes", class])
        .current_dir(&home);
    command
}

/// The command that starts a member of a consumer group.
pub fn member(client: &str) -> Command {
    let home = home(client);
    let (program, arguments): (PathBuf, Vec<String>) = match client {
        "java" => (
            "java".into(),
            vec!["-cp".into(), "libs/*:classes".into(), "Member".into()],
        ),
        "franz" | "sarama" | "kafka_go" => (home.join("group-member"), vec![client.into()]),
        "kafkajs" => ("node".into(), vec!["member.js".into()]),
        python => {
            let file = match python {
                "kcat" => "member_kcat.py",
                "confluent" => "member_confluent.py",
                _ => "member_pure.py",
            };
            let script = drivers().join("python").join(file).display().to_string();
            (home.join("venv/bin/python"), vec!["-B".into(), script])
        }
    };
    let mut command = Command::new(program);
    command.args(arguments).current_dir(&home);
    command
}

/// The command that starts a consumer as its library's README shows it, with a handler that takes time.
pub fn busy_consumer(client: &str) -> Command {
    match client {
        "java" | "kafkajs" => application(client, "Busy"),
        "spring" => small_java_program("healthy-spring", "busy.BusyListener"),
        "streams" => small_java_program("tools", "BusyStreams"),
        "franz" | "kafka_go" | "sarama" => {
            let mut command = Command::new(home(client).join("busy"));
            command.arg(client);
            command
        }
        "kafka_python_3" | "aiokafka" => {
            let mut command = Command::new(home("remedies-python").join("venv/bin/python"));
            command.arg("-B").arg(drivers().join("python/busy.py"));
            command.arg(client);
            command
        }
        python => {
            let mut command = script("busy.py");
            command.arg(python);
            command
        }
    }
}

/// The command that starts a member of a share group.
pub fn share_member(client: &str) -> Command {
    match client {
        "java" => program(client, "ShareMember"),
        "confluent" => script("share_member.py"),
        go => Command::new(home(go).join("share-member")),
    }
}

/// The command that starts a steady producer with the client's default settings.
pub fn steady_producer(client: &str) -> Command {
    match client {
        "java" => program(client, "Steady"),
        "confluent" => script("steady.py"),
        go => Command::new(home(go).join("steady")),
    }
}

/// The command that starts a program that reads, transforms and writes exactly once.
pub fn transform(client: &str) -> Command {
    let home = home(client);
    let mut command = match client {
        "java" => {
            let mut java = Command::new("java");
            java.args(["-cp", "libs/*:classes", "Transform"]);
            java
        }
        "confluent" => script("transform.py"),
        go => {
            let mut program = Command::new(home.join("transform"));
            program.arg(go);
            program
        }
    };
    command.current_dir(&home);
    command
}

/// The command that runs one of the scripts in Python.
pub fn script(name: &str) -> Command {
    let mut command = Command::new(home("confluent").join("venv/bin/python"));
    command.arg("-B").arg(drivers().join("python").join(name));
    command
}

/// The directory of an installed client.
fn installed(client: &ClientPackage) -> PathBuf {
    let all = root().join("tests/clients/.installed");
    let home = all.join(client.names[client.names.len() - 1]);
    let stamp = home.join("stamp");
    let wanted = wanted_stamp(client);
    for (program, packages) in client.programs {
        if !is_on_path(program) {
            run(
                Command::new(root().join(".ci/packages")).args(packages.split(' ')),
                packages,
            );
        }
    }

    let is_installed = || fs::read_to_string(&stamp).is_ok_and(|found| found == wanted);
    if is_installed() {
        return home;
    }

    // The package caches do not allow concurrent use, neither by threads nor by other test programs.
    fs::create_dir_all(&all).unwrap();
    let one_at_a_time = fs::File::create(all.join("lock")).unwrap();
    one_at_a_time.lock().unwrap();
    if is_installed() {
        return home;
    }

    let _ = fs::remove_dir_all(&home);
    fs::create_dir_all(&home).unwrap();
    eprintln!("installing {}", client.names.join(", "));
    let mut languages = Command::new(root().join(".ci/languages"));
    run(languages.args(client.languages), ".ci/languages");
    let mut shell = Command::new("bash");
    shell.args(["-c", client.install]).current_dir(&home);
    shell.env("DRIVERS", drivers()).env("ROOT", root());
    run(&mut shell, client.install);
    fs::write(stamp, wanted).unwrap();
    home
}

fn wanted_stamp(client: &ClientPackage) -> String {
    let mut hasher = DefaultHasher::new();
    client.install.hash(&mut hasher);
    for pin in client.pins {
        hash_contents(&drivers().join(pin), &mut hasher);
    }
    format!("{:016x}\n", hasher.finish())
}

/// Hashes a file, or every file below a directory.
fn hash_contents(path: &Path, hasher: &mut DefaultHasher) {
    if !path.is_dir() {
        return fs::read(path).unwrap().hash(hasher);
    }
    let entries = fs::read_dir(path).unwrap();
    let mut entries: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    for entry in entries {
        entry.file_name().hash(hasher);
        hash_contents(&entry, hasher);
    }
}

fn is_on_path(program: &str) -> bool {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&paths).any(|path| path.join(program).is_file())
}

fn run(command: &mut Command, what: &str) {
    let status = command
        .status()
        .unwrap_or_else(|error| panic!("{what}: {error}"));
    assert!(
        status.success(),
        "cannot install a client, this failed ({status}):\n{what}"
    );
}
