package broker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/services/datafile"
)

// A stream with memory storage ends with its server. Users expect that of a restart, but not of a restore or
// of a second node's joining, which also change the server. Such a stream is parked in a file meanwhile: a
// line with the request that restores it, and then its snapshot.

// parkedDir is the subdirectory of the standalone directory that has one such file for each stream.
const parkedDir = "parked"

func park(ctx context.Context, conn *nats.Conn, store, stream string) error {
	dir := filepath.Join(store, parkedDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	var file bytes.Buffer
	writeHead := func(req *server.JSApiStreamRestoreRequest) error { return json.NewEncoder(&file).Encode(req) }
	if err := takeSnapshot(ctx, natsserver.Snapshot{Conn: conn, Stream: stream}, writeHead, &file); err != nil {
		return err
	}
	return datafile.Replace(filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256([]byte(stream)))), file.Bytes()) // a name may be too long
}

// parkAll parks the memory streams of a standalone server that is about to stop.
func (s *supervisor) parkAll(srv *server.Server, conn *nats.Conn) {
	for _, stream := range memoryStreams(srv) {
		if err := park(context.WithoutCancel(s.ctx), conn, filepath.Join(s.deps.Folder, standaloneDir), stream); err != nil {
			s.log.Error("nats: cannot save a stream with memory storage; its messages are lost", "stream", stream, "error", err)
		}
	}
}

func memoryStreams(srv *server.Server) (names []string) {
	account, err := srv.JszAccount(&server.JSzOptions{Account: server.DEFAULT_GLOBAL_ACCOUNT, Streams: true, Config: true})
	if err != nil || srv.JetStreamIsClustered() {
		return nil
	}
	for _, stream := range account.Streams {
		if stream.Config.Storage == server.MemoryStorage {
			names = append(names, stream.Name)
		}
	}
	return names
}

// parkAndStop stops the server for a change of its mode. No write is acknowledged after its stream was parked.
func (s *supervisor) parkAndStop() {
	if b := s.currentBridge(); b != nil && len(memoryStreams(b.server)) > 0 {
		defer s.listener.holds.HoldAll(s.ctx)()
		s.parkAll(b.server, b.conn)
	}
	s.stopServer()
}

func (s *supervisor) parked() (paths []string) {
	dir := filepath.Join(s.deps.Folder, standaloneDir, parkedDir)
	files, _ := os.ReadDir(dir) // it usually does not exist
	for _, file := range files {
		if filepath.Ext(file.Name()) == "" { // a crash may have left a temporary file
			paths = append(paths, filepath.Join(dir, file.Name()))
		}
	}
	return paths
}

// unpark restores the parked streams on a standalone server, and removes their files.
func (s *supervisor) unpark(conn *nats.Conn) {
	for _, path := range s.parked() {
		var req server.JSApiStreamRestoreRequest
		file, err := os.ReadFile(path)
		head, content, _ := bytes.Cut(file, []byte("\n"))
		if err = errors.Join(err, json.Unmarshal(head, &req)); err == nil { // a failed restore would leave a part
			_, _, err = natsserver.CountMessages(req.Config.Name, bytes.NewReader(content))
		}
		if err == nil {
			err = restoreSnapshot(context.WithoutCancel(s.ctx), conn, &req, bytes.NewReader(content))
		}
		if err == nil {
			err = os.Remove(path)
		}

		if err != nil {
			s.health.unmoved.Store(true)
			s.log.Error("nats: cannot load a stream with memory storage; raise mq.nats.memory_bytes if that is the cause, or delete the file; then restart the node",
				"file", path, "error", err)
		}
	}
}
