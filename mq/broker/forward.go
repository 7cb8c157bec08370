package broker

import (
	"context"
	"io"

	"nekoq/mq/api"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/errs"
)

// SetLog implements mq.Network.
func (d *Door) SetLog(ctx context.Context, topic *api.Topic) error { return d.logs.set(ctx, topic) }

// DeleteLog implements mq.Network.
func (d *Door) DeleteLog(ctx context.Context, topic string) error { return d.logs.remove(ctx, topic) }

// Append implements mq.Network.
func (d *Door) Append(ctx context.Context, topic string, messages []api.NewMessage) (*api.Published, error) {
	d.access.catchUp()
	published, err := d.logs.publish(ctx, topic, messages)
	if err == nil && isStopped(d.deps.CheckServing) {
		return nil, errs.New(errs.OutcomeUnknown, "the cluster was handed over during the request, so the new site may lack the messages")
	}
	return published, err
}

// ReadLog implements mq.Network.
func (d *Door) ReadLog(ctx context.Context, req *api.LogRequest) (*api.LogPage, error) {
	return d.logs.read(ctx, req)
}

// ListStreams returns the streams of this node's cluster, and the names of the streams that are
// unavailable. From an external cluster it includes only the event logs.
func (d *Door) ListStreams(ctx context.Context) (all []backupapi.Stream, missing []string, err error) {
	return d.backup.list(ctx)
}

// SaveStream takes a snapshot of a stream for Folder.RestoreStream. It passes the stream's configuration
// and state to begin, and then writes the data to content.
func (d *Door) SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error {
	return d.backup.save(ctx, name, begin, content)
}

// HasUnmovedStreams reports whether a running node has streams that ListStreams misses, because they are
// not in the cluster yet.
func (d *Door) HasUnmovedStreams() bool {
	srv := d.supervisor.currentServer()
	return d.supervisor.health.unmoved.Load() || (srv != nil && isAnnounced(srv, unmovedStreams))
}
