package eventlog

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// Plan returns the changes to a topic's stream that the difference between old and topic does not show. If
// the stream would change at all, it calls check with the bytes that old reserves and the stream does not.
func (l *Logs) Plan(ctx context.Context, old, topic *api.Topic, check func(drift int64) error) ([]fielddiff.FieldChange, error) {
	actual, err := l.storedConfig(ctx, topic.Name)
	if err != nil {
		return nil, err
	}

	wanted := l.configOf(topic)
	changes := l.compare(actual, wanted)
	if len(changes) == 0 {
		return nil, nil
	}

	if err := checkUpdate(&actual, &wanted); err != nil {
		return nil, err
	}
	if err := check(old.KeepBytes - max(actual.MaxBytes, 0)); err != nil {
		return nil, err
	}

	isNewTopic := old.Revision == 0
	hasStream := actual.Name != ""
	switch {
	case isNewTopic && !hasStream:
		return nil, nil
	case !isNewTopic && len(l.compare(actual, l.configOf(old))) == 0: // the stream matches the stored definition
		return nil, nil
	case !hasStream:
		return []fielddiff.FieldChange{{Path: "stream.name", After: fielddiff.Text(topic.Name)}}, nil
	}
	return changes, nil
}

// HasStream reports whether a stream has the name and the subjects of an event log.
func (l *Logs) HasStream(ctx context.Context, topic string) (bool, error) {
	actual, err := l.storedConfig(ctx, topic)
	return slices.Equal(actual.Subjects, protocol.SubjectsOf(topic)), err
}

// storedConfig returns the zero value for a missing stream.
func (l *Logs) storedConfig(ctx context.Context, topic string) (none jetstream.StreamConfig, err error) {
	stream, err := l.storedStream(ctx, topic)
	if stream == nil {
		return none, err
	}
	return stream.CachedInfo().Config, nil
}

// storedStream returns nil for a missing stream, and with an error.
func (l *Logs) storedStream(ctx context.Context, topic string) (jetstream.Stream, error) {
	js, err := l.jetStream(topic)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, embedded.StreamTimeout)
	defer cancel()

	stream, err := js.Stream(ctx, topic)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, embedded.StreamError(err)
	}
	return stream, nil
}

// maxAgeOf returns a stream's retention period, which takeOverAge may have moved, or 0 if it has none.
func (l *Logs) maxAgeOf(c *jetstream.StreamConfig) time.Duration {
	if l.external != nil || c.MaxAge != 0 {
		return c.MaxAge
	}
	age, _ := time.ParseDuration(c.Metadata[keepAgeKey]) // 0 without the key
	return age
}

// permanentFields are the fields of a stream that an update cannot change back.
var permanentFields = []string{
	"allow_msg_counter", "allow_msg_schedules", "allow_msg_ttl", "deny_delete", "deny_purge", "persist_mode", "sealed", "storage",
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

	for _, c := range fielddiff.Compare(actual, wanted) {
		endsWorkQueue := c.Path == "retention" && actual.Retention == jetstream.WorkQueuePolicy
		if endsWorkQueue || slices.Contains(permanentFields, c.Path) {
			return errs.New(errs.FailedPrecond,
				"its stream has %s = %s, which JetStream cannot change; delete the stream, or apply without this topic and without pruning", c.Path, c.Before)
		}
	}
	return nil
}

// compare returns the differences in the fields that setStream replaces, with the server's defaults filled in.
func (l *Logs) compare(actual, wanted jetstream.StreamConfig) []fielddiff.FieldChange {
	actual.MaxAge = l.maxAgeOf(&actual)

	before := map[string]any{"stream": normalize(actual)}
	after := map[string]any{"stream": normalize(wanted)}
	return fielddiff.Compare(before, after)
}

// normalize clears the fields that setStream keeps, and fills in the server's defaults.
func normalize(c jetstream.StreamConfig) jetstream.StreamConfig {
	c.Metadata = nil
	c.Replicas = 0
	c.FirstSeq = 0

	const unlimited = -1
	c.MaxMsgs = cmp.Or(c.MaxMsgs, unlimited)
	c.MaxBytes = cmp.Or(c.MaxBytes, unlimited)
	c.MaxMsgSize = cmp.Or(c.MaxMsgSize, unlimited)
	c.MaxMsgsPerSubject = cmp.Or(c.MaxMsgsPerSubject, unlimited)
	c.MaxConsumers = cmp.Or(c.MaxConsumers, unlimited)

	if c.Duplicates == 0 {
		c.Duplicates = server.StreamDefaultDuplicatesWindow
		if c.MaxAge != 0 {
			c.Duplicates = min(c.Duplicates, c.MaxAge)
		}
	}
	return c
}
