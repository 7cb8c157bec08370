package natsserver

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// highStart is low enough that a failing test has the memory for the server's list.
const highStart = 2 * maxLostList

// storeHighOrders stores nine messages in three files, and deletes the first.
func storeHighOrders(t *testing.T) (store string) {
	store = t.TempDir()
	srv, stream := startOrders(t, store, jetstream.StreamConfig{FirstSeq: highStart}, slices.Repeat([]int{10_000}, 9)...)
	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(highStart+1)))
	stop(srv)
	return store
}

// damageLength damages the record of a message in a copy of the store, and returns the name of its file.
func damageLength(t *testing.T, dir string, sequence uint64) (file string) {
	for _, path := range blockPaths(dir) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		if at := bytes.Index(content, le.AppendUint64(nil, sequence)); at >= 0 {
			content[at-1] ^= 0x40
			require.NoError(t, os.WriteFile(path, content, 0o600))
			return filepath.Base(path)
		}
	}
	require.FailNow(t, "no file has the message")
	return ""
}

// makeIndexCurrent hides the changes of the files, as a failing disk does.
func makeIndexCurrent(t *testing.T, dir string) {
	for _, path := range append(blockPaths(dir), filepath.Join(dir, "msgs")) {
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
	}
	require.NoError(t, os.Chtimes(indexPath(dir), time.Time{}, time.Unix(100, 0)))
}

// readHighOrders returns the readable messages. The server must not have listed all sequences as lost.
func readHighOrders(t *testing.T, store string) (readable []uint64) {
	require.NoError(t, SetSingleReplica(StreamDir(store, "ORDERS")))
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
	stream, err := js.Stream(t.Context(), "ORDERS")
	require.NoError(t, err)
	for i := range uint64(9) {
		if _, err := stream.GetMsg(t.Context(), highStart+i); err == nil {
			readable = append(readable, i)
		}
	}

	var info server.StreamInfo
	require.NoError(t, Over(js.Conn()).Call(t.Context(), "STREAM.INFO.ORDERS", server.JSApiStreamInfoRequest{DeletedDetails: true}, &info))
	if lost := info.State.Lost; lost != nil {
		require.Less(t, len(lost.Msgs), 10)
	}
	return readable
}

func TestRepairFindsDamageAtTheStartOfAFile(t *testing.T) {
	t.Parallel()
	original := storeHighOrders(t)

	for _, replicas := range []int{1, 3} {
		for _, isCurrent := range []bool{true, false} {
			for name, message := range map[string]uint64{"a removed message": 0, "the first that remains": 1, "a middle file": 3, "the last file": 6} {
				t.Run(fmt.Sprintf("%s, replicas %d, current index %t", name, replicas, isCurrent), func(t *testing.T) {
					store, dir := copyStore(t, original)
					require.NoError(t, streamMeta(dir).update(map[string]any{"num_replicas": replicas}))
					file := damageLength(t, dir, highStart+message)
					if isCurrent {
						makeIndexCurrent(t, dir)
					}

					kept := repairOrders(t, store)
					want := slices.DeleteFunc([]uint64{1, 2, 3, 4, 5, 6, 7, 8}, func(i uint64) bool { return i == message })
					require.Equal(t, want, readHighOrders(t, store))
					require.Contains(t, kept, file)
				})
			}
		}
	}

	t.Run("a full disk", func(t *testing.T) {
		store, dir := copyStore(t, original)
		damageLength(t, dir, highStart+3)
		makeIndexCurrent(t, dir)

		_, err := Repair(store, "ORDERS", func(string, []byte) error { return syscall.ENOSPC })
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.Subset(t, readHighOrders(t, store), []uint64{1, 2, 6, 7, 8})
	})

	t.Run("intact files keep their index", func(t *testing.T) {
		store, dir := copyStore(t, original)
		makeIndexCurrent(t, dir)
		require.Empty(t, repairOrders(t, store))
		require.FileExists(t, indexPath(dir))
	})
}
