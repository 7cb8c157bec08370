package simulation

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/services/testkit/memnet"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// workload is the clients and the checks of one service. Its assertions use it as their testing.TB, so that
// a failure prints its history.
type workload struct {
	testing.TB
	*simulation
	name  string
	check func()
}

func (w *workload) Errorf(format string, args ...any) {
	w.Helper()
	w.history.add(event{source: w.name, kind: violation, text: "CHECK FAILED"})
	w.TB.Errorf(w.name+": "+format, args...)
}

func (w *workload) Error(args ...any) {
	w.Helper()
	w.Errorf("%s", fmt.Sprint(args...))
}

func (w *workload) Fatalf(format string, args ...any) {
	w.Helper()
	w.Errorf(format, args...)
	w.FailNow()
}

// awaitProgress waits until each workload has one more successful operation.
func awaitProgress(running []*workload) {
	start := now()
	for _, w := range running {
		wait.For(w, "progress", func() bool { return len(w.history.successes(w.name, start)) > 0 })
	}
}

// anyNode follows the indexes of the members. An actor with it fails over, as the SDK does by default.
// An actor with a member's index is pinned to that node, even while it is an isolated leader.
const anyNode = clusterSize

// actor is a client process with its own host in the network.
type actor struct {
	*client.Client
	w        *workload
	name     string
	host     *memnet.Host
	rand     *rand.Rand
	lastDial atomic.Int64 // in Unix nanoseconds
}

// newHost returns an actor without an SDK client.
func (w *workload) newHost(role string) *actor {
	name := fmt.Sprint(role, "-", len(w.clientHosts))
	w.clientHosts = append(w.clientHosts, name)
	return &actor{w: w, name: name, host: w.cluster.Network().NewHost(name), rand: w.random(name)}
}

// newActor returns an actor with a superuser's client of a member, or of anyNode.
func (w *workload) newActor(role string, member int) *actor {
	cfg := w.cluster.ClientConfig()
	if member != anyNode {
		cfg = w.cluster.ClientConfig(w.members[member].Load())
	}

	a := w.newHost(role)
	cfg.BackoffMax = 500 * time.Millisecond // to be back before the next fault
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if member != anyNode {
			addr = w.members[member].Load().Config.Native.Listen
		}
		a.lastDial.Store(time.Now().UnixNano())
		return a.host.Dial(ctx, addr)
	}
	a.Client = nodes.Connect(w, cfg)
	return a
}

// repeat calls step in the background until the faults are over, with random pauses of the given mean.
// Each call gets a name that is unique in the run.
func (a *actor) repeat(pause time.Duration, step func(ctx context.Context, unique string)) {
	a.w.load.Go(func() {
		for i := 0; !a.w.stopping.Load(); i++ {
			ctx, cancel := context.WithCancel(a.w.Context())
			limit := time.AfterFunc(wait.Timeout, cancel) // a deadline would replace the SDK's timeout of each request
			step(ctx, fmt.Sprint(a.name, "-", i))
			limit.Stop()
			cancel()
			time.Sleep(between(a.rand, pause/2, pause*3/2))
		}
	})
}

// serve calls run in the background, and again whenever it returns, until the final checks are over too.
func (a *actor) serve(run func(ctx context.Context) error) {
	a.w.services.Go(func() {
		for ctx := a.w.Context(); ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if err := run(ctx); err != nil {
				a.note(err, "serve")
			}
		}
	})
}

// record adds an operation to the history, and reports whether it succeeded. A success counts as progress.
func (a *actor) record(err error, format string, args ...any) bool {
	return a.log(progress, err, fmt.Sprintf(format, args...))
}

// note is record for an operation whose success does not show that the service works.
func (a *actor) note(err error, format string, args ...any) bool {
	return a.log(detail, err, fmt.Sprintf(format, args...))
}

func (a *actor) log(kind eventKind, err error, text string) bool {
	if err != nil {
		kind, text = detail, fmt.Sprintf("%s: %v", text, err)
	}
	a.w.history.add(event{source: a.w.name, kind: kind, text: a.name + ": " + text})
	return err == nil
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least))).Truncate(time.Millisecond)
}

// table is a map that actors share. The zero value is empty.
type table[V any] struct {
	mu   sync.Mutex
	rows map[string]V
}

// put returns the value that it replaces.
func (t *table[V]) put(key string, value V) (old V, existed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rows == nil {
		t.rows = map[string]V{}
	}
	old, existed = t.rows[key]
	t.rows[key] = value
	return old, existed
}

func (t *table[V]) all() map[string]V {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.rows)
}
