package main

import "fmt"

// attempts has the acknowledged revision of each put to one key, or 0 after an error: such a put may have been applied.
type attempts []int64

// An event is one change of a key, as a watch reported it.
type event struct {
	attempt           int
	version, revision int64
}

// check verifies, from the key's final version and its events, that every acknowledged put was applied exactly once,
// every other put at most once, and that the watch missed none.
func (a attempts) check(version int64, events []event) error {
	var acknowledged int64
	for _, revision := range a {
		if revision != 0 {
			acknowledged++
		}
	}
	if version < acknowledged || version > int64(len(a)) {
		return fmt.Errorf("version %d after %d puts, of which %d were acknowledged", version, len(a), acknowledged)
	}
	applied := make([]int64, len(a))
	for i, e := range events {
		switch {
		case e.version != int64(i+1):
			return fmt.Errorf("the watch reported version %d after version %d", e.version, i)
		case e.attempt < 0 || e.attempt >= len(a):
			return fmt.Errorf("the watch reported a value at revision %d that nobody wrote", e.revision)
		case applied[e.attempt] != 0:
			return fmt.Errorf("put %d was applied twice, at revisions %d and %d", e.attempt, applied[e.attempt], e.revision)
		}
		applied[e.attempt] = e.revision
	}
	if int64(len(events)) < version {
		return fmt.Errorf("the watch reported %d of %d versions", len(events), version)
	}
	for attempt, revision := range a {
		if revision != 0 && applied[attempt] != revision {
			return fmt.Errorf("put %d was acknowledged at revision %d, but not applied there", attempt, revision)
		}
	}
	return nil
}
