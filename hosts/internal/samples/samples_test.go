package samples

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

type anyArea struct{}

func (anyArea) Exists(state.Reader, string) bool                { return true }
func (anyArea) AddUser(string, func(state.Reader, string) bool) {}

// peers are the other nodes, each with the function that makes its response.
type peers map[string]func(ctx context.Context) ([]api.Sample, error)

func (peers) Self() string       { return "n1" }
func (p peers) Others() []string { return slices.Collect(maps.Keys(p)) }

func (p peers) Call(ctx context.Context, node string, _ wire.Method, request []byte) ([]byte, error) {
	if !bytes.Contains(request, []byte(`"node":"`+node+`"`)) {
		return nil, errors.New("the node would query all others in turn")
	}
	samples, err := p[node](ctx)
	if err != nil {
		return nil, err
	}
	return operation.Encode(nil, &api.MetricsHistory{Samples: samples})
}

func (peers) Stream(context.Context, string, wire.Method, []byte) (*wire.Stream, error) {
	return nil, errors.ErrUnsupported
}

// start returns a service whose clock is at minute 100.
func start(t *testing.T, others peers) *Service {
	t.Helper()
	reg := state.NewRegistry()
	table.Register(reg, anyArea{})
	hub := watch.NewHub(watch.Options{})
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Events: hub, Mode: state.Volatile})
	require.NoError(t, err)
	r, err := local.New(local.Options{NodeID: "n1", Machine: machine, Clock: clock.System(), Config: local.DefaultConfig()})
	require.NoError(t, err)
	r.Start()
	t.Cleanup(func() {
		require.NoError(t, r.Shutdown(context.Background()))
		hub.Close()
		require.NoError(t, machine.Close())
	})

	return New(platform.Deps{
		Replica: r, Nodes: others, Auth: auth.AllowAll{}, Dir: t.TempDir(),
		Clock: fakeclock.New(sampleAt(100).Time), Logger: slog.New(slog.DiscardHandler),
	})
}

func enrol(t *testing.T, s *Service, name string, minutes ...int) *table.Host {
	t.Helper()
	invite := &table.Invite{ID: name, Area: "prod", UsesLeft: 1, Expires: int64(time.Hour)}
	_, _, err := replica.SubmitFor[table.Invite](t.Context(), s.Replica, table.KindInviteCreate, invite)
	require.NoError(t, err)
	host, _, err := replica.SubmitFor[table.Host](t.Context(), s.Replica, table.KindEnrol, &table.Enrolment{Invite: name, Name: name, Hardware: name})
	require.NoError(t, err)

	for _, sample := range samplesAt(minutes...) {
		s.Record(name, sample)
	}
	return &host
}

func request(host string, since time.Duration) *api.MetricsRequest {
	return &api.MetricsRequest{HostRequest: api.HostRequest{Host: host}, Since: operation.Duration(since)}
}

func query(t *testing.T, s *Service, r *api.MetricsRequest) *api.MetricsHistory {
	t.Helper()
	history, err := s.history(t.Context(), r)
	require.NoError(t, err)
	return history
}

func TestMetricsAreKeptAsHistory(t *testing.T) {
	s := start(t, nil)
	enrol(t, s, "web1", 10, 50, 99)
	enrol(t, s, "web2", 98)

	require.Equal(t, samplesAt(50, 99), query(t, s, request("web1", 0)).Samples, "one hour by default")
	require.Equal(t, samplesAt(10, 50, 99), query(t, s, request("web1", retention)).Samples)
	require.Equal(t, []api.Sample{}, query(t, s, request("web2", time.Second)).Samples)
	require.Equal(t, samplesAt(98), query(t, New(s.Deps), request("web2", 0)).Samples, "after a restart")

	for _, since := range []time.Duration{-time.Second, retention + time.Second} {
		_, err := s.history(t.Context(), request("web1", since))
		require.True(t, errs.Has(err, errs.InvalidArgument), "%v: %v", since, err)
	}
	_, err := s.history(t.Context(), request("web3", 0))
	require.True(t, errs.Has(err, errs.NotFound), err)
}

func TestHistoryMergesNodesAndNamesMissingOnes(t *testing.T) {
	t.Parallel()
	s := start(t, peers{
		"n2": func(context.Context) ([]api.Sample, error) { return samplesAt(91, 94), nil },
		"n3": func(ctx context.Context) ([]api.Sample, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		"n4": func(context.Context) ([]api.Sample, error) { return nil, errors.New("connection refused") },
	})
	enrol(t, s, "web1", 90, 92)

	r := request("web1", 0)
	require.Equal(t, &api.MetricsHistory{Samples: samplesAt(90, 91, 92, 94), MissingNodes: []string{"n3", "n4"}}, query(t, s, r))

	r.Node = "n1"
	require.Equal(t, &api.MetricsHistory{Samples: samplesAt(90, 92)}, query(t, s, r))
}

func TestResponseKeepsTheNewestSamples(t *testing.T) {
	s := start(t, peers{"n2": func(context.Context) ([]api.Sample, error) { return slices.Repeat(samplesAt(91), maxSamples), nil }})
	enrol(t, s, "web1", 90, 92)

	samples := query(t, s, request("web1", 0)).Samples
	require.Len(t, samples, maxSamples)
	require.Equal(t, samplesAt(91, 92), slices.Compact(samples))
}

func TestRemovedHostLosesItsHistory(t *testing.T) {
	s := start(t, nil)
	enrol(t, s, "stays", 90)
	for _, name := range []string{"gone", "returns"} {
		ref := enrol(t, s, name, 90).Ref()
		_, err := replica.Submit(t.Context(), s.Replica, table.KindHostRemove, record.Encode(&ref))
		require.NoError(t, err)
	}
	s.Record("gone", sampleAt(91))

	enrol(t, s, "returns", 95)
	require.Equal(t, samplesAt(95), query(t, s, request("returns", 0)).Samples)

	// A node that is replaying its log has files of hosts that it does not know yet.
	require.NoError(t, s.store.append(enrolment{"ahead", 1 << 40}, sampleAt(90)))

	require.NoError(t, s.prune(t.Context()))
	entries, err := os.ReadDir(s.store.dir)
	require.NoError(t, err)
	var hosts []string
	for _, entry := range entries {
		e, _ := parseFileName(entry.Name())
		hosts = append(hosts, e.host)
	}
	require.Equal(t, []string{"ahead", "returns", "stays"}, hosts)
	require.Equal(t, samplesAt(95), query(t, s, request("returns", 0)).Samples)
}

type readsOnly auth.Resource

func (allowed readsOnly) Allow(_ context.Context, _ auth.Principal, a auth.Action, r auth.Resource) error {
	if a != auth.Read || r.String() != auth.Resource(allowed).String() {
		return errs.New(errs.Forbidden, "denied")
	}
	return nil
}

func TestHistoryRequiresReadOnTheHost(t *testing.T) {
	s := start(t, nil)
	enrol(t, s, "web1", 90)
	enrol(t, s, "web2", 90)
	s.Auth = readsOnly(api.HostResource("prod", "web1"))

	require.Len(t, query(t, s, request("web1", 0)).Samples, 1)
	_, err := s.history(t.Context(), request("web2", 0))
	require.True(t, errs.Has(err, errs.Forbidden), err)
}

func TestWriteFailureIsLoggedOnce(t *testing.T) {
	s := start(t, nil)
	var log strings.Builder
	s.Logger = slog.New(slog.NewTextHandler(&log, nil))
	require.NoError(t, os.WriteFile(s.store.dir, nil, 0o600))

	enrol(t, s, "web1", 90, 91, 92)
	require.Equal(t, 1, strings.Count(log.String(), "cannot store host metrics"))
}
