//! klar's window with the cars demo, on an X display of its own and with a temporary home directory.
//!
//! It needs Xvfb, openbox and xdotool. Every step waits for its effect, so that no row measures the wrong state.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use klar_testing::holds_within;

use crate::server::{ServerKind, klar_command, log_file};

const CARS_DEMO: &str = include_str!("../../../src/ui/query/assets/scenes/connected-cars.toml");
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Mesa reports this variable as the renderer's name. klar draws fewer frames if it recognises a software renderer, but
/// most users have a GPU. Set it to `llvmpipe` to measure the slower pace.
const RENDERER_VARIABLE: &str = "force_gl_renderer";

pub struct DemoWindow {
    home: PathBuf,
    display: String,
    window_id: String,
    /// The invisible window that has the focus while no application has it.
    openbox_window_id: String,
    /// Xvfb, openbox and klar, in this order.
    processes: Vec<Child>,
}

impl DemoWindow {
    /// Returns once the window has the focus and the demo writes records.
    pub fn open(home: &Path) -> io::Result<DemoWindow> {
        fs::create_dir_all(home)?;
        let mut window = DemoWindow {
            home: fs::canonicalize(home)?,
            display: String::new(),
            window_id: String::new(),
            openbox_window_id: String::new(),
            processes: Vec::new(),
        };
        window.start_display()?;
        window.start_klar()?;
        Ok(window)
    }

    pub fn pid(&self) -> u32 {
        self.processes.last().expect("klar was started").id()
    }

    /// Presses a view's key. `view` is its name in the window's settings.
    pub fn show(&self, key: &str, view: &str) -> io::Result<()> {
        self.xdotool(&["key", key])?;
        wait_until(&format!("the window shows {view}"), || {
            let file = fs::read(self.home.join(".config/klar/window.json")).unwrap_or_default();
            serde_json::from_slice(&file)
                .is_ok_and(|saved: serde_json::Value| saved["view"] == view)
        })
    }

    pub fn unfocus(&self) -> io::Result<()> {
        self.xdotool(&["windowfocus", &self.openbox_window_id])?;
        // If openbox gave the focus back, it would do so within this time.
        std::thread::sleep(Duration::from_millis(300));
        wait_until("the window has lost the focus", || !self.has_focus())
    }

    pub fn minimise(&self) -> io::Result<()> {
        self.xdotool(&["windowminimize", &self.window_id])?;
        wait_until("the window is minimised", || self.find_visible().is_err())
    }

    fn start_display(&mut self) -> io::Result<()> {
        let mut xvfb = self.isolate(Command::new("Xvfb"));
        xvfb.args("-displayfd 1 -screen 0 1600x1050x24 -nolisten tcp -noreset".split(' '));
        let stdout = self.spawn(xvfb.stdout(Stdio::piped()))?.stdout.take();
        let number = stdout.and_then(|stdout| BufReader::new(stdout).lines().next());
        let number = number.ok_or_else(|| io::Error::other("Xvfb did not start"))??;
        self.display = format!(":{number}");

        let mut openbox = self.isolate(Command::new("openbox"));
        openbox.args(["--startup", "touch managed"]);
        self.spawn(openbox.current_dir(&self.home))?;
        wait_until("openbox is ready", || self.home.join("managed").exists())?;
        self.openbox_window_id = self.xdotool(&["getwindowfocus", "-f"])?;

        // The pointer starts in the middle, where it would open tooltips.
        self.xdotool(&["mousemove", "1", "1"]).map(drop)
    }

    fn start_klar(&mut self) -> io::Result<()> {
        let start_file = self.home.join("cars.toml");
        fs::write(&start_file, CARS_DEMO)?;

        let renderer = std::env::var_os(RENDERER_VARIABLE).unwrap_or(OsString::from("GPU"));
        let mut klar = self.isolate(klar_command()?);
        klar.args(["--port", "0", "--start"]).arg(start_file);
        // On one core, Mesa would otherwise render on the window's thread.
        klar.env("LP_NUM_THREADS", "2")
            .env(RENDERER_VARIABLE, renderer);
        self.spawn(klar.stderr(log_file(ServerKind::Klar)?))?;

        wait_until("the window opens", || self.find_visible().is_ok())?;
        self.window_id = self.find_visible()?;
        wait_until("the window has the focus", || self.has_focus())?;

        for condition in [&["ready"][..], &["records", "positions", "1"]] {
            let mut ctl = self.isolate(klar_command()?);
            ctl.args(["ctl", "--data-dir"])
                .arg(self.home.join(".local/share/klar"));
            output_of(ctl.arg("wait").args(condition))?;
        }
        Ok(())
    }

    fn find_visible(&self) -> io::Result<String> {
        self.xdotool(&["search", "--onlyvisible", "--class", "^klar$"])
    }

    fn has_focus(&self) -> bool {
        let focused = self.xdotool(&["getwindowfocus", "-f"]);
        focused.is_ok_and(|id| id == self.window_id)
    }

    fn xdotool(&self, arguments: &[&str]) -> io::Result<String> {
        output_of(self.isolate(Command::new("xdotool")).args(arguments))
    }

    /// Keeps a command away from the user's desktop, settings and records.
    fn isolate(&self, mut command: Command) -> Command {
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", &self.home)
            .env("XDG_RUNTIME_DIR", &self.home)
            .env("DISPLAY", &self.display)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    fn spawn(&mut self, command: &mut Command) -> io::Result<&mut Child> {
        let child = command.spawn().map_err(|error| failure(command, error))?;
        Ok(self.processes.push_mut(child))
    }
}

impl Drop for DemoWindow {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            // SIGKILL would leave the socket of Xvfb behind.
            unsafe { libc::kill(process.id() as i32, libc::SIGTERM) };
            holds_within(Duration::from_secs(2), || {
                !matches!(process.try_wait(), Ok(None))
            });
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.home);
    }
}

fn output_of(command: &mut Command) -> io::Result<String> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.output().map_err(|error| failure(command, error))?;
    if !output.status.success() {
        return Err(failure(command, String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn failure(command: &Command, reason: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {reason}", command.get_program().display()))
}

fn wait_until(what: &str, condition: impl FnMut() -> bool) -> io::Result<()> {
    holds_within(STEP_TIMEOUT, condition)
        .then_some(())
        .ok_or_else(|| io::Error::other(format!("timed out waiting until {what}")))
}
