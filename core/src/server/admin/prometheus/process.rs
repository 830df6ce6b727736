//! The standard `process_*` metrics of Prometheus clients. Values that the OS does not provide are omitted.

use rustix::time::{ClockId, clock_gettime};

use super::text::PrometheusEncoder;
use crate::server::monitor;

pub(super) fn write(text: &mut PrometheusEncoder, started_s: u64) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu_seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    text.counter("process_cpu_seconds_total", "User and system CPU time.", cpu_seconds);
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |key| {
        let kb: u64 =
            status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok())?;
        Some(kb << 10)
    };
    let (open_files, max_files) = monitor::file_descriptors();
    for (name, help, value) in [
        ("process_start_time_seconds", "When the server started, since the Unix epoch.", Some(started_s)),
        ("process_resident_memory_bytes", "Resident memory.", bytes("VmRSS:")),
        ("process_virtual_memory_bytes", "Virtual memory.", bytes("VmSize:")),
        ("process_open_fds", "Open files and sockets.", open_files),
        ("process_max_fds", "The limit of open files and sockets.", max_files),
    ] {
        if let Some(value) = value {
            text.gauge(name, help, value);
        }
    }
}
