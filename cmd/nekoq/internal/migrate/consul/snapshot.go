package consul

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
	"uuid"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/keycopy"
	"nekoq/internal/consulkv"
	"nekoq/services/errs"
)

const (
	// progressKeys is the number of keys between two lines of progress.
	progressKeys = 10_000
	// minLeaseTTL is NekoQ's shortest lease. Consul's session_ttl_min can allow less.
	minLeaseTTL = time.Second
)

// indexes are the Raft indexes of the last change to any key, and to any session.
type indexes struct{ keys, sessions uint64 }

func (i indexes) highest() uint64 { return max(i.keys, i.sessions) }

// absent is the name of no key and no session.
var absent = uuid.NewV4().String()

// readIndexes asks for a key and a session that do not exist, for which Consul returns the index of the
// whole table. A blocking query would send all keys again each time that it ends.
func readIndexes(ctx context.Context, c *client) (i indexes, err error) {
	if i.keys, err = eachPair(ctx, c, absent, func(*consulkv.Pair) error { return nil }); err != nil {
		return i, err
	}
	i.sessions, err = c.get(ctx, "session/info/"+absent, new([]consulkv.Session))
	return i, err
}

// eachPair visits the keys with a prefix in order.
func eachPair(ctx context.Context, c *client, prefix string, visit func(*consulkv.Pair) error) (index uint64, err error) {
	index, err = each(ctx, c, "kv/"+prefix+"?recurse", visit)
	switch {
	case err != nil && !errs.Has(err, errs.NotFound):
		return 0, err
	case index == 0: // such as the 404 of a proxy, which does not mean that there are no keys
		return 0, errs.New(errs.Unavailable, "the response for %s/v1/kv/ lacks X-Consul-Index, so it is not from Consul", c.base)
	}
	return index, nil
}

// snapshot has Consul's keys and sessions in NekoQ's layout. It is read to its end before any of it is
// copied, so that a broken response deletes nothing.
type snapshot struct {
	indexes  indexes
	keys     spool
	sessions map[string]*consulkv.Session
	copied   bool

	pairs, locks int64 // the number of Consul keys that move, and of those that are locked

	target *keycopy.Target
	report *migrate.Report
}

func (snap *snapshot) read(ctx context.Context, run *migrate.Run, c *client) (err error) {
	// Sessions are listed once Consul has chosen the keys to send, so the list has the holder of each lock.
	// If one has ended in between, its key has changed too, and the next snapshot shows that.
	listSessions := sync.OnceValue(func() error { return snap.addSessions(ctx, c) })

	snap.indexes.keys, err = eachPair(ctx, c, "", func(p *consulkv.Pair) error {
		if err := listSessions(); err != nil {
			return err
		}

		if reason := snap.reject(p); reason != "" {
			snap.report.Leave("key", p.Key, "%s", reason)
			return nil
		}

		if snap.pairs++; snap.pairs%progressKeys == 0 {
			run.Progress("read %d keys", snap.pairs)
		}
		holder := snap.sessions[p.Session]
		if holder != nil {
			snap.locks++
		}
		return snap.add(p.Entries(holder)...)
	})
	if err != nil {
		return err
	}
	return listSessions()
}

func (snap *snapshot) reportCounts() {
	snap.report.Move("keys", snap.pairs)
	snap.report.Move("sessions", int64(len(snap.sessions)))
	snap.report.Move("locks", snap.locks)
}

func (snap *snapshot) addSessions(ctx context.Context, c *client) error {
	var sessions []consulkv.Session
	index, err := c.get(ctx, "session/list", &sessions)
	if err != nil {
		return err
	}
	snap.indexes.sessions = index

	slices.SortFunc(sessions, func(a, b consulkv.Session) int { return strings.Compare(a.ID, b.ID) })
	for _, stored := range sessions {
		// The checks of agents move only as placeholders, which say nothing about the holder's health. So a
		// session keeps only serfHealth, which never fails in NekoQ.
		checks := stored.CheckIDs()
		stored.Checks = nil
		stored.NodeChecks = []string{}
		stored.ServiceChecks = []consulkv.ServiceCheck{}
		if slices.Contains(checks, "serfHealth") {
			stored.NodeChecks = []string{"serfHealth"}
		}

		switch reason := snap.target.Reject(keyOf(stored.Entry())); {
		case reason != "":
			snap.report.Leave("session", stored.ID, "%s; its locks are free in NekoQ", reason)
			continue
		case stored.LeaseTTL() == consulkv.UnlimitedTTL:
			// It is copied all the same. Otherwise its locks would be free while their holder still uses them.
			snap.report.Leave("session", stored.ID, "%.100q has no TTL, and its health checks do not move, so it would keep its locks "+
				"after its holder has died; give it a TTL, or stop its holder until the cut-over is done", stored.Name)
		case len(checks) > 0:
			snap.report.Change("session", "", "a session with a TTL no longer ends early when its node or a check fails")
		}

		snap.sessions[stored.ID] = &stored
		if err := snap.add(stored.Entry()); err != nil {
			return err
		}
	}
	return nil
}

// reject returns why a key cannot move, or "".
func (snap *snapshot) reject(p *consulkv.Pair) string {
	switch reason := snap.target.Reject(keycopy.Key{Key: []byte(p.Key), Value: p.Value}); {
	case reason != "":
		return reason
	case strings.HasPrefix(p.Key, consulkv.ReservedPrefix):
		return "the prefix " + consulkv.ReservedPrefix + " is reserved in NekoQ"
	case strings.ContainsRune(p.Key, utf8.RuneError):
		return "its true name is unknown, because Consul lists bytes that are not UTF-8 as U+FFFD"
	}

	// The listener reads this key for every request, even if there are no flags.
	if reason := snap.target.Reject(keycopy.Key{Key: []byte(consulkv.MetaPrefix + p.Key)}); reason != "" {
		return "with the prefix for its flags, " + reason
	}
	return ""
}

func (snap *snapshot) add(entries ...consulkv.Entry) error {
	for _, entry := range entries {
		if err := snap.keys.add(keyOf(entry)); err != nil {
			return err
		}
	}
	return nil
}

func keyOf(e consulkv.Entry) keycopy.Key {
	return keycopy.Key{Key: []byte(e.Key), Value: e.Value, CreateRevision: e.CreateRevision, ModRevision: e.ModRevision, Version: 1, Lease: e.Lease}
}

func (snap *snapshot) leases() (leases []keycopy.Lease) {
	for _, s := range snap.sessions {
		leases = append(leases, keycopy.Lease{ID: s.Lease(), TTL: uint64(max(s.LeaseTTL(), minLeaseTTL).Milliseconds())})
	}
	slices.SortFunc(leases, func(a, b keycopy.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return leases
}

// copyTo makes NekoQ's keys and leases equal to the snapshot.
func (snap *snapshot) copyTo(ctx context.Context, run *migrate.Run) error {
	if snap.copied {
		return nil
	}

	snap.reportCounts()
	count := 0
	err := keycopy.Load(ctx, run, snap.indexes.highest(), func(yield func(keycopy.Key, error) bool) {
		snap.keys.all(func(key keycopy.Key, err error) bool {
			if count++; count%progressKeys == 0 {
				run.Progress("copied %d keys, including those for flags, locks and sessions", count)
			}
			return yield(key, err)
		})
	})
	if err == nil {
		err = keycopy.SetLeases(ctx, run, snap.leases())
	}

	snap.copied = err == nil
	return err
}
