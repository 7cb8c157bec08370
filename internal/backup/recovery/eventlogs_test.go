package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

// logFolder is a textFolder that writes the messages of an event log's changes after its snapshot.
type logFolder struct{ textFolder }

// publishedAt returns the time of a message in a snapshot.
func publishedAt(sequence uint64) time.Time { return minute(sequence + 1) }

func (f logFolder) LastAt(ctx context.Context, head []byte, content io.Reader, cut time.Time) (last uint64, _ error) {
	isPast := false
	err := f.EachMessage(ctx, head, content, func(m *logtail.Message) error {
		if m.Time <= cut.UnixNano() {
			last = m.Sequence
		} else if !isPast {
			last = m.Sequence - 1
			isPast = true
		}
		return nil
	})
	return last, err
}

func (logFolder) EachMessage(_ context.Context, head []byte, _ io.Reader, use func(*logtail.Message) error) error {
	var lacks struct{ Removed []uint64 }
	if err := json.Unmarshal(head, &lacks); err != nil {
		return err
	}

	snapshot, err := newSnapshot("", api.Stream{}, head)
	for sequence := uint64(1); err == nil && sequence <= snapshot.LastSequence; sequence++ {
		if !slices.Contains(lacks.Removed, sequence) {
			err = use(&logtail.Message{Sequence: sequence, Time: publishedAt(sequence).UnixNano()})
		}
	}
	return err
}

func (logFolder) YieldSubjects(head []byte, _ []logtail.Topic) ([]byte, error) { return head, nil }

func (logFolder) Rebuild(_ context.Context, head []byte, content io.Reader, plan *logtail.Plan, use func([]byte, io.Reader) error) (logtail.Size, error) {
	snapshot, err := newSnapshot("", api.Stream{}, head)
	if err != nil {
		return logtail.Size{}, err
	}
	var added string
	for m := range plan.MessagesAfter(snapshot.LastSequence) {
		added += fmt.Sprint("+", m.Sequence)
	}
	return logtail.Size{}, use(head, io.MultiReader(content, strings.NewReader(added)))
}

var continuous = api.Manifest{Continuous: true}

// newOriginalWithLog returns a cluster whose full backup at index 2 has the event log "scans" with one message.
func newOriginalWithLog(t *testing.T) *original {
	o := newOriginal(t)
	o.tool.OpenStreams = func(dir string) (StreamFolder, error) { return logFolder{textFolder(dir)}, nil }
	o.tool.EventLogs = func(*state.View) []logtail.Topic { return []logtail.Topic{{Name: "scans", Number: 1}} }
	o.uploadStreams(continuous, api.Stream{Name: "scans", Messages: 1})
	return o
}

// uploadMessage uploads an entry with the message of a sequence, which was published at a time. The log is behind
// unless it is current as of the entry.
func (o *original) uploadMessage(sequence uint64, published, current time.Time) {
	o.write("x")
	o.uploadMessageWithLastEntry(sequence, published, current)
}

func (o *original) uploadMessageWithLastEntry(sequence uint64, published, current time.Time) {
	index := uint64(len(o.entries))
	change := logtail.Change{
		Position: logtail.Position{Identity: logtail.Identity{Topic: 1, Created: 1}, First: 1, Last: sequence},
		ReadAt:   minute(index),
		After:    sequence - 1,
		Messages: []logtail.Message{{Sequence: sequence, Time: published.UnixNano()}},
	}
	logs := &backuprepo.EventLogs{Changes: []logtail.Change{change}}
	logs.Moment = current
	if current.Before(minute(index)) {
		logs.Behind = []string{"scans"}
	}
	content := &backuprepo.Content{Entries: o.entries[index-1:], EventLogs: logs}
	require.NoError(o.t, o.repo.PutSegment(o.t.Context(), segment(index, index), content))
}

func (o *original) requireLogAt(at Moment, want string, lacking ...string) {
	o.t.Helper()
	restored, err := o.tool.RestoreURL(o.t.Context(), o.repo, at, o.t.TempDir(), Options{})
	require.NoError(o.t, err)
	require.Equal(o.t, want, streamsIn(restored.Dir))
	require.ElementsMatch(o.t, lacking, restored.Incomplete)
}

func TestARestoreReadsOnForEventLogsThatWereBehind(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, minute(2), minute(2))
	o.uploadMessage(3, minute(2), minute(2))
	o.requireLogAt(Moment{}, "scans@2+2+3", "any messages after 2026-01-01T00:02:00.000Z of event log scans")
	_, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.ErrorContains(t, err, "event log scans are uploaded only up to")
	require.ErrorContains(t, o.fetch(o.newStandby(), true /* bulk */).EventLogs.check(""), "event log scans")

	o.uploadMessage(4, minute(3), minute(5))
	o.uploadMessage(5, minute(6), minute(6))
	o.requireLogAt(Moment{At: minute(3)}, "scans@2+2+3+4")
	o.requireLogAt(Moment{}, "scans@2+2+3+4+5")

	o.uploadMessage(9, minute(7), minute(7))
	o.requireLogAt(Moment{}, "scans@2+2+3+4+5+9", "the positions 6 to 8 of event log scans")
}

func TestAnEventLogThatAFullBackupLacksContinuesAnOlderSnapshot(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, minute(3), minute(3))
	lacksLog := api.Manifest{Continuous: true, LeftOut: []string{"scans"}}
	o.uploadStreams(lacksLog)
	o.uploadMessage(3, minute(5), minute(5))
	o.requireLogAt(Moment{}, "scans@2+2+3")

	dir := o.newStandby()
	o.fetch(dir, true /* bulk */)
	spooled := func() (sequences []uint64) {
		err := o.tool.withStandby(t.Context(), dir, "", nil, func(s *standby) error {
			for c := range s.spool.changes(1, new(bool)) {
				sequences = append(sequences, c.Last)
			}
			return nil
		})
		require.NoError(t, err)
		return sequences
	}
	require.Equal(t, []uint64{2, 3}, spooled())

	// The standby drops what a newer snapshot has.
	o.uploadStreams(continuous, api.Stream{Name: "scans", Messages: 3})
	o.uploadMessage(4, minute(7), minute(7))
	o.fetch(dir, true /* bulk */)
	require.Equal(t, []uint64{4}, spooled())

	_, err := o.tool.Promote(t.Context(), dir, nil, func([]string) error { return nil })
	require.NoError(t, err)
	require.Equal(t, "scans@6+4", streamsIn(dir))
}

func TestARestoreBeforeARevisionKeepsTheMessagesUpToThatWrite(t *testing.T) {
	o := newOriginalWithLog(t)
	before := o.write("a")
	o.uploadLog(3, 3)
	rejected := o.propose(register.Fail())
	require.Error(t, rejected.Err)
	o.uploadMessageWithLastEntry(2, minute(4), minute(4))
	o.uploadMessage(3, minute(5).Add(-time.Second), minute(5))
	o.uploadMessage(4, minute(5).Add(time.Second), minute(6))

	o.requireLogAt(Moment{BeforeRevision: before + 1}, "scans@2+2+3")
	o.requireLogAt(Moment{BeforeRevision: before + 2}, "scans@2+2+3+4")
}

func TestTheNextFullBackupFillsAGapInAnEventLog(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, publishedAt(2), minute(3))
	o.write("xxx")
	o.uploadLog(4, 6)
	o.uploadMessage(6, publishedAt(6), minute(7))
	o.requireLogAt(Moment{At: minute(5)}, "scans@2+2", "any messages after 2026-01-01T00:03:00.000Z of event log scans")

	o.uploadStreams(continuous, api.Stream{Name: "scans", Messages: 7})
	o.requireLogAt(Moment{At: minute(5)}, "scans@2+2+3+4")
	o.requireLogAt(Moment{At: minute(7)}, "scans@2+2+3+4+5+6")
}

// uploadLogWithout uploads a full backup that has read the log "scans" half a minute after its time. The log had
// reached last, and has removed one message.
func (o *original) uploadLogWithout(removed, last uint64) backuprepo.Base {
	saved := minute(uint64(len(o.entries) + 1)).Add(30 * time.Second)
	head := fmt.Sprintf(`"removed":[%d],"event_log":{"topic":1,"created":1,"saved":%q},`, removed, saved.Format(time.RFC3339))
	return o.uploadStreamsWithHead(continuous, head, api.Stream{Name: "scans", Messages: last})
}

func TestARestoreNamesAMessageThatWasDeletedInAGap(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, publishedAt(2), minute(3))
	o.write("xxx")
	o.uploadLog(4, 6)
	o.uploadMessage(6, publishedAt(6), minute(7))
	o.uploadLogWithout(4, 7)

	o.requireLogAt(Moment{At: minute(6)}, "scans@2+2+3+5", "the positions 4 to 4 of event log scans")
	o.requireLogAt(Moment{At: minute(5)}, "scans@2+2+3", "the positions 4 to 4 of event log scans")
	o.requireLogAt(Moment{At: minute(3)}, "scans@2+2")
}

func TestARestoreAndAVerificationNameAGapThatNoPositionShows(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, minute(3), minute(3))
	o.write("xx")
	logs := &backuprepo.EventLogs{}
	logs.Moment = minute(5)
	logs.Gaps = []logtail.Gap{{Topic: "scans", From: minute(3).Add(time.Second), To: minute(5)}}
	require.NoError(t, o.repo.PutSegment(t.Context(), segment(4, 5), &backuprepo.Content{Entries: o.entries[3:], EventLogs: logs}))

	o.requireLogAt(Moment{At: minute(3)}, "scans@2+2")
	require.Empty(t, o.warnings)
	o.requireLogAt(Moment{At: minute(4)}, "scans@2+2")
	require.Len(t, o.warnings, 1)
	require.Contains(t, o.warnings[0], "event log scans may lack messages")

	checked, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.NoError(t, err)
	require.Equal(t, []api.EventLogGap{{Topic: "scans", From: minute(3).Add(time.Second), To: minute(5)}}, checked.EventLogGaps)
}

func TestARestoreDuringAFullBackupHasWhatTheLogRemovedBeforeItWasRead(t *testing.T) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, publishedAt(2), minute(3))
	during := o.uploadLogWithout(1, 2).Time.Add(time.Second)
	o.uploadMessage(3, minute(5), minute(5))

	o.requireLogAt(Moment{At: during}, "scans@2+2")
	o.requireLogAt(Moment{}, "scans@4+3")
	require.Empty(t, o.warnings)

	require.NoError(t, o.repo.Store.Delete(t.Context(), o.repo.Path(segment(3, 3).Name())))
	o.requireLogAt(Moment{At: during}, "scans@4")
	require.Len(t, o.warnings, 1)
	require.Contains(t, o.warnings[0], "event log scans may lack the messages that it removed before that backup had read them")
}

func TestTheWarningOfAGapNamesTheBackupThatClosesIt(t *testing.T) {
	bases := []backuprepo.Base{{Index: 5, Time: minute(5)}, {Index: 9, Time: minute(9)}}
	require.Contains(t, describeGap(6, bases), "the full backup of 2026-01-01T00:09:00.000Z")
	require.Equal(t, gapText, describeGap(10, bases))
}

func TestVerifySaysHowFarEventLogsCanBeRestored(t *testing.T) {
	o := newOriginalWithLog(t)
	requireVerified := func(last uint64, lacking ...string) {
		t.Helper()
		checked, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
		require.NoError(t, err)
		require.Equal(t, []api.EventLogRange{{Name: "scans", First: 1, Last: last}}, checked.EventLogs)
		require.ElementsMatch(t, lacking, checked.Incomplete)
	}

	o.uploadMessage(2, minute(3), minute(3))
	requireVerified(2)
	o.uploadMessage(5, minute(4), minute(4))
	requireVerified(5, "the positions 3 to 4 of event log scans")
	o.uploadStreams(continuous, api.Stream{Name: "scans", Messages: 6})
	requireVerified(6)
}
