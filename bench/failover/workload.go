package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writersPerClient = 3
	requestInterval  = 10 * time.Millisecond
	warmUp           = 2 * time.Second
)

// A workload is three writers and one reader on each client, and a watch of all writes on the first client.
type workload struct {
	*callers
	clients []*clientv3.Client
	prefix  string
	// By key; each belongs to one writer until the callers have finished.
	attempts map[string]*attempts

	watchMutex sync.Mutex
	events     map[string][]event
	watched    int64 // The revision of the last event.
	watchError error
}

// outcome is the result of a workload.
type outcome struct {
	waits
	// Writes that were lost or applied twice, and events that the watch missed.
	Violations []string `json:"violations,omitempty"`
}

// startWorkload connects one client to each group of members. The caller must close the workload.
func startWorkload(ctx context.Context, c *cluster, groups ...[]*member) (*workload, error) {
	w := &workload{prefix: "failover/" + rand.Text()[:8] + "/", attempts: map[string]*attempts{}, events: map[string][]event{}}
	var requests []func(context.Context) error
	for i, group := range groups {
		client, err := c.connect(group...)
		if err != nil {
			w.close()
			return nil, err
		}
		w.clients = append(w.clients, client)
		requests = append(requests, func(ctx context.Context) error {
			_, err := client.Get(ctx, w.prefix)
			return err
		})
		for writer := range writersPerClient {
			requests = append(requests, w.writer(client, fmt.Sprintf("%s%d-%d", w.prefix, i, writer)))
		}
	}
	watch := w.clients[0].Watch(ctx, w.prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if created := <-watch; !created.Created {
		w.close()
		return nil, errors.Join(errors.New("cannot create the watch"), created.Err())
	}
	go w.follow(watch)
	w.callers = startCallers(ctx, requestInterval, requests)
	return w, nil
}

// oneEach puts each member into a group of its own.
func oneEach(members []*member) (groups [][]*member) {
	for _, m := range members {
		groups = append(groups, []*member{m})
	}
	return groups
}

// writer returns a request that puts the number of its attempt, so that no two attempts write the same value.
func (w *workload) writer(client *clientv3.Client, key string) func(context.Context) error {
	log := &attempts{}
	w.attempts[key] = log
	return func(ctx context.Context) error {
		var revision int64
		response, err := client.Put(ctx, key, strconv.Itoa(len(*log)))
		if err == nil {
			revision = response.Header.Revision
		}
		*log = append(*log, revision)
		return err
	}
}

func (w *workload) follow(watch clientv3.WatchChan) {
	for response := range watch {
		w.watchMutex.Lock()
		w.watchError = response.Err()
		for _, e := range response.Events {
			attempt, err := strconv.Atoi(string(e.Kv.Value))
			if err != nil {
				attempt = -1
			}
			key := string(e.Kv.Key)
			w.events[key] = append(w.events[key], event{attempt, e.Kv.Version, e.Kv.ModRevision})
			w.watched = e.Kv.ModRevision
		}
		w.watchMutex.Unlock()
	}
}

func (w *workload) watchedRevision() int64 {
	w.watchMutex.Lock()
	defer w.watchMutex.Unlock()
	return w.watched
}

// verify finishes the callers, and compares their writes with the store and the watch.
func (w *workload) verify(ctx context.Context) (outcome, error) {
	result := outcome{waits: w.finish()}
	var stored *clientv3.GetResponse
	err := retry(ctx, startLimit, "the final read", func(ctx context.Context) (err error) {
		stored, err = w.clients[0].Get(ctx, w.prefix, clientv3.WithPrefix())
		return err
	})
	if err != nil {
		return result, err
	}
	versions, newest := map[string]int64{}, int64(0)
	for _, kv := range stored.Kvs {
		versions[string(kv.Key)], newest = kv.Version, max(newest, kv.ModRevision)
	}
	// A watch that stays behind is reported below, as missed events.
	for end := time.Now().Add(30 * time.Second); w.watchedRevision() < newest && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(5 * time.Millisecond)
	}

	w.watchMutex.Lock()
	defer w.watchMutex.Unlock()
	if w.watchError != nil {
		result.Violations = append(result.Violations, "the watch ended: "+w.watchError.Error())
	}
	for key, log := range w.attempts {
		if err := log.check(versions[key], w.events[key]); err != nil {
			result.Violations = append(result.Violations, key+": "+err.Error())
		}
	}
	return result, nil
}

func (w *workload) close() {
	if w.callers != nil {
		w.stop()
	}
	for _, client := range w.clients {
		client.Close()
	}
}
