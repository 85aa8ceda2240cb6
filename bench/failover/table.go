package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// trialWarmUp covers the ten heartbeats after which Synod's failure timeout adapts.
const trialWarmUp = 1200 * time.Millisecond

// A series is the trials of one fault in one store.
type series struct {
	Store        string  `json:"store"`
	Fault        string  `json:"fault"`
	MedianMillis float64 `json:"median_ms"`
	WorstMillis  float64 `json:"worst_ms"`
	Failed       int     `json:"failed_requests"`
	Trials       []trial `json:"trials"`
	title        string
}

type trial struct {
	outcome
	FaultAt time.Time `json:"fault_at"`
	// How far the term (or view) advanced.
	Terms uint64 `json:"terms"`
}

type tableSettings struct {
	trials                      int
	lasts                       time.Duration
	synodClusters, etcdClusters int
}

func tableCommand(flags *flag.FlagSet) measurement {
	var t tableSettings
	flags.IntVar(&t.trials, "trials", 50, "trials of each fault in each store")
	flags.DurationVar(&t.lasts, "lasts", 4*time.Second, "a fault ends after this long, even if clients still wait")
	flags.IntVar(&t.synodClusters, "clusters", 1, "clusters of Synod that run trials side by side; more distort waits of milliseconds")
	flags.IntVar(&t.etcdClusters, "etcd-clusters", 5, "clusters of etcd that run trials side by side; its waits are timeouts")
	names := flags.String("faults", "kill,pause,disk", "the faults, separated by commas")
	chartFile := flags.String("chart", "", "write an SVG chart to this `file`")
	return func(ctx context.Context, o *options) (*report, error) {
		if min(t.trials, t.synodClusters, t.etcdClusters) < 1 || t.lasts <= 0 {
			return nil, errors.New("--trials, --lasts, --clusters and --etcd-clusters must be positive")
		}
		t.synodClusters, t.etcdClusters = min(t.synodClusters, t.trials), min(t.etcdClusters, t.trials)
		var chosen []fault
		for name := range strings.SplitSeq(*names, ",") {
			i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
			if i < 0 {
				return nil, fmt.Errorf("unknown fault %q: choose from kill, pause and disk", name)
			}
			chosen = append(chosen, faults[i])
		}
		var all []series
		for _, f := range chosen {
			for _, s := range o.stores() {
				result, err := t.runSeries(ctx, s, f)
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", s.name, f.name, err)
				}
				all = append(all, result)
			}
		}
		r := t.report(all, o)
		if *chartFile != "" {
			if o.into != "" {
				link, err := filepath.Rel(filepath.Dir(o.into), *chartFile)
				if err != nil {
					link = *chartFile
				}
				r.image = fmt.Sprintf("![The longest wait in each trial](%s)", link)
			}
			r.writeImage = func() error { return os.WriteFile(*chartFile, []byte(chart(all)), 0o644) }
		}
		return r, nil
	}
}

func (t tableSettings) runSeries(ctx context.Context, s store, f fault) (series, error) {
	result := series{Store: s.name, Fault: f.name, title: f.title, Trials: make([]trial, t.trials)}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	clusters := t.synodClusters
	if s.name == etcdName {
		clusters = t.etcdClusters
	}
	var started atomic.Int64
	var workers sync.WaitGroup
	for worker := range clusters {
		workers.Go(func() {
			// Staggered, so that one cluster's restart does not always meet another's fault.
			sleep(ctx, warmUp*time.Duration(worker)/time.Duration(clusters))
			c, err := startCluster(ctx, s, fmt.Sprint(f.name, "-", worker), nil)
			if err != nil {
				abort(err)
				return
			}
			defer c.stop()
			for i := int(started.Add(1)); i <= t.trials && ctx.Err() == nil; i = int(started.Add(1)) {
				one, err := t.runTrial(ctx, c, f)
				if err != nil {
					abort(err)
					return
				}
				result.Trials[i-1] = one
				progress("%s, %s, trial %d: %s, %d failed requests", s.name, f.name, i, millis(one.LongestMillis), one.Failed)
			}
		})
	}
	workers.Wait()

	var longest []float64
	for _, one := range result.Trials {
		longest = append(longest, one.LongestMillis)
		result.Failed += one.Failed
	}
	result.MedianMillis, result.WorstMillis = median(longest), slices.Max(longest)
	return result, context.Cause(ctx)
}

func (t tableSettings) runTrial(ctx context.Context, c *cluster, f fault) (result trial, err error) {
	leader, termBefore, err := c.leader(ctx)
	if err != nil {
		return result, err
	}
	w, err := startWorkload(ctx, c, oneEach(c.except(leader))...)
	if err != nil {
		return result, err
	}
	defer w.close()
	// The random part spreads the faults over the heartbeat interval.
	sleep(ctx, trialWarmUp+rand.N(100*time.Millisecond))
	current, _, err := c.leader(ctx)
	if err != nil {
		return result, err
	}
	if current != leader {
		progress("%s, %s: the leader changed before the fault; repeating the trial", c.store.name, f.name)
		w.close()
		return t.runTrial(ctx, c, f)
	}

	w.endWarmUp()
	result.FaultAt = time.Now()
	heal, err := f.inject(ctx, c, leader)
	if err != nil {
		return result, err
	}
	for began := time.Now(); !w.servedSince(began.Add(f.atLeast)) && time.Since(began) < t.lasts && ctx.Err() == nil; {
		time.Sleep(requestInterval)
	}
	w.stop()
	if err = heal(); err != nil {
		return result, err
	}
	if result.outcome, err = w.verify(ctx); err != nil {
		return result, err
	}
	if err = c.awaitReady(ctx, leader); err != nil {
		return result, err
	}
	_, termAfter, err := c.leader(ctx)
	result.Terms = termAfter - termBefore
	return result, err
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (t tableSettings) report(all []series, o *options) *report {
	r := &report{Results: all, header: []string{"the leader", "store", "median", "worst", "failed requests"}, textColumns: 2}
	for _, s := range all {
		r.rows = append(r.rows, []string{s.title, s.Store, millis(s.MedianMillis), millis(s.WorstMillis), count(s.Failed)})
		for _, one := range s.Trials {
			r.addViolations(s.Store+", "+s.Fault, one.outcome)
		}
	}
	sideBySide := fmt.Sprintf("%d of Synod", t.synodClusters)
	if o.etcd != "" {
		sideBySide += fmt.Sprintf(", then %d of etcd", t.etcdClusters)
	}
	r.notes = []string{
		fmt.Sprintf("The longest wait of any request in a trial; %d trials a row. A fault ends when all clients are served again, or after %s.", t.trials, seconds(t.lasts)),
		fmt.Sprintf("Clusters running at a time: %s.", sideBySide),
		r.verdict(),
	}
	return r
}
