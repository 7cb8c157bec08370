package broker

import (
	"context"
	"fmt"
	"io"
	"time"

	"nekoq/internal/backup/logtail"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// SetLog implements mq.Network.
func (d *Door) SetLog(ctx context.Context, topic *api.Topic) error { return d.logs.Set(ctx, topic) }

// DeleteLog implements mq.Network.
func (d *Door) DeleteLog(ctx context.Context, topic string) error { return d.logs.Remove(ctx, topic) }

// PurgeLog deletes all messages of an event log, and returns their number.
func (d *Door) PurgeLog(ctx context.Context, topic string) (uint64, error) {
	return d.logs.Purge(ctx, topic)
}

// Append implements mq.Network.
func (d *Door) Append(ctx context.Context, topic string, messages []api.NewMessage) (*api.Published, error) {
	d.access.CatchUp()
	published, err := d.logs.Publish(ctx, topic, messages)
	if err == nil && d.isStopped() {
		return nil, errs.New(errs.OutcomeUnknown, "the cluster was handed over during the request, so the new site may lack the messages")
	}
	return published, err
}

// ReadLog implements mq.Network.
func (d *Door) ReadLog(ctx context.Context, req *api.LogRequest) (*api.LogPage, error) {
	return d.logs.Read(ctx, req)
}

// ListStreams returns the streams of this node's cluster, and the names of the streams that are
// unavailable. From an external cluster it includes only the event logs.
func (d *Door) ListStreams(ctx context.Context) (all []backupapi.Stream, missing []string, err error) {
	return d.backup.List(ctx)
}

// SaveStream takes a snapshot of a stream for Folder.RestoreStream. It passes the stream's configuration
// and state to begin, and then writes the data to content.
func (d *Door) SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error {
	return d.backup.Save(ctx, name, begin, content)
}

// FollowLogs returns a reader of all event logs, for the continuous backup.
func (d *Door) FollowLogs(start logtail.Start) logtail.Reader { return d.logs.Follow(start) }

// HasUnmovedStreams reports whether a running node has streams that ListStreams misses, because they are
// not in the cluster yet.
func (d *Door) HasUnmovedStreams() bool {
	srv := d.running.CurrentServer()
	return d.supervisor.health.unmoved.Load() || (srv != nil && embedded.IsAnnounced(srv, embedded.UnmovedStreams))
}

// overlapTimeout limits the search for a stream that has the subjects of a new event log.
const overlapTimeout = 2 * time.Second

// CheckLog reports what would make JetStream reject the stream of a topic, as far as this node can tell.
// growth is how many more bytes all event logs would reserve.
func (d *Door) CheckLog(ctx context.Context, topic string, keepBytes, growth int64) error {
	current := d.running.CurrentInstance()
	if current == nil || d.logs.ExternalClient() != nil {
		return nil
	}

	if growth > 0 && !d.supervisor.readReplica.Load() {
		room := d.supervisor.roomForLog(current.Server, growth-keepBytes)
		if keepBytes > room {
			return errs.Invalid("keep_bytes", keepBytes, fmt.Sprintf("at most %d, which other streams leave of mq.nats.stream_bytes", max(room, 0)))
		}
	}

	ctx, cancel := context.WithTimeout(ctx, overlapTimeout)
	defer cancel()
	for _, subject := range protocol.SubjectsOf(topic) {
		if other, err := current.JetStream.StreamNameBySubject(ctx, subject); err == nil && other != topic {
			return errs.New(errs.FailedPrecond, "a JetStream stream already stores messages of %s; choose another name", subject)
		}
	}
	return nil
}

// PlanLog is the dry run of SetLog. old is the stored definition, without a revision for a new topic. If the stream
// differs from it, as after an interrupted request or a NATS client's edit, PlanLog returns the changes to the stream.
func (d *Door) PlanLog(ctx context.Context, old, topic *api.Topic, growth int64) ([]fielddiff.FieldChange, error) {
	return d.logs.Plan(ctx, old, topic, func(drift int64) error {
		return d.CheckLog(ctx, topic.Name, topic.KeepBytes, growth+drift)
	})
}

// HasLogStream reports whether a stream has the name and the subjects of an event log.
func (d *Door) HasLogStream(ctx context.Context, topic string) (bool, error) {
	return d.logs.HasStream(ctx, topic)
}

// LogLosses returns what SetLog would delete from an event log, each as a clause for a warning.
func (d *Door) LogLosses(ctx context.Context, topic *api.Topic) ([]string, error) {
	return d.logs.Losses(ctx, topic)
}

// CountLog returns the number of messages in an event log.
func (d *Door) CountLog(ctx context.Context, topic string) (uint64, error) {
	return d.logs.Count(ctx, topic)
}
