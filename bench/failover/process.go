package main

import (
	"os"
	"os/exec"
	"syscall"
)

// A process is a child that does not outlive this program.
type process struct {
	*os.Process
	exited chan struct{}
}

func command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// startProcess starts a program and appends its output to a file.
func startProcess(log, program string, args ...string) (*process, error) {
	output, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	cmd := command(program, args...)
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd.Process, make(chan struct{})}
	go func() {
		_ = cmd.Wait() // The log has the reason.
		close(p.exited)
	}()
	return p, nil
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// kill returns when the process has exited.
func (p *process) kill() {
	_ = p.Kill() // It may have exited already.
	<-p.exited
}

// logTail returns the end of a log, for an error message.
func logTail(log string) string {
	text, _ := os.ReadFile(log)
	return string(text[max(0, len(text)-1500):])
}
