package custody

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

// resumeStored makes the streams of a folder skip, and opens it again.
func (f *testFolder) resumeStored(now time.Time) (_ *testFolder, warnings []string) {
	warnings, err := f.ResumeStored(f.t.Context(), now)
	require.NoError(f.t, err)
	require.NoDirExists(f.t, filepath.Join(filepath.Dir(f.dir), resumingDir))
	return openTestFolder(f.t, f.dataDir), warnings
}

func (f *testFolder) messageDir(stream string) string {
	return filepath.Join(natsserver.StreamDir(f.dir, stream), "msgs")
}

func TestStoredFilesSkip(t *testing.T) {
	t.Parallel()
	again := restoredAt.Add(time.Second)
	last := lastAfterLoss(again)
	for messages, want := range [][]uint64{{last + 1}, {1, last + 1}} {
		f := openTestFolder(t, t.TempDir())
		f.create(jetstream.StreamConfig{Name: "orders", AllowMsgTTL: true}, messages)
		f, _ = f.resumeStored(restoredAt)
		f, warnings := f.resumeStored(again)
		require.Empty(t, warnings)

		f.publish("orders")
		since := time.Unix(1, 0)
		require.Equal(t, want, f.restart("orders").read("orders", jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &since}))
	}
}

func TestAStoredStreamKeepsItsConsumers(t *testing.T) {
	t.Parallel()
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.InterestPolicy, jetstream.WorkQueuePolicy} {
		f := openTestFolder(t, t.TempDir())
		created := f.create(jetstream.StreamConfig{Name: "orders", Retention: retention, Compression: jetstream.S2Compression}, 0).CachedInfo()
		durable := jetstream.ConsumerConfig{Durable: "billing"}
		f.read("orders", durable)
		f.publish("orders")
		f.awaitPending("orders", "billing", 1)
		f.read("orders", durable)
		f.publish("orders")

		f, warnings := f.resumeStored(restoredAt)
		require.Empty(t, warnings)
		f.publish("orders")
		f.awaitPending("orders", "billing", 2)
		require.Equal(t, []uint64{2, lastAfterLoss(restoredAt) + 1}, f.read("orders", durable), retention)
		require.Equal(t, created.Config, f.stream("orders").CachedInfo().Config)
	}
}

func TestStoredSourcesAndMirrorsReadNothingTwice(t *testing.T) {
	t.Parallel()
	f := openTestFolder(t, t.TempDir())
	f.create(jetstream.StreamConfig{Name: "orders"}, 2)
	f.create(jetstream.StreamConfig{Name: "mirror", Mirror: &jetstream.StreamSource{Name: "orders"}}, 0)
	all := f.create(jetstream.StreamConfig{Name: "all", Sources: []*jetstream.StreamSource{{Name: "orders"}}}, 0)
	wait.For(t, "the messages are copied", func() bool { return f.state("mirror").Msgs == 2 && f.state("all").Msgs == 2 })
	require.NoError(t, all.Purge(t.Context())) // no header has the position any longer

	f, warnings := f.resumeStored(restoredAt)
	require.Empty(t, warnings)
	next := f.publish("orders")
	wait.For(t, "the next message is copied", func() bool {
		positions, err := natsserver.Over(f.temporary.conn).Positions(t.Context(), "all")
		return err == nil && positions.Read["orders > >"] == next && f.state("all").Msgs > 0 && f.state("mirror").Msgs == 3
	})
	require.Equal(t, []uint64{next}, f.read("all", jetstream.ConsumerConfig{}))
}

func TestAStoredMessageKeepsItsTTL(t *testing.T) {
	t.Parallel()
	f := openTestFolder(t, t.TempDir())
	f.create(jetstream.StreamConfig{Name: "orders", AllowMsgTTL: true}, 1)
	_, err := f.js.Publish(t.Context(), "orders", nil, jetstream.WithMsgTTL(time.Second))
	require.NoError(t, err)

	f, _ = f.resumeStored(restoredAt)
	wait.For(t, "the message expires", func() bool { return f.state("orders").Msgs == 1 })
}

func TestADamagedStreamStaysAsItIs(t *testing.T) {
	t.Parallel()
	f := openTestFolder(t, t.TempDir())
	f.create(jetstream.StreamConfig{Name: "orders"}, 3)
	f.Close()
	path := filepath.Join(f.messageDir("orders"), "1.blk")
	damaged := flipByte(t, path, 1)

	warning := resumeFiles(t.Context(), f.dir, "orders", restoredAt)
	require.Contains(t, warning, "stream orders may issue sequences again, because it cannot be copied: its file 1.blk is damaged")
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, damaged, content)
}

func TestRecoveryNamesAReplicaThatCannotBeCopied(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "orders"})
	p.publish("1") // so the follower has the stream
	p.servers[follower].Close()
	dir := p.dirs[follower]
	messages := filepath.Join(natsserver.StreamDir(filepath.Join(dir, FolderName, ClusterDir), "orders"), "msgs")
	require.NoError(t, os.WriteFile(filepath.Join(messages, "1.blk"), make([]byte, 100), 0o600))

	var log strings.Builder
	errorsOnly := slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}) // as the command has it
	require.NoError(t, ResumeReplicas(t.Context(), dir, slog.New(errorsOnly)))
	require.Contains(t, log.String(), "stream orders may issue sequences again")
}

func TestAnInterruptedReplacementLosesNothing(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(dir string) error{
		"between the renames": func(dir string) error { return os.Rename(dir, dir+".replaced") },
		"before the removal":  func(dir string) error { return os.Mkdir(dir+".replaced", 0o700) },
	} {
		f := openTestFolder(t, t.TempDir())
		f.create(jetstream.StreamConfig{Name: "orders"}, 1)
		f.Close()
		require.NoError(t, interrupt(f.messageDir("orders")))
		f = openTestFolder(t, f.dataDir)
		require.EqualValues(t, 2, f.publish("orders"), name)

		f.Close()
		require.NoError(t, interrupt(f.messageDir("orders")))
		require.Empty(t, resumeFiles(t.Context(), f.dir, "orders", restoredAt), name)
		require.NoDirExists(t, f.messageDir("orders")+".replaced")
		require.EqualValues(t, 2, openTestFolder(t, f.dataDir).state("orders").Msgs, name)
	}
}

// flipByte damages a file, and returns its new content.
func flipByte(t *testing.T, path string, offset int) []byte {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	content[offset] ^= 0x40
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return content
}
