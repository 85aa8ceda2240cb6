package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writersPerClient = 3
	requestInterval  = 10 * time.Millisecond
	requestDeadline  = 10 * time.Second
	// A request that has not succeeded after this long is given up.
	retryLimit = time.Minute
)

type fields map[string]any

// report prints one line. `Line` in lab/failover/src/workload.rs describes the kinds and their fields.
func report(kind string, content any) {
	line, _ := json.Marshal(fields{kind: content}) // Numbers and strings cannot fail.
	fmt.Printf("%s\n", line)
}

// runWorkload runs three writers and one reader on each client, and a watch of all writes on the first client. A line
// on standard input starts compactions; the end of the input ends the workload.
func runWorkload(clients []*clientv3.Client, prefix string) error {
	watch := clients[0].Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if created := <-watch; !created.Created {
		return errors.Join(errors.New("cannot create the watch"), created.Err())
	}
	var watched atomic.Int64
	go follow(watch, &watched)

	var callers []*caller
	for i, client := range clients {
		callers = append(callers, &caller{client: client, key: prefix})
		for writer := range writersPerClient {
			callers = append(callers, &caller{client: client, key: fmt.Sprintf("%s%d-%d", prefix, i, writer), writes: true})
		}
	}
	report("started", fields{"callers": len(callers)})
	active, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for number, c := range callers {
		running.Go(func() {
			for ticks := time.Tick(requestInterval); active.Err() == nil; <-ticks {
				c.request(number)
			}
		})
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		go compactBehind(active, clients[0], &watched)
	}
	stop()
	running.Wait()
	return reportStored(clients[0], prefix, &watched)
}

// A caller sends one request at a time.
type caller struct {
	client *clientv3.Client
	key    string
	writes bool
	// The acknowledged revision of each put, or 0 after an error.
	revisions []int64
}

// request retries at once after an error, and reports the wait from the first attempt to the success.
func (c *caller) request(number int) {
	start, earlierPuts := time.Now(), len(c.revisions)
	result := fields{"caller": number, "began_us": start.UnixMicro()}
	for time.Since(start) < retryLimit {
		began := time.Now()
		err := c.attempt()
		if err == nil {
			result["served_us"] = began.UnixMicro()
			break
		}
		if result["error"] == nil {
			result["error"] = err.Error()
		}
		time.Sleep(time.Millisecond)
	}
	result["wait_us"] = time.Since(start).Microseconds()
	report("request", result)
	if c.writes {
		report("puts", fields{"key": c.key, "revisions": c.revisions[earlierPuts:]})
	}
}

// attempt reads, or puts the number of the put, so that no two attempts write the same value.
func (c *caller) attempt() error {
	ctx, cancel := context.WithTimeout(context.Background(), requestDeadline)
	defer cancel()
	if !c.writes {
		_, err := c.client.Get(ctx, c.key)
		return err
	}
	var revision int64
	response, err := c.client.Put(ctx, c.key, strconv.Itoa(len(c.revisions)))
	if err == nil {
		revision = response.Header.Revision
	}
	c.revisions = append(c.revisions, revision)
	return err
}

// follow reports the events, and keeps the revision of the last one in watched.
func follow(watch clientv3.WatchChan, watched *atomic.Int64) {
	for response := range watch {
		if err := response.Err(); err != nil {
			report("watch_error", err.Error())
		}
		for _, e := range response.Events {
			report("event", fields{"key": string(e.Kv.Key), "value": string(e.Kv.Value), "version": e.Kv.Version, "revision": e.Kv.ModRevision})
			watched.Store(e.Kv.ModRevision)
		}
	}
}

// compactBehind keeps the store below its quota, without compacting what the watch has yet to report.
func compactBehind(ctx context.Context, client *clientv3.Client, watched *atomic.Int64) {
	for compacted := int64(0); ctx.Err() == nil; time.Sleep(5 * time.Second) {
		if revision := watched.Load(); revision > compacted {
			if _, err := client.Compact(ctx, revision); err != nil && ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "compaction failed:", err)
			}
			compacted = revision
		}
	}
}

// reportStored reports the final version of each key, and waits for the watch to catch up.
func reportStored(client *clientv3.Client, prefix string, watched *atomic.Int64) error {
	stored, err := finalRead(client, prefix)
	if err != nil {
		return fmt.Errorf("the final read failed: %w", err)
	}
	var newest int64
	for _, kv := range stored.Kvs {
		report("stored", fields{"key": string(kv.Key), "version": kv.Version})
		newest = max(newest, kv.ModRevision)
	}
	// A watch that stays behind is no error here: the check finds the missed events.
	for start := time.Now(); watched.Load() < newest && time.Since(start) < 30*time.Second; {
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

// finalRead retries for two minutes, because the cluster may still be recovering.
func finalRead(client *clientv3.Client, prefix string) (*clientv3.GetResponse, error) {
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		stored, err := client.Get(ctx, prefix, clientv3.WithPrefix())
		cancel()
		if err == nil || time.Since(start) > 2*time.Minute {
			return stored, err
		}
	}
}
