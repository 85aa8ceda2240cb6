//! Stops chosen system calls of child processes until this process answers: seccomp_unotify(2).

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, c_long, sock_filter};

use crate::errno::checked;

/// `AUDIT_ARCH_*`. The calls of 32-bit programs have other numbers, and pass unseen.
const ARCHITECTURE: u32 = if cfg!(target_arch = "x86_64") { 0xc000_003e } else { 0xc000_00b7 };

/// What the filter does with a system call.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    Stop,
    /// Stops it if the argument at this position has one of these bits.
    StopIf(u32, i32),
    /// Stops it if the argument at this position has one of these values.
    StopIfOneOf(u32, &'static [u32; 2]),
    /// Fails it as an older kernel would.
    Unavailable,
}

/// A system call that waits for its answer.
pub(super) type Notification = libc::seccomp_notif;

#[derive(Clone, Copy)]
pub(super) enum Answer {
    Execute,
    /// Returns 0 without executing it.
    Succeed,
    Fail(i32),
}

pub(super) struct Listener(OwnedFd);

fn compile(rules: &[(c_long, Rule)]) -> Vec<sock_filter> {
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    // The offsets are those of `seccomp_data`.
    let load = |offset| instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    let finish = |action| instruction(BPF_RET, action, 0, 0);
    let allow = finish(libc::SECCOMP_RET_ALLOW);
    let stop = finish(libc::SECCOMP_RET_USER_NOTIF);
    let mut program =
        vec![load(4), instruction(BPF_JMP | BPF_JEQ, ARCHITECTURE, 1, 0), allow, load(0)];
    for &(number, rule) in rules {
        let body = match rule {
            Rule::Stop => vec![stop],
            Rule::StopIf(argument, bits) => {
                vec![
                    load(16 + 8 * argument),
                    instruction(BPF_JMP | BPF_JSET, bits as u32, 0, 1),
                    stop,
                    allow,
                ]
            }
            Rule::StopIfOneOf(argument, &[first, second]) => {
                let jump = BPF_JMP | BPF_JEQ;
                vec![
                    load(16 + 8 * argument),
                    instruction(jump, first, 1, 0),
                    instruction(jump, second, 0, 1),
                    stop,
                    allow,
                ]
            }
            Rule::Unavailable => vec![finish(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32)],
        };
        program.push(instruction(BPF_JMP | BPF_JEQ, number as u32, 0, body.len() as u8));
        program.extend(body);
    }
    program.push(allow);
    program
}

impl Listener {
    /// Filters the calling thread permanently, and all processes that it starts.
    pub(super) fn install(rules: &[(c_long, Rule)]) -> io::Result<Listener> {
        let mut filter = compile(rules);
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        // SAFETY: the call takes no pointers.
        checked(unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64) })?;
        let install = |flags: libc::c_ulong| {
            let flags = flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
            // SAFETY: `program` and its instructions outlive the call.
            checked(unsafe {
                libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &program)
            })
        };
        // Signals do not interrupt a real sync. Linux has this flag since 5.19.
        let descriptor =
            install(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| install(0))?;
        // SAFETY: the descriptor is new, and nothing else owns it.
        Ok(Listener(unsafe { OwnedFd::from_raw_fd(descriptor as i32) }))
    }

    /// The next stopped call, if one comes in time. Fails when all filtered processes have exited.
    pub(super) fn receive(&self, timeout: Duration) -> io::Result<Option<Notification>> {
        let mut poll = libc::pollfd { fd: self.0.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: the pointer is to one `pollfd`.
        if unsafe { libc::poll(&mut poll, 1, timeout.as_micros().div_ceil(1000) as i32) } <= 0 {
            return Ok(None);
        }
        if poll.revents & libc::POLLHUP != 0 {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if poll.revents & libc::POLLIN == 0 {
            return Ok(None);
        }
        // SAFETY: the structure has only integers, and is the one that this request fills.
        unsafe {
            let mut call: Notification = std::mem::zeroed();
            Ok((libc::ioctl(poll.fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call) == 0)
                .then_some(call))
        }
    }

    /// Whether the caller still waits.
    pub(super) fn is_waiting(&self, call: &Notification) -> bool {
        // SAFETY: this request reads one 64-bit ID.
        unsafe {
            libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &call.id) == 0
        }
    }

    /// Lets the caller continue, unless it has been killed.
    pub(super) fn answer(&self, call: &Notification, answer: Answer) {
        let (error, flags) = match answer {
            Answer::Execute => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Answer::Succeed => (0, 0),
            Answer::Fail(errno) => (-errno, 0),
        };
        let mut response = libc::seccomp_notif_resp { id: call.id, val: 0, error, flags };
        // SAFETY: the structure is the one that this request reads.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response) };
    }
}
