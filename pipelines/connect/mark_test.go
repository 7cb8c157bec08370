package connect

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/leader"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

// releasedMark is batch 7 at the position "p7", as the first release stored it.
const releasedMark = "\x07\x03\x02\x01\x00\x02p7"

// restoredSink has a fixed position, and refuses every batch.
type restoredSink struct {
	connector.Sink
	position []byte
}

func (s restoredSink) Resume(context.Context) ([]byte, error) { return s.position, nil }

func (restoredSink) Skipped() int { return 0 }

func (restoredSink) Write(context.Context, connector.Batch) (int, error) {
	return 0, connector.ErrRestored
}

// storingSink keeps the position of each batch.
type storingSink struct{ restoredSink }

func (s *storingSink) Write(_ context.Context, b connector.Batch) (int, error) {
	s.position = b.Position
	return len(b.Records), nil
}

func TestSinkThatLostBatchesIsRefilledOrRefused(t *testing.T) {
	const url = "postgres://user:old@a,b/shop"
	sinkAt := func(url string) *api.Sink {
		return &api.Sink{Postgres: &api.DatabaseSink{URL: api.Credential{Value: url}}}
	}
	database, file, queue := api.Source{MySQL: &api.DatabaseSource{}}, api.Source{File: &api.FileSource{}}, api.Source{Queue: "q"}

	for name, test := range map[string]struct {
		source                     api.Source
		url, stored                string
		written                    uint64 // the last batch as the cluster knows it
		position, warning, failure string
	}{
		"current":         {source: queue, url: url, stored: releasedMark, written: 7, position: "p7"},
		"older, database": {source: database, url: url, stored: releasedMark, written: 9, position: "p7", warning: "goes back"},
		"older, queue":    {source: queue, url: url, stored: releasedMark, written: 9, failure: "cannot repeat"},
		"older, standby":  {source: queue, url: "postgres://user@b/shop", stored: releasedMark, written: 9, failure: "cannot repeat"},
		"older, upgraded": {source: file, url: url, stored: releasedMark, failure: "cannot repeat"},
		"missing":         {source: database, url: "postgresql://user:new@a,b/shop?sslmode=require", written: 9, failure: "has lost"},
		"another":         {source: database, url: url + "2", written: 9, failure: "accept: [restored_target]"},
		"first":           {source: database, url: url, position: "p9", warning: "from now on"},
	} {
		t.Run(name, func(t *testing.T) {
			sink := &storingSink{restoredSink{position: append([]byte(nil), test.stored...)}}
			a := &attempt{task: &task{}, sink: sink, committed: 9}
			a.env.Task.Spec = api.Spec{Source: test.source, Sink: *sinkAt(test.url)}
			if test.source.Queue != "" {
				a.queue = &queueSource{}
			}
			a.sinkState.target = targetOf(sinkAt(url))
			if test.written > 0 {
				a.noteMark(nil, test.written)
			}
			warning := ""
			a.env.OnWarning = func(err error) { warning = err.Error() }

			position, err := a.resumeSink(t.Context(), []byte("p9"))
			if test.failure != "" {
				require.ErrorContains(t, err, test.failure)
				require.True(t, connector.IsPermanent(err))

				a.env.Task.Spec.Accept, test.position, test.warning = []string{api.AcceptRestoredTarget}, "p9", "it was restored"
				_, err = a.resumeSink(t.Context(), []byte("p9"))
				require.NoError(t, err)

				a.env.Task.Spec.Accept = nil // the finding is over, even without another batch
				position, err = a.resumeSink(t.Context(), []byte("p9"))
			}
			require.NoError(t, err)
			require.Equal(t, test.position, string(position))
			require.Contains(t, warning, test.warning)
			require.Equal(t, test.warning == "", warning == "")
		})
	}
}

func TestSourceThatCannotGoBackNeedsAcceptance(t *testing.T) {
	a := &attempt{task: &task{}, sink: &storingSink{}, sinkState: sinkState{behind: true}}
	driver := connector.SourceDriver{Open: func(_ context.Context, env connector.Env, position []byte) (connector.Source, error) {
		if string(position) != "p9" {
			return nil, env.NeedsReset("the log is gone")
		}
		return &queueSource{}, nil
	}}
	require.True(t, connector.NeedsReset(a.openSource(t.Context(), driver, []byte("p7"), []byte("p8"))))

	err := a.openSource(t.Context(), driver, []byte("p7"), []byte("p9"))
	require.ErrorContains(t, err, "accept: [restored_target]")
	require.False(t, connector.NeedsReset(err))

	a.env.Task.Spec.Accept = []string{api.AcceptRestoredTarget}
	require.NoError(t, a.openSource(t.Context(), driver, []byte("p7"), []byte("p9")))
}

func TestReleasedPipelineIsLenientUntilItChanges(t *testing.T) {
	var stored []byte
	lenientAt := func(revision uint64) bool {
		a := &attempt{task: &task{}, stored: stored, sinkState: sinkState{target: 1}}
		a.env.Task.Revision = revision
		a.keepReleasedLeniency()
		a.noteMark(nil, 7)
		stored = a.stored
		return a.env.Task.Spec.Accepts(api.AcceptDifferentKey)
	}
	require.Equal(t, []bool{false, false}, []bool{lenientAt(5), lenientAt(5)})

	stored = []byte("S\x01\x07") // as the release stored it
	require.Equal(t, []bool{true, true, false}, []bool{lenientAt(5), lenientAt(5), lenientAt(6)})
}

func TestIdleTaskNoticesARestoredSink(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := &attempt{task: &task{reading: t.Context()}, sink: restoredSink{}}
		a.noteMark([]byte(releasedMark), 7)
		_, err := a.nextBatch(make(chan *batch))
		require.ErrorIs(t, err, connector.ErrRestored)
		require.False(t, connector.NeedsReset(err), "the next attempt decides how to go on")
	})
}

func TestStoredPipelineMayLackCascadesUntilItChanges(t *testing.T) {
	var stored []byte
	lenientAt := func(revision uint64) bool {
		a := &attempt{task: &task{reading: t.Context(), changed: leader.NewSignal()}}
		a.stored, a.committed, a.sinkState.target = stored, uint64(len(stored)), 1
		a.env.Task.Revision = revision
		a.env.Task.Spec = api.Spec{Source: api.Source{MySQL: &api.DatabaseSource{}}, Sink: api.Sink{MySQL: &api.DatabaseSink{}}}
		changed := a.env.Task
		a.spec.Store(new(changed))
		a.keepReleasedLeniency()
		a.noteMark(nil, 7)
		stored = a.stored

		lenient := a.env.Task.Spec.Accepts(api.AcceptMissingCascades)
		changed.Revision++
		require.Equal(t, !lenient, a.update(changed), "whether the task continues after a change")
		return lenient
	}
	require.Equal(t, []bool{false, false}, []bool{lenientAt(5), lenientAt(5)})

	for _, released := range []string{"S\x01\x07", "S\x01\x07\x01"} {
		stored = []byte(released)
		require.Equal(t, []bool{true, true, false}, []bool{lenientAt(5), lenientAt(5), lenientAt(6)})
	}
}
