package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// nats-server deletes the streams of a server that becomes part of a cluster. So each of the two
// has a folder of its own, and the streams that clients made before this node had others are
// copied into the cluster: by a second server on the old folder, as a backup that is restored.

// movedFrom is the metadata of a moved stream that tells which one it was.
const movedFrom = "nekoq-moved-from"

const moveAgain = 2 * time.Second

// moveStreams moves what the folder of the server alone has. It tries until the cluster takes it.
func (d *Door) moveStreams() {
	folder := filepath.Join(d.deps.Folder, folderAlone)
	if _, err := os.Stat(filepath.Join(folder, "jetstream")); err != nil {
		return
	}

	old, from, err := d.openFolder()
	if err != nil {
		d.health.unmoved.Store(true)
		d.log.Error("nats: cannot read the streams created before this node joined a cluster; leaving them in place", "folder", folder, "error", err)
		return
	}
	kept := d.moveFrom(from)
	from.Close()
	old.Shutdown()
	old.WaitForShutdown()
	if kept > 0 || d.ctx.Err() != nil {
		return
	}

	d.health.unmoved.Store(false)
	if err := os.RemoveAll(folder); err != nil {
		d.log.Warn("nats: moved the streams into the cluster, but cannot remove their old directory", "folder", folder, "error", err)
	}
}

// openFolder starts a server without ports on the folder of the server alone.
func (d *Door) openFolder() (*server.Server, *nats.Conn, error) {
	o, err := d.options(nil)
	if err != nil {
		return nil, nil, err
	}

	o.DontListen, o.ServerName = true, d.deps.NodeID+"-before"
	o.LeafNode, o.Websocket, o.MQTT = server.LeafNodeOpts{}, server.WebsocketOpts{}, server.MQTTOpts{}
	srv, err := server.NewServer(o)
	if err != nil {
		return nil, nil, err
	}

	var fatal error
	srv.SetLoggerV2(&logger{log: d.log, fail: func(err error) { fatal = err }}, false, false, false)
	srv.Start()

	conn, err := nats.Connect("", nats.InProcessServer(inProcess{srv}), nats.UserInfo(internalUser, d.access.secret), nats.NoReconnect())
	if err = errors.Join(fatal, err); err != nil {
		srv.Shutdown()
		srv.WaitForShutdown()
		return nil, nil, err
	}
	return srv, conn, nil
}

// moveFrom moves all streams, and tells how many have to stay.
func (d *Door) moveFrom(from *nats.Conn) (kept int) {
	js, err := jetstream.New(from)
	if err != nil {
		return 1
	}

	// The list is read whole at first: it ends after five seconds, and a move may take longer.
	var all []*jetstream.StreamInfo
	streams := js.ListStreams(d.ctx)
	for info := range streams.Info() {
		all = append(all, info)
	}

	d.health.unmoved.Store(len(all) > 0 || streams.Err() != nil)

	for _, info := range all {
		for {
			err := d.moveStream(js, from, info)
			if err == nil {
				d.log.Info("nats: moved a stream into the cluster", "stream", info.Config.Name, "messages", info.State.Msgs)
				break
			}
			if d.ctx.Err() != nil {
				return kept + 1
			}
			if errs.Has(err, errs.Conflict) {
				d.log.Error("nats: cannot move a stream created before this node joined a cluster", "stream", info.Config.Name, "error", err)
				kept++
				break
			}

			d.log.Info("nats: a stream is waiting to be moved into the cluster", "stream", info.Config.Name, "error", err)
			sleep.On(d.ctx, d.deps.Clock, moveAgain)
		}
	}

	if err := streams.Err(); err != nil {
		d.log.Error("nats: could not list all streams created before this node joined a cluster; restart the node", "error", err)
		kept++
	}
	return kept
}

// moveStream copies one stream with its consumers and deletes the old one.
func (d *Door) moveStream(old jetstream.JetStream, from *nats.Conn, info *jetstream.StreamInfo) error {
	b := d.currentBridge()
	if b == nil {
		return errNotStarted
	}
	js, err := jetstream.New(b.conn)
	if err != nil {
		return err
	}
	name, id := info.Config.Name, info.Created.UTC().Format(time.RFC3339Nano)

	// It may be there: from a move that was cut off before its end, or because a client was faster.
	switch there, err := js.Stream(d.ctx, name); {
	case errors.Is(err, jetstream.ErrStreamNotFound):
	case err != nil:
		return err
	case there.CachedInfo().Config.Metadata[movedFrom] == id && isWhole(there.CachedInfo(), info):
		return old.DeleteStream(d.ctx, name)
	case there.CachedInfo().Config.Metadata[movedFrom] != id && there.CachedInfo().State.LastSeq > 0:
		return errs.New(errs.Conflict, "a client has created a non-empty stream with the same name; delete it and restart this node, or remove the directory")
	default:
		if err := js.DeleteStream(d.ctx, name); err != nil {
			return err
		}
	}

	if err := d.copyStream(from, b.conn, name, id); err != nil {
		return err
	}
	if err := d.awaitWhole(js, info); err != nil {
		return err
	}
	return old.DeleteStream(d.ctx, name)
}

// isWhole tells whether a stream has what the old one has, or more by now. A restore brings the
// messages all at once, and the consumers behind them.
func isWhole(there, old *jetstream.StreamInfo) bool {
	return there.State.LastSeq >= old.State.LastSeq && there.State.Consumers >= old.State.Consumers
}

const (
	wholeWait = 10 * time.Second
	wholePoll = 50 * time.Millisecond
)

func (d *Door) awaitWhole(js jetstream.JetStream, old *jetstream.StreamInfo) error {
	ctx, cancel := context.WithTimeout(d.ctx, wholeWait)
	defer cancel()
	tick := d.deps.Clock.NewTicker(wholePoll)
	defer tick.Stop()
	for {
		there, err := js.Stream(ctx, old.Config.Name)
		if err == nil && isWhole(there.CachedInfo(), old) {
			return nil
		}
		select {
		case <-tick.C():
		case <-ctx.Done():
			return cmp.Or(err, errors.New("its consumers have not been restored yet"))
		}
	}
}

// copyStream takes a backup of a stream and restores it elsewhere while it comes.
func (d *Door) copyStream(from, to *nats.Conn, name, id string) error {
	ctx, cancel := context.WithCancel(d.ctx)
	defer cancel()
	var put func(chunk []byte) error
	err := snapshotStream(ctx, from, name, func(is *server.JSApiStreamRestoreRequest) (err error) {
		was := is.Config.Metadata
		is.Config.Replicas = d.replicas()
		is.Config.Metadata = map[string]string{movedFrom: id}
		for k, v := range was {
			is.Config.Metadata[k] = v
		}
		put, err = beginRestore(ctx, to, is)
		return err
	}, func(chunk []byte) error { return put(chunk) })
	if err != nil {
		return err
	}
	return put(nil)
}

func refusal(e *server.ApiError) error {
	if e == nil {
		return nil
	}
	return e
}

// heardWithin is how long it may take until a node knows who listens on another one.
const heardWithin = 2 * time.Second

// copyTimeout bounds each request of a copy. The last one is answered when the stream is there.
const copyTimeout = time.Minute

// ask sends a request, JSON unless it is bytes, and reads the answer if there is something in it.
func ask(ctx context.Context, conn *nats.Conn, subject string, request, answer any) error {
	body, raw := request.([]byte)
	if !raw {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()

	for began := time.Now(); ; {
		m, err := conn.RequestWithContext(ctx, subject, body)
		if errors.Is(err, nats.ErrNoResponders) && time.Since(began) < heardWithin {
			<-time.After(10 * time.Millisecond) // another node listens, and this one has not heard of it yet
			continue
		}
		if err != nil || len(m.Data) == 0 {
			return err
		}
		return json.Unmarshal(m.Data, answer)
	}
}
