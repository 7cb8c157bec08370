package broker

import (
	"context"
	"fmt"

	"nekoq/services/errs"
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
