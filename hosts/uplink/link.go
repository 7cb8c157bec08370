package uplink

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/backoff"
	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

const (
	minReconnect        = 100 * time.Millisecond
	maxReconnect        = 5 * time.Second
	firstMessageTimeout = 10 * time.Second
	refreshInterval     = time.Hour // of the parent's addresses and certificates
	maxTasks            = 1000      // at a time; a parent sends far fewer
)

// lead holds the link while this node is the leader, and starts over after each attach and detach.
func (s *Service) lead(ctx context.Context, _ uint64) {
	defer s.setStatus(linkStatus{})

	stop := func() {}
	loop := leader.Loop{Events: s.Events, Subscriptions: []leader.Subscription{{Topic: table.TopicUplink}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		stop()
		stop = s.startLink(ctx)
		return leader.Wait()
	})
	stop()
}

// startLink connects to the parent in the background. The result closes the link and waits for that.
func (s *Service) startLink(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(platform.AsNode(ctx))
	var running sync.WaitGroup
	running.Go(func() { s.stayConnected(ctx) })

	return func() {
		cancel()
		running.Wait()
	}
}

// stayConnected opens one session after another, each on the parent's next node.
func (s *Service) stayConnected(ctx context.Context) {
	var logged errs.Code // so that a lasting failure is logged once
	retry := backoff.Backoff{Min: minReconnect, Max: maxReconnect}
	for turn := rand.IntN(1 << 16); ; turn++ {
		row, err := s.read(ctx, replica.Stale)
		if err == nil && row.Parent == nil {
			return
		}
		if err == nil {
			session := &session{Service: s, id: row.ID, parent: *row.Parent}
			err = session.explain(session.run(ctx, turn))
			s.setStatus(linkStatus{revision: row.Parent.Revision, err: err})
			if session.healthy {
				retry.Reset()
				logged = ""
			}
		}

		if code := errs.CodeOf(err); ctx.Err() == nil && code != logged {
			s.Logger.Warn("no connection to the parent cluster; will retry", "reason", err)
			logged = code
		}
		if !s.Sleep(ctx, backoff.Jitter(retry.Next())) {
			return
		}
	}
}

// session is one connection to one node of the parent. Its tasks end with it: the next session gets
// them again, and finds their commands by key.
type session struct {
	*Service
	id        string // of this cluster
	client    *client.Client
	healthy   bool        // a heartbeat has succeeded
	unknownCA atomic.Bool // a handshake has failed for that reason

	mu     clock.Mutex
	parent table.Parent
	creds  enrol.Credentials

	serving sync.Map // keys of the tasks in progress
}

// run returns why the session has ended.
func (s *session) run(ctx context.Context, turn int) error {
	if err := s.connect(turn); err != nil {
		return err
	}
	defer s.client.Close()

	var running errgroup.Group
	running.SetLimit(maxTasks)
	defer running.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	silent := time.AfterFunc(firstMessageTimeout, func() {
		stop(errs.New(errs.Unavailable, "the parent did not respond within %s", firstMessageTimeout))
	})
	defer silent.Stop()

	// The client would reopen a broken stream unnoticed if it got the request again.
	hello := &api.Hello{Facts: s.facts()}
	assignments, err := client.Watch(ctx, s.client, &api.WatchAssignments, func() (once *api.Hello) {
		once, hello = hello, nil
		return once
	})
	if err != nil {
		return err
	}
	defer assignments.Close()

	for parentID := ""; ; {
		next, err := assignments.Next(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}

		if len(next.Lineage) > 0 {
			parentID = next.Lineage[len(next.Lineage)-1]
			if err := s.storeAncestors(ctx, next.Lineage); err != nil {
				return err
			}
		}
		if next.Settings != nil && silent.Stop() {
			s.setStatus(linkStatus{revision: s.parent.Revision, connected: true})
			s.Logger.Info("connected to the parent cluster", "name", s.parent.Name)
			running.Go(func() error {
				stop(s.sendHeartbeats(ctx, time.Duration(next.Settings.HeartbeatInterval)))
				return nil
			})
		}

		for _, task := range next.Tasks {
			// The parent repeats a paced task whenever it renews the deadline.
			if _, isRepeated := s.serving.LoadOrStore(task.Key, true); isRepeated {
				continue
			}

			task.Path = append(task.Path, parentID)
			deadline := s.Clock.Now().Add(time.Duration(task.TimeLeft))
			running.Go(func() error {
				defer s.serving.Delete(task.Key)
				if err := s.serve(ctx, &task, deadline); err != nil {
					stop(err)
				}
				return nil
			})
		}
	}
}

// connect makes a client for a single node, so that heartbeats cannot hide a stream that is cut off.
func (s *session) connect(turn int) (err error) {
	if s.creds, err = decodeConnection(&s.parent); err != nil {
		return err
	}
	if s.creds.Secret, err = s.Keys.OpenText(secretPurpose, s.parent.Secret); err != nil {
		return err
	}

	cfg := s.creds.ClientConfig(s.id)
	cfg.Endpoints = []string{cfg.Endpoints[turn%len(cfg.Endpoints)]}
	cfg.Dialer, cfg.NoDiscovery, cfg.FailFast = s.dialer(cfg.TLS), true, true
	cfg.TLS = nil
	s.client, err = client.New(cfg)
	return err
}

// dialer does the TLS handshake in place of the client, to notice an unknown CA.
func (s *session) dialer(config *tls.Config) enrol.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := s.Dial(ctx, address)
		if err != nil || config == nil {
			return conn, err
		}
		conn, err = enrol.Handshake(ctx, conn, address, config)
		_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
		s.unknownCA.Store(unknown)
		return conn, err
	}
}

// explain replaces the client's advice about an unknown CA, which a child cluster cannot follow.
func (s *session) explain(err error) error {
	if !s.unknownCA.Load() {
		return err
	}
	return errs.New(errs.FailedPrecond, "the parent's TLS certificate is signed by an unknown CA, as after its restore from a backup; "+
		"run `nekoq cluster detach` here and `nekoq host remove %s` in the parent, then `nekoq cluster attach` with a new token", s.parent.Name)
}

// sendHeartbeats returns the error of the first heartbeat that fails.
func (s *session) sendHeartbeats(ctx context.Context, interval time.Duration) error {
	for refresh := s.Clock.Now(); s.Sleep(ctx, interval); s.healthy = true {
		if _, err := client.Call(ctx, s.client, &api.SendHeartbeat, &api.Heartbeat{}); err != nil {
			return err
		}
		if now := s.Clock.Now(); now.After(refresh) {
			refresh = now.Add(refreshInterval)
			if err := s.refreshEndpoints(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// refreshEndpoints follows the replacement of the parent's nodes and CA.
func (s *session) refreshEndpoints(ctx context.Context) error {
	endpoints, err := client.Call(ctx, s.client, &api.GetEndpoints, &operation.Empty{})
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.creds.Update(endpoints) {
		return nil
	}
	s.parent.Connection = encodeConnection(s.creds)
	return s.storeLocked(ctx)
}

func (s *session) storeAncestors(ctx context.Context, lineage []string) error {
	// In a loop the list would otherwise grow with each round.
	lineage = lineage[slices.Index(lineage, s.id)+1:]
	lineage = lineage[max(0, len(lineage)-api.MaxTreeDepth):]

	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Equal(lineage, s.parent.Ancestors) {
		return nil
	}
	s.parent.Ancestors = lineage
	return s.storeLocked(ctx)
}

func (s *session) storeLocked(ctx context.Context) error {
	update := table.Parent{Revision: s.parent.Revision, Connection: s.parent.Connection, Ancestors: s.parent.Ancestors}
	return s.Submit(ctx, table.KindUpdateUplink, &update)
}
