package upload

import (
	"context"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
)

// faultyStore fails requests and breaks downloads at random, and has a quota.
type faultyStore struct {
	objectstore.Store

	mu     sync.Mutex
	random *rand.Rand
	faults int // how many more requests may fail
	quota  int // in objects; 0 for none
}

func (s *faultyStore) set(faults, quota int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = faults
	s.quota = quota
}

func (s *faultyStore) fails() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	fails := s.faults > 0 && s.random.IntN(8) == 0
	if fails {
		s.faults--
	}
	return fails
}

func (s *faultyStore) names(ctx context.Context) (names []string) {
	for object := range s.Store.List(ctx, "shop", "") {
		names = append(names, object.Name)
	}
	return names
}

func (s *faultyStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	s.mu.Lock()
	quota := s.quota
	s.mu.Unlock()
	if quota > 0 && len(s.names(ctx)) >= quota {
		return errs.New(errs.StorageFull, "the store is full")
	}
	if s.fails() {
		return errDown
	}
	if err := s.Store.Put(ctx, name, content, size); err != nil || !s.fails() {
		return err
	}
	return errDown // the response was lost
}

func (s *faultyStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := s.Store.Get(ctx, name)
	if err != nil || !s.fails() {
		return object, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(object, 250), iotest.ErrReader(errDown)), object}, nil
}

func (s *faultyStore) List(ctx context.Context, dir, after string) iter.Seq2[objectstore.Object, error] {
	return func(yield func(objectstore.Object, error) bool) {
		for object, err := range s.Store.List(ctx, dir, after) {
			if !yield(object, err) {
				return
			}
			if s.fails() {
				yield(objectstore.Object{}, errDown)
				return
			}
		}
	}
}

func (s *faultyStore) Delete(ctx context.Context, name string) error {
	if s.fails() {
		return errDown
	}
	return s.Store.Delete(ctx, name)
}

// faultRun counts in a register while the store misbehaves. test/recovery does the same with real nodes.
type faultRun struct {
	*fixture
	random  *rand.Rand
	faulty  *faultyStore
	written []time.Time // when the register got each value
}

func TestWhatTheStatusOffersCanBeRestored(t *testing.T) {
	seeds := []uint64{1, 2, 3}
	if seed, err := strconv.ParseUint(os.Getenv("NEKOQ_SEED"), 10, 64); err == nil {
		seeds = []uint64{seed}
	}
	for _, seed := range seeds {
		virtual.Run(t, fmt.Sprint("NEKOQ_SEED=", seed), func(t *testing.T) {
			r := &faultRun{fixture: newServer(t, t.TempDir(), true /* hasLog */), random: rand.New(rand.NewPCG(seed, 0))}
			r.faulty = &faultyStore{Store: r.store.Store, random: rand.New(rand.NewPCG(seed, 1))}
			r.store.Store = r.faulty
			r.keepFor.Store(int64(2 * time.Minute))
			r.propose(state.SetClusterVersion(state.MaxClusterVersion))
			r.start()

			for range 6 {
				r.disturb()
				r.restoreOffered()
			}

			// Once the store works, the newest write becomes restorable.
			pass(roundInterval + maxRetry)
			r.count(2)
			require.True(t, r.offers(r.written[len(r.written)-1]))
			require.Empty(t, r.status().Failures)
			r.restoreOffered()
		})
	}
}

// count makes n writes, each in a segment of its own.
func (r *faultRun) count(n int) {
	for range n {
		pass(uploadInterval / 2)
		r.written = append(r.written, time.Now())
		r.propose(register.Put("count", strconv.Itoa(len(r.written))))
		pass(uploadInterval / 2)
	}
}

// disturb writes to a store that fails and may fill up, and then damages some of its objects.
func (r *faultRun) disturb() {
	ctx := r.t.Context()
	quota := 0
	if r.random.IntN(3) == 0 {
		quota = len(r.faulty.names(ctx)) + r.random.IntN(10)
	}
	r.faulty.set(r.random.IntN(15), quota)
	r.count(5 + r.random.IntN(15))
	pass(time.Duration(r.random.IntN(90)) * time.Second)
	if r.random.IntN(3) == 0 {
		r.restart()
	}
	r.count(5)
	r.faulty.set(0, 0)
	pass(pollInterval)

	for range r.random.IntN(3) {
		names := r.faulty.names(ctx)
		damage := damages[[]string{"missing", "truncated", "altered"}[r.random.IntN(3)]]
		if len(names) > 0 {
			require.NoError(r.t, damage(r.dir+"/"+names[r.random.IntN(len(names))]))
		}
	}
}

// restoreOffered asks for the status, and restores both ends of each period and a moment in between.
func (r *faultRun) restoreOffered() {
	reg := state.NewRegistry()
	register.Register(reg)
	reg.Periodic(register.KindAppend)
	tool := &recovery.Tool{Files: recovery.Files{Registry: reg, Report: func(int64, int64) {}}, Warnf: func(string, ...any) {}}

	pass(requestPause)
	r.uploader.Check(r.t.Context())
	periods := r.status().Periods
	for _, p := range periods {
		between := p.From.Add(time.Duration(r.random.Float64() * float64(p.To.Sub(p.From))))
		for _, moment := range []time.Time{p.From, between, p.To} {
			err := tool.WithStateAt(r.t.Context(), r.uploader.repo(), recovery.Moment{At: moment}, r.t.TempDir(), func(v *state.View, _ time.Time) error {
				count, _ := strconv.Atoi(register.Get(v, "count"))
				require.GreaterOrEqual(r.t, count, r.writtenBefore(moment.Add(-time.Millisecond)), "at %s", moment)
				require.LessOrEqual(r.t, count, r.writtenBefore(moment.Add(time.Millisecond)), "at %s", moment)
				return nil
			})
			require.NoError(r.t, err, "at %s of %v", moment, periods)
		}
	}
}

func (r *faultRun) writtenBefore(moment time.Time) (n int) {
	for n < len(r.written) && r.written[n].Before(moment) {
		n++
	}
	return n
}
