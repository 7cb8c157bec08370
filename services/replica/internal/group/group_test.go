package group

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// In these tests each kind is a service.
const (
	messages command.Kind = iota + 1
	keys
)

func options(slots int) Options {
	return Options{
		MaxCount: 10_000, MaxBytes: 1 << 30, MaxDelay: 3 * time.Millisecond, Slots: slots,
		Service: func(c *command.Command) command.Kind { return c.Kind },
	}
}

func commands(kind command.Kind, n, size int) []command.Command {
	all := make([]command.Command, n)
	for i := range all {
		all[i] = command.Command{Kind: kind, Payload: make([]byte, size)}
	}
	return all
}

// testLog consumes a queue as a replica does. Each command's result has the size of its batch as its index.
type testLog struct {
	*Queue
	running sync.WaitGroup
}

// newTestLog starts a log that calls commit for each batch. A command's work is its Seq.
func newTestLog(t *testing.T, opts Options, commit func(b *Batch)) *testLog {
	l := &testLog{Queue: New(opts)}
	stamp := func() int64 { return 1 }
	for range opts.Slots {
		l.running.Go(func() {
			for b := l.Take(stamp); b != nil; b = l.Take(stamp) {
				commit(b)

				var outcomes []Outcome
				for _, p := range b.proposals {
					outcomes = append(outcomes, Outcome{Result: replica.Result{Index: uint64(b.Len())}, Work: int64(p.cmd.Seq)})
				}
				b.Finish(outcomes)
			}
		})
	}

	t.Cleanup(func() {
		l.Close(errs.New(errs.ShuttingDown, "closed"))
		l.running.Wait()
	})
	return l
}

func takes(d time.Duration) func(*Batch) { return func(*Batch) { time.Sleep(d) } }

// queue adds commands without waiting for their outcomes.
func (l *testLog) queue(cmds []command.Command) {
	l.running.Go(func() { l.DoAll(context.Background(), cmds, func(replica.Result, error) {}) })
	synctest.Wait()
}

// write proposes a small command, and returns its latency and the size of its batch.
func (l *testLog) write(t *testing.T, kind command.Kind) (time.Duration, int) {
	start := time.Now()
	res, err := l.Do(t.Context(), &command.Command{Kind: kind})
	require.NoError(t, err)
	return time.Since(start), int(res.Index)
}

// Commands that are queued together share a batch, and those that overflow it go into the next ones.
func TestDoAllFillsBatches(t *testing.T) {
	l := newTestLog(t, options(8), takes(0))
	sizes := map[uint64]int{}
	l.DoAll(t.Context(), commands(keys, 2*command.MaxBatchCommands+16, 10), func(res replica.Result, err error) {
		require.NoError(t, err)
		sizes[res.Index]++
	})
	require.Equal(t, map[uint64]int{command.MaxBatchCommands: 2 * command.MaxBatchCommands, 16: 16}, sizes)
}

// A nearly full queue accepts the commands that fit and rejects the rest. An invalid command does not
// affect the others.
func TestDoAllRejectsCommandsIndividually(t *testing.T) {
	opts := options(1)
	opts.MaxCount = 2
	cmds := commands(keys, 4, 10)
	cmds[1].Kind = 0

	var codes []errs.Code
	newTestLog(t, opts, takes(0)).DoAll(t.Context(), cmds, func(_ replica.Result, err error) { codes = append(codes, errs.CodeOf(err)) })
	require.Equal(t, []errs.Code{errs.CodeOf(nil), errs.Internal, errs.CodeOf(nil), errs.TooManyRequests}, codes)
}

func TestExpiredCommandIsWithdrawnOrUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLog(t, options(1), takes(time.Second))
		for _, want := range []errs.Code{errs.OutcomeUnknown, errs.DeadlineExceeded} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := l.Do(ctx, &command.Command{Kind: keys})
			cancel()
			require.Equal(t, want, errs.CodeOf(err))
		}

		_, size := l.write(t, keys)
		require.Equal(t, 1, size, "the withdrawn command is in no batch")
	})
}

func TestFullQueueAcceptsOtherServices(t *testing.T) {
	for name, size := range map[string]int{"count": 1, "bytes": 10_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := options(1)
				opts.MaxCount, opts.MaxBytes = 200, 1<<20
				l := newTestLog(t, opts, takes(time.Second))
				l.queue(commands(messages, 1, size))
				l.queue(commands(messages, 300, size))

				_, err := l.Do(t.Context(), &commands(messages, 1, size)[0])
				require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
				_, err = l.Do(t.Context(), &commands(keys, 1, size)[0])
				require.NoError(t, err)
			})
		})
	}
}
