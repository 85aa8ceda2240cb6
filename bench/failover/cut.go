package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// afterCut is how long clients continue after a cut, because the member's return can disturb them too.
const afterCut = 3 * time.Second

type cutSettings struct {
	lasts  time.Duration
	rounds int
}

func (s *cutSettings) addFlags(flags *flag.FlagSet) {
	flags.DurationVar(&s.lasts, "lasts", 12*time.Second, "duration of a cut")
	flags.IntVar(&s.rounds, "rounds", 1, "how often each member is cut off")
}

// A cutTarget names the member that was cut off.
type cutTarget struct {
	Store  string    `json:"store"`
	Member string    `json:"member"`
	Role   string    `json:"role"`
	At     time.Time `json:"at"`
}

// eachMember calls try for each member in each round: the followers first, because cutting the leader changes the roles.
func (s cutSettings) eachMember(ctx context.Context, c *cluster, try func(*member, cutTarget) error) error {
	if s.lasts <= 0 || s.rounds < 1 {
		return errors.New("--lasts and --rounds must be positive")
	}
	for range s.rounds {
		first, _, err := c.leader(ctx)
		if err != nil {
			return err
		}
		for _, m := range append(c.except(first), first) {
			leader, _, err := c.leader(ctx)
			if err != nil {
				return err
			}
			target := cutTarget{c.store.name, m.name, "follower", time.Now()}
			if m == leader {
				target.Role = "leader"
			}
			if err := try(m, target); err != nil {
				return fmt.Errorf("%s, %s cut off: %w", c.store.name, m.name, err)
			}
		}
	}
	return nil
}

// cutOff cuts a member off, calls halfway in the middle of the cut, and returns when the member serves again.
func (s cutSettings) cutOff(ctx context.Context, c *cluster, m *member, halfway func(context.Context)) error {
	heal := c.network.cut(m.index)
	during, cancel := context.WithTimeout(ctx, s.lasts)
	defer cancel()
	sleep(during, s.lasts/2)
	// A read that succeeds proves that the cut leaks, or that the member serves stale data as current.
	leak := make(chan bool, 1)
	go func() {
		leak <- nil == c.withClient(m, func(client *clientv3.Client) error {
			_, err := client.Get(during, "ready")
			return err
		})
	}()
	halfway(during)
	<-during.Done()
	leaked := <-leak
	heal()
	if leaked {
		return errors.New("the member answered a linearizable read during the cut")
	}
	sleep(ctx, afterCut)
	return c.awaitReady(ctx, m)
}

type cutResult struct {
	cutTarget
	outcome
	// At the member that is cut off: "works", or the error.
	SerializableRead string `json:"serializable_read"`
	Snapshot         string `json:"snapshot"`
}

func cutCommand(flags *flag.FlagSet) measurement {
	var s cutSettings
	s.addFlags(flags)
	return func(ctx context.Context, o *options) (*report, error) {
		var results []cutResult
		for _, store := range o.stores() {
			c, err := startCluster(ctx, store, "cut", newNetwork(0, 0))
			if err != nil {
				return nil, err
			}
			err = s.eachMember(ctx, c, func(m *member, target cutTarget) error {
				result, err := s.measure(ctx, c, m, target)
				results = append(results, result)
				return err
			})
			c.stop()
			if err != nil {
				return nil, err
			}
		}
		r := &report{Results: results, textColumns: 2,
			header: []string{"store", "cut off", "longest wait", "failed requests", "serializable read there", "snapshot there"}}
		for _, one := range results {
			r.rows = append(r.rows, []string{one.Store, one.Role, millis(one.LongestMillis), count(one.Failed), one.SerializableRead, one.Snapshot})
			r.addViolations(one.Store+", "+one.Member, one.outcome)
		}
		r.notes = []string{fmt.Sprintf("One client with all endpoints; each cut lasts %s.", seconds(s.lasts)), r.verdict()}
		return r, nil
	}
}

func (s cutSettings) measure(ctx context.Context, c *cluster, m *member, target cutTarget) (cutResult, error) {
	result := cutResult{cutTarget: target}
	w, err := startWorkload(ctx, c, c.members)
	if err != nil {
		return result, err
	}
	defer w.close()
	sleep(ctx, warmUp)
	w.endWarmUp()
	err = s.cutOff(ctx, c, m, func(ctx context.Context) {
		result.SerializableRead = worksOrError(c.withClient(m, func(client *clientv3.Client) error {
			response, err := client.Get(ctx, w.prefix, clientv3.WithPrefix(), clientv3.WithSerializable())
			if err == nil && response.Count != writersPerClient {
				return fmt.Errorf("%d keys instead of %d", response.Count, writersPerClient)
			}
			return err
		}))
		result.Snapshot = worksOrError(c.withClient(m, func(client *clientv3.Client) error { return readSnapshot(ctx, client) }))
	})
	if err != nil {
		return result, err
	}
	result.outcome, err = w.verify(ctx)
	progress("%s, %s (%s) cut off: %s, %d failed requests", target.Store, m.name, target.Role, millis(result.LongestMillis), result.Failed)
	return result, err
}

func readSnapshot(ctx context.Context, client *clientv3.Client) error {
	response, err := client.SnapshotWithVersion(ctx)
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

func worksOrError(err error) string {
	if err != nil {
		return err.Error()
	}
	return "works"
}
