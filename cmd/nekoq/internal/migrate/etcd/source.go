// Package etcd migrates an etcd cluster: keys with their revisions, leases, users and roles.
//
// A snapshot gives the first copy, and a watch the later revisions. A restored or rebuilt etcd can have
// the same cluster ID and revision, so a new watch continues only a copy that matches a new snapshot.
// The freeze is an alarm CORRUPT.
package etcd

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/cmd/nekoq/internal/migrate/etcd/snapshot"
	"nekoq/cmd/nekoq/internal/migrate/keycopy"
)

type source struct {
	cluster *cluster
	target  *keycopy.Target

	// snapshot passes from Inspect to the first Sync, and from the last Sync to Verify.
	snapshot *snapshot.Snapshot
	// watch is at the copy's revision. It is nil before the first Sync and after an error.
	watch  *watch
	frozen bool

	leases       leaseTTLs // as last read
	leasesCopied time.Time
}

// New returns the source for a comma-separated list of the members' client URLs.
func New(o migrate.Options) (migrate.Source, error) {
	c, err := newCluster(o)
	if err != nil {
		return nil, err
	}
	return &source{cluster: c}, nil
}

func (s *source) Identify(ctx context.Context, _ *migrate.Run) (string, error) {
	if err := s.cluster.connect(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", s.cluster.id), nil
}

func (s *source) Inspect(ctx context.Context, run *migrate.Run) (err error) {
	if s.target, err = keycopy.Inspect(ctx, run); err != nil {
		return err
	}
	if _, err := s.checkAlarms(ctx, run); err != nil {
		return err
	}
	if err := s.takeSnapshot(ctx, run); err != nil {
		return err
	}

	for key, err := range s.keys(ctx, run, "inspecting", s.snapshot.Revision) {
		if err != nil {
			return err
		}
		s.target.Add(key)
	}
	s.leases.movable(run)
	s.cluster.reportV2(ctx, run.Report)
	if err := s.accounts().Inspect(ctx, run); err != nil {
		return err
	}

	if urls := len(s.cluster.endpoints); urls < s.snapshot.Members {
		run.Notef("the URL names %d of etcd's %d members; after the cut-over, stop the others first", urls, s.snapshot.Members)
	}
	run.Report.Change("history", "", "it starts at the copy; earlier revisions count as compacted")
	run.Report.Change("cluster ID", "", "NekoQ keeps its own, and its own Raft term")
	run.Report.Change("members", "", "NekoQ's nodes replace them")
	if s.snapshot.AuthEnabled {
		run.Report.Change("login tokens", "", "clients log in again")
	}
	return s.target.CheckRoom(ctx, run)
}

func (s *source) Open(ctx context.Context, run *migrate.Run) error {
	return keycopy.Open(ctx, run)
}

func (s *source) Discard(ctx context.Context, run *migrate.Run) error {
	if err := accounts.Discard(ctx, run); err != nil {
		return err
	}
	return keycopy.Discard(ctx, run)
}

func (s *source) Close() {
	s.release()
	s.cluster.close()
}

// release ends the watch and frees the snapshot.
func (s *source) release() {
	if s.watch != nil {
		s.watch.close()
		s.watch = nil
	}
	s.dropSnapshot()
}

func (s *source) takeSnapshot(ctx context.Context, run *migrate.Run) (err error) {
	s.dropSnapshot()
	if s.snapshot, err = s.cluster.snapshot(ctx, run); err != nil {
		return err
	}
	s.leases = s.snapshot.Leases
	return nil
}

func (s *source) dropSnapshot() {
	if s.snapshot != nil {
		s.snapshot.Close()
		s.snapshot = nil
	}
}

func (s *source) accounts() *accounts.Set {
	return accounts.FromEtcd(s.snapshot.AuthEnabled, s.snapshot.Users, s.snapshot.Roles)
}

// keys returns the snapshot's keys at a revision, without those that NekoQ cannot store. At the latest
// revision, it also reports them.
func (s *source) keys(ctx context.Context, run *migrate.Run, activity string, revision int64) keycopy.Keys {
	report, latest := run.Report, revision == s.snapshot.Revision
	if !latest {
		report = migrate.NewReport()
	}

	return func(yield func(keycopy.Key, error) bool) {
		var count int64
		for kv, err := range s.snapshot.Keys(revision) {
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(keycopy.Key{}, err)
				return
			}
			if latest && kv.Lease != 0 && s.snapshot.Leases[kv.Lease] == 0 {
				report.Change("key", string(kv.Key), "etcd has lost its lease %x and never expires it, so it moves without one", kv.Lease)
				kv.Lease = 0
			}

			key, moves := s.convert(report, kv)
			if !moves {
				continue
			}
			if !yield(key, nil) {
				return
			}
			if count++; count%1000 == 0 {
				run.Progress("%s: %d keys", activity, count)
			}
		}
		report.Move("keys", count)
	}
}

// convert returns a key as NekoQ stores it, or reports that it is left.
func (s *source) convert(report *migrate.Report, kv *mvccpb.KeyValue) (key keycopy.Key, moves bool) {
	key = keycopy.Key{
		Key: kv.Key, Value: kv.Value, Version: uint64(kv.Version), Lease: uint64(kv.Lease),
		CreateRevision: uint64(kv.CreateRevision), ModRevision: uint64(kv.ModRevision),
	}
	reason := s.target.Reject(key)
	if reason != "" {
		report.Leave("key", string(kv.Key), "%s", reason)
	}
	return key, reason == ""
}
