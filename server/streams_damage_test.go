package server_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/natsserver"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/localswitch"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/wait"
)

func noticesOf(t *testing.T, sw *localswitch.Switch) string {
	return fmt.Sprint(call(t, sw.Client(), &api.GetAttention, &api.NodeRequest{}).Notices)
}

// damageOrders stores three messages in the stream orders, changes one of its files, and returns its directory.
func damageOrders(t *testing.T, dataDir, file, from, to string) string {
	sw, stop := startSwitch(t, dataDir, nil)
	js, disconnect := jetStream(t, sw)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "orders"})
	require.NoError(t, err)
	for _, body := range []string{"first", "second", "third"} {
		_, err = js.Publish(t.Context(), "orders", []byte(body))
		require.NoError(t, err)
	}
	takeBackup(t, sw.Client())
	require.NotContains(t, noticesOf(t, sw), "streams_damaged")
	disconnect()
	stop()

	dir := natsserver.StreamDir(filepath.Join(dataDir, "nats", "alone"), "orders")
	content, err := os.ReadFile(filepath.Join(dir, file))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, file), bytes.Replace(content, []byte(from), []byte(to), 1), 0o600))
	return dir
}

func requireOrders(t *testing.T, sw *localswitch.Switch, messages int) {
	js, disconnect := jetStream(t, sw)
	defer disconnect()
	stream, err := js.Stream(t.Context(), "orders")
	require.NoError(t, err)
	require.EqualValues(t, messages, stream.CachedInfo().State.Msgs)
	require.EqualValues(t, 3, stream.CachedInfo().State.LastSeq)
}

func TestDamageFoundAfterACrashNeedsAttentionUntilItIsAcknowledged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.Remove(filepath.Join(damageOrders(t, dir, "msgs/1.blk", "second", "secund"), "msgs", "index.db")))
	_, stop := startSwitch(t, dir, nil)
	stop()

	sw, _ := startSwitch(t, dir, nil)
	requireOrders(t, sw, 2)
	kept := filepath.Join(dir, "nats", "damaged", "orders")
	wait.NoError(t, "the damage needs attention", func() error { return contains(noticesOf(t, sw), "To end this notice, delete "+kept) })
	original, err := os.ReadFile(filepath.Join(kept, "1.blk"))
	require.NoError(t, err)
	require.Contains(t, string(original), "secund")

	require.NoError(t, os.RemoveAll(kept))
	wait.For(t, "the notice ends", func() bool { return contains(noticesOf(t, sw), "streams_damaged") != nil })
}

func TestALostConsumerNeedsAttentionUntilItsPlaceholderIsDeleted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sw, stop := startSwitch(t, dir, nil)
	js, disconnect := jetStream(t, sw)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "orders", Retention: jetstream.InterestPolicy})
	require.NoError(t, err)
	_, err = js.CreateConsumer(t.Context(), "orders", jetstream.ConsumerConfig{Durable: "billing"})
	require.NoError(t, err)
	disconnect()
	stop()

	streamDir := natsserver.StreamDir(filepath.Join(dir, "nats", "alone"), "orders")
	require.NoError(t, os.Remove(filepath.Join(streamDir, "obs", "billing", "meta.inf")))
	sw, _ = startSwitch(t, dir, nil)
	wait.NoError(t, "the loss needs attention", func() error { return contains(noticesOf(t, sw), natsserver.PlaceholderConsumer) })

	js, disconnect = jetStream(t, sw)
	defer disconnect()
	require.NoError(t, js.DeleteConsumer(t.Context(), "orders", natsserver.PlaceholderConsumer))
	wait.For(t, "the notice ends", func() bool { return contains(noticesOf(t, sw), "streams_damaged") != nil })
}

// An interrupted move leaves a copy whose consumers are ahead of its messages. The original is whole.
func TestAStagedCopyIsNotReportedAsDamaged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stream := damageOrders(t, dir, "msgs/1.blk", "second", "secund")
	require.NoError(t, os.Remove(filepath.Join(stream, "msgs", "index.db")))

	meta, err := os.ReadFile(filepath.Join(stream, "meta.inf"))
	require.NoError(t, err)
	staged := strings.NewReplacer(`["orders"]`, `["nekoq-moving-orders"]`, `"metadata":{`, `"metadata":{"nekoq-moving":"true",`).Replace(string(meta))
	require.NoError(t, os.WriteFile(filepath.Join(stream, "meta.inf"), []byte(staged), 0o600))

	sw, _ := startSwitch(t, dir, nil)
	requireOrders(t, sw, 2)
	require.NoDirExists(t, filepath.Join(dir, "nats", "damaged"))
}

func contains(text, part string) error {
	if !strings.Contains(text, part) {
		return fmt.Errorf("%q is not in %s", part, text)
	}
	return nil
}

func TestAStreamThatCannotBeLoadedIsMissed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	meta := filepath.Join(damageOrders(t, dir, "meta.inf", "limits", "lamits"), "meta.inf")
	sw, stop := startSwitch(t, dir, func(c *configs.Config) { c.Backup.Dir = t.TempDir() })
	wait.NoError(t, "it needs attention", func() error { return contains(noticesOf(t, sw), "could not be loaded") })
	saved := call(t, sw.Client(), &backupapi.Save, &backupapi.SaveRequest{AllowIncomplete: true})
	require.Equal(t, []string{"orders (its files cannot be loaded)"}, saved.Manifest.LeftOut)

	// The manual's way out.
	stop()
	require.NoError(t, os.WriteFile(meta, []byte(`{"name": "orders", "storage": "file"}`), 0o600))
	sw, _ = startSwitch(t, dir, nil)
	takeBackup(t, sw.Client())
	require.NotContains(t, noticesOf(t, sw), "streams_damaged")
	requireOrders(t, sw, 3)
}

func TestABackupNoticesADamagedMessage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(damageOrders(t, dir, "msgs/1.blk", "second", "secund"), "msgs", "1.blk")
	require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0))) // a failing disk does not set it

	sw, _ := startSwitch(t, dir, func(c *configs.Config) { c.Backup.Dir = t.TempDir() })
	saved := call(t, sw.Client(), &backupapi.Save, &backupapi.SaveRequest{AllowIncomplete: true})
	require.Equal(t, []string{"the damaged messages of stream orders"}, saved.Manifest.Omissions())

	backUp := func(req client.BackupRequest) ([]byte, error) {
		b, err := sw.Client().TakeBackup(t.Context(), req)
		if err != nil {
			return nil, err
		}
		defer b.Close()
		return io.ReadAll(b)
	}
	for range 2 {
		_, err := backUp(client.BackupRequest{})
		require.ErrorContains(t, err, "it lacks the damaged messages of stream orders; to accept that, use --allow-incomplete")
	}
	file, err := backUp(client.BackupRequest{AllowIncomplete: true})
	require.NoError(t, err)
	checked, err := verifyBackup(t, file)
	require.NoError(t, err)
	require.Equal(t, saved.Manifest.Omissions(), checked.Manifest.Omissions())
	wait.For(t, "the damage needs attention", func() bool { return strings.Contains(noticesOf(t, sw), "lack 1 of its messages") })

	js, disconnect := jetStream(t, sw)
	defer disconnect()
	require.NoError(t, js.DeleteStream(t.Context(), "orders"))
	takeBackup(t, sw.Client())
	wait.For(t, "the notice ends", func() bool { return !strings.Contains(noticesOf(t, sw), "streams_damaged") })
}
