//! Apache Kafka's own brokers as processes, for comparisons: `make bench` and `make compare` share this file. They are
//! installed from Maven Central when first wanted; that takes `mvn`, running them `java`.

#[allow(dead_code, reason = "not every program that shares this file logs in")]
pub mod secure;

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use klar_testing::PortBlock;

const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Any 16 bytes will do.
const CLUSTER_ID: &str = "a2xhci1iZW5jaC0wMDAwMQ";
/// Runs a program until the pipe to this shell's stdin closes, which it does however our process ends.
pub const UNTIL_CLOSED: &str =
    "\"$0\" \"$@\" </dev/null & program=$!; cat >/dev/null; kill -9 $program; wait $program";
/// An ApiVersions request of version 0.
const API_VERSIONS_REQUEST: &[u8] = &[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// One or more Apache Kafka brokers; the first one is also the controller.
pub struct ApacheCluster {
    /// Where the first broker listens.
    pub bootstrap: String,
    dir: PathBuf,
    children: Vec<Child>,
    /// Each listener's name and port, broker by broker.
    listeners: Vec<(&'static str, u16)>,
    _ports: PortBlock,
}

/// Listeners and formatting options beyond a plain PLAINTEXT broker.
#[derive(Default)]
struct ExtraSetup {
    listeners: &'static [&'static str],
    /// Arguments of `kafka-storage format`.
    format: &'static [&'static str],
}

impl ApacheCluster {
    /// Starts them on an empty directory, with these options for Java and these settings beside what a broker needs.
    pub fn start(
        dir: &Path,
        brokers: usize,
        options: &[&str],
        settings: &[&str],
    ) -> io::Result<ApacheCluster> {
        ApacheCluster::start_with(dir, brokers, options, settings, &ExtraSetup::default())
    }

    fn start_with(
        dir: &Path,
        brokers: usize,
        options: &[&str],
        settings: &[&str],
        extras: &ExtraSetup,
    ) -> io::Result<ApacheCluster> {
        let libs = installed()?;
        let _ = fs::remove_dir_all(dir);
        fs::create_dir_all(dir)?;
        let names = [&["PLAINTEXT"], extras.listeners].concat();
        let block = PortBlock::claim();
        let controller = block.first;
        let free = block.ports().skip(1).take(brokers * names.len());
        assert_eq!(free.len(), brokers * names.len(), "too many listeners");
        let mut apache = ApacheCluster {
            bootstrap: String::new(),
            dir: dir.to_path_buf(),
            children: Vec::new(),
            listeners: names.iter().copied().cycle().zip(free).collect(),
            _ports: block,
        };
        let mut ports = Vec::new();
        for (node, listeners) in (1..).zip(apache.listeners.chunks(names.len())) {
            let file = write_settings(dir, node, listeners, controller, settings)?;
            if node == 1 {
                let mut format = java(&libs, options, "kafka.tools.StorageTool");
                format.args(["format", "-t", CLUSTER_ID, "-c"]).arg(&file);
                format.args(extras.format);
                if !format.stderr(log(dir, "format")?).status()?.success() {
                    return Err(io::Error::other("its directory cannot be formatted"));
                }
            }
            let broker = java(&libs, options, "kafka.Kafka");
            let child = Command::new("bash")
                .args(["-c", UNTIL_CLOSED])
                .arg(broker.get_program())
                .args(broker.get_args())
                .arg(&file)
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(log(dir, &format!("broker-{node}"))?)
                .spawn()?;
            apache.children.push(child);
            ports.push(listeners[0].1);
        }
        apache.bootstrap = format!("127.0.0.1:{}", ports[0]);
        let begun = Instant::now();
        while !ports.iter().all(|port| is_responding(*port)) {
            if begun.elapsed() > START_TIMEOUT {
                return Err(io::Error::other("Apache Kafka does not start"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(apache)
    }
}

impl ApacheCluster {
    /// The pids of the brokers themselves, not of the shells that stop them.
    #[allow(
        dead_code,
        reason = "not every program that shares this file weighs them"
    )]
    pub fn pids(&self) -> Vec<u32> {
        let below = |shell: u32| {
            let children = fs::read_to_string(format!("/proc/{shell}/task/{shell}/children"));
            let children = children.unwrap_or_default();
            let pids = children.split_whitespace();
            let is_java = |pid: &u32| {
                let name = fs::read_to_string(format!("/proc/{pid}/comm"));
                name.is_ok_and(|name| name.trim() == "java")
            };
            let pids = pids.filter_map(|pid| pid.parse().ok());
            pids.filter(is_java).collect::<Vec<u32>>()
        };
        self.children
            .iter()
            .flat_map(|child| below(child.id()))
            .collect()
    }
}

impl Drop for ApacheCluster {
    fn drop(&mut self) {
        for child in &mut self.children {
            drop(child.stdin.take());
            let _ = child.wait();
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Writes one broker's properties file and returns its path.
fn write_settings(
    dir: &Path,
    node: usize,
    listeners: &[(&str, u16)],
    controller: u16,
    settings: &[&str],
) -> io::Result<PathBuf> {
    let logs = dir.join(format!("logs-{node}"));
    let url = |(name, port): &(&str, u16)| format!("{name}://127.0.0.1:{port}");
    let listeners = listeners.iter().map(url).collect::<Vec<_>>().join(",");
    let (roles, listeners) = match node {
        1 => (
            "broker,controller",
            format!("{listeners},CONTROLLER://127.0.0.1:{controller}"),
        ),
        _ => ("broker", listeners),
    };
    if node > 1 {
        // This is all that formatting a broker-only directory would do, and it saves starting a Java process.
        fs::create_dir_all(&logs)?;
        let identity = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={node}\n");
        fs::write(logs.join("meta.properties"), identity)?;
    }
    let mut properties = format!(
        "process.roles={roles}\nnode.id={node}\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
         listeners={listeners}\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n",
        logs.display()
    );
    for setting in settings {
        properties.push_str(setting);
        properties.push('\n');
    }
    let file = dir.join(format!("server-{node}.properties"));
    fs::write(&file, properties)?;
    Ok(file)
}

fn java(libs: &Path, options: &[&str], class: &str) -> Command {
    let mut command = Command::new("java");
    command
        .args(options)
        .arg("-cp")
        .arg(format!("{}/*", libs.display()))
        .arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
        .arg(class)
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    command
}

fn log(dir: &Path, name: &str) -> io::Result<fs::File> {
    fs::File::create(dir.join(format!("{name}.log")))
}

fn is_responding(port: u16) -> bool {
    let ask = || -> io::Result<()> {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(API_VERSIONS_REQUEST)?;
        stream.read_exact(&mut [0; 4])
    };
    ask().is_ok()
}

/// The directory of Apache Kafka's jars, below the repository's `target/`. Installs them if necessary.
pub fn installed() -> io::Result<PathBuf> {
    install("tests/apache/pom.xml", "target/apache-kafka")
}

/// Installs what a Maven project depends on, and returns the directory of the jars. Both paths start at the repository.
pub fn install(project: &str, home: &str) -> io::Result<PathBuf> {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or(env!("CARGO_MANIFEST_DIR").into());
    let here = Path::new(&here);
    let root = here
        .ancestors()
        .find(|dir| dir.join(project).exists())
        .ok_or_else(|| io::Error::other(format!("{project} is not there")))?;
    let (pom, home) = (root.join(project), root.join(home));
    let wanted = fs::read_to_string(&pom)?;
    let libs = home.join("libs");

    // Another test program may be installing it at this moment.
    fs::create_dir_all(home.parent().unwrap_or(root))?;
    let one_at_a_time = fs::File::create(home.with_extension("lock"))?;
    one_at_a_time.lock()?;

    // Record what was installed, so that a change of version triggers a new download.
    let done = home.join("done.xml");
    if fs::read_to_string(&done).is_ok_and(|done| done == wanted) {
        return Ok(libs);
    }
    let _ = fs::remove_dir_all(&home);
    fs::create_dir_all(&home)?;
    fs::copy(&pom, home.join("pom.xml"))?;
    println!("installing Apache Kafka");
    let copied = Command::new("mvn")
        .args([
            "-q",
            "-B",
            "dependency:copy-dependencies",
            "-DoutputDirectory=libs",
        ])
        .current_dir(&home)
        .status()
        .map_err(|error| io::Error::other(format!("mvn (the package maven) is wanted: {error}")))?;
    if !copied.success() {
        return Err(io::Error::other("mvn cannot install Apache Kafka"));
    }
    fs::write(done, wanted)?;
    Ok(libs)
}
