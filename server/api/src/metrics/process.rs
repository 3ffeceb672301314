//! Reads the metrics of this process from the kernel, each time that `/metrics` is requested. They
//! have the names of the Prometheus libraries and of etcd.

use std::fs;

use metastore_metrics::{Scrape, report};
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};

/// Reports the metrics of the process. A value that cannot be read is omitted.
pub(super) fn collect_metrics(scrape: &mut Scrape) {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let limit = |resource| getrlimit(resource).current.unwrap_or(u64::MAX);
    let seconds = |ticks: u64| ticks as f64 / clock_ticks_per_second() as f64;

    let open_files = fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    let stat = Stat::read(&read("/proc/self/stat"));
    let start = stat.zip(boot_time(&read("/proc/stat")));
    let start = start.map(|(stat, boot)| boot as f64 + seconds(stat.start_ticks));
    let (received, sent) = octets(&read("/proc/self/net/netstat")).unzip();

    report! { scrape,
        Gauge "os_fd_limit" = limit(Resource::Nofile), "The file descriptor limit.";
        Gauge "os_fd_used" = open_files, "The number of used file descriptors.";
        Gauge "process_max_fds" = limit(Resource::Nofile), "Maximum number of open file descriptors.";
        Gauge "process_open_fds" = open_files, "Number of open file descriptors.";
        Counter "process_cpu_seconds_total" = stat.map(|stat| seconds(stat.cpu_ticks)), "Total user and system CPU time spent in seconds.";
        Gauge "process_start_time_seconds" = start, "Start time of the process since unix epoch in seconds.";
        Gauge "process_resident_memory_bytes" = stat.map(|stat| stat.resident_pages * page_size() as u64), "Resident memory size in bytes.";
        Gauge "process_virtual_memory_bytes" = stat.map(|stat| stat.virtual_bytes), "Virtual memory size in bytes.";
        Gauge "process_virtual_memory_max_bytes" = limit(Resource::As), "Maximum amount of virtual memory available in bytes.";
        Counter "process_network_receive_bytes_total" = received, "Number of bytes received by the process over the network.";
        Counter "process_network_transmit_bytes_total" = sent, "Number of bytes sent by the process over the network.";
    }
}

/// The fields of `/proc/<pid>/stat` that the metrics need (proc_pid_stat(5)).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    /// Start time of the process, relative to the start of the kernel.
    start_ticks: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Stat {
    fn read(text: &str) -> Option<Self> {
        // The second field is the name of the process in parentheses, and can contain any
        // character. So the fields are split only from the third one on.
        let (_, rest) = text.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            cpu_ticks: field(14)? + field(15)?,
            start_ticks: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }
}

/// Returns the Unix time at which the kernel started, from `/proc/stat`.
fn boot_time(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("btime "))?;
    line.trim().parse().ok()
}

/// Returns the received and the sent IP bytes from `net/netstat`, which has one line of names and
/// one of values. As in the Prometheus libraries, the numbers cover the whole network namespace of
/// the process.
fn octets(text: &str) -> Option<(u64, u64)> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt: "));
    let names = lines.next()?;
    let numbers = lines.next()?;
    let value = |column: &str| {
        let index = names.split(' ').position(|name| name == column)?;
        numbers.split(' ').nth(index)?.parse().ok()
    };
    Some((value("InOctets")?, value("OutOctets")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_fields_after_a_name_with_spaces() {
        let text = "7 (a) name) S 1 7 7 0 -1 4194560 100 0 0 0 30 12 0 0 20 0 9 0 5000 1048576 256 \
                    18446744073709551615 1 1 0 0 0 0 0 0 0 0 0 0 17 1 0 0 0 0 0\n";
        let expected = Stat {
            cpu_ticks: 42,
            start_ticks: 5000,
            virtual_bytes: 1_048_576,
            resident_pages: 256,
        };
        assert_eq!(Stat::read(text), Some(expected));
        assert_eq!(Stat::read("7 (short"), None);
    }

    #[test]
    fn reads_the_bytes_of_ip() {
        let text =
            "TcpExt: A B\nTcpExt: 1 2\nIpExt: InNoRoutes InOctets OutOctets\nIpExt: 0 30 40\n";
        assert_eq!(octets(text), Some((30, 40)));
        assert_eq!(octets("IpExt: A\n"), None);
    }

    #[test]
    fn collects_all_metrics_of_this_process() {
        let mut scrape = Scrape::default();
        collect_metrics(&mut scrape);
        for family in scrape.families {
            assert_eq!(family.series.len(), 1, "{}", family.name);
        }
        assert_eq!(boot_time("cpu 1\nbtime 1700000000\n"), Some(1_700_000_000));
    }
}
