// Command failover calls a store through etcd's Go client, with its default settings. lab/failover starts the
// members, injects the faults, runs this program and evaluates its output. See docs/failover.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const usage = `Usage: failover-client --cacert FILE --cert FILE --key FILE [--prefix PREFIX] COMMAND ENDPOINTS...

Each ENDPOINTS is a list of URLs, separated by commas, and gets a client of its own.

  workload            write, read and watch until standard input ends; print a line of JSON for each request and event
  serializable-read   read the keys of a workload with one client from the member's local data
  snapshot            download a snapshot
`

func main() {
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "cacert", "", "the CA's certificate")
	flag.StringVar(&files.CertFile, "cert", "", "the client's certificate")
	flag.StringVar(&files.KeyFile, "key", "", "the client's key")
	prefix := flag.String("prefix", "failover/", "the prefix of the workload's keys")
	flag.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	flag.Parse()
	if flag.NArg() < 2 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(files, *prefix, flag.Arg(0), flag.Args()[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(files transport.TLSInfo, prefix, command string, endpointLists []string) error {
	tls, err := files.ClientConfig()
	if err != nil {
		return err
	}
	var clients []*clientv3.Client
	for _, list := range endpointLists {
		client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(list, ","), TLS: tls, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		defer client.Close()
		clients = append(clients, client)
	}
	switch command {
	case "workload":
		return runWorkload(clients, prefix)
	case "serializable-read":
		return readSerializable(clients[0], prefix)
	case "snapshot":
		return readSnapshot(clients[0])
	}
	return fmt.Errorf("unknown command %q: expected workload, serializable-read or snapshot", command)
}

func readSerializable(client *clientv3.Client, prefix string) error {
	response, err := client.Get(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err == nil && response.Count != writersPerClient {
		return fmt.Errorf("%d keys instead of %d", response.Count, writersPerClient)
	}
	return err
}

func readSnapshot(client *clientv3.Client) error {
	response, err := client.SnapshotWithVersion(context.Background())
	if err != nil {
		return err
	}
	defer response.Snapshot.Close()
	size, err := io.Copy(io.Discard, response.Snapshot)
	if err == nil && size == 0 {
		return errors.New("the snapshot is empty")
	}
	return err
}
