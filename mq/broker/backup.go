package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

// streamBackup reads the streams of a running cluster for a backup.
type streamBackup struct {
	*running
	logs    *eventLogs
	monitor *replicas.Monitor
	damage  damageWatch
	offline sync.Map // stream → omittedConsumers, if the last list found consumers that do not respond
}

// takeSnapshot calls begin with the request that would restore a stream, and then writes its snapshot to content.
func takeSnapshot(ctx context.Context, s natsserver.Snapshot, begin func(*server.JSApiStreamRestoreRequest) error, content io.Writer) error {
	s.WindowBytes = 1 << 20
	return s.Take(ctx, begin, func(chunk []byte) error {
		_, err := content.Write(chunk)
		return err
	})
}

// listTimeout limits the requests for stream names and sizes, which get no response during an election.
const listTimeout = 3 * time.Second

// list returns the streams that a backup can save, and the names of the unavailable ones.
func (s *streamBackup) list(ctx context.Context) (all []api.Stream, missing []string, err error) {
	b := s.currentBridge()
	if b == nil {
		return nil, nil, errNotStarted
	}

	verdicts, err := s.monitor.Streams(ctx, false /* fresh */)
	if err == nil {
		leaderless := slices.DeleteFunc(verdicts, func(v peerapi.Stream) bool { return v.State != peerapi.StreamNoLeader })
		all, missing, err = s.listStreams(ctx, b.js, s.logs.isExternal, leaderless)
	}
	if err != nil {
		return nil, nil, err
	}

	for _, name := range b.unloaded {
		if !slices.ContainsFunc(all, func(s api.Stream) bool { return s.Name == name }) {
			missing = append(missing, name+" (its files cannot be loaded)")
		}
	}
	if s.logs.external == nil {
		return all, missing, nil
	}

	js, err := s.logs.external.jetStream()
	if err != nil {
		return nil, nil, err
	}
	logs, missingLogs, err := s.listStreams(ctx, js, func(name string) bool { return !s.logs.isExternal(name) }, nil)
	return append(all, logs...), append(missing, missingLogs...), err
}

// maxParallelInfos limits concurrent stream info requests. The request for an unavailable stream takes seconds.
const maxParallelInfos = 256

// listStreams queries each stream individually. JetStream's own list includes the streams of a stopped
// node, and times out as a whole after a node has crashed. It leaves out the leaderless ones: a query of a stuck
// stream takes one of JetStream's few workers for good, and what an unfinished restore leaves has no snapshot.
func (s *streamBackup) listStreams(ctx context.Context, js jetstream.JetStream, skip func(name string) bool, leaderless []peerapi.Stream) (all []api.Stream, missing []string, err error) {
	names, err := replicas.Names(ctx, js, listTimeout)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, nil, errs.New(errs.Unavailable, "no response from a JetStream leader; it needs a quorum of nodes and a few seconds after they start")
	} else if err != nil {
		return nil, nil, streamError(err)
	}
	names = slices.DeleteFunc(names, skip)
	s.damage.forgetDeleted(names, skip)

	found, consumers := make([]*jetstream.StreamInfo, len(names)), make([]consumerList, len(names))
	var group errgroup.Group
	group.SetLimit(maxParallelInfos)
	for i, name := range names {
		if slices.ContainsFunc(leaderless, func(v peerapi.Stream) bool { return v.Name == name }) {
			continue
		}
		group.Go(func() error {
			infoCtx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			stream, err := js.Stream(infoCtx, name)
			if err == nil && stream.CachedInfo().State.Consumers > 0 && js.Conn().ConnectedClusterName() != "" {
				consumers[i], err = listConsumers(ctx, js.Conn(), name)
			}
			if err == nil {
				found[i] = stream.CachedInfo()
			}
			return err
		})
	}
	_ = group.Wait() // a stream that failed is not found

	var infos []*jetstream.StreamInfo
	for i, name := range names {
		if found[i] == nil || (found[i].Cluster != nil && found[i].Cluster.Leader == "") {
			missing = append(missing, name) // if the stream was just deleted, the next list omits it
			continue
		}

		infos = append(infos, found[i])
		s.offline.Delete(name)
		if consumers[i].silent {
			s.offline.Store(name, omittedConsumers(consumers[i].missing))
		}
		for _, consumer := range consumers[i].missing {
			missing = append(missing, name+" (only its consumer "+consumer+")")
		}
	}

	all = []api.Stream{}
	for _, info := range originsFirst(infos) {
		at := len(all)
		if info.Config.Mirror != nil {
			at = 0 // ahead of its restored origin, a mirror would skip the next messages
		}
		all = slices.Insert(all, at, api.Stream{Name: info.Config.Name, Messages: info.State.Msgs, Bytes: int64(info.State.Bytes)})
	}
	return all, missing, ctx.Err()
}

// streamHead precedes the snapshot of a stream in a backup.
type streamHead struct {
	server.JSApiStreamRestoreRequest
	Positions *natsserver.Positions `json:"positions,omitempty"`
}

// save takes a snapshot of a stream. It passes the configuration and state to begin, and writes the data to content.
func (s *streamBackup) save(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error {
	b := s.currentBridge()
	if b == nil {
		return errNotStarted
	}
	js, conn := b.js, b.conn
	if s.logs.isExternal(name) {
		js, conn = s.logs.external.js, s.logs.external.conn
	}

	// Check first, because in a cluster a snapshot request for a deleted stream gets no response.
	stream, err := js.Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return errs.New(errs.NotFound, "stream %q no longer exists", name).Wrap(err)
	}
	var positions *natsserver.Positions
	if err == nil {
		positions, err = positionsOf(ctx, conn, stream.CachedInfo())
	}
	if err != nil {
		return streamFailure(name, err)
	}

	take := takeSnapshot
	if offline, isPartial := s.offline.Load(name); isPartial {
		take = offline.(omittedConsumers).takeSnapshot
	}
	content, endCheck := s.damage.check(ctx, conn, stream.CachedInfo(), content)
	err = take(ctx, natsserver.Snapshot{Conn: conn, Stream: name}, func(req *server.JSApiStreamRestoreRequest) error {
		head, err := json.Marshal(streamHead{*req, positions})
		if err != nil {
			return err
		}
		return begin(head)
	}, content)
	return streamFailure(name, cmp.Or(err, endCheck()))
}

func streamFailure(name string, err error) error {
	if _, isCoded := errors.AsType[*errs.Error](err); err == nil || isCoded {
		return err
	}
	return errs.New(errs.Unavailable, "stream %s: %v", name, err).Wrap(err)
}

// FolderName is the name of the broker's subdirectory in a node's data directory.
const FolderName = "nats"

// HasStreams reports whether a data directory holds any JetStream stream.
func HasStreams(dataDir string) bool {
	return slices.ContainsFunc([]string{standaloneDir, clusterDir}, func(store string) bool {
		return len(natsserver.StreamDirs(filepath.Join(dataDir, FolderName, store))) > 0
	})
}

// Folder provides offline access to the streams in the data directory of a stopped node.
type Folder struct {
	*temporaryServer
	dir  string
	ends map[string]uint64 // the last sequence of each restored stream
}

// OpenFolder opens or creates the stream directory in a node's data directory. It runs a temporary server
// without ports.
func OpenFolder(dataDir string, log *slog.Logger) (*Folder, error) {
	dir := filepath.Join(dataDir, FolderName, standaloneDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.File("the stream directory "+dir, err, "")
	}
	srv, err := startTemporary(&server.Options{
		ServerName: "restore", DontListen: true, NoSigs: true, DisableJetStreamBanner: true, MaxPayload: server.MAX_PENDING_SIZE,
		JetStream: true, StoreDir: dir, JetStreamMaxStore: 1 << 50, JetStreamMaxMemory: 1 << 40, // the node applies its own limits later
	}, log)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot open the streams in %s: %v", dir, err).Wrap(err)
	}
	return &Folder{srv, dir, map[string]uint64{}}, nil
}

// RestoreStream restores a snapshot taken by Door.SaveStream. The stream has one replica until it is
// moved into a cluster.
func (f *Folder) RestoreStream(ctx context.Context, head []byte, content io.Reader) error {
	var req streamHead
	if err := json.Unmarshal(head, &req); err != nil {
		return errs.New(errs.Corrupt, "cannot read the description of a stream: %v", err).Wrap(err)
	}
	req.Config.Replicas, req.Config.Placement = 1, nil
	replicas.ResumeInterest(&req.Config)

	first := req.JSApiStreamRestoreRequest
	if len(req.Config.Sources) > 0 { // it gets them after its positions
		first.Config = withoutInputs(req.Config)
		req.Positions = cmp.Or(req.Positions, &natsserver.Positions{Read: map[string]uint64{}})
	}
	rewritten := natsserver.ForOneReplica(req.Config.Name, req.Positions, content)
	defer rewritten.Close()
	if err := restoreSnapshot(ctx, f.conn, &first, rewritten); err != nil {
		return err
	}

	f.ends[req.Config.Name] = req.State.LastSeq
	if req.Positions != nil {
		if err := req.Positions.Store(f.dir, &first, f.ends); err != nil {
			return err
		}
		if err := natsserver.Over(f.conn).Call(ctx, "STREAM.UPDATE."+req.Config.Name, &req.Config, nil); err != nil {
			return streamFailure(req.Config.Name, err)
		}
	}
	return park(ctx, f.conn, f.dir, &req.Config)
}

func restoreSnapshot(ctx context.Context, conn *nats.Conn, req *server.JSApiStreamRestoreRequest, content io.Reader) error {
	failed := func(err error) error {
		return errs.New(errs.Unavailable, "cannot restore stream %s: %v", req.Config.Name, err).Wrap(err)
	}
	writeChunk, err := natsserver.Over(conn).BeginRestore(ctx, req)
	if err != nil {
		return failed(err)
	}

	for chunk := make([]byte, 128<<10); ; {
		n, err := io.ReadFull(content, chunk)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			// nats-server never finishes a shutdown that overtakes the start of a restore, so end it first.
			_ = writeChunk(nil)
			return err
		}
		if err := writeChunk(chunk[:n]); err != nil {
			return failed(err)
		}
		if n == 0 {
			return nil
		}
	}
}

// SaveStream writes the snapshot of a stream to content.
func (f *Folder) SaveStream(ctx context.Context, name string, content io.Writer) error {
	return takeSnapshot(ctx, natsserver.Snapshot{Conn: f.conn, Stream: name}, func(*server.JSApiStreamRestoreRequest) error { return nil }, content)
}

// StreamFiles returns the storage files of a stream. They are complete after Close.
func (f *Folder) StreamFiles(name string) fs.FS {
	return os.DirFS(natsserver.StreamDir(f.dir, name))
}

// Close flushes the streams to disk and stops the temporary server.
func (f *Folder) Close() { f.close() }
