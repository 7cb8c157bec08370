package upload

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

// loneLeader is a replica with a real state machine, and with a Log in memory.
type loneLeader struct {
	*state.Machine
	lead func(ctx context.Context, term uint64)

	mu      sync.Mutex
	entries [][]byte
	trimmed uint64 // the entries up to this index are gone

	retained atomic.Uint64
	fenced   atomic.Bool
}

func (l *loneLeader) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	cmd.Time = time.Now().UnixNano()
	data := command.AppendBatch(nil, []command.Command{cmd})
	l.entries = append(l.entries, data)

	index := uint64(len(l.entries))
	results, err := l.ApplyEntry(index, 1, data)
	if err != nil {
		return replica.Result{}, err
	}
	return replica.Result{Index: index}, results[0].Err
}

func (l *loneLeader) Entry(index uint64) (uint64, []byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.trimmed {
		return 0, nil, errs.New(errs.Compacted, "trimmed")
	}
	return 1, l.entries[index-1], nil
}

func (l *loneLeader) trim(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimmed = index
}

func (l *loneLeader) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return l.Machine.View(), replica.Lag{}, nil
}

func (l *loneLeader) OnLeader(_ string, fn func(context.Context, uint64)) { l.lead = fn }

func (l *loneLeader) NodeID() string                     { return "n1" }
func (l *loneLeader) Leader() (string, uint64)           { return "n1", 1 }
func (l *loneLeader) IsLeader() bool                     { return true }
func (l *loneLeader) RetainAfter(index uint64)           { l.retained.Store(index) }
func (l *loneLeader) Fence()                             { l.fenced.Store(true) }
func (l *loneLeader) AwaitStopped(context.Context) error { return nil }

// take takes a full backup that has only its manifest.
func (l *loneLeader) take(_ context.Context, _, _ bool, sink Sink) error {
	m := &api.Manifest{Taken: time.Now().UTC().Truncate(time.Millisecond)}
	index, _ := l.Applied()
	return sink(m, index, func(out io.Writer) error {
		file, err := archive.NewWriter(out, m)
		if err != nil {
			return err
		}
		return file.Close()
	})
}

// flakyStore takes no objects while it is down.
type flakyStore struct {
	objectstore.Store
	down atomic.Bool
}

func (s *flakyStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if s.down.Load() {
		return errs.New(errs.Unavailable, "the store is down")
	}
	return s.Store.Put(ctx, name, content, size)
}

// fixture runs an Uploader in virtual time. A full backup is due every ten minutes, and kept for as long.
type fixture struct {
	t        *testing.T
	node     *loneLeader
	store    *flakyStore
	uploader *Uploader
	endTerm  context.CancelFunc
}

const fullEvery = 10 * time.Minute

// newFixture returns once the first full backup is uploaded.
func newFixture(t *testing.T) *fixture {
	reg := state.NewRegistry()
	register.Register(reg)
	reg.Periodic(register.KindAppend)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = machine.Close() })
	dir, err := objectstore.Open("file://"+t.TempDir(), nil)
	require.NoError(t, err)

	f := &fixture{t: t, node: &loneLeader{Machine: machine}, store: &flakyStore{Store: dir}}
	f.propose(state.SetClusterVersion(state.MaxClusterVersion))
	f.uploader = New(Deps{
		Node: Node{
			Store:     f.store,
			ClusterID: func() string { return "shop" },
			Keys:      seal.NewKeyring(seal.Key{1}),
			Machine:   machine,
			Log:       f.node,
			Site:      f.node,
		},
		Replica:  f.node,
		Take:     f.node.take,
		Packages: func() Packages { return nil },
		Policy:   func() Policy { return Policy{Due: time.Now().Truncate(fullEvery), KeepFor: fullEvery} },
		Clock:    clock.System(),
		Logger:   slog.New(slog.DiscardHandler),
	})

	var running sync.WaitGroup
	running.Go(func() { f.uploader.Run(t.Context()) })
	t.Cleanup(running.Wait)
	f.beginTerm()
	return f
}

func (f *fixture) beginTerm() {
	ctx, cancel := context.WithCancel(f.t.Context())
	f.endTerm = cancel
	f.node.lead(ctx, 1)
	pass(uploadInterval)
}

// pass lets time pass, and the loops finish what is then due.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (f *fixture) propose(cmd command.Command) (index uint64) {
	res, err := f.node.Propose(f.t.Context(), cmd)
	require.NoError(f.t, err)
	return res.Index
}

func (f *fixture) write() (index uint64) { return f.propose(register.Put("key", "value")) }

func (f *fixture) status() (s api.Status) {
	f.uploader.Describe(&s)
	return s
}

// stored lists the store.
func (f *fixture) stored() (*backuprepo.Catalog, []backuprepo.Segment) {
	var segments []backuprepo.Segment
	c, err := f.uploader.repo().Scan(f.t.Context(), func(s backuprepo.Segment) { segments = append(segments, s) })
	require.NoError(f.t, err)
	return &c, segments
}

// restorable returns the last index that the objects in the store can restore.
func (f *fixture) restorable() uint64 {
	c, _ := f.stored()
	require.NotEmpty(f.t, c.Bases)
	index, _ := c.Reach(c.Newest())
	return index
}
