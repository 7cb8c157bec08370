package nats

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// stagedKey is the metadata key that marks a stream or consumer as a copy that is not open yet.
	stagedKey = "nekoq-migration"

	// A parked subject is a single token, so that no usual wildcard overlaps it.
	parkedPrefix = "_NEKOQ_MIGRATION_"

	neverInactive = 100 * 365 * 24 * time.Hour
)

// migrationPause is the end of each pause that a migration sets, and tells those from the pauses of users.
var migrationPause = time.Date(2200, time.January, 2, 3, 4, 5, 0, time.UTC)

func parkedSubjects(stream string) []string { return []string{parkedPrefix + stream} }

// frozenSubjects parks an original. It preserves the creation time, by which the source is recognized, and
// which nats-server 2.9 loses if a stream is updated between two restarts.
func frozenSubjects(stream string, created time.Time) []string {
	return parkedSubjects(fmt.Sprintf("%s_%d", stream, created.UnixNano()))
}

func isParked(c *server.StreamConfig) bool {
	return len(c.Subjects) == 1 && strings.HasPrefix(c.Subjects[0], parkedPrefix+c.Name)
}

func isStaged(c *server.StreamConfig) bool { return c.Metadata[stagedKey] != "" }

func isPausedByMigration(c *server.ConsumerConfig) bool {
	return c.PauseUntil != nil && c.PauseUntil.Equal(migrationPause)
}

// isTransient reports whether a consumer's client keeps the position itself, and replaces the consumer when
// it is gone, as ordered consumers and watchers do.
func isTransient(c *server.ConsumerConfig) bool {
	isUntracked := c.Durable == "" && c.AckPolicy == server.AckNone
	isOrdered := isUntracked && (c.MemoryStorage || c.MaxDeliver == 1)
	return c.Direct || isOrdered
}

// feedsStream reports whether a consumer belongs to a mirror or source, which sets its position.
func feedsStream(c *server.ConsumerConfig) bool {
	return c.Sourcing || c.AckPolicy == server.AckFlowControl
}

// stageStream returns the configuration of a copy that neither receives nor republishes messages. A mirror
// cannot be added later, so it follows the copy of its origin from the start. Schedules stay enabled, because
// a replica notes them only as it stores them; a copy in which one has fired is stale like any other.
func stageStream(c server.StreamConfig) server.StreamConfig {
	if c.Mirror == nil {
		c.Subjects, c.SubjectTransform = parkedSubjects(c.Name), nil
	}
	c.Sources, c.RePublish, c.SubjectDeleteMarkerTTL = nil, nil, 0

	// These could reject the stream's own messages and consumers.
	c.Sealed, c.MaxMsgSize, c.MaxConsumers, c.ConsumerLimits = false, -1, -1, server.StreamConsumerLimits{}

	c.Metadata = userMetadata(c.Metadata)
	c.Metadata[stagedKey] = "staged"
	return c
}

// timers holds the fields of a consumer that staging replaces.
type timers struct {
	PauseUntil        *time.Time    `json:"pause_until,omitempty"`
	InactiveThreshold time.Duration `json:"inactive_threshold,omitempty"`
}

// stageConsumer returns the configuration of a copy that neither delivers nor expires.
func stageConsumer(c server.ConsumerConfig) *server.ConsumerConfig {
	if !feedsStream(&c) {
		c.Metadata = userMetadata(c.Metadata)
		c.Metadata[stagedKey] = string(encode(timers{c.PauseUntil, c.InactiveThreshold}))
		c.PauseUntil, c.InactiveThreshold = &migrationPause, neverInactive
	}
	return &c
}

// unstageConsumer undoes stageConsumer.
func unstageConsumer(c server.ConsumerConfig) (original server.ConsumerConfig, wasStaged bool) {
	var t timers
	if wasStaged = json.Unmarshal([]byte(c.Metadata[stagedKey]), &t) == nil; wasStaged {
		c.PauseUntil, c.InactiveThreshold = t.PauseUntil, t.InactiveThreshold
	}
	c.Metadata = userMetadata(c.Metadata)
	return c, wasStaged
}

// userMetadata returns a copy of metadata without the keys of the server and the migration.
func userMetadata(metadata map[string]string) map[string]string {
	kept := map[string]string{}
	maps.Copy(kept, metadata)
	maps.DeleteFunc(kept, func(key, _ string) bool { return key == stagedKey || strings.HasPrefix(key, "_nats.") })
	return kept
}
