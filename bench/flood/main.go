// Command flood sends a flood, the requests of a quiet client, or both on one connection, with etcd's Go client.
// It prints one line of JSON. bench/overload starts the members and evaluates it.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	timeout = 5 * time.Second
	// A flood sends no more while so many of its requests are open.
	openMax = 20_000
)

type result struct {
	Sent, Served  int64
	Calls, Errors int
	P50, P99      float64 // Milliseconds.
}

func main() {
	endpoint := flag.String("endpoint", "", "a member's URL")
	user := flag.String("user", "", "a user whose password is its name")
	duration := flag.Duration("duration", 5*time.Second, "how long to send")
	connections := flag.Int("connections", 1, "connections of the flood")
	rate := flag.Float64("rate", 0, "transactions per second of the flood")
	open := flag.Int64("open", openMax, "the most open transactions")
	// Single puts cost the client more than the server, so it could not overload one on the same machine.
	puts := flag.Int("puts", 512, "puts in each transaction")
	quietKey := flag.String("quiet", "", "the key of the quiet client, if there is one")
	flag.Parse()
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		config := clientv3.Config{Endpoints: []string{*endpoint}, Username: *user, Password: *user, DialTimeout: timeout, Logger: zap.NewNop()}
		clients[i] = must(clientv3.New(config))
	}
	var outcome result
	var both sync.WaitGroup
	if *quietKey != "" {
		both.Go(func() { quiet(clients[0], *quietKey, *duration, &outcome) })
	}
	if *rate > 0 {
		outcome.Sent, outcome.Served = flood(clients, encodedTransaction(*puts), *rate, *open, *duration)
	}
	both.Wait()
	must(os.Stdout.Write(must(json.Marshal(outcome))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// encodedTransaction holds its bytes as unknown fields, so that sending it only copies them.
func encodedTransaction(puts int) proto.Message {
	var txn pb.TxnRequest
	for i := range puts {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/events/%d", i), Value: []byte("value")}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	encoded := &emptypb.Empty{}
	encoded.ProtoReflect().SetUnknown(must(proto.Marshal(&txn)))
	return encoded
}

// flood sends at a rate, whatever the responses are. It returns the numbers of sent and of successful requests.
func flood(clients []*clientv3.Client, request proto.Message, rate float64, openLimit int64, duration time.Duration) (int64, int64) {
	var sent int64
	var open, served atomic.Int64
	for start := time.Now(); time.Since(start) < duration; time.Sleep(time.Millisecond) {
		// A sender that has fallen behind does not catch up in one burst.
		due := min(int64(rate*time.Since(start).Seconds()), sent+1+int64(rate/100))
		for ; sent < due && open.Load() < openLimit; sent++ {
			connection := clients[int(sent)%len(clients)].ActiveConnection()
			open.Add(1)
			go func() {
				defer open.Add(-1)
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				if connection.Invoke(ctx, "/etcdserverpb.KV/Txn", request, &emptypb.Empty{}) == nil {
					served.Add(1)
				}
			}()
		}
	}
	return sent, served.Load()
}

// renewer returns a function that renews a lease. It keeps one stream, as sessions do: each new stream logs in again.
func renewer(client *clientv3.Client, lifetime time.Duration) func() error {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(lifetime, cancel)
	lease, err := client.Grant(ctx, 60)
	var stream pb.Lease_LeaseKeepAliveClient
	if err == nil {
		stream, err = pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(ctx)
	}
	if err != nil {
		return func() error { return err }
	}
	var sending, receiving sync.Mutex
	return func() error {
		sending.Lock()
		err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)})
		sending.Unlock()
		if err == nil {
			receiving.Lock()
			defer receiving.Unlock()
			_, err = stream.Recv()
		}
		return err
	}
}

// quiet starts a put, a linearizable read or a lease renewal every 10 ms, also while earlier ones are open.
func quiet(client *clientv3.Client, key string, duration time.Duration, outcome *result) {
	renew := renewer(client, duration+timeout)
	call := func(number int) (err error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		switch number % 4 {
		case 0, 1:
			_, err = client.Put(ctx, key, "value")
		case 2:
			_, err = client.Get(ctx, key)
		default:
			err = renew()
		}
		return err
	}
	const interval = 10 * time.Millisecond
	latencies := make([]float64, duration/interval)
	var failed atomic.Int64
	var calls sync.WaitGroup
	begun := time.Now()
	for number := range latencies {
		time.Sleep(time.Until(begun.Add(time.Duration(number) * interval)))
		calls.Go(func() {
			start := time.Now()
			if call(number) != nil {
				failed.Add(1)
			}
			latencies[number] = 1000 * time.Since(start).Seconds()
		})
	}
	calls.Wait()
	slices.Sort(latencies)
	outcome.Calls, outcome.Errors = len(latencies), int(failed.Load())
	outcome.P50, outcome.P99 = latencies[len(latencies)/2], latencies[len(latencies)*99/100]
}
