package consul

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	sdk "nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/keycopy"
	"nekoq/internal/consulkv"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
)

const maxParallelRenewals = 32

// lingerer watches Consul after the cut-over.
type lingerer struct {
	*source
	run      *migrate.Run
	revision uint64 // of the cut-over

	alive    atomic.Pointer[[]keycopy.Lease] // of the sessions that Consul still has
	checked  uint64                          // the index up to which the keys were compared
	aclIndex uint64
	reported map[migrate.Finding]bool
}

// Linger keeps a client that still renews its session in Consul from losing its locks in NekoQ. A late
// write does not end it, or such a lock would get a second holder.
func (s *source) Linger(ctx context.Context, run *migrate.Run) error {
	revision, err := strconv.ParseUint(run.Record.Position, 10, 64)
	if err != nil {
		return errs.Invalid("position of the migration", run.Record.Position, "a Consul index")
	}
	l := &lingerer{source: s, run: run, revision: revision, checked: s.frozenAt, aclIndex: s.acls.index, reported: map[migrate.Finding]bool{}}

	// Renewals must not wait for a slow read of Consul.
	l.alive.Store(new([]keycopy.Lease))
	if s.snapshot != nil {
		l.alive.Store(new(s.snapshot.leases()))
	}
	ctx, cancel := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return l.renew(ctx) })
	group.Go(func() error { defer cancel(); return l.watch(ctx) })
	return group.Wait()
}

// renew renews each live lease four times in its TTL, until ctx ends or NekoQ denies it.
func (l *lingerer) renew(ctx context.Context) error {
	var due sync.Map // of lease IDs to times

	for ; ctx.Err() == nil; sleep.For(ctx, minLeaseTTL/4) {
		var group errgroup.Group
		group.SetLimit(maxParallelRenewals)

		for _, lease := range *l.alive.Load() {
			if at, ok := due.Load(lease.ID); ok && time.Now().Before(at.(time.Time)) {
				continue
			}
			group.Go(func() error {
				next := time.Now().Add(time.Duration(lease.TTL/4) * time.Millisecond)
				_, err := sdk.Call(ctx, l.run.Client, &keys.KeepLease, &keys.LeaseRequest{ID: lease.ID})
				if err != nil && !errs.Has(err, errs.LeaseNotFound) { // its client may have destroyed it in NekoQ
					return err
				}
				due.Store(lease.ID, next)
				return nil
			})
		}

		if err := group.Wait(); sdk.IsDenied(err) {
			return err
		} else if err != nil && ctx.Err() == nil {
			l.run.Progress("cannot renew sessions in NekoQ; retrying: %s", errs.From(err).Message)
		}
	}
	return nil
}

// watch polls Consul until it has stopped.
func (l *lingerer) watch(ctx context.Context) error {
	latest, lastSeen := l.checked, time.Now()

	for ; ctx.Err() == nil; sleep.For(ctx, pollInterval) {
		now, err := readIndexes(ctx, l.client)
		if migrate.HasStopped(err, time.Since(lastSeen)) {
			if latest != l.checked {
				l.reportLate("key", "", "changed in Consul at the index "+strconv.FormatUint(latest, 10)+", which could no longer be read")
			}
			return nil
		}

		if err == nil {
			err = l.check(ctx)
			latest, lastSeen = max(now.keys, l.checked), time.Now()
		}
		if err != nil && !errs.From(err).Retryable() {
			return err
		}
		if err != nil {
			l.run.Progress("checking whether the source has stopped: %s", errs.From(err).Message)
		}
	}
	return ctx.Err()
}

// check finds the sessions that are alive, and the late writes.
func (l *lingerer) check(ctx context.Context) error {
	if err := l.refresh(ctx, l.run); err != nil {
		return err
	}
	alive := l.snapshot.leases()
	l.alive.Store(&alive)

	if l.snapshot.indexes.keys != l.checked {
		if err := l.compare(ctx, alive); err != nil {
			return err
		}
		l.checked = l.snapshot.indexes.keys
	}

	if _, err := l.acls.read(ctx, &l.agent); err != nil {
		return err
	}
	if l.aclIndex = cmp.Or(l.aclIndex, l.acls.index); l.aclIndex != l.acls.index {
		l.reportLate("ACL", "", "a token, role or policy has changed in Consul after the cut-over")
	}
	return nil
}

// compare reports how Consul differs from the copy as it was at the cut-over.
func (l *lingerer) compare(ctx context.Context, alive []keycopy.Lease) error {
	isAlive := map[uint64]bool{}
	for _, lease := range alive {
		isAlive[lease.ID] = true
	}

	err := keycopy.Compare(ctx, l.run, l.revision, l.snapshot.keys.all, func(now, then *keycopy.Key) error {
		if key, late := lateWrite(now, then, isAlive); late {
			l.reportLate("key", key, "written, deleted, locked or released in Consul after the cut-over")
		}
		return nil
	})
	if errs.Has(err, errs.Compacted) {
		if l.snapshot.indexes.keys > l.revision {
			l.reportLate("key", "", "changed in Consul after the cut-over; NekoQ has compacted the history that would show which")
		}
		return nil
	}
	return err
}

// lateWrite reports whether a client has caused the difference in a stored key, and returns its Consul
// key. The other cause is harmless: once a client has switched, its session ends in Consul, which releases
// or deletes its keys there. Either version may be nil.
func lateWrite(now, then *keycopy.Key, isAlive map[uint64]bool) (key string, late bool) {
	name := string(cmp.Or(now, then).Key)
	key, isMeta := strings.CutPrefix(strings.TrimPrefix(name, consulkv.LockPrefix), consulkv.MetaPrefix)

	switch {
	case strings.HasPrefix(name, consulkv.SessionPrefix):
		return "", false // a new session matters only once it locks a key
	case then == nil:
		return key, true
	case now == nil && then.Lease != 0:
		return key, isAlive[then.Lease]
	case isMeta:
		return key, metaWithoutHolder(now) != metaWithoutHolder(then)
	}
	return key, now == nil || !bytes.Equal(now.Value, then.Value)
}

func metaWithoutHolder(key *keycopy.Key) (meta consulkv.Meta) {
	if key != nil {
		_ = json.Unmarshal(key.Value, &meta) // both sides were encoded here
	}
	return consulkv.Meta{Flags: meta.Flags, Locks: meta.Locks}
}

// reportLate also prints a late write at once, since the command may run for much longer.
func (l *lingerer) reportLate(kind, name, reason string) {
	if finding := (migrate.Finding{Kind: kind, Name: name}); !l.reported[finding] {
		l.reported[finding] = true
		l.run.Report.Differ(kind, name, "%s", reason)
		l.run.Notef("late write: %s %.200q: %s", kind, name, reason)
	}
}
