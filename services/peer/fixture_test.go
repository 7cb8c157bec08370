package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clustertime"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// fixture holds the lower parts of node n1 of the voters n1, n2 and n3, over a real state but without a Service or
// a network. It plays the Raft node, the replica and the other nodes. Use it in virtual time.
type fixture struct {
	Raft
	replica.Replica
	env
	machine  *state.Machine
	attached *Attached
	tasks    *taskGroup
	roster   *roster
	cluster  *clusterClient
	health   *health
	clocks   *clockSync
	pinger   *pinger

	mu      sync.Mutex
	leader  string
	reports map[string]api.Report // the ping responses; a node without one is down
	hashes  map[string]string
	heard   map[string]time.Time
}

func newFixture(t *testing.T) *fixture {
	reg := state.NewRegistry()
	Register(reg)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Synced})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, machine.Close()) })

	f := &fixture{
		env:     testEnv(),
		machine: machine,
		tasks:   testTasks(t),
		leader:  "n1",
		reports: map[string]api.Report{},
		heard:   map[string]time.Time{},
	}
	f.attached = &Attached{Store: machine, Replica: f, Raft: f}
	f.roster = newRoster(f.env, f.attached, func(_, _ *table.Snapshot) bool { return true })
	f.cluster = &clusterClient{env: f.env, attached: f.attached, roster: f.roster, call: f.call}
	f.health = &health{env: f.env, roster: f.roster, lastSeen: f.lastSeen}
	f.clocks = &clockSync{env: f.env, attached: f.attached, roster: f.roster, health: f.health}
	f.pinger = &pinger{env: f.env, tasks: f.tasks, roster: f.roster, cluster: f.cluster, health: f.health, clocks: f.clocks}

	_, err = f.Propose(t.Context(), table.Init("c1", []table.Member{voter(1), voter(2), voter(3)}))
	require.NoError(t, err)
	f.roster.refresh()
	return f
}

func testEnv() env {
	cfg := slowConfig()
	cfg.Peers = []string{"n1=configured:1", "n2=configured:2", "n3=configured:3"}
	return newEnv("n1", cfg, clustertime.New(clock.System()), slog.New(slog.DiscardHandler))
}

func testTasks(t *testing.T) *taskGroup {
	tasks := newTaskGroup()
	t.Cleanup(func() {
		tasks.close()
		tasks.cancel()
		tasks.wait()
	})
	return tasks
}

func voter(n byte) table.Member {
	return table.Member{
		ID:          fmt.Sprintf("n%d", n),
		Incarnation: life(n),
		Address:     fmt.Sprintf("stored:%d", n),
		Version:     SupportedVersion,
		State:       table.Voter,
	}
}

// hear makes a node answer pings with r, and pings it.
func (f *fixture) hear(id string, r api.Report) {
	f.mu.Lock()
	f.reports[id] = r
	f.mu.Unlock()
	f.pinger.pingOnce(id)
}

func (f *fixture) call(_ context.Context, id string, m wire.Method, _ []byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	report, up := f.reports[id]
	if !up {
		return nil, errs.New(errs.Unavailable, "node %s is down", id)
	}

	f.heard[id] = time.Now()
	report.Now = cmp.Or(report.Now, time.Now())
	if m == methodHash {
		return json.Marshal(hashResponse{Chain: f.hashes[id]})
	}
	return json.Marshal(report)
}

func (f *fixture) lastSeen(id string) (time.Time, bool) {
	if id == f.nodeID {
		return time.Now(), true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.heard[id]
	return at, ok
}

func (f *fixture) Servers() []Server {
	return []Server{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
}

func (f *fixture) TransferLeadership(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = id
	return nil
}

func (f *fixture) Leader() (string, uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, 1
}

func (f *fixture) IsLeader() bool {
	id, _ := f.Leader()
	return id == f.nodeID
}

func (f *fixture) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return f.machine.View(), replica.Lag{}, nil
}

func (f *fixture) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	applied, _ := f.machine.Applied()
	cmd.Time = time.Now().UnixNano()
	results, err := f.machine.ApplyEntry(applied+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
	if err != nil {
		return replica.Result{}, err
	}
	return replica.Result{Index: applied + 1}, results[0].Err
}
