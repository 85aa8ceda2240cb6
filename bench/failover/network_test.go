package main

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// connection returns both ends of a relayed connection from this process, as member 0, to member 1.
func connection(t *testing.T, n *network) (caller, callee net.Conn) {
	t.Cleanup(n.close)
	n.setProcess(0, os.Getpid())
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	relay, err := n.addRelay(1, listener.Addr().String())
	if err == nil {
		caller, err = net.Dial("tcp", relay)
	}
	if err == nil {
		callee, err = listener.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { caller.Close(); callee.Close() })
	return caller, callee
}

func receive(c net.Conn, limit time.Duration) error {
	c.SetReadDeadline(time.Now().Add(limit))
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestCutHoldsBackDataAndClose(t *testing.T) {
	for member := range 2 {
		n := newNetwork(0, 0)
		caller, callee := connection(t, n)
		heal := n.cut(member)
		caller.Write([]byte("a"))
		callee.(*net.TCPConn).CloseWrite()
		for _, end := range []net.Conn{caller, callee} {
			if err := receive(end, 100*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("member %d is cut off, but a read returned %v", member, err)
			}
		}
		heal()
		if data, end := receive(callee, time.Minute), receive(caller, time.Minute); data != nil || end != io.EOF {
			t.Fatalf("after the cut: %v and %v", data, end)
		}
	}
}

func TestOtherLinksAreOnlyDelayed(t *testing.T) {
	n := newNetwork(150*time.Millisecond, 50*time.Millisecond)
	caller, callee := connection(t, n)
	n.cut(2)
	sent := time.Now()
	caller.Write([]byte("a"))
	if err := receive(callee, time.Minute); err != nil || time.Since(sent) < 100*time.Millisecond {
		t.Fatalf("%v after %v", err, time.Since(sent))
	}
}
