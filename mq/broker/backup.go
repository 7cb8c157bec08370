package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

// Streams are backed up by JetStream's own requests for that: a snapshot has the messages and the
// consumers of a stream at one moment, and comes from the node that leads the stream.

// takeStream asks for the snapshot of a stream. begin gets what a restore begins with, and chunk the
// content, part by part.
func takeStream(ctx context.Context, from *nats.Conn, name string, begin func(*server.JSApiStreamRestoreRequest) error, chunk func([]byte) error) error {
	chunks, err := from.SubscribeSync(from.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = chunks.Unsubscribe() }() // fails only where the connection is gone

	var snapshot server.JSApiStreamSnapshotResponse
	err = ask(ctx, from, "$JS.API.STREAM.SNAPSHOT."+name, &server.JSApiStreamSnapshotRequest{DeliverSubject: chunks.Subject, WindowSize: 1 << 20}, &snapshot)
	if err = cmp.Or(err, refusal(snapshot.Error)); err != nil {
		return err
	}
	if err := begin(&server.JSApiStreamRestoreRequest{Config: *snapshot.Config, State: *snapshot.State}); err != nil {
		return err
	}

	for {
		m, err := chunks.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		if status := m.Header.Get("Status"); status != "" && status != "204" {
			return fmt.Errorf("the snapshot of stream %s ended with %s %s", name, status, m.Header.Get("Description"))
		}
		if len(m.Data) == 0 {
			return nil
		}
		if err := chunk(m.Data); err != nil {
			return err
		}
		if m.Reply != "" {
			if err := from.Publish(m.Reply, nil); err != nil {
				return err
			}
		}
	}
}

// putStream begins to restore a stream. What it gives takes the content, and ends with an empty part.
func putStream(ctx context.Context, to *nats.Conn, is *server.JSApiStreamRestoreRequest) (put func(chunk []byte) error, err error) {
	var begun server.JSApiStreamRestoreResponse
	err = ask(ctx, to, "$JS.API.STREAM.RESTORE."+is.Config.Name, is, &begun)
	if err = cmp.Or(err, refusal(begun.Error)); err != nil {
		return nil, err
	}
	return func(chunk []byte) error {
		var done server.JSApiStreamCreateResponse // empty but for the last one, or after a failure
		if err := ask(ctx, to, begun.DeliverSubject, chunk, &done); err != nil {
			return err
		}
		return refusal(done.Error)
	}, nil
}

// namesTimeout bounds the questions for the names and sizes of streams, which nobody answers during an election.
const namesTimeout = 3 * time.Second

func listStreamNames(ctx context.Context, js jetstream.JetStream) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()

	list := js.StreamNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	if errors.Is(list.Err(), context.DeadlineExceeded) {
		return nil, errs.New(errs.Unavailable, "no response from a JetStream leader; it needs a quorum of nodes and a few seconds after they start")
	}
	return names, streamError(list.Err())
}

// isOutside reports whether a stream is an event log that an external cluster stores.
func (d *Door) isOutside(stream string) bool { return d.outside != nil && d.deps.Service.IsLog(stream) }

// ListStreams gives the streams of this node's cluster, and the names of those for which no node answers.
// Of an external cluster it gives only the event logs.
func (d *Door) ListStreams(ctx context.Context) (all []api.Stream, missing []string, err error) {
	b := d.bridging()
	if b == nil {
		return nil, nil, errNotFormed
	}
	if all, missing, err = listStreams(ctx, b.js, d.isOutside); err != nil || d.outside == nil {
		return all, missing, err
	}

	js, err := d.outside.streams()
	if err != nil {
		return nil, nil, err
	}
	logs, missingLogs, err := listStreams(ctx, js, func(name string) bool { return !d.isOutside(name) })
	return append(all, logs...), append(missing, missingLogs...), err
}

// parallelInfos is how many streams are asked at once. Each one that is down takes seconds.
const parallelInfos = 256

// listStreams asks each stream itself. JetStream's own list includes the streams of a node that has
// stopped, and times out as a whole after a node has crashed.
func listStreams(ctx context.Context, js jetstream.JetStream, skip func(name string) bool) (all []api.Stream, missing []string, err error) {
	names, err := listStreamNames(ctx, js)
	if err != nil {
		return nil, nil, err
	}
	names = slices.DeleteFunc(names, skip)

	streams, failures := make([]jetstream.Stream, len(names)), make([]error, len(names))
	var group errgroup.Group
	group.SetLimit(parallelInfos)
	for i, name := range names {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, namesTimeout)
			defer cancel()
			streams[i], failures[i] = js.Stream(ctx, name)
			return nil
		})
	}
	_ = group.Wait() // the functions return no error

	all = []api.Stream{}
	for i, name := range names {
		if failures[i] != nil || lacksLeader(streams[i].CachedInfo()) {
			missing = append(missing, name) // if it has just been deleted, the next list lacks its name
		} else {
			state := streams[i].CachedInfo().State
			all = append(all, api.Stream{Name: name, Messages: state.Msgs, Bytes: int64(state.Bytes)})
		}
	}
	return all, missing, ctx.Err()
}

func lacksLeader(info *jetstream.StreamInfo) bool {
	return info.Cluster != nil && info.Cluster.Leader == ""
}

// SaveStream gives what Folder.RestoreStream needs of a stream: head first, then the content.
func (d *Door) SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error {
	b := d.bridging()
	if b == nil {
		return errNotFormed
	}
	js, conn := b.js, b.conn
	if d.isOutside(name) {
		js, conn = d.outside.js, d.outside.conn
	}

	// In a cluster nobody answers for a stream that is gone.
	if _, err := js.Stream(ctx, name); errors.Is(err, jetstream.ErrStreamNotFound) {
		return errs.New(errs.NotFound, "stream %q no longer exists", name).Wrap(err)
	}

	err := takeStream(ctx, conn, name, func(is *server.JSApiStreamRestoreRequest) error {
		head, err := json.Marshal(is)
		if err != nil {
			return err
		}
		return begin(head)
	}, func(chunk []byte) error {
		_, err := content.Write(chunk)
		return err
	})
	if _, ours := errors.AsType[*errs.Error](err); err == nil || ours {
		return err
	}
	return errs.New(errs.Unavailable, "stream %s: %v", name, err).Wrap(err)
}

// FolderName is the folder of the door in a node's data folder.
const FolderName = "nats"

// HasStreams reports whether a data directory holds any JetStream stream.
func HasStreams(dataDir string) bool {
	found, _ := fs.Glob(os.DirFS(dataDir), FolderName+"/*/jetstream/*/streams/*") // only a bad pattern fails
	return len(found) > 0
}

// HasUnmovedStreams reports whether this node has streams that ListStreams misses, because they are
// not in the cluster yet.
func (d *Door) HasUnmovedStreams() bool { return d.health.unmoved.Load() }

// Folder is the streams of a node that does not run.
type Folder struct {
	server *server.Server
	conn   *nats.Conn
}

// OpenFolder opens the streams in the data folder of a node, or begins them.
func OpenFolder(dataDir string, log *slog.Logger) (*Folder, error) {
	dir := filepath.Join(dataDir, FolderName, folderAlone)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.File("the stream directory "+dir, err, "")
	}
	srv, err := server.NewServer(&server.Options{
		ServerName: "restore", DontListen: true, NoSigs: true, DisableJetStreamBanner: true,
		JetStream: true, StoreDir: dir, JetStreamMaxStore: 1 << 50, JetStreamMaxMemory: 1 << 40, // the node's own settings hold later
	})
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot open the streams in %s: %v", dir, err).Wrap(err)
	}

	var fatal error
	srv.SetLoggerV2(&logger{log: log, fail: func(err error) { fatal = err }}, false, false, false)
	srv.Start()
	conn, err := nats.Connect("", nats.InProcessServer(inProcess{srv}), nats.NoReconnect())
	if err = errors.Join(fatal, err); err != nil {
		srv.Shutdown()
		srv.WaitForShutdown()
		return nil, errs.New(errs.Unavailable, "cannot open the streams in %s: %v", dir, err).Wrap(err)
	}
	return &Folder{srv, conn}, nil
}

// RestoreStream takes in what Door.SaveStream gave. A stream has one copy then, until it is moved into
// a cluster.
func (f *Folder) RestoreStream(ctx context.Context, head []byte, content io.Reader) error {
	var is server.JSApiStreamRestoreRequest
	if err := json.Unmarshal(head, &is); err != nil {
		return errs.New(errs.Corrupt, "cannot read the description of a stream: %v", err).Wrap(err)
	}
	is.Config.Replicas, is.Config.Placement = 1, nil
	put, err := putStream(ctx, f.conn, &is)
	if err != nil {
		return errs.New(errs.Unavailable, "cannot restore stream %s: %v", is.Config.Name, err).Wrap(err)
	}

	chunk := make([]byte, 128<<10)
	for {
		n, err := io.ReadFull(content, chunk)
		over := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !over {
			// nats-server never finishes a shutdown that overtakes the start of a restore, so end it first.
			_ = put(nil)
			return err
		}
		if n > 0 {
			if err := put(chunk[:n]); err != nil {
				return errs.New(errs.Unavailable, "cannot restore stream %s: %v", is.Config.Name, err).Wrap(err)
			}
		}
		if over {
			break
		}
	}
	if err := put(nil); err != nil {
		return errs.New(errs.Unavailable, "cannot restore stream %s: %v", is.Config.Name, err).Wrap(err)
	}
	return nil
}

// Close writes everything to the disk.
func (f *Folder) Close() {
	f.conn.Close()
	f.server.Shutdown()
	f.server.WaitForShutdown()
}
