package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// CheckLog reports what would make JetStream reject the stream of a topic, as far as this node can tell.
// growth is how many more bytes all event logs would reserve.
func (d *Door) CheckLog(ctx context.Context, topic string, keepBytes, growth int64) error {
	b := d.currentBridge()
	if b == nil || d.logs.external != nil {
		return nil
	}

	if growth > 0 && !d.supervisor.readReplica.Load() {
		room := d.cfg.StreamBytes
		if c := d.deps.Cluster; c == nil || len(voters{c}.Members()) == replicasFor(c) { // else the logs may be elsewhere
			info, _ := b.server.Jsz(nil) // it fails only for options
			room = min(room, room-int64(info.ReservedStore)-(growth-keepBytes))
		}
		if keepBytes > room {
			return errs.Invalid("keep_bytes", keepBytes, fmt.Sprintf("at most %d, which other streams leave of mq.nats.stream_bytes", max(room, 0)))
		}
	}

	if d.deps.Service.IsLog(topic) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	for _, subject := range subjectsOf(topic) {
		if other, err := b.js.StreamNameBySubject(ctx, subject); err == nil && other != topic {
			return errs.New(errs.FailedPrecond, "a JetStream stream already stores messages of %s; choose another name", subject)
		}
	}
	return nil
}

// LogDrift returns what SetLog would change in the stream of a topic, unless the stream matches old, the stored
// definition. An interrupted request, a restore or a NATS client can make them differ. For a new topic, old has no revision.
func (d *Door) LogDrift(ctx context.Context, old, topic *api.Topic) ([]fielddiff.FieldChange, error) {
	js, err := d.logs.jetStream(topic.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()

	stream, err := js.Stream(ctx, topic.Name)
	switch missing := errors.Is(err, jetstream.ErrStreamNotFound); {
	case missing && old.Revision == 0:
		return nil, nil
	case missing:
		return []fielddiff.FieldChange{{Path: "stream.name", After: fielddiff.Text(topic.Name)}}, nil
	case err != nil:
		return nil, streamError(err)
	}

	actual := streamFields(stream.CachedInfo().Config)
	if old.Revision > 0 && len(fielddiff.Compare(actual, streamFields(d.logs.configOf(old)))) == 0 {
		return nil, nil
	}
	return fielddiff.Compare(actual, streamFields(d.logs.configOf(topic))), nil
}

// streamFields returns the fields that setStream replaces, with the server's defaults filled in.
func streamFields(c jetstream.StreamConfig) any {
	keepAge, _ := time.ParseDuration(c.Metadata[keepAgeKey]) // 0 without the key
	c.MaxAge, c.Metadata, c.Replicas = cmp.Or(c.MaxAge, keepAge), nil, 0
	c.Duplicates = cmp.Or(c.Duplicates, min(c.MaxAge, server.StreamDefaultDuplicatesWindow), server.StreamDefaultDuplicatesWindow)
	c.MaxMsgs, c.MaxBytes, c.MaxMsgSize = cmp.Or(c.MaxMsgs, -1), cmp.Or(c.MaxBytes, -1), cmp.Or(c.MaxMsgSize, -1)
	c.MaxMsgsPerSubject, c.MaxConsumers = cmp.Or(c.MaxMsgsPerSubject, -1), cmp.Or(c.MaxConsumers, -1)
	return map[string]any{"stream": c}
}
