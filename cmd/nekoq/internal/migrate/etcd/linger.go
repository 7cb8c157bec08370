package etcd

import (
	"context"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

const renewInterval = 100 * time.Millisecond

// lingerer covers the clients that have not switched. A frozen etcd still confirms their keep-alives, so
// they rely on their locks, and NekoQ must not give those to others.
type lingerer struct {
	cluster *cluster
	run     *migrate.Run
	leases  map[int64]*lingeringLease

	revision     int64           // up to which late writes are reported
	late         map[string]bool // their keys
	authRevision uint64          // 0 if unknown
}

type lingeringLease struct {
	ttl     time.Duration
	expired atomic.Bool // at the source, where an election can revive it
	ended   atomic.Bool // in NekoQ
	checkAt time.Time   // when it can expire at the source
	renewAt time.Time
}

func (s *source) Linger(ctx context.Context, run *migrate.Run) (err error) {
	l := &lingerer{cluster: s.cluster, run: run, leases: map[int64]*lingeringLease{}, revision: position(run.Record), late: map[string]bool{}}
	if s.snapshot != nil {
		l.authRevision = s.snapshot.AuthRevision
	} else if s.leases, err = s.cluster.leases(ctx, nil); err != nil { // an earlier command has cut over
		return err
	}
	s.release()

	for id, ttl := range s.leases {
		if id > 0 {
			l.leases[id] = &lingeringLease{ttl: time.Duration(ttl) * time.Second}
		}
	}

	// Renewals must not wait for a source that is slow to respond.
	stopped := make(chan struct{})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(stopped)
		return l.observe(ctx)
	})
	group.Go(func() error {
		for sleep.Unless(stopped, renewInterval) {
			if err := l.renew(ctx, false /* all */); err != nil {
				return err
			}
		}
		// A client relies on its last keep-alive for a whole TTL.
		return l.renew(ctx, true /* all */)
	})
	return group.Wait()
}

// renew renews in NekoQ the leases that are alive at the source: all, or those that are due.
func (l *lingerer) renew(ctx context.Context, all bool) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)

	now := time.Now()
	for id, lease := range l.leases {
		if lease.expired.Load() || lease.ended.Load() || (!all && now.Before(lease.renewAt)) {
			continue
		}

		lease.renewAt = now.Add(lease.ttl / 3)
		group.Go(func() error {
			return l.run.Retry(ctx, func() error {
				_, err := l.run.Client.Leases().KeepAlive(ctx, uint64(id))
				if errs.Has(err, errs.LeaseNotFound) {
					lease.ended.Store(true)
					return nil
				}
				return err
			})
		})
	}
	return group.Wait()
}

// observe polls the source until it stops.
func (l *lingerer) observe(ctx context.Context) error {
	for {
		err := l.reportLateWrites(ctx)
		if err == nil {
			err = l.checkLeases(ctx)
		}
		if err == nil {
			err = l.reportLateAccounts(ctx)
		}
		if errs.Has(err, errs.Unavailable) {
			err = l.cluster.connect(ctx)
		}

		switch {
		case err != nil && !errs.Has(err, errs.Unavailable):
			return err
		case migrate.HasStopped(err, l.cluster.silence()):
			l.run.Notef("the source has stopped")
			return nil
		case !sleep.For(ctx, leaseInterval):
			return ctx.Err()
		}
	}
}

// checkLeases finds the leases that have expired at the source. The freeze keeps etcd from revoking them,
// so their TTL becomes negative.
func (l *lingerer) checkLeases(ctx context.Context) error {
	now := time.Now()
	var due []int64
	for id, lease := range l.leases {
		if !lease.ended.Load() && !now.Before(lease.checkAt) {
			due = append(due, id)
		}
	}

	responses, err := l.cluster.timesToLive(ctx, due)
	if err != nil {
		return err
	}
	for i, resp := range responses {
		lease := l.leases[due[i]]
		lease.expired.Store(resp.TTL < 0)
		lease.checkAt = now.Add(time.Duration(resp.TTL) * time.Second)
	}
	return nil
}

// reportLateAccounts reports changes of users and roles, which the alarm does not prevent.
func (l *lingerer) reportLateAccounts(ctx context.Context) error {
	resp, err := pb.NewAuthClient(l.cluster.conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
	if status.Code(err) == codes.Unimplemented { // etcd 3.4
		return nil
	} else if err != nil {
		return err
	}

	if l.authRevision != 0 && resp.AuthRevision != l.authRevision {
		l.run.Report.Differ("users and roles", "", "changed in the source after the cut-over; --verify names them")
		l.run.ShowReport()
	}
	l.authRevision = resp.AuthRevision
	return nil
}

// reportLateWrites names the keys that changed because someone has thawed the source.
func (l *lingerer) reportLateWrites(ctx context.Context) error {
	head, err := l.cluster.revision(ctx)
	if err != nil || head <= l.revision {
		return err
	}
	defer l.run.ShowReport()

	// The source may stop or compact before the keys are known.
	if l.revision == position(l.run.Record) {
		l.run.Report.Differ("revision", "", "the source is no longer frozen, and has taken writes after revision %d", l.revision)
	}
	w, err := l.cluster.watch(ctx, l.revision)
	if err != nil {
		return err
	}
	defer w.close()

	for ; l.revision < head; l.revision = w.revision {
		events, err := w.next(ctx, head)
		if errs.Has(err, errs.Compacted) {
			l.run.Report.Differ("revision", "", "the late writes from %d to %d are unknown: %s", l.revision+1, head, errs.From(err).Message)
			l.revision = head
			return nil
		} else if err != nil {
			return err
		}

		for _, e := range events {
			if key := string(e.Kv.Key); !l.late[key] {
				l.late[key] = true
				l.run.Report.Differ("key", key, "changed in the source after the cut-over, at revision %d", e.Kv.ModRevision)
			}
		}
	}
	return nil
}
