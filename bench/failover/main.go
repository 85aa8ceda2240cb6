// Command failover measures what clients see when a member fails, in Synod and in etcd. It starts the members itself,
// on loopback with mutual TLS, and talks to them through etcd's Go client. It needs Linux. See docs/failover.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

const usage = `Usage: failover COMMAND --synod PROGRAM [--etcd PROGRAM] [flags] [-- flags of Synod's members]

  table   the leader is killed, is paused, or its disk hangs (needs strace)
  cut     each member in turn is cut off from its peers; the client has all endpoints
  kube    the same cuts under a kube-apiserver and a kube-controller-manager
  load    elections under saturating load
  delay   elections over links with delay and jitter
  busy    elections under saturating load, beside twice as many busy processes as cores

"failover COMMAND --help" lists the flags.
`

// A measurement runs after the flags are parsed.
type measurement func(context.Context, *options) (*report, error)

// Each command adds its own flags and returns its measurement.
var commands = map[string]func(*flag.FlagSet) measurement{
	"table": tableCommand,
	"cut":   cutCommand,
	"kube":  kubeCommand,
	"load":  loadCommand,
	"delay": delayCommand,
	"busy":  busyCommand,
}

// options are the flags that all commands have.
type options struct {
	synod, etcd, protocol string
	members               int
	memberFlags           []string
	logs, json, into      string
}

// A store is a server program and the way its members are started.
type store struct {
	name, program, protocol string
	members                 int
	flags                   []string
	logs                    string
}

const (
	synodName = "Synod"
	etcdName  = "etcd"
)

func (o *options) stores() []store {
	stores := []store{{synodName, o.synod, o.protocol, o.members, o.memberFlags, o.logs}}
	if o.etcd != "" {
		stores = append(stores, store{name: etcdName, program: o.etcd, members: o.members, logs: o.logs})
	}
	return stores
}

func main() {
	if len(os.Args) == 2 && os.Args[1] == spinArgument {
		spin()
	}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "failover:", err)
		os.Exit(1)
	}
}

func run(command string, args []string) error {
	var o options
	flags := flag.NewFlagSet("failover "+command, flag.ExitOnError)
	flags.StringVar(&o.synod, "synod", "", "the synod `program`")
	flags.StringVar(&o.etcd, "etcd", "", "an etcd `program` to measure as well, with its default flags")
	flags.StringVar(&o.protocol, "protocol", "raft", "Synod's protocol: raft, multipaxos, primary-backup or pbft")
	flags.IntVar(&o.members, "members", 0, "members of a cluster (default 3; with pbft 4)")
	flags.StringVar(&o.logs, "logs", "", "keep the logs of all processes in this `directory`")
	flags.StringVar(&o.json, "json", "", "write all results to this `file`")
	flags.StringVar(&o.into, "into", "", "replace this command's section of a Markdown `file`")
	measure := commands[command](flags)
	if err := flags.Parse(args); err != nil {
		return err
	}
	o.memberFlags = flags.Args()
	if o.members == 0 {
		o.members = 3
		if o.protocol == "pbft" {
			o.members = 4
		}
	}
	if o.synod == "" {
		return errors.New("--synod is required")
	}
	if o.members < 3 {
		return errors.New("--members must be at least 3, or no member may fail")
	}
	// Checked first, so that a typing error does not cost a long run.
	if o.into != "" {
		if _, err := withSection(o.into, command, ""); err != nil {
			return err
		}
	}
	setup, err := describeSetup(&o)
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	result, err := measure(ctx, &o)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		return err
	}
	result.Setup = setup
	return result.publish(command, &o)
}

func progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}
