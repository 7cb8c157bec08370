package agent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	minReconnect         = 100 * time.Millisecond
	maxReconnect         = 5 * time.Second
	maxRejectedReconnect = 30 * time.Second
	firstMessageTimeout  = 10 * time.Second
	housekeepingInterval = time.Hour
)

// stream is one connection's subscription to the host's assignments.
type stream struct {
	settings atomic.Pointer[api.AgentSettings]
	opened   bool // the first assignment arrived
	healthy  bool // a heartbeat succeeded
}

// stayConnected opens one stream after another, each on the next node, until ctx ends.
func (a *agent) stayConnected(ctx context.Context) {
	var logged errs.Code // so that a lasting failure is logged once
	retry := backoff.Backoff{Min: minReconnect}
	for {
		var s stream
		err := a.serve(ctx, &s)
		if ctx.Err() != nil {
			return
		}
		if s.healthy {
			retry.Reset()
		}

		code, limit := errs.CodeOf(err), maxReconnect
		rejected := code == errs.Unauthenticated || code == errs.Forbidden || code == errs.IdentityRefused
		switch {
		case code == logged && !s.opened:
		case rejected:
			a.Logger.Error("the cluster rejects this host; its apps keep running, but it gets no commands or releases. "+
				"If it was removed or cloned, stop the agent and run `nekoq agent join --force` with a new token",
				"host", a.identity.Host, "reason", err)
		default:
			a.Logger.Warn("no connection to the cluster; apps keep running, and the agent keeps trying", "node", a.link.Node(), "reason", err)
		}
		logged = code
		if rejected {
			limit = maxRejectedReconnect
		}

		a.link.Move()
		retry.Max = limit
		if !sleep.For(ctx, backoff.Jitter(retry.Next())) {
			return
		}
	}
}

// serve applies the assignments of one stream, until it breaks or a heartbeat fails.
func (a *agent) serve(ctx context.Context, s *stream) error {
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	// The client asks for the request again to reopen a broken stream. Returning instead lets the
	// caller pause, log and move to another node.
	watching := false
	assignments, err := client.Watch(ctx, a.client, &api.WatchAssignments, func() *api.Hello {
		if watching {
			stop(errs.New(errs.Unavailable, "the connection was lost, or the node cannot serve the stream"))
		}
		return &api.Hello{Facts: a.facts}
	})
	watching = true
	if err != nil {
		return err
	}
	defer assignments.Close()

	silent := time.AfterFunc(firstMessageTimeout, func() {
		stop(errs.New(errs.Unavailable, "the node did not respond within %s", firstMessageTimeout))
	})
	defer silent.Stop()
	for {
		assignment, err := assignments.Next(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}

		if !s.opened && assignment.Settings != nil {
			a.tasks.Resume(assignment.Open)
		}
		a.apply(ctx, s, assignment)
		if !s.opened && assignment.Settings != nil {
			s.opened = true
			silent.Stop()
			a.Logger.Info("connected to the cluster", "node", a.link.Node(), "area", assignment.Settings.Area)
			a.apps.Reconnected()
			heartbeats.Go(func() { stop(a.sendHeartbeats(ctx, s)) })
		}
	}
}

func (a *agent) apply(ctx context.Context, s *stream, assignment *api.Assignment) {
	if settings := assignment.Settings; settings != nil {
		s.settings.Store(settings)
		a.tasks.SetMaintenance(settings.Maintenance)
		a.apps.SetMaintenance(settings.Maintenance)
	}
	if assignment.Apps != nil {
		a.apps.Apply(assignment.Apps)
	}
	for _, task := range assignment.Tasks {
		a.tasks.Submit(task)
	}

	if query := assignment.LogQuery; query != nil {
		a.logQueries.Go(func() {
			if _, err := client.Call(ctx, a.client, &api.ReportLog, a.apps.ReadLog(query)); err != nil && ctx.Err() == nil {
				a.Logger.Warn("cannot send the log of an app", "app", query.String(), "error", err)
			}
		})
	}
}

// sendHeartbeats returns the error of the first heartbeat that fails in spite of the client's retries.
func (a *agent) sendHeartbeats(ctx context.Context, s *stream) error {
	var nextHousekeeping time.Time
	for pause := s.settings.Load().HeartbeatInterval; ; {
		if now := time.Now(); now.After(nextHousekeeping) {
			nextHousekeeping = now.Add(housekeepingInterval)
			a.keepHouse(ctx)
		}

		if !sleep.For(ctx, time.Duration(pause)) {
			return nil
		}

		a.apps.CheckDisk()

		settings := s.settings.Load()
		var heartbeat api.Heartbeat
		if now := time.Now(); now.After(a.nextSample) {
			heartbeat.Sample, a.nextSample = a.sampler.Sample(), now.Add(time.Duration(settings.MetricsInterval-settings.HeartbeatInterval/2))
		}
		ack, err := client.Call(ctx, a.client, &api.SendHeartbeat, &heartbeat)
		if err != nil {
			return err
		}
		s.healthy, pause = true, ack.NextIn
	}
}

// keepHouse learns of new nodes and CAs, and prunes the journal.
func (a *agent) keepHouse(ctx context.Context) {
	if err := a.updateEndpoints(ctx); err != nil && ctx.Err() == nil {
		a.Logger.Warn("cannot update the addresses and CA certificates of the cluster", "error", err)
	}
	if err := a.tasks.Prune(); err != nil {
		a.Logger.Warn("cannot prune the journal", "error", err)
	}
}

func (a *agent) updateEndpoints(ctx context.Context) error {
	endpoints, err := client.Call(ctx, a.client, &api.GetEndpoints, &operation.Empty{})
	if err != nil || !a.identity.Update(endpoints) {
		return err
	}

	cfg, err := a.clientConfig()
	if err != nil {
		return err
	}
	a.link.Update(cfg)
	return a.identity.save(a.Dir)
}
