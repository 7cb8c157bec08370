package natsserver

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func TestSplitSnapshotsHaveSmallChunks(t *testing.T) {
	var snapshot bytes.Buffer
	want := bytes.Repeat([]byte("m"), 10*splitBytes+1)
	w := s2.NewWriter(&snapshot)
	require.NoError(t, w.EncodeBuffer(want))
	require.NoError(t, w.Close())

	var chunks [][]byte
	require.NoError(t, SplitSnapshot(&snapshot, func(chunk []byte) error {
		chunks = append(chunks, bytes.Clone(chunk))
		return nil
	}))
	require.Len(t, chunks, 12)
	require.Empty(t, chunks[11])

	got, err := io.ReadAll(s2.NewReader(bytes.NewReader(bytes.Join(chunks, nil))))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func takeSnapshot(t *testing.T, js jetstream.JetStream, stream string) (req *server.JSApiStreamRestoreRequest, content []byte) {
	require.NoError(t, Snapshot{Conn: js.Conn(), Stream: stream}.Take(t.Context(), func(r *server.JSApiStreamRestoreRequest) error {
		req = r
		return nil
	}, func(chunk []byte) error {
		content = append(content, chunk...)
		return nil
	}))
	return req, content
}

// restore restores a snapshot on a new server, in small chunks.
func restore(t *testing.T, req *server.JSApiStreamRestoreRequest, content io.Reader) jetstream.JetStream {
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: t.TempDir()})))
	writeChunk, err := Over(js.Conn()).BeginRestore(t.Context(), req)
	require.NoError(t, err)
	require.NoError(t, SplitSnapshot(content, writeChunk))
	return js
}

func TestServerRestoresARewrittenSnapshot(t *testing.T) {
	t.Parallel()
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: t.TempDir()})))
	createOrders(t, js)
	req, content := takeSnapshot(t, js, "ORDERS")
	require.True(t, HasCurrentFormat(bytes.NewReader(content)))
	_, err := ReadSnapshot("ORDERS", bytes.NewReader(content), 0)
	require.ErrorContains(t, err, "it has 1 consumers")
	r, err := ReadSnapshot("ORDERS", bytes.NewReader(content), 1)
	require.NoError(t, err)
	require.NotNil(t, r.Consumers["billing"])

	var rewritten bytes.Buffer
	w := NewSnapshotWriter(&rewritten)
	require.NoError(t, w.WriteState(r.State))
	require.NoError(t, w.WriteConsumer("billing", server.SnapshotConsumerState{
		ConsumerConfig: &server.ConsumerConfig{Durable: "billing", AckPolicy: server.AckExplicit}, ConsumerState: r.Consumers["billing"],
	}))
	require.NoError(t, r.EachMessage(w.Write))
	require.NoError(t, w.Close())
	requireOrders(t, restore(t, req, &rewritten))
}

func TestServerRestoresTheFilesOfAStream(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	js := jetStreamOf(t, srv)
	createOrders(t, js)
	req, _ := takeSnapshot(t, js, "ORDERS")
	stop(srv)

	var files bytes.Buffer
	require.NoError(t, WriteTar(&files, os.DirFS(StreamDir(store, "ORDERS"))))
	require.False(t, HasCurrentFormat(bytes.NewReader(files.Bytes())))
	requireOrders(t, restore(t, req, &files))
}

func TestSourcedMessagesLoseTheirOriginsIdentity(t *testing.T) {
	t.Parallel()
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: t.TempDir()})))
	createOrders(t, js)
	all, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "ORDERS"}}})
	require.NoError(t, err)
	var stored *jetstream.RawStreamMsg
	wait.For(t, "the message is sourced", func() bool {
		stored, err = all.GetMsg(t.Context(), 1)
		return err == nil
	})
	fields := strings.Fields(stored.Header.Get(server.JSStreamSource))
	require.Len(t, fields, 6)

	_, content := takeSnapshot(t, js, "ALL")
	r, err := ReadSnapshot("ALL", bytes.NewReader(content), 0)
	require.NoError(t, err)
	m, err := r.Next()
	require.NoError(t, err)
	require.Contains(t, string(m.Header), strings.Join(fields[:5], " ")+"\r\n")
}
