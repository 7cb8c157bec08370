// Package rabbitmq migrates the virtual hosts of RabbitMQ.
//
// It copies the definitions and users from the management API, and compares both sides in each pass, so it needs
// no position. Messages cannot be copied: it takes them over AMQP, and acknowledges them after NekoQ's commit.
package rabbitmq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/sleep"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

const (
	idlePause = time.Second
	// takeoverPause lets a replaced command stop. Messages that it returns later would be overtaken.
	takeoverPause = 1500 * time.Millisecond
)

type source struct {
	*broker
	mover     mover
	keepAlive keepAlive
	stop      context.CancelFunc // ends keepAlive
	merge     bool
	takesOver bool      // another command may still be taking messages
	synced    *snapshot // of the last pass

	earlierUsers map[string]bool         // nil until the first read
	vanished     map[string]bool         // auto-delete queues, by stored name
	deleted      map[string]deletedQueue // those of them that redeclare still looks for
}

// New returns the source for an AMQP URL, or for the URL of the management API.
func New(o migrate.Options) (migrate.Source, error) {
	a, err := parseAddress(o)
	if err != nil {
		return nil, err
	}
	b := newBroker(a)
	return &source{
		broker: b, merge: o.Merge, stop: func() {}, vanished: map[string]bool{}, deleted: map[string]deletedQueue{},
		mover: newMover(b), keepAlive: keepAlive{broker: b},
	}, nil
}

// Identify returns the cluster's ID and the scope.
func (s *source) Identify(ctx context.Context, run *migrate.Run) (string, error) {
	var cluster struct{ Value string }
	switch err := s.get(ctx, "/global-parameters/internal_cluster_id", &cluster); {
	case errs.Has(err, errs.NotFound):
		return "", errs.New(errs.FailedPrecond, "%s is not the management API of RabbitMQ, which is usually on port 15672", s.management)
	case err != nil:
		return "", err
	}

	if run.Record != nil {
		s.resume(strings.TrimPrefix(run.Record.Source, cluster.Value))
	}
	_, err := s.permissions(ctx)
	if errs.Has(err, errs.NotFound) {
		return "", errs.New(errs.NotFound, "RabbitMQ has no virtual host %q; the path of the URL names it", s.virtualHost)
	}
	return cluster.Value + s.identity(), err
}

func (s *source) readAndPlan(ctx context.Context, run *migrate.Run) (*snapshot, *plan, error) {
	snap, err := s.read(ctx, run)
	if err != nil {
		return nil, nil, err
	}
	s.keepAlive.set(snap.queues)
	p, err := newPlan(ctx, run, snap)
	return snap, p, err
}

// Sync implements migrate.Copier.
func (s *source) Sync(ctx context.Context, run *migrate.Run) error {
	if isFrozen(run) {
		return s.drain(ctx, run)
	}
	for _, undone := range []string{withdrawnType, lockoutType} {
		if err := run.Untrack(ctx, undone, slices.Collect(maps.Keys(run.Tracked(undone)))...); err != nil {
			return err
		}
	}
	if s.takesOver && run.Mode != migrate.Copy {
		s.takesOver = false
		sleep.For(ctx, takeoverPause)
	}
	if run.Mode == migrate.CutOver {
		return s.preflight(ctx, run)
	}

	before := s.mover.moved
	queues, err := s.pass(ctx, run)
	if err != nil || run.Mode != migrate.Follow {
		return err
	}

	moved := s.mover.moved - before
	run.Lag(max(int64(s.mover.remaining(queues...))-moved, 0), s.lagUnit())
	if moved == 0 {
		sleep.For(ctx, idlePause)
	}
	return nil
}

// pass copies the definitions and users, and then moves messages if the mode allows it. It returns the queues from
// which messages can move, as they were before.
func (s *source) pass(ctx context.Context, run *migrate.Run) ([]*queue, error) {
	snap, p, err := s.readAndPlan(ctx, run)
	if err != nil {
		return nil, err
	}

	// Crossings go into the report even if an earlier check fails.
	planErr := p.check()
	mergeErr := s.checkNoMerge(ctx, run, snap)
	crossingErr := s.checkCrossings(ctx, run, snap, p)
	if err := cmp.Or(planErr, mergeErr, crossingErr); err != nil {
		return nil, err
	}
	if run.Mode != migrate.CutOver {
		s.reportVanished(run.Report, p)
		if err := s.redeclare(ctx, run, p); err != nil {
			return nil, err
		}
	}
	if err := createHosts(ctx, run, snap); err != nil {
		return nil, err
	}
	if err := copyLimits(ctx, run, snap); err != nil {
		return nil, err
	}
	if err := s.syncTopology(ctx, run, snap, p); err != nil {
		return nil, err
	}
	if err := accounts.FromRabbitMQ(snap.accounts).Sync(ctx, run); err != nil || run.Mode == migrate.Copy {
		return nil, err
	}
	s.synced = snap
	p.count(run.Report)

	queues, _ := s.mover.splitByRisk(run, snap.queues, p.maxMessageBytes)
	if err = s.mover.forgetReturns(ctx, run, queues); err == nil {
		err = s.mover.catchUp(ctx, run, snap, queues)
	}
	run.Report.Move("messages", s.mover.moved)
	return queues, err
}

// Verify compares the definitions and users. A cut-over compares the snapshot in which the drain found the queues
// empty, because clients that reconnect to the frozen broker keep declaring temporary queues.
func (s *source) Verify(ctx context.Context, run *migrate.Run) (err error) {
	snap := s.synced
	if snap == nil {
		if snap, err = s.read(ctx, run); err != nil {
			return err
		}
	}
	p, err := newPlan(ctx, run, snap)
	if err != nil {
		return err
	}

	p.count(run.Report)
	reportDifferences(run.Report, p)
	different, err := checkPolicies(ctx, run, snap)
	if err != nil {
		return err
	}
	for _, policy := range different {
		run.Report.Differ(policyType, vhost.Join(policy.VirtualHost, policy.Name), "it differs, or exists on one side only")
	}
	if run.Mode == migrate.Verify {
		reportBacklog(run, snap.queues)
	}
	if err := s.reportPlugins(ctx, run.Report); err != nil {
		return err
	}
	return accounts.FromRabbitMQ(snap.accounts).Verify(ctx, run)
}

func reportDifferences(report *migrate.Report, p *plan) {
	for _, d := range p.differences {
		name := nameOf(d.Definition)
		switch d.State {
		case api.DefinitionMissing:
			report.Differ(d.Kind, name, "it is missing in NekoQ")
		case api.DefinitionOutdated:
			report.Differ(d.Kind, name, "its policy differs")
		default:
			report.Differ(d.Kind, name, "%s", d.Reason)
		}
	}
	for _, d := range p.obsolete() {
		report.Differ(d.Kind, nameOf(d), "it was deleted in RabbitMQ")
	}
}

// reportBacklog counts RabbitMQ's messages. They are a difference only after the freeze.
func reportBacklog(run *migrate.Run, queues []*queue) {
	total := totalMessages(queues)
	run.Report.Move("messages", int64(total))
	if !isFrozen(run) {
		run.Notef("only definitions and users were compared: RabbitMQ still takes writes and holds %d messages, "+
			"so do not stop it before --cut-over has finished", total)
		return
	}

	for _, q := range queues {
		if q.Messages > 0 {
			run.Report.Differ("queue", q.stored, "%d messages are still in RabbitMQ", q.Messages)
		}
	}
}

// Open hands the copy over to the clients, which can use it from the first pass on. Unused queues can now expire.
func (s *source) Open(ctx context.Context, run *migrate.Run) error {
	req := &api.ImportDefinitionsRequest{Remove: true, Definitions: []api.Definition{}} // a removal also works on a full disk
	_, err := migrate.Commit(ctx, run, &api.ImportDefinitions, req, &req.Fence)
	return err
}

// Close implements migrate.Source.
func (s *source) Close() {
	s.stop()
	s.mover.close()
	s.http.CloseIdleConnections()
}
