// Command sessions runs quiet clients with etcd's Go client. Each has a connection of its own and a session, and makes one call a second.
//
// It prints "ready" when all sessions exist. When its standard input closes, it prints one line of JSON and exits.
// bench/saturation starts the members and the load, and evaluates the result.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	// A call fails after this time, which then counts as its wait.
	timeout  = 30 * time.Second
	interval = time.Second
	// The clients list this prefix, which has so many keys.
	listedPrefix = "/services/"
	listedKeys   = 20
)

var kinds = []string{"read", "write", "renewal"}

type result struct {
	// Sessions that the server ended, or that their client gave up for lack of a response.
	Lost          int
	Calls, Errors int
	// Waits in milliseconds: the median of all calls, and the longest of each kind.
	Median  float64
	Longest map[string]float64
}

// recorder collects the outcomes of all clients.
type recorder struct {
	mutex  sync.Mutex
	waits  []float64
	result result
}

func (r *recorder) recordCall(kind string, wait time.Duration, err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	milliseconds := 1000 * wait.Seconds()
	r.waits = append(r.waits, milliseconds)
	r.result.Longest[kind] = max(r.result.Longest[kind], milliseconds)
	r.result.Calls++
	if err != nil {
		r.result.Errors++
		log.Printf("a %s failed after %v: %v", kind, wait, err)
	}
}

type quietClient struct {
	client  *clientv3.Client
	session *concurrency.Session
	key     string
	// The timed renewals use a second lease, so that they do not help to keep the session alive.
	timedLease clientv3.LeaseID
}

func connect(endpoint string, security *tls.Config, ttl int, number int) *quietClient {
	config := clientv3.Config{Endpoints: []string{endpoint}, TLS: security, DialTimeout: timeout, Logger: zap.NewNop()}
	client := must(clientv3.New(config))
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	must(client.Put(ctx, fmt.Sprint(listedPrefix, number%listedKeys), strings.Repeat("x", 500)))
	return &quietClient{
		client:     client,
		timedLease: must(client.Grant(ctx, 3600)).ID,
		session:    must(concurrency.NewSession(client, concurrency.WithTTL(ttl))),
		key:        fmt.Sprint("/quiet/", number),
	}
}

func (q *quietClient) call(kind string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch kind {
	case "read":
		_, err = q.client.Get(ctx, listedPrefix, clientv3.WithPrefix())
	case "write":
		_, err = q.client.Put(ctx, q.key, "value")
	default:
		_, err = q.client.KeepAliveOnce(ctx, q.timedLease)
	}
	return err
}

// run makes calls of each kind in turn, until stop is closed.
func (q *quietClient) run(firstKind int, stop <-chan struct{}, outcomes *recorder) {
	for number := firstKind; ; number++ {
		kind := kinds[number%len(kinds)]
		start := time.Now()
		err := q.call(kind)
		outcomes.recordCall(kind, time.Since(start), err)
		select {
		case <-stop:
			return
		case <-time.After(time.Until(start.Add(interval))):
		}
	}
}

func (q *quietClient) hasLostSession() bool {
	select {
	case <-q.session.Done():
		return true
	default:
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return must(q.client.TimeToLive(ctx, q.session.Lease())).TTL < 0
}

func main() {
	endpoints := flag.String("endpoints", "", "the members' URLs, separated by commas; each client uses one of them")
	authority := flag.String("cacert", "", "the CA's certificate")
	certificate := flag.String("cert", "", "the clients' certificate")
	key := flag.String("key", "", "the key of that certificate")
	count := flag.Int("sessions", 100, "the number of clients")
	ttl := flag.Int("ttl", 10, "the TTL of a session, in seconds")
	flag.Parse()

	security := &tls.Config{RootCAs: x509.NewCertPool()}
	security.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*authority)))
	security.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(*certificate, *key))}
	members := strings.Split(*endpoints, ",")
	clients := make([]*quietClient, *count)
	for number := range clients {
		clients[number] = connect(members[number%len(members)], security, *ttl, number)
	}
	fmt.Println("ready")

	outcomes := recorder{result: result{Longest: map[string]float64{}}}
	stop := make(chan struct{})
	var running sync.WaitGroup
	for number, client := range clients {
		running.Go(func() { client.run(number/len(members), stop, &outcomes) })
		// The clients' calls are spread evenly, so that no stall of a member goes unnoticed.
		time.Sleep(interval / time.Duration(*count))
	}
	must(io.Copy(io.Discard, os.Stdin))
	close(stop)
	running.Wait()

	for _, client := range clients {
		if client.hasLostSession() {
			outcomes.result.Lost++
		}
	}
	slices.Sort(outcomes.waits)
	outcomes.result.Median = outcomes.waits[len(outcomes.waits)/2]
	fmt.Println(string(must(json.Marshal(outcomes.result))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
