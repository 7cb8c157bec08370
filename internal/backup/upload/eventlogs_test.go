package upload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

// fakeLogs is event logs whose messages are only sequences, with their current reader.
type fakeLogs struct {
	mu         sync.Mutex
	ends, read []uint64 // by topic
	stuckSince time.Time
	reported   bool // that it is stuck
	hasGap     bool
	missed     []logtail.Gap
}

func newLoggingFixture(t *testing.T, topics int) (*fixture, *fakeLogs) {
	logs := &fakeLogs{ends: make([]uint64, topics)}
	f := newServer(t, t.TempDir(), true /* hasLog */)
	f.eventLogs = logs.follow
	f.propose(state.SetClusterVersion(state.MaxClusterVersion))
	f.start()
	return f, logs
}

func (l *fakeLogs) change(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
}

func (l *fakeLogs) publish(topic int) { l.change(func() { l.ends[topic]++ }) }

// deleteLast deletes the log with the highest number.
func (l *fakeLogs) deleteLast() {
	l.change(func() {
		l.ends = l.ends[:len(l.ends)-1]
		l.read = l.read[:len(l.ends)]
	})
}

func (l *fakeLogs) follow(start logtail.Start) logtail.Reader {
	l.change(func() {
		l.read = make([]uint64, len(l.ends))
		for _, p := range start.Positions {
			if p.Topic < uint64(len(l.read)) {
				l.read[p.Topic] = p.Last
			}
		}
	})
	return l
}

func (l *fakeLogs) Pending(time.Time) (pending bool) {
	l.change(func() {
		pending = l.hasGap || len(l.missed) > 0 || l.reported == l.stuckSince.IsZero()
		for topic, end := range l.ends {
			pending = pending || l.read[topic] < end
		}
	})
	return pending
}

func (l *fakeLogs) Read(_ context.Context, now time.Time, _ int) logtail.Batch {
	l.mu.Lock()
	defer l.mu.Unlock()

	batch := logtail.Batch{Moment: now, Missed: l.missed}
	l.missed = nil
	for topic, end := range l.ends {
		if l.read[topic] < end {
			batch.Changes = append(batch.Changes, logtail.Change{Position: positionOf(topic, end), After: l.read[topic]})
			l.read[topic] = end
		}
	}
	if l.reported = !l.stuckSince.IsZero(); l.reported {
		batch.Moment = l.stuckSince
		batch.Behind = []string{"stuck"}
		batch.Err = errors.New("no leader")
	}
	if l.hasGap {
		batch.Gaps = []string{"short"}
		l.hasGap = false
	}
	return batch
}

func positionOf(topic int, last uint64) logtail.Position {
	return logtail.Position{Identity: logtail.Identity{Topic: uint64(topic)}, Name: fmt.Sprint("log", topic), Last: last}
}

func (l *fakeLogs) Positions() (positions []logtail.Position) {
	l.change(func() {
		for topic, last := range l.read {
			positions = append(positions, positionOf(topic, last))
		}
	})
	return positions
}

func (l *fakeLogs) Close() {}

// requireStored checks that the segments have each sequence up to the logs' ends once. It returns how many positions they list.
func (f *fixture) requireStored(logs *fakeLogs) (positions int) {
	f.t.Helper()
	stored := make([]uint64, len(logs.ends))
	_, segments := f.stored()
	for _, s := range segments {
		content, err := f.uploader.repo().GetSegment(f.t.Context(), s)
		require.NoError(f.t, err)
		positions += len(content.EventLogs.Positions)
		for _, c := range content.EventLogs.Changes {
			require.LessOrEqual(f.t, s.First, s.Last, "the loss of a segment with changes must be a gap")
			require.Equal(f.t, stored[c.Topic], c.After)
			stored[c.Topic] = c.Last
		}
	}
	logs.change(func() { require.Equal(f.t, logs.ends, stored) })
	return positions
}

func TestEventLogsContinueAfterOutagesAndNewLeaders(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const topics = 100
		f, logs := newLoggingFixture(t, topics)
		for topic := range topics {
			logs.publish(topic)
		}
		pass(uploadInterval)
		for range 30 {
			logs.publish(7)
			pass(uploadInterval)
		}
		require.Less(t, f.requireStored(logs), 5*topics, "idle logs are not listed in every segment")

		f.store.down.Store(true)
		for range 3 {
			logs.publish(8)
			pass(uploadInterval)
		}
		f.store.down.Store(false)
		pass(uploadInterval)
		f.requireStored(logs)

		logs.publish(9)
		f.restart()
		f.requireStored(logs)

		_, before := f.stored()
		pass(heartbeatInterval)
		_, after := f.stored()
		require.Len(t, after, len(before)+1, "idle logs add no segment to the heartbeat")
	})
}

// The segment after an outage may be the last of a period: the store fails again, or the next segment is lost.
func TestAfterAnOutageTheStatusOffersNoMomentWithoutItsMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		f.store.down.Store(true)
		var published []time.Time
		for range 10 {
			logs.publish(0)
			published = append(published, time.Now())
			f.write()
			pass(uploadInterval)
		}

		f.store.beforePut.Store(new(func(string) error {
			f.store.down.Store(true) // it has room for one object
			return nil
		}))
		f.store.down.Store(false)
		pass(uploadInterval)

		_, segments := f.stored()
		last, err := f.uploader.repo().GetSegment(t.Context(), segments[len(segments)-1])
		require.NoError(t, err)
		offered := f.status().Periods[0].To
		due, _ := slices.BinarySearchFunc(published, offered, time.Time.Compare)
		require.EqualValues(t, due, last.EventLogs.Changes[0].Last, "the messages before %s", offered)
	})
}

func TestALostResponseDoesNotStopTheUploadToALockedBucket(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		pass(uploadInterval)
		var stored sync.Map
		f.store.beforePut.Store(new(func(name string) error {
			if _, exists := stored.LoadOrStore(name, true); exists {
				return errs.New(errs.Unavailable, "a retention rule protects the object")
			}
			return nil
		}))

		f.store.losesResponses.Store(true)
		write := f.write()
		pass(uploadInterval)
		f.store.losesResponses.Store(false)
		logs.publish(0)
		pass(uploadInterval)

		f.requireStored(logs)
		_, segments := f.stored()
		require.Equal(t, write, segments[len(segments)-2].Last)
		require.Greater(t, segments[len(segments)-1].Last, write)
	})
}

func TestAStuckEventLogIsReportedAndHoldsUpNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		logs.change(func() { logs.stuckSince = time.Now() })
		pass(heartbeatInterval)

		logs.publish(0)
		write := f.write()
		pass(uploadInterval)
		require.Equal(t, write, f.restorable())
		f.requireStored(logs)

		status := f.status().EventLogs
		require.Equal(t, []string{"stuck"}, status.Behind)
		require.Equal(t, "no leader", status.Error)
		require.Equal(t, heartbeatInterval+uploadInterval, time.Duration(status.Lag))

		logs.change(func() { logs.stuckSince = time.Time{} })
		pass(uploadInterval)
		require.Zero(t, *f.status().EventLogs)
	})
}

func TestAFullBackupClosesAGapInEventLogs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		miss := func() {
			logs.change(func() { logs.hasGap = true })
			pass(3 * uploadInterval)
		}
		miss()
		require.False(t, f.status().EventLogs.Gap)

		// The next one has to wait, and the next leader knows of it.
		miss()
		require.True(t, f.status().EventLogs.Gap)
		f.restart()
		pass(3 * uploadInterval)
		require.False(t, f.status().EventLogs.Gap)
		c, _ := f.stored()
		require.Len(t, c.Bases, 3)
	})
}

// miss lets a minute pass whose messages a log has not uploaded, and returns when that began and was noticed.
func (l *fakeLogs) miss(topic string, isOpen bool) api.EventLogGap {
	from := time.Now().UTC()
	pass(time.Minute)
	l.change(func() { l.missed = []logtail.Gap{{Topic: topic, From: from, Open: isOpen}} })
	pass(uploadInterval)
	return api.EventLogGap{Topic: topic, From: from, To: time.Now().UTC()}
}

// passWriting lets time pass with a write each minute. Retention would take a long silence for a step of the clock.
func (f *fixture) passWriting(d time.Duration) {
	for range d / time.Minute {
		f.write()
		pass(time.Minute)
	}
}

func TestTheStatusNamesAGapOfAnEventLogUntilItExpires(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		want := []api.EventLogGap{logs.miss("short", false /* isOpen */)}
		f.passWriting(fullEvery)
		require.Equal(t, want, f.status().EventLogGaps, "a full backup does not close it")

		f.restart()
		require.Equal(t, want, f.status().EventLogGaps)

		// The next leader can neither read the last segment nor upload.
		_, segments := f.stored()
		last := f.uploader.repo().Path(segments[len(segments)-1].Name())
		require.NoError(t, f.store.Put(t.Context(), last, strings.NewReader("noise"), 5))
		f.store.down.Store(true)
		f.restart()
		require.Equal(t, want, f.status().EventLogGaps)

		f.store.down.Store(false)
		f.passWriting(2 * fullEvery)
		require.Empty(t, f.status().EventLogGaps)
		require.Empty(t, f.uploader.term.Load().gaps.list())
	})
}

func TestAGapThatTheLogStillHasEndsAtTheNextFullBackup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 1)
		want := logs.miss("large", true /* isOpen */)
		pass(heartbeatInterval)
		status := f.status()
		want.To = status.Periods[0].To
		require.Equal(t, []api.EventLogGap{want}, status.EventLogGaps)

		file, err := f.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.NoError(t, err)
		pass(2 * heartbeatInterval)
		want.To = file.Manifest.Taken
		require.Equal(t, []api.EventLogGap{want}, f.status().EventLogGaps)
	})
}

func TestALogThatIsDeletedBetweenTwoTermsHasAGap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 100)
		pass(heartbeatInterval)
		logs.deleteLast()
		f.write()
		pass(uploadInterval)
		lastUpload := time.Now().UTC()
		f.restart()
		require.Empty(t, f.status().EventLogGaps, "the leader before has accounted for that deletion")

		f.store.down.Store(true)
		logs.publish(98)
		pass(time.Minute)
		f.stop()
		logs.deleteLast()
		deleted := time.Now().UTC()
		f.write()
		f.store.down.Store(false)
		f.start()

		gaps := f.status().EventLogGaps
		require.Len(t, gaps, 1)
		require.Equal(t, "log98", gaps[0].Topic)
		require.WithinRange(t, gaps[0].From, lastUpload, lastUpload.Add(uploadInterval))
		require.Equal(t, deleted, gaps[0].To)
	})
}

func TestALogThatNoLeaderHasSeenHasAGap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, _ := newLoggingFixture(t, 1)
		createAndDelete := func() api.EventLogGap {
			from := time.Now().UTC()
			f.propose(createTopic)
			pass(time.Minute)
			_, _ = f.node.Propose(t.Context(), deleteTopic) // it stands for one that succeeds
			return api.EventLogGap{From: from, To: time.Now().UTC()}
		}

		createAndDelete()
		pass(uploadInterval)
		require.Empty(t, f.status().EventLogGaps, "that was for the reader to judge")

		f.stop()
		want := createAndDelete()
		f.start()
		require.Equal(t, []api.EventLogGap{want}, f.status().EventLogGaps)
	})
}

func TestEventLogsAreBehindUnderALeaderWithoutABrokerAndThenContinue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f, logs := newLoggingFixture(t, 2)
		logs.publish(0)
		pass(uploadInterval)
		from := time.Now().UTC()

		topics := []logtail.Topic{{Name: "log0", Number: 0}, {Name: "log1", Number: 1}}
		list := func() (current []logtail.Topic) {
			logs.change(func() { current = topics[:len(logs.ends)] })
			return current
		}
		f.eventLogs = func(start logtail.Start) logtail.Reader {
			return logtail.NewStandIn(start, list, errors.New("no broker"))
		}
		f.restart()
		logs.publish(0)
		pass(time.Minute)
		logs.deleteLast()
		pass(uploadInterval)
		deleted := api.EventLogGap{Topic: "log1", From: from, To: time.Now().UTC()}

		status := f.status()
		require.Equal(t, []string{"log0"}, status.EventLogs.Behind)
		require.Equal(t, "no broker", status.EventLogs.Error)
		require.Equal(t, []api.EventLogGap{{Topic: "log0", From: from, To: status.Periods[0].To}, deleted}, status.EventLogGaps)

		f.eventLogs = logs.follow
		f.restart()
		f.requireStored(logs)
		require.Equal(t, []api.EventLogGap{deleted}, f.status().EventLogGaps)
	})
}

func TestTheMessagesOfASegmentFitTheStoresSpeed(t *testing.T) {
	const limit = 4 << 20
	require.Equal(t, 2*limit, nextMessageBytes(limit, limit, maxPutTime/4))
	require.Equal(t, limit, nextMessageBytes(limit, 100, maxPutTime/4))
	require.Equal(t, limit/2, nextMessageBytes(limit, limit, 2*maxPutTime))
	require.Equal(t, minMessageBytes, nextMessageBytes(limit, 100, 2*maxPutTime))
	require.Equal(t, maxMessageBytes, nextMessageBytes(maxMessageBytes, maxMessageBytes, 0))
}
