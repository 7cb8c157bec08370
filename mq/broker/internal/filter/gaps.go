package filter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/errs"
)

// A restored stream has skipped trillions of sequences. Some requests make the server spend memory on each of
// them (natsserver/gap.go), which would end the node.
const (
	maxListedGap   = 10_000_000  // a longer list exceeds what the server buffers for a client
	maxMirroredGap = 100_000_000 // a few seconds of work

	// maxRestoredGap needs over a gigabyte. A busy bucket in memory may have reached a smaller one by itself.
	maxRestoredGap int64 = 10_000_000_000

	// maxMirrorDepth limits the origins that are checked in a chain of mirrors, which may be a cycle.
	maxMirrorDepth = 16
)

var (
	infoPrefix    = []byte(server.JSApiPrefix + ".STREAM.INFO.")
	createPrefix  = []byte(server.JSApiPrefix + ".STREAM.CREATE.")
	restorePrefix = []byte(server.JSApiPrefix + ".STREAM.RESTORE.")
)

// storageChoice holds the checked fields of a stream's configuration.
type storageChoice struct {
	Storage string               `json:"storage"`
	Mirror  *server.StreamSource `json:"mirror"`
}

func (c *storageChoice) isInMemory() bool { return c.Storage == "memory" }

func (c *storageChoice) isLocalMirror() bool { return c.Mirror != nil && c.Mirror.External == nil }

// checkGap rejects a request whose cost grows with a large gap in a stream. It may block.
func (l *Listener) checkGap(client *embedded.LocalClient, subject, body []byte) error {
	var request struct {
		storageChoice
		DeletedDetails bool               `json:"deleted_details"`
		Config         storageChoice      `json:"config"` // of a restore
		State          server.StreamState `json:"state"`
	}
	_ = json.NewDecoder(bytes.NewReader(body)).Decode(&request) // the server reports invalid JSON

	stream, isInfo := bytes.CutPrefix(subject, infoPrefix)
	listsGap := isInfo && request.DeletedDetails

	var config storageChoice // of a new stream
	if bytes.HasPrefix(subject, createPrefix) {
		config = request.storageChoice
	} else if bytes.HasPrefix(subject, restorePrefix) {
		config = request.Config
	}

	switch {
	case !listsGap && !config.isInMemory():
		return nil
	case !client.MayPublish(string(subject)):
		return nil // the server rejects it, and the client learns nothing about the stream
	case listsGap:
		return l.checkListedGap(string(stream))
	case int64(request.State.NumDeleted) > maxRestoredGap:
		return errs.New(errs.TooLarge,
			"storage: the snapshot has %d deleted or skipped sequences, as after a restore, and memory storage holds at most %d; use file storage",
			request.State.NumDeleted, maxRestoredGap)
	case config.isLocalMirror():
		return l.checkMirroredGap(config.Mirror.Name)
	}
	return nil
}

func (l *Listener) checkListedGap(stream string) error {
	info, err := l.findStream(stream)
	if info == nil || info.State.NumDeleted <= maxListedGap {
		return err
	}
	return errs.New(errs.TooLarge,
		"deleted_details: stream %s has %d deleted or skipped sequences, as after a restore, and at most %d can be listed; omit the option",
		stream, info.State.NumDeleted, maxListedGap)
}

// checkMirroredGap checks the origin of a mirror, and if that is a mirror too, the gaps that it has yet to copy.
func (l *Listener) checkMirroredGap(origin string) error {
	for range maxMirrorDepth {
		info, err := l.findStream(origin)
		if info == nil {
			return err
		}
		if info.State.NumDeleted > maxMirroredGap {
			return errs.New(errs.TooLarge,
				"mirror: stream %s has %d deleted or skipped sequences, as after a restore, and memory storage holds at most %d; use file storage, or a source",
				origin, info.State.NumDeleted, maxMirroredGap)
		}

		next := info.Config.Mirror
		if next == nil || next.External != nil {
			break
		}
		origin = next.Name
	}
	return nil
}

// findStream returns nil without an error if there is no such stream.
func (l *Listener) findStream(name string) (*jetstream.StreamInfo, error) {
	current := l.deps.Running.CurrentInstance()
	if current == nil {
		return nil, embedded.ErrNotStarted
	}
	if err := embedded.CheckMoved(l.deps.Running, name); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(l.ctx, embedded.StreamTimeout)
	defer cancel()
	stream, err := current.JetStream.Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrInvalidStreamName) {
		return nil, nil
	} else if err != nil {
		return nil, embedded.StreamError(err)
	}
	return stream.CachedInfo(), nil
}
