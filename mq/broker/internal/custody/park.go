package custody

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/datafile"
)

// Streams and consumers with memory storage end with their server. Users expect that of a restart, but not of
// a restore or of a second node's joining, which also change the server. They are parked in files meanwhile.

// parkedDir is the subdirectory of the standalone directory that has one such file for each stream.
const parkedDir = "parked"

// parkedHead is the first line of a file. It has either a memory stream, whose snapshot follows, or the durable
// memory consumers of another stream.
type parkedHead struct {
	server.JSApiStreamRestoreRequest
	Consumers []*server.ConsumerInfo `json:"consumers"`
}

// park saves the parts of a stream that exist only in memory, if any.
func park(ctx context.Context, conn *nats.Conn, store string, stream *server.StreamConfig) error {
	var file bytes.Buffer
	if stream.Storage == server.MemoryStorage {
		writeHead := func(req *server.JSApiStreamRestoreRequest) error { return json.NewEncoder(&file).Encode(req) }
		if err := takeSnapshot(ctx, natsserver.Snapshot{Conn: conn, Stream: stream.Name}, writeHead, &file); err != nil {
			return err
		}
	} else {
		list, err := listConsumers(ctx, conn, stream.Name)
		consumers := slices.DeleteFunc(list.infos, func(c *server.ConsumerInfo) bool { return c.Config.Durable == "" || !c.Config.MemoryStorage })
		if err != nil || len(consumers) == 0 {
			return err
		}

		// The next server would remove the messages that only these consumers still need.
		err = replicas.SuspendInterest(ctx, &replicas.Server{API: natsserver.Over(conn)}, *stream)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(&file).Encode(map[string]any{"consumers": consumers}); err != nil {
			return err
		}
	}

	if err := os.MkdirAll(filepath.Join(store, parkedDir), 0o700); err != nil {
		return err
	}
	return datafile.Replace(parkedPath(store, stream.Name), file.Bytes())
}

func parkedPath(store, stream string) string {
	return filepath.Join(store, parkedDir, fileNameOf(stream))
}

// fileNameOf returns a hash of a stream's name, which itself may be too long for a file.
func fileNameOf(stream string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(stream)))
}

// Parking holds the parked files of a node.
type Parking struct {
	store   string // the standalone directory
	unmoved *atomic.Bool
	log     *slog.Logger
}

// NewParking returns the parked files in the broker's directory. It sets unmoved when one cannot be loaded.
func NewParking(folder string, unmoved *atomic.Bool, log *slog.Logger) *Parking {
	return &Parking{store: filepath.Join(folder, StandaloneDir), unmoved: unmoved, log: log}
}

// ParkAll saves what the streams of a standalone server keep in memory, even after ctx has ended.
func (p *Parking) ParkAll(ctx context.Context, conn *nats.Conn, streams []server.StreamDetail) {
	for _, stream := range streams {
		if err := park(context.WithoutCancel(ctx), conn, p.store, stream.Config); err != nil {
			p.log.Error("nats: cannot save what a stream keeps in memory; those messages or consumers are lost", "stream", stream.Name, "error", err)
		}
	}
}

func parkedFiles(store string) (paths []string) {
	dir := filepath.Join(store, parkedDir)
	files, _ := os.ReadDir(dir) // it usually does not exist
	for _, file := range files {
		if filepath.Ext(file.Name()) == "" { // a crash may have left a temporary file
			paths = append(paths, filepath.Join(dir, file.Name()))
		}
	}
	return paths
}

// readParked returns the parts of a file.
func readParked(path string) (head parkedHead, snapshot []byte, _ error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return head, nil, err
	}

	line, snapshot, _ := bytes.Cut(file, []byte("\n"))
	err = json.Unmarshal(line, &head)
	return head, snapshot, err
}

// Unpark loads the parked files into a standalone server. Unless that only serves a move, which may have to be
// repeated, it also ends the parking.
func (p *Parking) Unpark(ctx context.Context, conn *nats.Conn, forMove bool) {
	for _, path := range parkedFiles(p.store) {
		err := p.unparkFile(context.WithoutCancel(ctx), conn, path, forMove)
		if err == nil && !forMove {
			err = os.Remove(path)
		}

		if err != nil {
			p.unmoved.Store(true)
			p.log.Error("nats: cannot load a stream or consumer with memory storage; raise mq.nats.memory_bytes if that is the cause, or delete the file; then restart the node",
				"file", path, "error", err)
		}
	}
}

func (p *Parking) unparkFile(ctx context.Context, conn *nats.Conn, path string, forMove bool) error {
	head, content, err := readParked(path)
	if err != nil {
		return err
	}

	if len(head.Consumers) > 0 {
		return unparkConsumers(ctx, natsserver.Over(conn), head.Consumers, forMove)
	}
	if _, _, err := natsserver.ReadSequences(head.Config.Name, bytes.NewReader(content)); err != nil {
		return err // a failed restore would leave a part
	}
	if state := head.State; len(head.Config.Sources) > 0 && state.Msgs < state.LastSeq {
		p.log.Warn("nats: a stream with memory storage resumes its sources from the messages that it still has", "stream", head.Config.Name)
	}
	return restoreSnapshot(ctx, conn, &head.JSApiStreamRestoreRequest, bytes.NewReader(content))
}

func unparkConsumers(ctx context.Context, api natsserver.Requester, consumers []*server.ConsumerInfo, forMove bool) error {
	var info server.StreamInfo
	err := api.Call(ctx, "STREAM.INFO."+consumers[0].Stream, nil, &info)
	for _, c := range consumers {
		err = errors.Join(err, recreateConsumer(ctx, api, c, &info.State))
	}
	if err != nil || forMove {
		return err
	}

	replicas.ResumeInterest(&info.Config)
	return api.Call(ctx, "STREAM.UPDATE."+info.Config.Name, &info.Config, nil)
}

// recreateConsumer creates a consumer that continues with its oldest unacknowledged message.
func recreateConsumer(ctx context.Context, api natsserver.Requester, c *server.ConsumerInfo, stream *server.StreamState) error {
	next := c.Delivered.Stream + 1
	if c.NumAckPending > 0 {
		next = c.AckFloor.Stream + 1
	}
	canReset := c.Config.DeliverPolicy == server.DeliverAll || c.Config.OptStartSeq > 0 || c.Config.OptStartTime != nil
	hasBacklog := c.NumPending > 0 || c.NumAckPending > 0 || stream.LastTime.After(c.TimeStamp)
	if !canReset && (hasBacklog || c.Config.DeliverPolicy != server.DeliverNew) {
		c.Config.DeliverPolicy = server.DeliverByStartSequence
		c.Config.OptStartSeq = next
	}

	path := c.Stream + "." + c.Name
	if err := api.Call(ctx, "CONSUMER.CREATE."+path, server.CreateConsumerRequest{Stream: c.Stream, Config: *c.Config}, nil); err != nil || !canReset {
		return err
	}
	return api.Call(ctx, "CONSUMER.RESET."+path, server.JSApiConsumerResetRequest{Seq: next}, nil)
}
