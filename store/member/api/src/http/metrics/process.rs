//! Metrics of the process from the kernel, with the names of the Prometheus client libraries.

use std::fs;

use procfs::process::{Process, Stat};
use rustix::process::{Resource, getrlimit};

use crate::metrics::MetricsText;

/// Leaves out what the kernel does not report, for example without /proc.
pub fn write(text: &mut MetricsText) {
    if let Some(stat) = stat() {
        write_times(&stat, text);
        text.gauge(
            "process_virtual_memory_bytes",
            "Virtual memory size in bytes.",
        )
        .value(stat.vsize);
        text.gauge(
            "process_resident_memory_bytes",
            "Resident memory size in bytes.",
        )
        .value(resident_bytes(&stat));
    }
    if let Ok(open_fds) = Process::myself().and_then(|process| process.fd_count()) {
        text.gauge("process_open_fds", "Number of open file descriptors.")
            .value(open_fds);
        text.gauge("os_fd_used", "The number of used file descriptors.")
            .value(open_fds);
    }
    let netstat = fs::read_to_string("/proc/self/net/netstat");
    write_network(&netstat.unwrap_or_default(), text);
    text.gauge(
        "process_virtual_memory_max_bytes",
        "Maximum amount of virtual memory available in bytes.",
    )
    // Without a limit, the value is the largest number, as in the client libraries.
    .value(getrlimit(Resource::As).current.unwrap_or(u64::MAX));
    if let Some(limit) = fd_limit_of_process() {
        text.gauge(
            "process_max_fds",
            "Maximum number of open file descriptors.",
        )
        .value(limit);
        text.gauge("os_fd_limit", "The file descriptor limit.")
            .value(limit);
    }
}

fn write_times(stat: &Stat, text: &mut MetricsText) {
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    text.counter(
        "process_cpu_seconds_total",
        "Total user and system CPU time spent in seconds.",
    )
    .value(seconds(stat.utime.saturating_add(stat.stime)));
    if let Ok(boot) = procfs::boot_time_secs() {
        text.gauge(
            "process_start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
        )
        .value(boot as f64 + seconds(stat.starttime));
    }
}

/// The kernel counts received and sent bytes per network namespace, not per process. A container has its own namespace.
fn write_network(netstat: &str, text: &mut MetricsText) {
    let mut lines = netstat.lines().filter(|line| line.starts_with("IpExt:"));
    let (Some(names), Some(counts)) = (lines.next(), lines.next()) else {
        return;
    };
    for (name, count) in names.split(' ').zip(counts.split(' ')) {
        match name {
            "InOctets" => text.counter(
                "process_network_receive_bytes_total",
                "Number of bytes received by the process over the network.",
            ),
            "OutOctets" => text.counter(
                "process_network_transmit_bytes_total",
                "Number of bytes sent by the process over the network.",
            ),
            _ => continue,
        }
        .value(count.parse::<u64>().unwrap_or_default());
    }
}

/// The resident memory of the process in bytes.
pub fn resident_bytes_of_process() -> Option<u64> {
    stat().as_ref().map(resident_bytes)
}

pub fn threads_of_process() -> Option<i64> {
    stat().map(|stat| stat.num_threads)
}

/// The soft limit for open files. `None` without a limit.
pub fn fd_limit_of_process() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

fn stat() -> Option<Stat> {
    Process::myself().ok()?.stat().ok()
}

fn resident_bytes(stat: &Stat) -> u64 {
    stat.rss.saturating_mul(procfs::page_size())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_its_metrics() {
        let mut text = MetricsText::default();
        write(&mut text);
        let page = text.finish();
        for name in [
            "process_cpu_seconds_total ",
            "process_start_time_seconds ",
            "process_resident_memory_bytes ",
            "os_fd_used ",
            "process_network_receive_bytes_total ",
            "process_virtual_memory_max_bytes ",
        ] {
            assert!(
                page.lines().any(|line| line.starts_with(name)),
                "{name} is not in {page}"
            );
        }
    }
}
