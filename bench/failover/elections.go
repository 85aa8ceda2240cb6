package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// spinArgument makes this program a busy process.
const spinArgument = "--spin"

func spin() {
	for {
	}
}

// A stress is a condition in which no member fails, so every election is needless.
type stress struct {
	name, title   string
	duration      time.Duration
	delay, jitter time.Duration
	saturate      bool
	generator     string
	busyProcesses int
}

type stressResult struct {
	Store string `json:"store"`
	outcome
	// How far the term (or view) advanced.
	Elections uint64      `json:"elections"`
	Load      *loadResult `json:"load,omitempty"`
	// Synod's failover counters since the start, summed over the members.
	Counters map[string]float64 `json:"counters,omitempty"`
}

// loadResult is a part of the output of `synod bench load --json`.
type loadResult struct {
	Succeeded int            `json:"succeeded"`
	Failed    int            `json:"failed"`
	Rate      float64        `json:"rate"`
	Errors    map[string]int `json:"errors"`
}

const generatorUsage = "the synod `program` that generates the load, if --synod was built without the feature lab"

func loadCommand(flags *flag.FlagSet) measurement {
	s := stress{name: "load", title: "Saturating load", saturate: true}
	flags.StringVar(&s.generator, "generator", "", generatorUsage)
	flags.DurationVar(&s.duration, "duration", 30*time.Minute, "duration for each store")
	return func(ctx context.Context, o *options) (*report, error) { return s.measure(ctx, o) }
}

func delayCommand(flags *flag.FlagSet) measurement {
	s := stress{name: "delay"}
	flags.DurationVar(&s.duration, "duration", 5*time.Minute, "duration for each store")
	flags.DurationVar(&s.delay, "delay", 150*time.Millisecond, "delay between members, in each direction")
	flags.DurationVar(&s.jitter, "jitter", 50*time.Millisecond, "the delay varies uniformly by up to this much, up and down")
	return func(ctx context.Context, o *options) (*report, error) {
		if s.jitter < 0 || s.jitter > s.delay {
			return nil, errors.New("--jitter must be between 0 and --delay")
		}
		s.title = fmt.Sprintf("A delay of %d ± %d ms in each direction between members", s.delay.Milliseconds(), s.jitter.Milliseconds())
		return s.measure(ctx, o)
	}
}

func busyCommand(flags *flag.FlagSet) measurement {
	s := stress{name: "busy", saturate: true, busyProcesses: 2 * runtime.NumCPU()}
	s.title = fmt.Sprintf("Saturating load beside %d busy processes", s.busyProcesses)
	flags.StringVar(&s.generator, "generator", "", generatorUsage)
	flags.DurationVar(&s.duration, "duration", 5*time.Minute, "duration for each store")
	return func(ctx context.Context, o *options) (*report, error) { return s.measure(ctx, o) }
}

func (s stress) measure(ctx context.Context, o *options) (*report, error) {
	if s.duration <= 0 {
		return nil, errors.New("--duration must be positive")
	}
	r := &report{header: []string{"store", "elections", "requests", "failed requests", "longest wait"}, textColumns: 1}
	var results []stressResult
	for _, store := range o.stores() {
		progress("%s, %s: running for %s", store.name, s.name, seconds(s.duration))
		one, err := s.run(ctx, store, cmp.Or(s.generator, o.synod))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", store.name, err)
		}
		requests, failed := one.Requests, one.Failed
		if one.Load != nil {
			requests, failed = requests+one.Load.Succeeded+one.Load.Failed, failed+one.Load.Failed
		}
		results = append(results, one)
		r.rows = append(r.rows, []string{one.Store, count(int(one.Elections)), count(requests), count(failed), millis(one.LongestMillis)})
		r.addViolations(one.Store, one.outcome)
	}
	r.Results = results
	r.notes = []string{fmt.Sprintf("%s, for %s.", s.title, seconds(s.duration))}
	if s.saturate {
		r.notes = append(r.notes, "The requests include those of `synod bench load`; the wait and the check of the writes do not.")
	}
	r.notes = append(r.notes, r.verdict())
	return r, nil
}

func (s stress) run(ctx context.Context, store store, generator string) (stressResult, error) {
	result := stressResult{Store: store.name}
	var links *network
	if s.delay > 0 {
		links = newNetwork(s.delay, s.jitter)
	}
	c, err := startCluster(ctx, store, s.name, links)
	if err != nil {
		return result, err
	}
	defer c.stop()
	leader, termBefore, err := c.leader(ctx)
	if err != nil {
		return result, err
	}
	w, err := startWorkload(ctx, c, oneEach(c.except(leader))...)
	if err != nil {
		return result, err
	}
	defer w.close()
	sleep(ctx, warmUp)
	w.endWarmUp()

	self, err := os.Executable()
	if err != nil {
		return result, err
	}
	for range s.busyProcesses {
		busy, err := startProcess(os.DevNull, self, spinArgument)
		if err != nil {
			return result, err
		}
		defer busy.kill()
	}
	if s.saturate {
		compacting, stop := context.WithCancel(ctx)
		go compactBehind(compacting, w)
		result.Load, err = generateLoad(ctx, c, generator, s.duration)
		stop()
		if err != nil {
			return result, err
		}
	} else {
		sleep(ctx, s.duration)
	}

	if result.outcome, err = w.verify(ctx); err != nil {
		return result, err
	}
	_, termAfter, err := c.leader(ctx)
	if err != nil {
		return result, err
	}
	result.Elections = termAfter - termBefore
	result.Counters, err = failoverCounters(c)
	return result, err
}

// generateLoad runs puts in a closed loop, spread over all members.
func generateLoad(ctx context.Context, c *cluster, generator string, duration time.Duration) (*loadResult, error) {
	cmd := command(generator, "bench", "load", "put", "--json", "--warmup=0",
		fmt.Sprint("--seconds=", duration.Seconds()), "--endpoints="+strings.Join(endpoints(c.members), ","),
		"--cacert="+c.credentials.caFile, "--cert="+c.credentials.certFile, "--key="+c.credentials.keyFile)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	// Failed requests are a result, so the exit status matters only if there is no output.
	exit := cmd.Wait()
	var result loadResult
	if err := json.Unmarshal(output.Bytes(), &result); err != nil {
		return nil, fmt.Errorf("synod bench load printed no result: %w", errors.Join(exit, err))
	}
	return &result, nil
}

// compactBehind keeps the store below its quota, without compacting what the watch has yet to report.
func compactBehind(ctx context.Context, w *workload) {
	for compacted := int64(0); ctx.Err() == nil; sleep(ctx, 5*time.Second) {
		if revision := w.watchedRevision(); revision > compacted {
			if _, err := w.clients[0].Compact(ctx, revision); err != nil && ctx.Err() == nil {
				progress("compaction failed: %v", err)
			}
			compacted = revision
		}
	}
}

func failoverCounters(c *cluster) (map[string]float64, error) {
	client := &http.Client{Timeout: requestDeadline, Transport: &http.Transport{TLSClientConfig: c.credentials.tls.Clone()}}
	defer client.CloseIdleConnections()
	sums := map[string]float64{}
	for _, m := range c.members {
		response, err := client.Get(m.endpoint() + "/metrics")
		if err != nil {
			return nil, err
		}
		page, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(page)) {
			switch name, text, _ := strings.Cut(strings.TrimSpace(line), " "); name {
			case "synod_leader_suspicions_total", "synod_false_suspicions_total", "synod_leader_handovers_total":
				value, err := strconv.ParseFloat(text, 64)
				if err != nil {
					return nil, fmt.Errorf("metric %s: %w", name, err)
				}
				sums[name] += value
			}
		}
	}
	return sums, nil
}
