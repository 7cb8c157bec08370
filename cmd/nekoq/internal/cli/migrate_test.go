package cli

import (
	"context"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// modelSource is a source that only knows which side takes writes. A fault strikes once, at the end of a step.
type modelSource struct {
	t      *testing.T
	client *client.Client

	frozen, opened bool
	faults         map[string]func(*migrate.Run) error
}

var migrationSteps = []string{"identify", "inspect", "copy", "freeze", "catch up", "verify", "open"}

func newModelSource(t *testing.T, c *client.Client) *modelSource {
	return &modelSource{t: t, client: c, faults: map[string]func(*migrate.Run) error{}}
}

func (s *modelSource) step(name string, run *migrate.Run) error {
	assert.False(s.t, s.opened && !s.frozen, "both sides take writes after %s", name)
	fault := s.faults[name]
	if fault == nil {
		return nil
	}
	delete(s.faults, name)
	return fault(run)
}

func (s *modelSource) Identify(_ context.Context, r *migrate.Run) (string, error) {
	return "model", s.step("identify", r)
}

func (s *modelSource) Inspect(_ context.Context, r *migrate.Run) error { return s.step("inspect", r) }

func (s *modelSource) Verify(_ context.Context, r *migrate.Run) error { return s.step("verify", r) }

func (s *modelSource) Discard(_ context.Context, r *migrate.Run) error { return s.step("discard", r) }
func (s *modelSource) Close()                                          {}

func (s *modelSource) Sync(_ context.Context, r *migrate.Run) error {
	if s.frozen {
		return s.step("catch up", r)
	}
	return s.step("copy", r)
}

func (s *modelSource) Freeze(ctx context.Context, r *migrate.Run) error {
	if err := r.Track(ctx, migrate.Object{Type: "thaw", Name: "all"}); err != nil {
		return err
	}
	s.frozen = true
	return s.step("freeze", r)
}

func (s *modelSource) Thaw(_ context.Context, r *migrate.Run) error {
	s.frozen = s.frozen && len(r.Tracked("thaw")) == 0
	return s.step("thaw", r)
}

func (s *modelSource) Open(_ context.Context, r *migrate.Run) error {
	s.opened = true
	return s.step("open", r)
}

func (s *modelSource) newRun(mode migrate.Mode) *migrate.Run {
	return &migrate.Run{
		Client: s.client, System: migration.NATS, Mode: mode, Patience: 30 * time.Second,
		Report: migrate.NewReport(), Notef: s.t.Logf, ShowReport: func() {},
	}
}

func (s *modelSource) run(mode migrate.Mode) error { return s.newRun(mode).Execute(s.t.Context(), s) }

// killAt ends a run in a step, without any of its error handling.
func (s *modelSource) killAt(step string, mode migrate.Mode) {
	s.faults[step] = func(*migrate.Run) error { runtime.Goexit(); return nil }
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- s.run(mode)
	}()

	err, returned := <-ended
	require.False(s.t, returned, "%s was not reached: %v", step, err)
}

func (s *modelSource) phase() string {
	record, err := s.newRun(migrate.Verify).ReadRecord(s.t.Context())
	require.NoError(s.t, err)
	if record == nil {
		return ""
	}
	return record.Phase
}

// requireCutOver finishes the migration, and starts afresh.
func (s *modelSource) requireCutOver() {
	require.NoError(s.t, s.run(migrate.CutOver))
	require.True(s.t, s.opened)
	require.Equal(s.t, migration.Open, s.phase())
	require.ErrorContains(s.t, s.run(migrate.Abort), "the way back")
	require.ErrorContains(s.t, s.run(migrate.Copy), "the source is stale")

	_, err := client.Call(s.t.Context(), s.client, &migration.Delete, &migration.DeleteRequest{System: migration.NATS})
	require.NoError(s.t, err)
	s.frozen, s.opened = false, false
}

func TestMigrationResumesOrAbortsAfterAKillInEachStep(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newModelSource(t, nodes.Local(t).Client())
		for _, step := range migrationSteps {
			s.killAt(step, migrate.CutOver)
			s.requireCutOver()

			s.killAt(step, migrate.CutOver)
			if step == "open" {
				require.ErrorContains(t, s.run(migrate.Abort), "cannot be undone")
				continue
			}
			if s.frozen {
				require.ErrorContains(t, s.run(migrate.Follow), "--abort to thaw it")
				s.killAt("thaw", migrate.Abort)
				s.killAt("discard", migrate.Abort)
			}
			require.NoError(t, s.run(migrate.Abort))
			require.False(t, s.frozen, step)
			require.Empty(t, s.phase(), step)
		}
	})
}

func TestFailedCutOverThawsTheSource(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := nodes.Local(t)
		s := newModelSource(t, n.Client())
		s.faults["inspect"] = func(r *migrate.Run) error { r.Report.Leave("key", "a", "too large"); return nil }
		require.ErrorContains(t, s.run(migrate.CutOver), "--allow-partial")
		require.Empty(t, s.phase())

		for want, fault := range map[string]func(*migrate.Run) error{
			"is down":         func(*migrate.Run) error { return errs.New(errs.Unavailable, "the source is down") },
			"interrupted":     func(*migrate.Run) error { return context.Canceled },
			"differ":          func(r *migrate.Run) error { r.Report.Differ("key", "a", "missing"); return nil },
			"--allow-partial": func(r *migrate.Run) error { r.Report.Leave("key", "a", "too large"); return nil },
		} {
			s.faults["catch up"] = fault
			require.Regexp(t, want+".*the source is thawed", s.run(migrate.CutOver))
			require.False(t, s.frozen, want)
			require.Equal(t, migration.Copying, s.phase())
		}

		s.faults["catch up"] = func(r *migrate.Run) error { n.Stop(); return r.Untrack(t.Context(), "key", "a") }
		require.ErrorContains(t, s.run(migrate.CutOver), "stays frozen")
		require.True(t, s.frozen)
		n.Start()
		require.NoError(t, s.run(migrate.Abort))
		require.False(t, s.frozen)

		// The request to open may have arrived.
		s.faults["verify"] = func(*migrate.Run) error { n.Stop(); return nil }
		require.ErrorContains(t, s.run(migrate.CutOver), "stays frozen")
		require.True(t, s.frozen)
		n.Start()
		s.requireCutOver()
	})
}

func TestReplacedMigrationStopsWithoutAThaw(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newModelSource(t, nodes.Local(t).Client())
		follower, followed := newModelSource(t, s.client), make(chan error)
		follower.faults["copy"] = func(*migrate.Run) error { return errs.New(errs.Unavailable, "the source is down") }
		go func() { followed <- follower.run(migrate.Follow) }()
		wait.For(t, "the copy begins", func() bool { return s.phase() == migration.Copying })

		s.faults["verify"] = func(*migrate.Run) error {
			require.NoError(t, s.run(migrate.CutOver))
			return errs.New(errs.Unavailable, "the source is down")
		}
		require.ErrorContains(t, s.run(migrate.CutOver), "taken over")
		require.True(t, s.frozen)
		require.NoError(t, <-followed)
	})
}

func TestThawIsNotRetriedAfterATakeover(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newModelSource(t, nodes.Local(t).Client())
		down := errs.New(errs.Unavailable, "the source is down")
		s.faults["verify"] = func(*migrate.Run) error { return down }
		s.faults["thaw"] = func(*migrate.Run) error {
			require.NoError(t, s.run(migrate.CutOver))
			return down
		}

		require.ErrorContains(t, s.run(migrate.CutOver), "taken over")
		require.True(t, s.frozen)
	})
}

func TestNoThawWhileASuccessorMayHaveOpenedNekoQ(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := nodes.Local(t)
		s := newModelSource(t, n.Client())
		down := errs.New(errs.Unavailable, "the source is down")
		for _, step := range []string{"verify", "thaw"} {
			s.faults["verify"] = func(*migrate.Run) error { return down }
			s.faults[step] = func(*migrate.Run) error {
				require.NoError(t, s.run(migrate.CutOver))
				n.Stop()
				return down
			}

			require.ErrorContains(t, s.run(migrate.CutOver), "stays frozen")
			require.True(t, s.frozen, step)
			n.Start()
			s.requireCutOver()
		}
	})
}

func TestCutOverReportsNoFalseSuccess(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newModelSource(t, nodes.Local(t).Client())
		s.faults["open"] = func(r *migrate.Run) error { r.Report.Leave("stream", "a", "its copy has vanished"); return nil }
		require.ErrorContains(t, s.run(migrate.CutOver), "has lost a part")
		require.Equal(t, migration.Open, s.phase())

		// The login may be for another account at the same address, which has not moved.
		s.faults["identify"] = func(*migrate.Run) error { return errs.New(errs.Unauthenticated, "wrong password") }
		require.ErrorContains(t, s.run(migrate.CutOver), "wrong password")

		s.faults["identify"] = func(*migrate.Run) error { return errs.New(errs.Unavailable, "the source has stopped") }
		require.NoError(t, s.run(migrate.CutOver))
	})
}

// lingeringSource is a modelSource with leases, which is unreachable until a time.
type lingeringSource struct {
	*modelSource
	outage   error
	until    time.Time
	lingered bool
}

func (s *lingeringSource) Identify(ctx context.Context, r *migrate.Run) (string, error) {
	if time.Now().Before(s.until) {
		return "", s.outage
	}
	return s.modelSource.Identify(ctx, r)
}

func (s *lingeringSource) Linger(context.Context, *migrate.Run) error {
	s.lingered = true
	return nil
}

func TestRepeatedCutOverTellsAnOutageFromAStop(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		model := newModelSource(t, nodes.Local(t).Client())
		require.NoError(t, model.run(migrate.CutOver))
		refused := errs.New(errs.Unavailable, "refused").Wrap(syscall.ECONNREFUSED)

		for name, c := range map[string]struct {
			outage         error
			length         time.Duration
			lingers, fails bool
		}{
			"election":   {outage: errs.New(errs.Unavailable, "no leader"), length: 10 * time.Second, lingers: true},
			"unknown CA": {outage: errs.New(errs.Unavailable, "unknown authority"), length: time.Hour, fails: true},
			"restart":    {outage: refused, length: 2 * time.Second, lingers: true},
			"stop":       {outage: refused, length: time.Hour},
		} {
			s := &lingeringSource{modelSource: model, outage: c.outage, until: time.Now().Add(c.length)}
			err := s.newRun(migrate.CutOver).Execute(t.Context(), s)
			require.Equal(t, c.fails, err != nil, "%s: %v", name, err)
			require.Equal(t, c.lingers, s.lingered, name)
		}
	})
}

func TestCutOverOutlastsTheLeaderInEachStep(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		s := newModelSource(t, c.Client())
		wait.NoError(t, "the cluster has its version", func() error { return s.run(migrate.Copy) })

		for _, step := range migrationSteps {
			s.faults[step] = func(*migrate.Run) error {
				leader := c.Leader()
				leader.Kill()
				leader.Start()
				return nil
			}
		}
		s.requireCutOver()
		require.Empty(t, s.faults)
	})
}

func TestTrackedObjectsReachTheNextRun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newModelSource(t, nodes.Local(t).Client())
		first, second := s.newRun(migrate.Copy), s.newRun(migrate.Copy)
		var objects []migrate.Object
		for i := range 1500 {
			objects = append(objects, migrate.Object{Type: "queue", Name: fmt.Sprint("a\x00", i), Data: []byte{byte(i)}})
		}

		require.NoError(t, first.Begin(t.Context(), "model"))
		require.NoError(t, first.Track(t.Context(), objects...))
		require.NoError(t, first.Untrack(t.Context(), "queue", objects[7].Name))
		require.ErrorContains(t, second.Begin(t.Context(), "another"), "another source")

		require.NoError(t, second.Begin(t.Context(), "model"))
		require.Len(t, second.Tracked("queue"), 1499)
		require.Equal(t, first.Tracked("queue"), second.Tracked("queue"))
		require.True(t, errs.Has(first.Track(t.Context(), objects[7]), errs.StaleToken))
	})
}

func TestMigrationAddressHasNoSecret(t *testing.T) {
	for url, want := range map[string]string{
		"amqp://user:p@ss/w,o?rd@mq:5672/shop": "amqp://mq:5672/shop",
		"nats://token@a,nats://user:pass@b":    "nats://a,nats://b",
		"http://consul:8500?token=secret":      "http://consul:8500",
		"root:secret@a:2379,b:2379":            "a:2379,b:2379",
	} {
		require.Equal(t, want, migrate.Redact(url))
	}
}
