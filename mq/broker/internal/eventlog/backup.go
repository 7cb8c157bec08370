package eventlog

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backup/logtail"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// OriginOf returns the mark for a snapshot of a stream that has just begun, or nil if that is no event log.
func (l *Logs) OriginOf(stream *jetstream.StreamInfo) *logtail.Origin {
	topic, _ := l.deps.Service.Streams().Topology().GetTopic(stream.Config.Name)
	if !topic.Log {
		return nil
	}
	identity := logtail.Identity{Topic: topic.Number, Created: createdOf(stream.Created, stream.Config.Metadata)}
	return &logtail.Origin{Identity: identity, Saved: l.deps.Clock.Now().UTC()}
}

// createdOf returns the creation time that identifies a stream. One that was moved into the cluster continues its original.
func createdOf(created time.Time, metadata map[string]string) int64 {
	if original, err := time.Parse(time.RFC3339Nano, metadata[replicas.MovedFromKey]); err == nil {
		return original.UnixNano()
	}
	return created.UnixNano()
}

// Topics returns the event logs of a state, sorted by name.
func Topics(view *state.View) (topics []logtail.Topic) {
	milliseconds := func(n uint64) operation.Duration { return operation.Duration(time.Duration(n) * time.Millisecond) }
	for name, t := range topology.Read(view).Topics() {
		if !t.Log {
			continue
		}

		spec := api.TopicSpec{
			Description:     t.Description,
			MaxMessageBytes: int64(t.MaxMessageBytes),
			DedupeWindow:    milliseconds(t.DedupeWindow),
			KeepAge:         milliseconds(t.KeepAge),
			KeepBytes:       int64(t.KeepBytes),
			KeepMessages:    int64(t.KeepMessages),
		}
		config, _ := json.Marshal(definedConfig(&api.Topic{Name: name, TopicSpec: spec})) // it has only known policies
		topics = append(topics, logtail.Topic{Name: name, Number: t.Number, Created: t.Created, Updated: t.Updated, Config: config})
	}

	slices.SortFunc(topics, func(a, b logtail.Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics
}
