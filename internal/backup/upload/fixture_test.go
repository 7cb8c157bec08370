package upload

import (
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/site"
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
	noQuorum atomic.Bool
}

var errNoQuorum = errs.New(errs.NoLeader, "no quorum")

func (l *loneLeader) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	if l.noQuorum.Load() {
		return replica.Result{}, errNoQuorum
	}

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

func (l *loneLeader) View(_ context.Context, c replica.Consistency) (*state.View, replica.Lag, error) {
	if c == replica.Linearizable && l.noQuorum.Load() {
		return nil, replica.Lag{}, errNoQuorum
	}
	return l.Machine.View(), replica.Lag{}, nil
}

func (l *loneLeader) OnLeader(_ string, fn func(context.Context, uint64)) { l.lead = fn }

func (l *loneLeader) NodeID() string           { return "n1" }
func (l *loneLeader) Leader() (string, uint64) { return "n1", 1 }
func (l *loneLeader) IsLeader() bool           { return true }
func (l *loneLeader) RetainAfter(index uint64) { l.retained.Store(index) }

// take takes a full backup that has only the state.
func (l *loneLeader) take(_ context.Context, _, _ bool, sink Sink) error {
	snapshot, err := l.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snapshot.Close() }()

	m := &api.Manifest{NodeID: l.NodeID(), Taken: time.Now().UTC().Truncate(time.Millisecond), StateBytes: snapshot.Size()}
	return sink(m, snapshot.Index(), func(out io.Writer) error {
		file, err := archive.NewWriter(out, m)
		if err != nil {
			return err
		}
		if err := file.Begin(archive.Section{Name: archive.State}); err != nil {
			return err
		}
		if _, err := snapshot.WriteTo(file); err != nil {
			return err
		}
		return errors.Join(file.End(), file.Close())
	})
}

// flakyStore takes no objects while it is down. It can also reject listings and deletions.
type flakyStore struct {
	objectstore.Store
	down, cannotList atomic.Bool
	protected        atomic.Pointer[string] // no object with this in its name can be deleted
	logListings      atomic.Int64
	beforePut        atomic.Pointer[func(name string) error]
	losesResponses   atomic.Bool // of the puts that succeed
}

var errDown = errs.New(errs.Unavailable, "the store is down")

func (s *flakyStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if s.down.Load() {
		return errDown
	}
	if check := s.beforePut.Load(); check != nil {
		if err := (*check)(name); err != nil {
			return err
		}
	}

	err := s.Store.Put(ctx, name, content, size)
	if err == nil && s.losesResponses.Load() {
		return errDown
	}
	return err
}

func (s *flakyStore) List(ctx context.Context, dir, after string) iter.Seq2[objectstore.Object, error] {
	if s.cannotList.Load() {
		return func(yield func(objectstore.Object, error) bool) { yield(objectstore.Object{}, errDown) }
	}
	if strings.HasSuffix(dir, "/log") {
		s.logListings.Add(1)
	}
	return s.Store.List(ctx, dir, after)
}

func (s *flakyStore) Delete(ctx context.Context, name string) error {
	if part := s.protected.Load(); part != nil && strings.Contains(name, *part) {
		return errs.New(errs.Unavailable, "access denied")
	}
	return s.Store.Delete(ctx, name)
}

// fixture runs an Uploader in virtual time. A full backup is due every ten minutes, and kept for as long.
type fixture struct {
	t        *testing.T
	node     *loneLeader
	store    *flakyStore
	uploader *Uploader
	guard    *site.Guard
	endTerm  context.CancelFunc
	stop     func() // ends the uploader
	dir      string // of the store
	dataDir  string
	keepFor  atomic.Int64
	hasLog   bool
	packages Packages // may be nil

	eventLogs func(logtail.Start) logtail.Reader // may be nil
}

// These stand for the commands of topics.
var (
	createTopic = register.Append("topics", "+")
	deleteTopic = register.Fail()
)

const fullEvery = 10 * time.Minute

// newFixture returns once the first full backup is uploaded.
func newFixture(t *testing.T) *fixture {
	f := newServer(t, t.TempDir(), true /* hasLog */)
	f.propose(state.SetClusterVersion(state.MaxClusterVersion))
	f.start()
	return f
}

// newServer returns a server with an empty log, whose store is dir.
func newServer(t *testing.T, dir string, hasLog bool) *fixture {
	reg := state.NewRegistry()
	register.Register(reg)
	reg.Periodic(register.KindAppend)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = machine.Close() })
	store, err := objectstore.Open("file://"+dir, nil)
	require.NoError(t, err)

	f := &fixture{t: t, node: &loneLeader{Machine: machine}, store: &flakyStore{Store: store}, dir: dir, hasLog: hasLog}
	f.dataDir = t.TempDir()
	f.keepFor.Store(int64(fullEvery))
	return f
}

// clone returns a server with the same log and store, which is not started.
func (f *fixture) clone() *fixture {
	c := newServer(f.t, f.dir, f.hasLog)
	c.node.entries = slices.Clone(f.node.entries)
	for i, data := range c.node.entries {
		_, err := c.node.ApplyEntry(uint64(i+1), 1, data)
		require.NoError(f.t, err)
	}
	return c
}

// restart replaces the uploader by one that remembers nothing.
func (f *fixture) restart() {
	f.stop()
	f.start()
}

func (f *fixture) start() {
	var log Log
	if f.hasLog {
		log = f.node
	}
	f.guard = &site.Guard{}
	f.guard.Attach(site.Deps{
		Replica:   f.node,
		Machine:   f.node.Machine,
		Others:    func() []string { return nil },
		ClusterID: func() string { return "shop" },
		Clock:     clock.System(),
		DataDir:   f.dataDir,
		Log:       slog.New(slog.DiscardHandler),
	})
	f.uploader = New(Deps{
		Node: Node{
			Store:     f.store,
			ClusterID: func() string { return "shop" },
			Keys:      seal.NewKeyring(seal.Key{1}),
			Machine:   f.node.Machine,
			Log:       log,
			Site:      f.guard,
			Memory:    f.guard,
			EventLogs: f.eventLogs,

			CreatesTopic: func(kind command.Kind) bool { return kind == createTopic.Kind },
			DeletesTopic: func(kind command.Kind) bool { return kind == deleteTopic.Kind },
		},
		Replica:  f.node,
		Take:     f.node.take,
		Packages: func() Packages { return f.packages },
		Policy: func() Policy {
			return Policy{Due: time.Now().Truncate(fullEvery), KeepFor: time.Duration(f.keepFor.Load())}
		},
		Clock:  clock.System(),
		Logger: slog.New(slog.DiscardHandler),
	})

	var running sync.WaitGroup
	uploader := f.uploader
	ctx, cancel := context.WithCancel(f.t.Context())
	running.Go(func() { uploader.Run(ctx) })
	f.stop = func() {
		cancel()
		running.Wait()
	}
	f.t.Cleanup(f.stop)
	f.beginTerm()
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
