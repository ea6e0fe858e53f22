//! The local socket that `klar ctl` talks to: one JSON line in, one JSON line out; many where records are read.
//!
//! It lies in the data directory, and only its owner may open it. A slow or hostile line costs at most [`LINE_BYTES`].
//! Commands run exactly as the window's do.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::{BrokerFiles, ClusterSnapshot, Command, Done, ExportPlan, Failure, Isolation};
use klar_system::{LocalAcceptor, LocalListener, LocalStream, local_path};
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_local;

use super::{Request, link};

/// The socket's name in the data directory.
pub const SOCKET: &str = "ctl.sock";
/// Where the socket is when it cannot be in the data directory: a file with its path. Its path may be too long, and on
/// Windows a socket is no file.
pub const SOCKET_ELSEWHERE: &str = "ctl.path";
/// Longest line one question may have, bytes.
const LINE_BYTES: u64 = 1024 * 1024;
/// How long an asker may take for its line.
const LINE_WAIT: std::time::Duration = std::time::Duration::from_secs(5);
/// Pieces of text that wait to be written.
const TEXTS_QUEUED: usize = 4;
/// Conversations at a time.
const CONVERSATIONS: usize = 16;

/// What can be asked.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Ask {
    /// The picture the window draws.
    Snapshot,
    /// The files of a broker that does not run.
    Files { broker: BrokerId },
    /// Run a command and tell how it ended.
    Run { command: Command },
    /// Records as an export writes them, but into the answer: any number of [`Told::Text`] before the end.
    Read {
        plan: ExportPlan,
        #[serde(default)]
        isolation: Isolation,
    },
}

/// What comes back.
#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Told {
    Snapshot(Arc<ClusterSnapshot>),
    Files(BrokerFiles),
    Text(String),
    Done(Done),
    Failed(Failure),
}

/// What comes back, as the asker reads it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Heard {
    Files(BrokerFiles),
    Text(String),
    Done(Done),
    Failed(Failure),
}

/// The open socket; it goes when this is dropped.
#[derive(Debug)]
pub struct Control {
    listener: LocalListener,
    /// The file that says where it is, if it is elsewhere.
    pointer: Option<PathBuf>,
}

impl Control {
    /// Opens the socket for `dir`. The directory's lock is ours, so a socket found there is a dead one's.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn open(dir: &Path) -> io::Result<Control> {
        let wished = dir.join(SOCKET);
        let path = local_path(&wished);
        let listener = LocalListener::bind(&path)?;
        let pointer = dir.join(SOCKET_ELSEWHERE);
        if path == wished {
            // One that a klar left which was killed on another system.
            let _ = std::fs::remove_file(pointer);
            let pointer = None;
            return Ok(Control { listener, pointer });
        }
        std::fs::write(&pointer, path.as_os_str().as_encoded_bytes())?;
        let pointer = Some(pointer);
        Ok(Control { listener, pointer })
    }

    /// Whoever asks from now on waits for [`Control::converse`]. Within the runtime that this is called in.
    pub fn listen(&self) -> io::Result<LocalAcceptor> {
        self.listener.acceptor()
    }

    /// Answers whoever asks, until dropped.
    pub async fn converse(
        &self,
        acceptor: io::Result<LocalAcceptor>,
        requests: mpsc::Sender<Request>,
    ) {
        let mut acceptor = match acceptor {
            Ok(acceptor) => acceptor,
            Err(error) => {
                tracing::error!("`klar ctl` cannot reach this klar: {error}");
                return std::future::pending().await;
            }
        };
        let turns = Arc::new(Semaphore::new(CONVERSATIONS));
        loop {
            let Ok(turn) = Arc::clone(&turns).acquire_owned().await else {
                return;
            };
            let Ok(stream) = acceptor.accept().await else {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                continue;
            };
            let requests = requests.clone();
            spawn_local(async move {
                if let Err(error) = answer(stream, requests).await {
                    tracing::debug!("ctl: {error}");
                }
                drop(turn);
            });
        }
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        if let Some(pointer) = &self.pointer {
            // Gone already is what we want.
            let _ = std::fs::remove_file(pointer);
        }
    }
}

/// The socket of the klar that runs on `dir`.
pub fn socket_of(dir: &Path) -> PathBuf {
    match std::fs::read_to_string(dir.join(SOCKET_ELSEWHERE)) {
        Ok(path) => PathBuf::from(path),
        Err(_) => dir.join(SOCKET),
    }
}

async fn answer(stream: LocalStream, requests: mpsc::Sender<Request>) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut lines = BufReader::new(reader.take(LINE_BYTES));
    let mut line = String::new();
    tokio::time::timeout(LINE_WAIT, lines.read_line(&mut line)).await??;
    let mut asker = lines.into_inner().into_inner();
    let (told, stopping) = match serde_json::from_str::<Ask>(&line) {
        Ok(ask) => {
            let stopping = matches!(
                ask,
                Ask::Run {
                    command: Command::Stop
                }
            );
            let told = tokio::select! {
                told = ask_cluster(ask, &requests, &mut writer) => told?,
                // Nobody waits any more for what may take as long as time stands still.
                () = hung_up(&mut asker) => return Ok(()),
            };
            (told, stopping)
        }
        Err(error) => (not_understood(&error), false),
    };
    write_line(&mut writer, &told).await?;
    if stopping {
        // The asker waits for the end of the program, which closes this for us.
        std::future::pending::<()>().await;
    }
    Ok(())
}

async fn write_line(writer: &mut (impl AsyncWrite + Unpin), told: &Told) -> io::Result<()> {
    let mut text = serde_json::to_vec(told).map_err(io::Error::other)?;
    text.push(b'\n');
    writer.write_all(&text).await
}

/// Waits until the asker is gone; what else it says is nothing we know.
async fn hung_up(asker: &mut (impl AsyncRead + Unpin)) {
    let mut more = [0; 64];
    while matches!(asker.read(&mut more).await, Ok(bytes) if bytes > 0) {}
}

/// The end of the answer. What comes before it is written at once.
async fn ask_cluster(
    ask: Ask,
    requests: &mpsc::Sender<Request>,
    writer: &mut (impl AsyncWrite + Unpin),
) -> io::Result<Told> {
    let (reply, outcome) = oneshot::channel();
    let request = match ask {
        Ask::Snapshot => {
            let (reply, picture) = oneshot::channel();
            // A cluster that is gone drops the reply, too.
            let _ = requests.send(Request::Snapshot(reply)).await;
            return Ok(picture.await.map_or_else(|_| going_down(), Told::Snapshot));
        }
        Ask::Files { broker } => {
            let (reply, files) = oneshot::channel();
            let _ = requests.send(Request::Files(broker, reply)).await;
            return Ok(match files.await {
                Ok(Ok(files)) => files.await.map_or_else(|_| going_down(), Told::Files),
                Ok(Err(failure)) => Told::Failed(failure),
                Err(_) => going_down(),
            });
        }
        Ask::Run { command } => Request::Run(command, reply),
        Ask::Read { plan, isolation } => {
            let (texts, mut written) = mpsc::channel(TEXTS_QUEUED);
            let read = Request::Read((plan, isolation), texts, reply);
            let _ = requests.send(read).await;
            while let Some(text) = written.recv().await {
                let text = String::from_utf8_lossy(&text).into_owned();
                write_line(writer, &Told::Text(text)).await?;
            }
            return Ok(told(outcome.await));
        }
    };
    let _ = requests.send(request).await;
    Ok(told(outcome.await))
}

fn told(outcome: Result<Result<Done, Failure>, oneshot::error::RecvError>) -> Told {
    match outcome {
        Ok(Ok(done)) => Told::Done(done),
        Ok(Err(failure)) => Told::Failed(failure),
        Err(_) => going_down(),
    }
}

fn going_down() -> Told {
    Told::Failed(link::going_down())
}

fn not_understood(error: &serde_json::Error) -> Told {
    Told::Failed(Failure {
        name: "NOT_UNDERSTOOD".into(),
        what: format!("the question is no JSON this version knows: {error}"),
        what_to_do: "Use the ctl of the same klar.".into(),
    })
}
