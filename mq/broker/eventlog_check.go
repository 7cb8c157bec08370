package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// PlanLog is the dry run of SetLog. old is the stored definition, without a revision for a new topic. If the stream
// differs from it, as after an interrupted request or a NATS client's edit, PlanLog returns the changes to the stream.
func (d *Door) PlanLog(ctx context.Context, old, topic *api.Topic, growth int64) ([]fielddiff.FieldChange, error) {
	actual, err := d.logs.storedConfig(ctx, topic.Name)
	wanted := d.logs.configOf(topic)
	changes := d.logs.compare(actual, wanted)
	if err != nil || len(changes) == 0 {
		return nil, err
	}

	growth += old.KeepBytes - max(actual.MaxBytes, 0)
	if err := cmp.Or(checkUpdate(&actual, &wanted), d.CheckLog(ctx, topic.Name, topic.KeepBytes, growth)); err != nil {
		return nil, err
	}

	switch {
	case actual.Name == "" && old.Revision == 0, old.Revision > 0 && len(d.logs.compare(actual, d.logs.configOf(old))) == 0:
		return nil, nil
	case actual.Name == "":
		return []fielddiff.FieldChange{{Path: "stream.name", After: fielddiff.Text(topic.Name)}}, nil
	}
	return changes, nil
}

// HasLogStream reports whether a stream has the name and the subjects of an event log.
func (d *Door) HasLogStream(ctx context.Context, topic string) (bool, error) {
	actual, err := d.logs.storedConfig(ctx, topic)
	return slices.Equal(actual.Subjects, subjectsOf(topic)), err
}

// storedConfig returns the zero value for a missing stream.
func (l *eventLogs) storedConfig(ctx context.Context, topic string) (none jetstream.StreamConfig, err error) {
	js, err := l.jetStream(topic)
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()

	stream, err := js.Stream(ctx, topic)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return none, nil
	} else if err != nil {
		return none, streamError(err)
	}
	return stream.CachedInfo().Config, nil
}

// checkUpdate applies JetStream's rules to a stream's next configuration.
func checkUpdate(actual, wanted *jetstream.StreamConfig) error {
	const minPeriod = 100 * time.Millisecond
	switch {
	case wanted.MaxAge > 0 && wanted.MaxAge < minPeriod:
		return errs.Invalid("keep_age", wanted.MaxAge, "at least "+minPeriod.String())
	case wanted.Duplicates > 0 && wanted.Duplicates < minPeriod:
		return errs.Invalid("dedupe_window", wanted.Duplicates, "at least "+minPeriod.String())
	}

	permanent := []string{"allow_msg_counter", "allow_msg_schedules", "allow_msg_ttl", "deny_delete", "deny_purge", "persist_mode", "sealed", "storage"}
	for _, c := range fielddiff.Compare(actual, wanted) {
		if slices.Contains(permanent, c.Path) || (c.Path == "retention" && actual.Retention == jetstream.WorkQueuePolicy) {
			return errs.New(errs.FailedPrecond,
				"its stream has %s = %s, which JetStream cannot change; delete the stream, or apply without this topic and without pruning", c.Path, c.Before)
		}
	}
	return nil
}

// compare returns the differences in the fields that setStream replaces, with the server's defaults filled in.
func (l *eventLogs) compare(actual, wanted jetstream.StreamConfig) []fielddiff.FieldChange {
	if l.external == nil && actual.MaxAge == 0 {
		actual.MaxAge, _ = time.ParseDuration(actual.Metadata[keepAgeKey]) // 0 without the key
	}
	for _, c := range []*jetstream.StreamConfig{&actual, &wanted} {
		c.Metadata = nil
		c.Replicas = 0
		c.Duplicates = cmp.Or(c.Duplicates, min(c.MaxAge, server.StreamDefaultDuplicatesWindow), server.StreamDefaultDuplicatesWindow)
		c.MaxMsgs, c.MaxBytes, c.MaxMsgSize = cmp.Or(c.MaxMsgs, -1), cmp.Or(c.MaxBytes, -1), cmp.Or(c.MaxMsgSize, -1)
		c.MaxMsgsPerSubject, c.MaxConsumers = cmp.Or(c.MaxMsgsPerSubject, -1), cmp.Or(c.MaxConsumers, -1)
	}
	return fielddiff.Compare(map[string]any{"stream": actual}, map[string]any{"stream": wanted})
}
