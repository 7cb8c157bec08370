package custody

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/mqttimport"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// nats-server deletes the streams of a standalone server when it joins a cluster. So the two modes use
// separate directories, and streams from a node's standalone time are copied into the cluster: a
// temporary server on the old directory takes a snapshot, which the cluster restores.

const moveRetryDelay = 2 * time.Second

// Mover moves the streams for one run of the clustered server.
type Mover struct {
	ctx           context.Context
	deps          MoverDeps
	announcements embedded.Announcements
	begun         begunRestores
}

// MoverDeps holds the dependencies of a move.
type MoverDeps struct {
	NodeID string
	Folder string // the broker's directory
	Secret string // the password of the broker's internal connections

	Running embedded.Locator
	Parking *Parking
	Unmoved *atomic.Bool                    // set while streams are left
	Options func() (*server.Options, error) // of a standalone server
	Spawn   func(func())                    // starts a goroutine that the broker's shutdown waits for
	Clock   clock.Clock
	Log     *slog.Logger
}

// NewMover returns a mover that stops when ctx ends.
func NewMover(ctx context.Context, deps MoverDeps) *Mover {
	return &Mover{ctx: ctx, deps: deps, begun: begunRestores{dir: filepath.Join(deps.Folder, StandaloneDir, begunDir)}}
}

// NodeTag returns the placement tag of a node's server.
func NodeTag(node string) string { return "nekoq-node:" + node }

// Run moves the streams. If some are left, it tells the other nodes so until it is stopped.
func (m *Mover) Run() {
	dir := filepath.Join(m.deps.Folder, StandaloneDir)
	srv := m.deps.Running.StartedServer()
	if !natsserver.HasStore(dir) || srv == nil {
		return
	}
	if err := m.announcements.Open(srv, m.deps.Secret); err != nil {
		m.deps.Log.Warn("nats: cannot tell the other nodes that streams are being moved", "error", err)
	}
	defer m.announcements.Close()

	m.announcements.Begin(embedded.UnmovedStreams, embedded.MovingStreams, embedded.MovingMQTT, embedded.MovingStream+"*")
	m.moveStreams(dir)
	if m.deps.Unmoved.Load() {
		m.announcements.End(embedded.MovingStreams, embedded.MovingMQTT, embedded.MovingStream+"*")
		<-m.ctx.Done()
	}
}

// moveStreams moves the streams in the standalone directory into the cluster, and removes the directory
// if all were moved.
func (m *Mover) moveStreams(dir string) {
	old, err := m.openStandalone()
	if err != nil {
		m.deps.Unmoved.Store(true)
		m.deps.Log.Error("nats: cannot read the streams created before this node joined a cluster; leaving them in place", "folder", dir, "error", err)
		return
	}
	m.deps.Parking.Unpark(m.ctx, old.conn, true /* forMove */)
	unmoved := m.moveFrom(old.conn)
	old.Close()
	if unmoved > 0 || m.ctx.Err() != nil || len(parkedFiles(m.deps.Parking.store)) > 0 {
		return
	}
	if left := natsserver.StoredStreams(dir); len(left) > 0 {
		m.deps.Unmoved.Store(true)
		m.deps.Log.Error("nats: cannot load some streams created before this node joined a cluster; fix the cause above and restart the node", "folder", dir, "streams", left)
		return
	}

	m.announcements.End(embedded.UnmovedStreams)
	m.deps.Unmoved.Store(false)
	if err := os.RemoveAll(dir); err != nil {
		m.deps.Log.Warn("nats: moved the streams into the cluster, but cannot remove their old directory", "folder", dir, "error", err)
	}
}

// openStandalone starts a server without ports on the standalone directory, and connects to it.
func (m *Mover) openStandalone() (*TemporaryServer, error) {
	o, err := m.deps.Options()
	if err != nil {
		return nil, err
	}

	o.DontListen = true
	o.ServerName = m.deps.NodeID + "-before"
	o.JetStreamMaxMemory *= 2 // a full stream exceeds the limit slightly, and could not be loaded
	o.LeafNode = server.LeafNodeOpts{}
	o.Websocket = server.WebsocketOpts{}
	return startTemporary(o, m.deps.Log, nats.UserInfo(embedded.InternalUser, m.deps.Secret))
}

// moveFrom moves all streams of the server behind from, and returns how many were not moved. It retries
// each stream until it is moved, its name conflicts or the broker drains.
func (m *Mover) moveFrom(from *nats.Conn) (unmoved int) {
	js, err := jetstream.New(from)
	if err != nil {
		return 1
	}

	// Read the whole list first: the listing times out after five seconds, and a move may take longer.
	var infos []*jetstream.StreamInfo
	streams := js.ListStreams(m.ctx)
	for info := range streams.Info() {
		infos = append(infos, info)
		m.announcements.Begin(embedded.MovingStream + info.Config.Name)
	}
	m.announcements.End(embedded.MovingStream + "*")
	infos = originsFirst(infos)

	m.deps.Unmoved.Store(len(infos) > 0 || streams.Err() != nil || len(parkedFiles(m.deps.Parking.store)) > 0)

	for len(infos) > 0 { // sorted by name, so those of MQTT come early
		if !slices.ContainsFunc(infos, mqttimport.IsStream) {
			m.announcements.End(embedded.MovingMQTT)
		}

		info := infos[0]
		switch err := m.MoveStream(js, from, info); {
		case err == nil:
			m.deps.Log.Info("nats: moved a stream into the cluster", "stream", info.Config.Name, "messages", info.State.Msgs)
		case m.ctx.Err() != nil:
			return unmoved + 1
		case errs.Has(err, errs.Conflict):
			m.deps.Log.Error("nats: cannot move a stream created before this node joined a cluster", "stream", info.Config.Name, "error", err)
			unmoved++
		default:
			m.deps.Log.Info("nats: a stream is waiting to be moved into the cluster", "stream", info.Config.Name, "error", err)
			if srv := m.deps.Running.CurrentInstance().ReplicaServer(); srv != nil && srv.HasLeader() { // so the fault is this stream's
				infos = postpone(infos)
			}
			sleep.On(m.ctx, m.deps.Clock, moveRetryDelay)
			continue
		}
		m.announcements.End(embedded.MovingStream + info.Config.Name)
		infos = infos[1:]
	}

	if err := streams.Err(); err != nil {
		m.deps.Log.Error("nats: could not list all streams created before this node joined a cluster; restart the node", "error", err)
		unmoved++
	}
	return unmoved
}

// MoveStream copies one stream with its consumers and deletes the old one.
//
// JetStream turns an interrupted restore into an empty stream. So the copy is staged: it takes no messages
// until it is verified, and only then gets its real configuration.
func (m *Mover) MoveStream(old jetstream.JetStream, from *nats.Conn, info *jetstream.StreamInfo) error {
	current := m.deps.Running.CurrentInstance()
	if current == nil {
		return embedded.ErrNotStarted
	}
	name, id := info.Config.Name, info.Created.UTC().Format(time.RFC3339Nano) // id identifies the original

	// The stream may already exist, because an earlier move was interrupted or a client created it first.
	switch target, err := current.JetStream.Stream(m.ctx, name); {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		if m.begun.has(name) {
			_ = current.JetStream.DeleteStream(m.ctx, name) // if the name stays taken, the next restore says so
		}
	case err != nil:
		return err
	case target.CachedInfo().Config.Metadata[replicas.MovedFromKey] == id && target.CachedInfo().State.LastSeq >= info.State.LastSeq:
		return m.deleteOriginal(old, name)
	case target.CachedInfo().State.LastSeq > 0 && !isStaged(&target.CachedInfo().Config):
		return errs.New(errs.Conflict,
			"a client has created a non-empty stream with the same name; save and delete it, or remove the old one from %s; then restart this node",
			filepath.Join(m.deps.Folder, StandaloneDir))
	default:
		if err := current.JetStream.DeleteStream(m.ctx, name); err != nil {
			return err
		}
	}

	positions, err := positionsOf(m.ctx, from, info)
	if err != nil {
		return err
	}
	original, err := m.copyStream(from, current.Conn, name, positions)
	if err != nil {
		return err
	}
	if err := replicas.AwaitRestored(m.ctx, current.ReplicaServer(), name, &original.State); err != nil {
		return err
	}
	if err := positions.Store(filepath.Join(m.deps.Folder, ClusterDir), original, nil); err != nil {
		return err
	}

	config := original.Config
	config.Replicas = 1
	config.Placement = nil
	config.Metadata = map[string]string{}
	maps.Copy(config.Metadata, original.Config.Metadata)
	config.Metadata[replicas.MovedFromKey] = id
	if err := natsserver.Over(current.Conn).Call(m.ctx, "STREAM.UPDATE."+name, &config, nil); err != nil {
		return err
	}
	return m.deleteOriginal(old, name)
}

func (m *Mover) deleteOriginal(old jetstream.JetStream, name string) error {
	if err := m.begun.remove(name); err != nil {
		return err
	}
	if err := os.RemoveAll(parkedPath(filepath.Join(m.deps.Folder, StandaloneDir), name)); err != nil {
		return err
	}
	return old.DeleteStream(m.ctx, name)
}

// stagedMark is the metadata key of a staged copy, and the start of its only subject.
const stagedMark = "nekoq-moving"

// stage returns the configuration of a staged copy. A crash after a restore with several replicas can empty
// them all, so the keeper adds the others later. Until then the copy stays on this node, since the new ones
// have yet to prove themselves.
func (m *Mover) stage(c server.StreamConfig) server.StreamConfig {
	c.Replicas = 1
	c.Placement = &server.Placement{Tags: []string{NodeTag(m.deps.NodeID)}}
	c.Metadata = map[string]string{stagedMark: "true"}
	c.MaxMsgSize = -1 // it may be newer than larger messages, which would fail the restore
	return withoutInputs(c)
}

func withoutInputs(c server.StreamConfig) server.StreamConfig {
	c.Sources = nil
	if c.Mirror == nil {
		c.Subjects = []string{stagedMark + "-" + c.Name}
		c.SubjectTransform = nil
	}
	return c
}

// isStaged reports whether a stream is a staged copy that no client has configured since.
func isStaged(c *jetstream.StreamConfig) bool {
	return c.Metadata[stagedMark] != "" && (c.Mirror != nil || slices.Equal(c.Subjects, []string{stagedMark + "-" + c.Name}))
}

// BeginRestore starts the restore of a staged copy, and remembers that its name may now be taken.
func (m *Mover) BeginRestore(ctx context.Context, to natsserver.Requester, original *server.JSApiStreamRestoreRequest) (writeChunk func([]byte) error, err error) {
	name := original.Config.Name
	hadBegun := m.begun.has(name)
	if err := m.begun.add(name); err != nil { // first, since the response may be lost and the node may crash
		return nil, err
	}

	writeChunk, err = to.BeginRestore(ctx, &server.JSApiStreamRestoreRequest{Config: m.stage(original.Config), State: original.State})
	if rejection, ok := errors.AsType[*server.ApiError](err); ok && !hadBegun {
		return nil, errors.Join(withRemedy(rejection, name), m.begun.remove(name))
	}
	return writeChunk, err
}

// withRemedy adds the way out if another restore has taken the name. It names the subject of the deletion,
// because "nats stream rm" does not find such a stream.
func withRemedy(rejection *server.ApiError, stream string) error {
	if !server.IsNatsErr(rejection, server.JSStreamNameExistRestoreFailedErr) {
		return rejection
	}
	return fmt.Errorf("%w; if this persists although no other restore of the stream is running, free its name: send an empty NATS request to %s",
		rejection, fmt.Sprintf(server.JSApiStreamDeleteT, stream))
}

// copyStream pipes a stream's snapshot from one server into a staged copy on another. It returns the
// configuration and state of the original.
func (m *Mover) copyStream(from, to *nats.Conn, name string, positions *natsserver.Positions) (*server.JSApiStreamRestoreRequest, error) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()

	var original *server.JSApiStreamRestoreRequest
	var writeChunk func(chunk []byte) error
	begin := func(req *server.JSApiStreamRestoreRequest) (err error) {
		original = req
		writeChunk, err = m.BeginRestore(ctx, natsserver.Over(to), req)
		return err
	}

	content, w := io.Pipe()
	defer content.Close()
	m.deps.Spawn(func() {
		w.CloseWithError(takeSnapshot(ctx, natsserver.Snapshot{Conn: from, Stream: name}, begin, w))
	})
	rewritten := natsserver.ForOneReplica(name, positions, content)
	defer rewritten.Close()
	if err := natsserver.SplitSnapshot(rewritten, func(chunk []byte) error { return writeChunk(chunk) }); err != nil {
		return nil, err
	}
	return original, nil
}
