//! System calls and files that only Linux has.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use rustix::fs::{Advice, MemfdFlags, fadvise, memfd_create};
use rustix::net::sockopt::set_tcp_user_timeout;
use rustix::process::Rlimit;
use tokio::net::TcpStream;

/// Closes the connection if the peer does not accept sent data within the timeout.
pub(crate) fn set_send_timeout(stream: &TcpStream, timeout_ms: u32) -> io::Result<()> {
    Ok(set_tcp_user_timeout(stream, timeout_ms)?)
}

/// Advises the kernel to serve the next read of a synced file from the storage.
pub(crate) fn bypass_page_cache(file: &File) -> io::Result<()> {
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Returns the highest soft limit on open files that this process can set. `None` is unlimited.
pub(crate) fn highest_file_limit(limit: Rlimit) -> Option<u64> {
    limit.maximum
}

/// Returns the path with which this process can execute itself again.
pub(crate) fn own_executable() -> io::Result<PathBuf> {
    // If the executable was replaced or deleted, the link still refers to the running binary.
    let existing = env::current_exe().ok().filter(|path| path.exists());
    Ok(existing.unwrap_or_else(|| "/proc/self/exe".into()))
}

/// Reads a file of proc(5). Returns an empty string if it is unavailable.
pub(crate) fn read_proc(name: &str) -> String {
    fs::read_to_string(Path::new("/proc").join(name)).unwrap_or_default()
}

/// Returns the lowest of the cgroup limits and the physical memory.
pub(crate) fn memory_limit() -> Option<u64> {
    system_limit(Path::new("/"))
}

/// Reads the physical memory and the cgroup limits from the file system at `root`.
fn system_limit(root: &Path) -> Option<u64> {
    let read = |path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let physical = read("proc/meminfo").lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.strip_suffix("kB")?;
        kib.trim().parse::<u64>().ok()?.checked_mul(1024)
    });
    let cgroups = read("proc/self/cgroup");
    cgroups.lines().filter_map(|line| cgroup_limit(root, line)).chain(physical).min()
}

/// Returns the memory limit for one line of `/proc/self/cgroup`.
fn cgroup_limit(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, file) = if controllers.is_empty() {
        ("sys/fs/cgroup", "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    // The limits of the ancestors apply too. In a container without a cgroup namespace, `group` is
    // a path on the host, and the container's own limit is at the mount point.
    let limit = |group: &Path| {
        fs::read_to_string(root.join(mount).join(group).join(file)).ok()?.trim().parse().ok()
    };
    Path::new(group).ancestors().filter_map(limit).min()
}

/// Creates a file in memory. Returns it with a path that is valid while it is open.
pub fn memory_file() -> Option<(PathBuf, File)> {
    let file = File::from(memfd_create("quorate", MemfdFlags::CLOEXEC).ok()?);
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    path.exists().then_some((path, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(cgroup: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       8 kB\nMemFree:        1 kB");
        write("proc/self/cgroup", cgroup);
        for (path, text) in limits {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        system_limit(root.path())
    }

    #[test]
    fn system_limit_is_lowest_of_cgroups_and_physical_memory() {
        assert_eq!(limit_with("0::/", &[("memory.max", "100")]), Some(100));
        assert_eq!(limit_with("0::/", &[("memory.max", "max")]), Some(8192));
        let nested = [("a/memory.max", "200"), ("a/b/memory.max", "300"), ("c/memory.max", "1")];
        assert_eq!(limit_with("0::/a/b", &nested), Some(200));
        let v1 = "5:cpu:/x\n4:memory:/docker/abc\n0::/";
        let file = "memory/memory.limit_in_bytes";
        assert_eq!(limit_with(v1, &[(file, "400")]), Some(400));
        assert_eq!(limit_with(v1, &[(file, "9223372036854771712")]), Some(8192));
    }
}
