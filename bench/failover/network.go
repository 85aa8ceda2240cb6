package main

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// A network is a TCP relay in front of each member's peer port. It delays data, and cuts a member off.
//
// A cut holds back data and the closing of connections in both directions, so neither side is notified. Unlike in a
// real partition, data flows again as soon as the cut ends, without TCP's retransmission backoff.
type network struct {
	delay, jitter time.Duration // In each direction.
	ctx           context.Context
	close         context.CancelFunc

	mutex  sync.Mutex
	pids   map[int]int           // By member.
	healed map[int]chan struct{} // For each member that is cut off; closed when its cut ends.
}

func newNetwork(delay, jitter time.Duration) *network {
	n := &network{delay: delay, jitter: jitter, pids: map[int]int{}, healed: map[int]chan struct{}{}}
	n.ctx, n.close = context.WithCancel(context.Background())
	return n
}

// addRelay returns the address at which the other members reach this one.
func (n *network) addRelay(member int, target string) (string, error) {
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(n.ctx, func() { listener.Close() })
	go func() {
		for n.ctx.Err() == nil {
			if caller, err := listener.Accept(); err == nil {
				go n.relay(caller, member, target)
			} else {
				sleep(n.ctx, 50*time.Millisecond)
			}
		}
	}()
	return listener.Addr().String(), nil
}

// setProcess attributes the connections of a process to a member. All members dial the same relay, so only the kernel
// knows who is calling.
func (n *network) setProcess(member, pid int) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.pids[member] = pid
}

// cut separates a member from all others until heal is called.
func (n *network) cut(member int) (heal func()) {
	healed := make(chan struct{})
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.healed[member] = healed
	return func() {
		n.mutex.Lock()
		defer n.mutex.Unlock()
		delete(n.healed, member)
		close(healed)
	}
}

// awaitLink blocks while one of the members is cut off.
func (n *network) awaitLink(members ...int) {
	for _, member := range members {
		n.mutex.Lock()
		healed := n.healed[member]
		n.mutex.Unlock()
		if healed != nil {
			select {
			case <-healed:
			case <-n.ctx.Done():
			}
		}
	}
}

func (n *network) dialer(caller net.Conn) (member int, found bool) {
	socket, found := remoteSocket(caller)
	if !found {
		return 0, false
	}
	n.mutex.Lock()
	pids := maps.Clone(n.pids)
	n.mutex.Unlock()
	for member, pid := range pids {
		if hasOpen(pid, socket) {
			return member, true
		}
	}
	return 0, false
}

// relay serves one connection. One that no member opened is closed.
func (n *network) relay(caller net.Conn, to int, target string) {
	defer caller.Close()
	from, found := n.dialer(caller)
	if !found {
		return
	}
	n.awaitLink(from, to)
	callee, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer callee.Close()
	var directions sync.WaitGroup
	directions.Go(func() { n.forward(caller, callee, from, to) })
	directions.Go(func() { n.forward(callee, caller, from, to) })
	directions.Wait()
}

// forward copies one direction of a connection, in order: jitter never lets data overtake earlier data.
func (n *network) forward(source, destination net.Conn, members ...int) {
	type chunk struct {
		data []byte // Empty at the end of the stream.
		due  time.Time
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 32<<10)
		for {
			length, _ := source.Read(buffer)
			latency := n.delay - n.jitter + rand.N(2*n.jitter+1)
			inFlight <- chunk{append([]byte(nil), buffer[:length]...), time.Now().Add(latency)}
			if length == 0 {
				return
			}
		}
	}()
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		n.awaitLink(members...)
		if len(c.data) == 0 {
			_ = destination.(*net.TCPConn).CloseWrite() // Fails if the other side is gone too.
		} else if _, err := destination.Write(c.data); err != nil {
			source.Close()
		}
	}
}
