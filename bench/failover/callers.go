package main

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	requestDeadline = 10 * time.Second
	// A request that has not succeeded after this long is given up.
	retryLimit = time.Minute
)

// waits is what a group of callers saw.
type waits struct {
	// From the first attempt of a request until its success.
	LongestMillis float64 `json:"longest_wait_ms"`
	// When that wait began, to find it in the logs.
	LongestAt time.Time `json:"longest_wait_at"`
	Requests  int       `json:"requests"`
	// Requests with at least one error.
	Failed int `json:"failed_requests"`
	// The first error of each failed request, counted by message.
	Errors map[string]int `json:"errors,omitempty"`
}

// callers each send one request at a time, at a fixed interval, and retry at once after an error.
type callers struct {
	cancel  context.CancelFunc
	running sync.WaitGroup

	mutex sync.Mutex
	waits waits
	// For each caller, when its last successful attempt began.
	served []time.Time
}

func startCallers(ctx context.Context, interval time.Duration, requests []func(context.Context) error) *callers {
	active, cancel := context.WithCancel(ctx)
	c := &callers{cancel: cancel, served: make([]time.Time, len(requests)), waits: waits{Errors: map[string]int{}}}
	for caller, request := range requests {
		c.running.Go(func() {
			ticker := time.NewTicker(interval)
			defer ticker.Stop()
			for ; active.Err() == nil; <-ticker.C {
				c.call(ctx, caller, request)
			}
		})
	}
	return c
}

func (c *callers) call(ctx context.Context, caller int, request func(context.Context) error) {
	var firstError error
	var served time.Time
	start := time.Now()
	for ctx.Err() == nil && time.Since(start) < retryLimit {
		began := time.Now()
		attempt, cancel := context.WithTimeout(ctx, requestDeadline)
		err := request(attempt)
		cancel()
		if err == nil {
			served = began
			break
		}
		if firstError == nil {
			firstError = err
		}
		time.Sleep(time.Millisecond)
	}
	wait := float64(time.Since(start).Microseconds()) / 1000

	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.served[caller] = served
	c.waits.Requests++
	if wait > c.waits.LongestMillis {
		c.waits.LongestMillis, c.waits.LongestAt = wait, start
	}
	if firstError != nil {
		c.waits.Failed++
		c.waits.Errors[firstError.Error()]++
	}
}

// endWarmUp forgets the waits so far, which include connecting. Errors still count.
func (c *callers) endWarmUp() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.waits.LongestMillis = 0
}

// servedSince reports whether every caller has succeeded with an attempt that began after this time.
func (c *callers) servedSince(t time.Time) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return !slices.ContainsFunc(c.served, t.After)
}

// stop starts no further request; those in flight continue.
func (c *callers) stop() { c.cancel() }

// finish stops the callers and waits for the requests in flight.
func (c *callers) finish() waits {
	c.stop()
	c.running.Wait()
	return c.waits
}
