//! Creates the namespaces of a host, and starts processes in them.
//!
//! A process with threads cannot enter a user namespace, so children do that between `fork` and `exec`. The namespaces
//! have no names in the file system: the kernel removes them with their last descriptor and process.

use std::ffi::{CStr, CString};
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::ptr::null;
use std::sync::Arc;

use anyhow::{Context, Result};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, getegid, geteuid, pidfd_getfd, pidfd_open};

use super::netlink;
use crate::errno::checked;
use crate::process::Process;

/// The room for frames that this process has not read yet. The system may grant less.
const QUEUE_BYTES: i32 = 4 << 20;

/// A machine of its own, as far as a server can tell. It shares the file system and the user.
pub struct Host {
    name: String,
    /// The user namespace, and the network namespace.
    namespaces: Arc<[File; 2]>,
    cable: File,
}

impl Host {
    /// Creates a host with an address in a /24 network.
    ///
    /// # Errors
    /// If the system forbids unprivileged namespaces.
    pub fn create(name: &str, address: Ipv4Addr) -> Result<Host> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "read -r line"]).stdin(Stdio::piped());
        // SAFETY: the function makes only system calls.
        unsafe { command.pre_exec(unshare) };
        let creator = Process::spawn(&mut command).context("cannot create a user and a network namespace")?;
        let proc = |name: &str| format!("/proc/{}/{name}", creator.id());
        // The user stays the same, because some servers refuse to run as root.
        let same = |id: u32| format!("{id} {id} 1");
        fs::write(proc("setgroups"), "deny")
            .and_then(|()| fs::write(proc("uid_map"), same(geteuid().as_raw())))
            .and_then(|()| fs::write(proc("gid_map"), same(getegid().as_raw())))
            .context("cannot map the user into a namespace")?;
        let handle = pidfd_open(Pid::from_child(&creator.child), PidfdFlags::empty())?;
        let socket = |fd| {
            let socket = pidfd_getfd(&handle, fd, PidfdGetfdFlags::empty());
            socket.map(File::from).context("cannot take a socket from a namespace")
        };
        netlink::configure(&socket(1)?, address).context("cannot create a veth interface")?;
        let cable = socket(2)?;
        attach(&cable).context("cannot bind a packet socket")?;
        let namespaces = Arc::new([File::open(proc("ns/user"))?, File::open(proc("ns/net"))?]);
        Ok(Host { name: name.to_owned(), namespaces, cable })
    }

    /// The other end of its `eth0`. Each read and each write is one frame, and never blocks.
    #[must_use]
    pub fn cable(&self) -> &File {
        &self.cable
    }

    /// `/bin/sh` on this host, with the file `hosts` as `/etc/hosts`. When it exits or is killed, the kernel kills all its
    /// descendants. Death by a signal becomes the exit status 128 plus the signal's number.
    ///
    /// # Errors
    /// If the path has a zero byte.
    pub fn shell(&self, hosts: &Path) -> io::Result<Command> {
        let hosts = CString::new(hosts.as_os_str().as_bytes())?;
        let namespaces = Arc::clone(&self.namespaces);
        let name = self.name.clone();
        let mut command = Command::new("/bin/sh");
        // Process 1 ignores most signals and must reap orphans, so an outer shell takes that role.
        command.args(["-c", r#"/bin/sh "$@"; exit $?"#, "sh"]);
        // SAFETY: the function makes only system calls.
        unsafe { command.pre_exec(move || enter(&namespaces, &name, &hosts)) };
        Ok(command)
    }
}

/// Creates the namespaces, with a netlink socket in them as descriptor 1 and a packet socket as descriptor 2.
fn unshare() -> io::Result<()> {
    // SAFETY: these calls take no pointers, and nothing in this child uses the descriptors that are replaced.
    unsafe {
        checked(libc::unshare(libc::CLONE_NEWUSER | libc::CLONE_NEWNET))?;
        let routes = checked(libc::socket(libc::AF_NETLINK, libc::SOCK_RAW, libc::NETLINK_ROUTE))?;
        let frames = checked(libc::socket(libc::AF_PACKET, libc::SOCK_RAW | libc::SOCK_NONBLOCK, 0))?;
        checked(libc::dup2(routes, 1)).and(checked(libc::dup2(frames, 2))).map(drop)
    }
}

fn attach(socket: &File) -> io::Result<()> {
    let fd = socket.as_raw_fd();
    for (level, option, value) in [
        (libc::SOL_PACKET, libc::PACKET_VNET_HDR, 1),
        (libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, 1),
        (libc::SOL_SOCKET, libc::SO_RCVBUF, QUEUE_BYTES),
        (libc::SOL_SOCKET, libc::SO_SNDBUF, QUEUE_BYTES),
    ] {
        // SAFETY: the pointer is to an integer of four bytes.
        checked(unsafe { libc::setsockopt(fd, level, option, (&raw const value).cast(), 4) })?;
    }
    // SAFETY: the structure has only integers, and is passed with its size.
    unsafe {
        let address = libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
            sll_ifindex: netlink::CABLE,
            ..std::mem::zeroed()
        };
        checked(libc::bind(fd, (&raw const address).cast(), size_of_val(&address) as u32)).map(drop)
    }
}

/// Enters a host, and returns in a child that is process 1 of a new PID namespace. The parent passes on its exit status.
fn enter(namespaces: &[File; 2], name: &str, hosts: &CStr) -> io::Result<()> {
    // SAFETY: all pointers outlive their calls. This process has one thread, so it may fork; the parent never returns,
    // so nothing uses the descriptors that it closes.
    unsafe {
        for namespace in namespaces {
            checked(libc::setns(namespace.as_raw_fd(), 0))?;
        }
        checked(libc::unshare(
            libc::CLONE_NEWPID | libc::CLONE_NEWNS | libc::CLONE_NEWUTS | libc::CLONE_NEWIPC,
        ))?;
        // A kernel without this call is refused here, because the parent below could not report it.
        checked(libc::syscall(libc::SYS_close_range, u32::MAX, u32::MAX, 0))?;
        let child = checked(libc::fork())?;
        if child > 0 {
            libc::syscall(libc::SYS_close_range, 0, u32::MAX, 0);
            let mut status = 0;
            libc::waitpid(child, &mut status, 0);
            libc::_exit(if libc::WIFEXITED(status) {
                libc::WEXITSTATUS(status)
            } else {
                128 + libc::WTERMSIG(status)
            });
        }
        // Some containers refuse these mounts, and most servers do without them.
        let flags = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
        libc::mount(c"proc".as_ptr(), c"/proc".as_ptr(), c"proc".as_ptr(), flags, null());
        if libc::mount(hosts.as_ptr(), c"/etc/hosts".as_ptr(), null(), libc::MS_BIND, null()) == 0 {
            libc::sethostname(name.as_ptr().cast(), name.len());
        }
    }
    Ok(())
}
