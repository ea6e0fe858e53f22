//! A child process that ends together with everything that it has started.

use std::ffi::OsStr;
use std::io;
use std::os::windows::io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle};
use std::os::windows::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus};

use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOBOBJECT_EXTENDED_LIMIT_INFORMATION, JobObjectExtendedLimitInformation,
    SetInformationJobObject,
};
use windows_sys::Win32::System::Threading::CREATE_NEW_PROCESS_GROUP;

use crate::program_search::find_program;

/// The processes belong to a job object, and Windows kills them when its handle is closed.
#[derive(Debug)]
pub struct ProcessTree {
    child: Child,
    job: Option<OwnedHandle>,
}

impl ProcessTree {
    /// Windows has no signals, so `terminate`, `pause` and `resume` do nothing.
    pub const HAS_SIGNALS: bool = false;

    pub fn spawn(mut command: Command) -> io::Result<ProcessTree> {
        let job = new_job()?;
        let handle = job.as_raw_handle();
        let tree = ProcessTree {
            child: command.creation_flags(CREATE_NEW_PROCESS_GROUP).spawn()?,
            job: Some(job),
        };
        // SAFETY: `tree` keeps both handles open.
        if unsafe { AssignProcessToJobObject(handle, tree.child.as_raw_handle()) } == 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(tree)
    }

    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        if status.is_some() {
            self.job = None;
        }
        Ok(status)
    }

    pub fn terminate(&mut self) {}

    pub fn pause(&self) {}

    pub fn resume(&self) {}

    pub fn is_listening(&self) -> bool {
        false
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        self.job = None;
        // These fail only if the child has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn new_job() -> io::Result<OwnedHandle> {
    // SAFETY: both arguments may be null.
    let handle = unsafe { CreateJobObjectW(std::ptr::null(), std::ptr::null()) };
    if handle.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is open, and nothing else owns it.
    let job = unsafe { OwnedHandle::from_raw_handle(handle) };
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
    let (class, bytes) = (
        JobObjectExtendedLimitInformation,
        size_of_val(&limits) as u32,
    );
    // SAFETY: `limits` has the type and the size that `class` asks for.
    if unsafe { SetInformationJobObject(handle, class, (&raw const limits).cast(), bytes) } == 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(job)
}

/// The standard library runs a batch file through cmd and quotes its arguments. It also finds a name that has its extension.
pub fn program_command(name: &OsStr) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = find_program(name, &path, std::env::var("PATHEXT").ok().as_deref());
    // An absolute path has backslashes, which cmd needs.
    let found = found.and_then(|file| std::path::absolute(file).ok());
    Command::new(found.unwrap_or_else(|| name.into()))
}

pub fn shell_command(line: &OsStr) -> Command {
    let mut command = Command::new("cmd");
    // cmd does not follow the usual rules for quoting arguments.
    command.arg("/C").raw_arg(line);
    command
}
