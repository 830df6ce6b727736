//! Limits a server process to half a core.

use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};

/// The length of each running phase and each stopped phase when signals limit the process, because no cgroup can be
/// created.
const HALF_PERIOD: Duration = Duration::from_millis(10);

/// Limits a server process to half a core until this guard is dropped.
#[derive(Debug)]
pub(super) enum ServerCpuLimitGuard {
    /// A cgroup below this program's own, with a quota of 50 ms in every 100 ms.
    Cgroup { folder: PathBuf, pid: u32 },
    /// A thread that alternates `SIGSTOP` and `SIGCONT` until it receives a message. While it is not stopped, the
    /// process may use several cores.
    DutyCycle { stop: mpsc::Sender<()>, thread: Option<JoinHandle<()>> },
}

impl ServerCpuLimitGuard {
    pub(super) fn apply(pid: u32) -> io::Result<Self> {
        if let Ok(limit) = Self::by_cgroup(pid) {
            return Ok(limit);
        }
        let pid = Pid::from_raw(pid as i32).ok_or_else(|| io::Error::other("invalid process id"))?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(HALF_PERIOD) == Err(RecvTimeoutError::Timeout)
                && kill_process(pid, Signal::STOP).is_ok()
            {
                thread::sleep(HALF_PERIOD);
                // This fails only if the process has exited.
                let _ = kill_process(pid, Signal::CONT);
            }
        });
        Ok(ServerCpuLimitGuard::DutyCycle { stop, thread: Some(thread) })
    }

    /// Returns the name of the mechanism, for the report.
    pub(super) fn name(&self) -> &'static str {
        match self {
            ServerCpuLimitGuard::Cgroup { .. } => "a cgroup",
            ServerCpuLimitGuard::DutyCycle { .. } => "SIGSTOP and SIGCONT",
        }
    }

    fn by_cgroup(pid: u32) -> io::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = |controller: &str| {
            let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
            lines.find(|(names, _)| names.split(',').any(|name| name == controller)).map(|(_, path)| path)
        };
        let (parent, file, quota) = match (own("cpu"), own("")) {
            (Some(version_1), _) => (format!("/sys/fs/cgroup/cpu{version_1}"), "cpu.cfs_quota_us", "50000"),
            (None, Some(version_2)) => (format!("/sys/fs/cgroup{version_2}"), "cpu.max", "50000 100000"),
            (None, None) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let folder = PathBuf::from(parent).join(format!("menagerie-{pid}"));
        fs::create_dir(&folder)?;
        let limit = ServerCpuLimitGuard::Cgroup { folder: folder.clone(), pid };
        // Reading fails if the folder is not a cgroup with the CPU controller.
        fs::read(folder.join(file))?;
        fs::write(folder.join(file), quota)?;
        fs::write(folder.join("cgroup.procs"), pid.to_string())?;
        Ok(limit)
    }
}

impl Drop for ServerCpuLimitGuard {
    fn drop(&mut self) {
        // These steps fail if the process has exited or was never moved.
        match self {
            ServerCpuLimitGuard::Cgroup { folder, pid } => {
                let _ = fs::write(folder.with_file_name("cgroup.procs"), pid.to_string());
                let _ = fs::remove_dir(folder);
            }
            ServerCpuLimitGuard::DutyCycle { stop, thread } => {
                let _ = stop.send(());
                let _ = thread.take().map(JoinHandle::join);
            }
        }
    }
}
