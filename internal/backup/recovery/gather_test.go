package recovery

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// textFolder is a StreamFolder that appends the content of each stream to one file.
type textFolder string

const textFile = "streams.txt"

func (f textFolder) RestoreStream(_ context.Context, _ []byte, content io.Reader) error {
	text, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	if strings.HasPrefix(string(text), "rejected") {
		return errs.New(errs.Unavailable, "JetStream rejects it")
	}
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(string(f), textFile), append([]byte(streamsIn(string(f))+" "), text...), 0o600)
}

func (textFolder) Close() {}

// streamsIn returns the streams of a data directory as NAME@INDEX, with the index of their full backup.
func streamsIn(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, textFile))
	return strings.TrimSpace(string(text))
}

func newOriginalWithStreams(t *testing.T) *original {
	o := newOriginal(t)
	o.tool.OpenStreams = func(dir string) (StreamFolder, error) { return textFolder(dir), nil }
	return o
}

// uploadStreams uploads one more entry and a full backup that has the omissions of m. A stream's Messages is its
// last sequence.
func (o *original) uploadStreams(m api.Manifest, streams ...api.Stream) backuprepo.Base {
	return o.uploadStreamsWithHead(m, "", streams...)
}

// uploadStreamsWithHead adds JSON fields to the head of each stream. They end with a comma.
func (o *original) uploadStreamsWithHead(m api.Manifest, fields string, streams ...api.Stream) backuprepo.Base {
	o.write("x")
	o.uploadLog(uint64(len(o.entries)), uint64(len(o.entries)))
	snapshot, err := o.machine.Snapshot()
	require.NoError(o.t, err)
	defer func() { _ = snapshot.Close() }()

	b := backuprepo.Base{Index: snapshot.Index(), Revision: snapshot.Revision(), Time: minute(snapshot.Index())}
	m.Taken = b.Time
	m.Streams = streams
	err = o.repo.Stream(o.t.Context(), b.Name(), 0, func(out io.Writer) error {
		file, err := archive.NewWriter(out, &m)
		require.NoError(o.t, err)
		require.NoError(o.t, file.Begin(archive.Section{Name: archive.State}))
		_, err = snapshot.WriteTo(file)
		require.NoError(o.t, err)
		require.NoError(o.t, file.End())

		for _, s := range streams {
			head := fmt.Appendf(nil, `{%s"config":{"name":%q},"state":{"last_seq":%d}}`, fields, s.Name, s.Messages)
			require.NoError(o.t, file.Begin(archive.Section{Name: archive.Stream, Head: head}))
			_, err = fmt.Fprintf(file, "%s@%d", s.Name, b.Index)
			require.NoError(o.t, err)
			require.NoError(o.t, file.End())
		}
		return file.Close()
	})
	require.NoError(o.t, err)
	return b
}

// handOver uploads the entries of a handover.
func (o *original) handOver() {
	first := uint64(len(o.entries) + 1)
	o.apply(state.SetSite(state.SiteActive, state.SiteHandingOver))
	o.apply(state.SetSite(state.SiteHandingOver, state.SiteHandedOver))
	o.uploadLog(first, first+1)
}

// fetch lets a standby fetch the log, and with bulk the rest too. It returns the status as if a process followed.
func (o *original) fetch(dir string, bulk bool) *Standby {
	ctx := o.t.Context()
	err := o.tool.withStandby(ctx, dir, "", nil, func(s *standby) error {
		if err := s.catchUp(ctx, false /* thorough */); err != nil || !bulk {
			return err
		}
		_, err := s.fetchBulk(ctx)
		return err
	})
	require.NoError(o.t, err)

	status, err := ReadStandby(dir)
	require.NoError(o.t, err)
	status.Following = true
	status.LosesNothing = status.losesNothing(status.HandoverSeen)
	return status
}

func (o *original) loseStore() {
	require.NoError(o.t, os.RemoveAll(strings.TrimPrefix(o.url, "file://")))
}

// promoteAnyway returns all that a promotion has asked about.
func (o *original) promoteAnyway(dir string) (asked string) {
	_, err := o.tool.Promote(o.t.Context(), dir, nil, func(losses []string) error {
		asked += strings.Join(losses, "\n")
		return nil
	})
	require.NoError(o.t, err)
	return asked
}

var (
	streamA = api.Stream{Name: "A", Messages: 1}
	streamB = api.Stream{Name: "B", Messages: 1}
)

func TestEachStreamComesFromTheNewestBackupThatHasIt(t *testing.T) {
	lacksConsumer := api.Manifest{LeftOut: []string{"B (only its consumer c)"}}
	for name, c := range map[string]struct {
		newest  api.Manifest
		streams []api.Stream
		want    string
	}{
		"deleted":            {api.Manifest{}, []api.Stream{streamA}, "A@3"},
		"left out":           {api.Manifest{LeftOut: []string{"B"}}, []api.Stream{streamA}, "A@3 B@2"},
		"one of each":        {api.Manifest{LeftOut: []string{"B"}}, nil, "B@2"},
		"all left out":       {api.Manifest{LeftOutOther: []string{"all JetStream streams: no response"}}, nil, "A@2 B@2"},
		"damaged messages":   {api.Manifest{LeftOutOther: []string{"the damaged messages of stream B"}}, []api.Stream{streamB}, "B@2"},
		"a lacking consumer": {lacksConsumer, []api.Stream{streamB}, "B@2"},
		"newer messages":     {lacksConsumer, []api.Stream{{Name: "B", Messages: 2}}, "B@3"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOriginalWithStreams(t)
			o.uploadStreams(api.Manifest{}, streamA, streamB)
			running := o.newStandby()
			o.fetch(running, true /* bulk */)
			o.uploadStreams(c.newest, c.streams...)

			for moment, want := range map[Moment]string{{}: c.want, {At: minute(2)}: "A@2 B@2"} {
				restored := t.TempDir()
				out, err := o.tool.RestoreURL(t.Context(), o.repo, moment, restored, Options{})
				require.NoError(t, err)
				if len(out.StreamAges.Older) > 0 {
					require.Empty(t, out.Incomplete)
				}
				require.Equal(t, want, streamsIn(restored))
			}

			standbys := []string{running, o.newStandby()}
			for _, dir := range standbys {
				o.fetch(dir, true /* bulk */)
			}
			o.loseStore()
			for _, dir := range standbys {
				o.promoteAnyway(dir)
				require.Equal(t, c.want, streamsIn(dir))
			}
		})
	}
}

func TestAStandbyKeepsAStreamThatTheStoreHasLost(t *testing.T) {
	o := newOriginalWithStreams(t)
	only := o.uploadStreams(api.Manifest{}, streamA, streamB)
	dir := o.newStandby()
	o.fetch(dir, true /* bulk */)
	o.damage(only.Name())
	o.uploadStreams(api.Manifest{LeftOut: []string{"B", "new"}}, streamA)

	require.ErrorContains(t, o.fetch(dir, true /* bulk */).Check(), "lacks these streams: new")
	asked := o.promoteAnyway(dir)
	require.Contains(t, asked, "earlier full backup of "+backuprepo.FormatTime(only.Time))
	require.Contains(t, asked, "are lost: new")
	require.Equal(t, "A@3 B@2", streamsIn(dir))
}

func TestNothingIsLostOnlyOnceTheStreamsOfAHandoverHaveArrived(t *testing.T) {
	o := newOriginalWithStreams(t)
	o.uploadStreams(api.Manifest{}, streamA)
	hasty, patient := o.newStandby(), o.newStandby()
	require.ErrorContains(t, o.fetch(hasty, false /* bulk */).Check(), "first streams")
	o.fetch(hasty, true /* bulk */)
	o.uploadStreams(api.Manifest{}, streamA)
	o.handOver()

	status := o.fetch(hasty, false /* bulk */)
	require.False(t, status.LosesNothing)
	require.ErrorContains(t, status.Check(), "still fetching")
	status = o.fetch(patient, true /* bulk */)
	require.True(t, status.LosesNothing)
	require.NoError(t, status.Check())

	o.loseStore()
	require.Contains(t, o.promoteAnyway(hasty), "may lack the streams")
	require.NotContains(t, o.promoteAnyway(patient), "streams")
	require.Equal(t, "A@3", streamsIn(patient))
}

func TestAPromotionWithoutTheStoreNamesThePackagesThatItLacks(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	o.fetch(dir, true /* bulk */)
	o.tool.RecentPackages = func(*state.View) (map[string]int64, error) { return map[string]int64{"cafe": 1}, nil }
	o.loseStore()
	require.Contains(t, o.promoteAnyway(dir), "has not fetched cafe")
}

func TestADamagedSnapshotIsFetchedAgainOrNamed(t *testing.T) {
	o := newOriginalWithStreams(t)
	o.uploadStreams(api.Manifest{}, streamA, streamB)
	withStore, withoutStore := o.newStandby(), o.newStandby()
	for _, dir := range []string{withStore, withoutStore} {
		status := o.fetch(dir, true /* bulk */)
		require.NoError(t, os.Truncate(snapshotDir(filepath.Join(dir, snapshotsDir)).path(status.Streams[1]), 20))
	}

	require.NotContains(t, o.promoteAnyway(withStore), "no usable copy")
	require.Equal(t, "A@2 B@2", streamsIn(withStore))
	o.loseStore()
	require.Contains(t, o.promoteAnyway(withoutStore), "no usable copy, and are lost: B")
	require.Equal(t, "A@2", streamsIn(withoutStore))
}

func TestTheRestoredStreamsOfAnEarlierReleaseArePromoted(t *testing.T) {
	o := newOriginalWithStreams(t)
	b := o.uploadStreams(api.Manifest{}, streamA)
	withStore, withoutStore := o.newStandby(), o.newStandby()
	for _, dir := range []string{withStore, withoutStore} {
		status := o.fetch(dir, false /* bulk */)
		status.Base = b.Name()
		status.Manifest = api.Manifest{Taken: b.Time, Streams: []api.Stream{streamA}}
		require.NoError(t, status.save(dir))
		require.NoError(t, textFolder(streamsOf(dir, b.Name())).RestoreStream(t.Context(), nil, strings.NewReader("restored")))
	}

	o.promoteAnyway(withStore)
	require.Equal(t, "A@2", streamsIn(withStore))
	o.loseStore()
	o.promoteAnyway(withoutStore)
	require.Equal(t, "restored", streamsIn(withoutStore))
}

func TestSnapshotsOfSeveralBackupsFollowTheirSources(t *testing.T) {
	reader := Snapshot{Stream: api.Stream{Name: "reader"}, Base: "new", Sources: []string{"origin", "elsewhere"}}
	origin := Snapshot{Stream: api.Stream{Name: "origin"}, Base: "old"}
	mirror := Snapshot{Stream: api.Stream{Name: "mirror"}, Base: "old", Mirror: true}
	require.Equal(t, []Snapshot{mirror, origin, reader}, inRestoreOrder([]Snapshot{reader, mirror, origin}))

	// A bucket renumbers its mirrors, so their readers must not be running yet.
	reader.Sources, mirror.Sources = []string{"mirror"}, []string{"origin"}
	require.Equal(t, []Snapshot{mirror, origin, reader}, inRestoreOrder([]Snapshot{reader, mirror, origin}))
}

func TestAStreamThatJetStreamRejectsDoesNotPreventAPromotion(t *testing.T) {
	o := newOriginalWithStreams(t)
	o.uploadStreams(api.Manifest{}, api.Stream{Name: "rejected"}, streamA)
	o.handOver()
	dir := o.newStandby()

	_, err := o.tool.Promote(t.Context(), dir, nil, decline)
	require.ErrorIs(t, err, errDeclined)
	require.Contains(t, o.promoteAnyway(dir), "Stream rejected cannot be restored")
	require.Equal(t, "A@2", streamsIn(dir))
	o.requireRestored(dir, "x", state.SiteHeld)
}
