package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

const loopback = "127.0.0.1"

// reservePort binds a free port without listening. A server can bind it too, connections are refused while the server
// is down, and the kernel gives the port to nobody else until the returned socket is closed.
func reservePort() (address string, socket *os.File, err error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", nil, err
	}
	socket = os.NewFile(uintptr(fd), "reserved port")
	var bound syscall.Sockaddr
	if err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	}
	if err == nil {
		bound, err = syscall.Getsockname(fd)
	}
	if err != nil {
		socket.Close()
		return "", nil, fmt.Errorf("cannot reserve a port: %w", err)
	}
	return net.JoinHostPort(loopback, strconv.Itoa(bound.(*syscall.SockaddrInet4).Port)), socket, nil
}

// remoteSocket returns the dialer's end of an accepted loopback connection, as the links in /proc/PID/fd name it.
func remoteSocket(accepted net.Conn) (string, bool) {
	source := fmt.Sprintf(":%04X", accepted.RemoteAddr().(*net.TCPAddr).Port)
	destination := fmt.Sprintf(":%04X", accepted.LocalAddr().(*net.TCPAddr).Port)
	// The kernel can skip a socket while others are opened and closed.
	for range 3 {
		table, _ := os.ReadFile("/proc/net/tcp")
		for line := range strings.Lines(string(table)) {
			if !strings.Contains(line, source) {
				continue
			}
			f := strings.Fields(line)
			if len(f) > 9 && strings.HasSuffix(f[1], source) && strings.HasSuffix(f[2], destination) && f[9] != "0" {
				return "socket:[" + f[9] + "]", true
			}
		}
	}
	return "", false
}

func hasOpen(pid int, socket string) bool {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, descriptor := range descriptors {
		if link, _ := os.Readlink(descriptor); link == socket {
			return true
		}
	}
	return false
}
