package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A fault happens to the leader.
type fault struct {
	name, title string
	// Only requests that begin this long after the fault show that clients are served again.
	atLeast time.Duration
	// inject returns once the fault is in effect.
	inject func(context.Context, *cluster, *member) (heal func() error, err error)
}

var faults = []fault{
	{"kill", "is killed", 50 * time.Millisecond, kill},
	// Synod counts a silence shorter than the election timeout as a false suspicion, and is slower in later trials.
	{"pause", "is paused", 1500 * time.Millisecond, pause},
	// Synod's leader keeps committing on its followers' disks, and steps down after 2 s. That must be measured too.
	{"disk", "has a hanging disk", 2500 * time.Millisecond, hangDisk},
}

func kill(_ context.Context, c *cluster, m *member) (func() error, error) {
	m.process.kill()
	return func() error { return c.start(m) }, nil
}

func pause(_ context.Context, _ *cluster, m *member) (func() error, error) {
	return func() error { return m.process.Signal(syscall.SIGCONT) }, m.process.Signal(syscall.SIGSTOP)
}

// hangDisk blocks the member's syncs until the tracer is killed.
func hangDisk(ctx context.Context, c *cluster, m *member) (func() error, error) {
	const syncs = "fsync,fdatasync"
	tracer, err := startProcess(c.log("strace"), "strace", "-f", "-qq", "--output="+os.DevNull,
		"--attach="+strconv.Itoa(m.process.Pid), "--trace="+syncs, "--inject="+syncs+":delay_enter=60s")
	if err != nil {
		return nil, err
	}
	err = retry(ctx, 10*time.Second, "strace to attach", func(context.Context) error {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", m.process.Pid))
		for _, thread := range threads {
			if status, _ := os.ReadFile(thread); strings.Contains(string(status), "TracerPid:\t0\n") {
				return fmt.Errorf("a thread is not traced (see kernel.yama.ptrace_scope): %s", logTail(c.log("strace")))
			}
		}
		return nil
	})
	if err != nil {
		tracer.kill()
		return nil, err
	}
	return func() error { tracer.kill(); return nil }, nil
}
