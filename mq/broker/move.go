package broker

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// nats-server deletes the streams of a standalone server when it joins a cluster. So the two modes use
// separate directories, and streams from a node's standalone time are copied into the cluster: a
// temporary server on the old directory takes a snapshot, which the cluster restores.

const moveRetryDelay = 2 * time.Second

// mover moves the streams for one run of the clustered server.
type mover struct {
	*supervisor
	ctx           context.Context // replaces the supervisor's
	announcements announcements
	begun         sync.Map // names of the streams whose restore the cluster may have accepted
}

// nodeTag returns the placement tag of a node's server.
func nodeTag(node string) string { return "nekoq-node:" + node }

// run moves the streams. If some are left, it tells the other nodes so until it is stopped.
func (s *mover) run() {
	dir, srv := filepath.Join(s.deps.Folder, standaloneDir), s.running.startedServer()
	if !natsserver.HasStore(dir) || srv == nil {
		return
	}
	if err := s.announcements.open(srv, s.access.secret); err != nil {
		s.log.Warn("nats: cannot tell the other nodes that streams are being moved", "error", err)
	}
	defer s.announcements.close()

	s.announcements.begin(unmovedStreams, movingStreams, movingMQTT, movingStream+"*")
	s.moveStreams(dir)
	if s.health.unmoved.Load() {
		s.announcements.end(movingStreams, movingMQTT, movingStream+"*")
		<-s.ctx.Done()
	}
}

// moveStreams moves the streams in the standalone directory into the cluster, and removes the directory
// if all were moved.
func (s *mover) moveStreams(dir string) {
	old, err := s.openStandalone()
	if err != nil {
		s.health.unmoved.Store(true)
		s.log.Error("nats: cannot read the streams created before this node joined a cluster; leaving them in place", "folder", dir, "error", err)
		return
	}
	s.unpark(old.conn, true /* forMove */)
	unmoved := s.moveFrom(old.conn)
	old.close()
	if unmoved > 0 || s.ctx.Err() != nil || len(s.parked()) > 0 {
		return
	}
	if left := natsserver.StoredStreams(dir); len(left) > 0 {
		s.health.unmoved.Store(true)
		s.log.Error("nats: cannot load some streams created before this node joined a cluster; fix the cause above and restart the node", "folder", dir, "streams", left)
		return
	}

	s.announcements.end(unmovedStreams)
	s.health.unmoved.Store(false)
	if err := os.RemoveAll(dir); err != nil {
		s.log.Warn("nats: moved the streams into the cluster, but cannot remove their old directory", "folder", dir, "error", err)
	}
}

// openStandalone starts a server without ports on the standalone directory, and connects to it.
func (s *mover) openStandalone() (*temporaryServer, error) {
	o, err := s.options(nil)
	if err != nil {
		return nil, err
	}

	o.DontListen, o.ServerName = true, s.deps.NodeID+"-before"
	o.JetStreamMaxMemory *= 2 // a full stream exceeds the limit slightly, and could not be loaded
	o.LeafNode, o.Websocket, o.MQTT = server.LeafNodeOpts{}, server.WebsocketOpts{}, server.MQTTOpts{}
	return startTemporary(o, s.log, nats.UserInfo(internalUser, s.access.secret))
}

// moveFrom moves all streams of the server behind from, and returns how many were not moved. It retries
// each stream until it is moved, its name conflicts or the broker drains.
func (s *mover) moveFrom(from *nats.Conn) (unmoved int) {
	js, err := jetstream.New(from)
	if err != nil {
		return 1
	}

	// Read the whole list first: the listing times out after five seconds, and a move may take longer.
	var infos []*jetstream.StreamInfo
	streams := js.ListStreams(s.ctx)
	for info := range streams.Info() {
		infos = append(infos, info)
		s.announcements.begin(movingStream + info.Config.Name)
	}
	s.announcements.end(movingStream + "*")
	infos = originsFirst(infos)

	s.health.unmoved.Store(len(infos) > 0 || streams.Err() != nil || len(s.parked()) > 0)

	for len(infos) > 0 { // sorted by name, so those of MQTT come early
		if !slices.ContainsFunc(infos, legacymqtt.IsStream) {
			s.announcements.end(movingMQTT)
		}

		info := infos[0]
		switch err := s.moveStream(js, from, info); {
		case err == nil:
			s.log.Info("nats: moved a stream into the cluster", "stream", info.Config.Name, "messages", info.State.Msgs)
		case s.ctx.Err() != nil:
			return unmoved + 1
		case errs.Has(err, errs.Conflict):
			s.log.Error("nats: cannot move a stream created before this node joined a cluster", "stream", info.Config.Name, "error", err)
			unmoved++
		default:
			s.log.Info("nats: a stream is waiting to be moved into the cluster", "stream", info.Config.Name, "error", err)
			if srv := s.replicaServer(); srv != nil && srv.HasLeader() { // so the fault is this stream's
				infos = postpone(infos)
			}
			sleep.On(s.ctx, s.deps.Clock, moveRetryDelay)
			continue
		}
		s.announcements.end(movingStream + info.Config.Name)
		infos = infos[1:]
	}

	if err := streams.Err(); err != nil {
		s.log.Error("nats: could not list all streams created before this node joined a cluster; restart the node", "error", err)
		unmoved++
	}
	return unmoved
}

// moveStream copies one stream with its consumers and deletes the old one.
//
// JetStream turns an interrupted restore into an empty stream. So the copy is staged: it takes no messages
// until it is verified, and only then gets its real configuration.
func (s *mover) moveStream(old jetstream.JetStream, from *nats.Conn, info *jetstream.StreamInfo) error {
	current := s.running.currentInstance()
	if current == nil {
		return errNotStarted
	}
	name, id := info.Config.Name, info.Created.UTC().Format(time.RFC3339Nano) // id identifies the original

	// The stream may already exist, because an earlier move was interrupted or a client created it first.
	switch target, err := current.js.Stream(s.ctx, name); {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		if _, begun := s.begun.Load(name); begun { // a restore that has stalled leaves no stream, but keeps its name
			_ = current.js.DeleteStream(s.ctx, name) // if the name stays taken, the next restore says so
		}
	case err != nil:
		return err
	case target.CachedInfo().Config.Metadata[replicas.MovedFromKey] == id && target.CachedInfo().State.LastSeq >= info.State.LastSeq:
		return s.deleteOriginal(old, name)
	case target.CachedInfo().State.LastSeq > 0 && !isStaged(&target.CachedInfo().Config):
		return errs.New(errs.Conflict,
			"a client has created a non-empty stream with the same name; save and delete it, or remove the old one from %s; then restart this node",
			filepath.Join(s.deps.Folder, standaloneDir))
	default:
		if err := current.js.DeleteStream(s.ctx, name); err != nil {
			return err
		}
	}

	positions, err := positionsOf(s.ctx, from, info)
	if err != nil {
		return err
	}
	original, err := s.copyStream(from, current.conn, name, positions)
	if err != nil {
		return err
	}
	if err := replicas.AwaitRestored(s.ctx, current.replicaServer(), name, &original.State); err != nil {
		return err
	}
	if err := positions.Store(filepath.Join(s.deps.Folder, clusterDir), original, nil); err != nil {
		return err
	}

	config := original.Config
	config.Replicas, config.Placement, config.Metadata = 1, nil, map[string]string{}
	maps.Copy(config.Metadata, original.Config.Metadata)
	config.Metadata[replicas.MovedFromKey] = id
	if err := natsserver.Over(current.conn).Call(s.ctx, "STREAM.UPDATE."+name, &config, nil); err != nil {
		return err
	}
	return s.deleteOriginal(old, name)
}

func (s *mover) deleteOriginal(old jetstream.JetStream, name string) error {
	if err := os.RemoveAll(parkedPath(filepath.Join(s.deps.Folder, standaloneDir), name)); err != nil {
		return err
	}
	return old.DeleteStream(s.ctx, name)
}

// stagedMark is the metadata key of a staged copy, and the start of its only subject.
const stagedMark = "nekoq-moving"

// stage returns the configuration of a staged copy. A crash after a restore with several replicas can empty
// them all, so the keeper adds the others later. Until then the copy stays on this node, since the new ones
// have yet to prove themselves.
func (s *mover) stage(c server.StreamConfig) server.StreamConfig {
	c.Replicas, c.Placement = 1, &server.Placement{Tags: []string{nodeTag(s.deps.NodeID)}}
	c.Metadata = map[string]string{stagedMark: "true"}
	return withoutInputs(c)
}

func withoutInputs(c server.StreamConfig) server.StreamConfig {
	c.Sources = nil
	if c.Mirror == nil {
		c.Subjects, c.SubjectTransform = []string{stagedMark + "-" + c.Name}, nil
	}
	return c
}

// isStaged reports whether a stream is a staged copy that no client has configured since.
func isStaged(c *jetstream.StreamConfig) bool {
	return c.Metadata[stagedMark] != "" && (c.Mirror != nil || slices.Equal(c.Subjects, []string{stagedMark + "-" + c.Name}))
}

func (s *mover) beginRestore(ctx context.Context, to natsserver.Requester, original *server.JSApiStreamRestoreRequest) (writeChunk func([]byte) error, err error) {
	writeChunk, err = to.BeginRestore(ctx, &server.JSApiStreamRestoreRequest{Config: s.stage(original.Config), State: original.State})
	if _, rejected := errors.AsType[*server.ApiError](err); !rejected { // the response may have been lost
		s.begun.Store(original.Config.Name, true)
	}
	return writeChunk, err
}

// copyStream pipes a stream's snapshot from one server into a staged copy on another. It returns the
// configuration and state of the original.
func (s *mover) copyStream(from, to *nats.Conn, name string, positions *natsserver.Positions) (*server.JSApiStreamRestoreRequest, error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()

	var original *server.JSApiStreamRestoreRequest
	var writeChunk func(chunk []byte) error
	begin := func(req *server.JSApiStreamRestoreRequest) (err error) {
		original = req
		writeChunk, err = s.beginRestore(ctx, natsserver.Over(to), req)
		return err
	}

	content, w := io.Pipe()
	defer content.Close()
	s.wg.Go(func() {
		w.CloseWithError(takeSnapshot(ctx, natsserver.Snapshot{Conn: from, Stream: name}, begin, w))
	})
	rewritten := natsserver.ForOneReplica(name, positions, content)
	defer rewritten.Close()
	if err := natsserver.SplitSnapshot(rewritten, func(chunk []byte) error { return writeChunk(chunk) }); err != nil {
		return nil, err
	}
	return original, nil
}
