package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// startLimit bounds every wait for a server that starts or recovers.
const startLimit = 2 * time.Minute

type member struct {
	index                      int
	name                       string
	clientAddress, peerAddress string
	advertisedPeerAddress      string // Its relay, if the cluster has a network.
	process                    *process
}

func (m *member) endpoint() string { return "https://" + m.clientAddress }

// A cluster is the members of one store, with their data in a temporary directory.
type cluster struct {
	store       store
	dir, logDir string
	credentials *credentials
	network     *network // Nil if the members dial each other directly.
	members     []*member
	ports       []*os.File
}

// startCluster returns when all members serve. The cluster owns the network, which may be nil.
func startCluster(ctx context.Context, s store, label string, n *network) (*cluster, error) {
	dir, err := os.MkdirTemp("", "failover-")
	if err != nil {
		return nil, err
	}
	c := &cluster{store: s, dir: dir, logDir: dir, network: n}
	if s.logs != "" {
		c.logDir = filepath.Join(s.logs, strings.ToLower(s.name)+"-"+label)
	}
	err = c.configure()
	for _, step := range []func(*member) error{c.start, func(m *member) error { return c.awaitReady(ctx, m) }} {
		for _, m := range c.members {
			if err == nil {
				err = step(m)
			}
		}
	}
	if err != nil {
		c.stop()
		return nil, fmt.Errorf("cannot start %s: %w", s.name, err)
	}
	return c, nil
}

func (c *cluster) configure() (err error) {
	if err = os.MkdirAll(c.logDir, 0o755); err != nil {
		return err
	}
	if c.credentials, err = newCredentials(c.dir); err != nil {
		return err
	}
	keygen := []string{"keygen", "--into", c.dir}
	for i := range c.store.members {
		m := &member{index: i, name: fmt.Sprint("m", i)}
		if m.clientAddress, err = c.reservePort(); err != nil {
			return err
		}
		if m.peerAddress, err = c.reservePort(); err != nil {
			return err
		}
		m.advertisedPeerAddress = m.peerAddress
		if c.network != nil {
			if m.advertisedPeerAddress, err = c.network.addRelay(i, m.peerAddress); err != nil {
				return err
			}
		}
		c.members, keygen = append(c.members, m), append(keygen, m.name)
	}
	if c.store.protocol == "pbft" {
		if output, err := command(c.store.program, keygen...).CombinedOutput(); err != nil {
			return fmt.Errorf("synod keygen: %w: %s", err, output)
		}
	}
	return nil
}

func (c *cluster) reservePort() (string, error) {
	address, socket, err := reservePort()
	if err == nil {
		c.ports = append(c.ports, socket)
	}
	return address, err
}

func (c *cluster) log(name string) string { return filepath.Join(c.logDir, name+".log") }

func (c *cluster) start(m *member) (err error) {
	var args, peers []string
	if c.store.name == synodName {
		args = []string{"serve", "--protocol=" + c.store.protocol}
	}
	if c.store.protocol == "pbft" {
		args = append(args, "--pbft-key="+filepath.Join(c.dir, m.name+".key"), "--pbft-peers-keys="+filepath.Join(c.dir, "pbft.keys"))
	}
	for _, peer := range c.members {
		peers = append(peers, peer.name+"=https://"+peer.advertisedPeerAddress)
	}
	args = append(args,
		"--name="+m.name,
		"--data-dir="+filepath.Join(c.dir, m.name),
		"--initial-cluster="+strings.Join(peers, ","),
		"--listen-client-urls="+m.endpoint(),
		"--advertise-client-urls="+m.endpoint(),
		"--listen-peer-urls=https://"+m.peerAddress,
		"--initial-advertise-peer-urls=https://"+m.advertisedPeerAddress)
	for _, prefix := range []string{"--", "--peer-"} {
		args = append(args, prefix+"client-cert-auth", prefix+"trusted-ca-file="+c.credentials.caFile,
			prefix+"cert-file="+c.credentials.certFile, prefix+"key-file="+c.credentials.keyFile)
	}
	m.process, err = startProcess(c.log(m.name), c.store.program, append(args, c.store.flags...)...)
	if err == nil && c.network != nil {
		c.network.setProcess(m.index, m.process.Pid)
	}
	return err
}

func (c *cluster) stop() {
	for _, m := range c.members {
		if m.process != nil {
			m.process.kill()
		}
	}
	if c.network != nil {
		c.network.close()
	}
	for _, port := range c.ports {
		port.Close()
	}
	os.RemoveAll(c.dir)
}

func endpoints(members []*member) (urls []string) {
	for _, m := range members {
		urls = append(urls, m.endpoint())
	}
	return urls
}

// connect returns a client with etcd's default settings.
func (c *cluster) connect(members ...*member) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints(members), TLS: c.credentials.tls, Logger: zap.NewNop()})
}

// withClient calls f with a new client of one member.
func (c *cluster) withClient(m *member, f func(*clientv3.Client) error) error {
	// gRPC would wait for a second after a refused connection.
	probe, err := net.Dial("tcp", m.clientAddress)
	if err != nil {
		return err
	}
	probe.Close()
	client, err := c.connect(m)
	if err != nil {
		return err
	}
	defer client.Close()
	return f(client)
}

// awaitReady returns when the member answers a linearizable read.
func (c *cluster) awaitReady(ctx context.Context, m *member) error {
	err := retry(ctx, startLimit, m.name+" to serve", func(ctx context.Context) error {
		if !m.process.running() {
			return nil
		}
		return c.withClient(m, func(client *clientv3.Client) error {
			_, err := client.Get(ctx, "ready")
			return err
		})
	})
	if !m.process.running() {
		err = fmt.Errorf("%s exited", m.name)
	}
	if err != nil {
		return fmt.Errorf("%w; its log ends with:\n%s", err, logTail(c.log(m.name)))
	}
	return nil
}

// leader returns the leader and its term, once all members agree on it.
func (c *cluster) leader(ctx context.Context) (leader *member, term uint64, err error) {
	err = retry(ctx, startLimit, "a leader", func(ctx context.Context) error {
		var ids, leaders []uint64
		for _, m := range c.members {
			err := c.withClient(m, func(client *clientv3.Client) error {
				status, err := client.Status(ctx, m.endpoint())
				if err == nil {
					ids, leaders = append(ids, status.Header.MemberId), append(leaders, status.Leader)
					term = max(term, status.RaftTerm)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		index := slices.Index(ids, leaders[0])
		if index < 0 || len(slices.Compact(leaders)) > 1 {
			return errors.New("the members do not agree on a leader")
		}
		leader = c.members[index]
		return nil
	})
	return leader, term, err
}

func (c *cluster) except(m *member) []*member {
	return slices.Delete(slices.Clone(c.members), m.index, m.index+1)
}
