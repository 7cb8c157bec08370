// Package capture lets the MQTT listener publish reliably to the streams that capture its subjects. It finds
// the stream of a subject, and sends a message to that stream again without repeating it to subscribers.
package capture

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
)

// maxAge is how long an Index may miss a change of the streams.
const maxAge = 100 * time.Millisecond

// Index finds the stream of a subject without a request, since every MQTT publish with an acknowledgement asks.
// It is safe for concurrent use.
type Index struct {
	Running embedded.Locator

	refreshing sync.Mutex
	current    atomic.Pointer[snapshot]
}

type snapshot struct {
	taken    time.Time
	subjects map[string][]string // by stream
	byRoot   map[string][]filter // by the first token of the pattern, which may be a wildcard
}

type filter struct{ pattern, stream string }

// StreamOf returns the stream that stores and acknowledges the messages of a subject, or "".
func (x *Index) StreamOf(subject string) string {
	s := x.current.Load()
	if !s.isFresh() {
		s = x.refresh()
	}

	root, _, _ := strings.Cut(subject, ".")
	for _, token := range [...]string{root, "*", ">"} {
		for _, f := range s.byRoot[token] {
			if server.SubjectMatchesFilter(subject, f.pattern) {
				return f.stream
			}
		}
	}
	return ""
}

func (s *snapshot) isFresh() bool { return s != nil && time.Since(s.taken) < maxAge }

func (x *Index) refresh() *snapshot {
	x.refreshing.Lock()
	defer x.refreshing.Unlock()
	previous := x.current.Load()
	if previous.isFresh() {
		return previous
	}

	// While the server restarts, or the streams move into a cluster, a stream that seems to be gone will return.
	subjects := map[string][]string{}
	srv := x.Running.CurrentServer()
	isIncomplete := srv == nil || !srv.JetStreamIsCurrent() || embedded.IsAnnounced(srv, embedded.MovingStreams)
	if isIncomplete && previous != nil {
		maps.Copy(subjects, previous.subjects)
	}
	if srv != nil {
		addStreams(subjects, natsserver.StreamConfigs(srv))
	}

	next := newSnapshot(subjects)
	x.current.Store(next)
	return next
}

// addStreams leaves out the streams for which a publisher would wait in vain.
func addStreams(subjects map[string][]string, configs []server.StreamConfig) {
	for i := range configs {
		switch c := &configs[i]; {
		case c.NoAck, c.Sealed, c.AllowMsgCounter:
			delete(subjects, c.Name)
		default:
			subjects[c.Name] = slices.Clone(c.Subjects)
		}
	}
}

func newSnapshot(subjects map[string][]string) *snapshot {
	s := &snapshot{taken: time.Now(), subjects: subjects, byRoot: map[string][]filter{}}
	for stream, patterns := range subjects {
		for _, pattern := range patterns {
			root, _, _ := strings.Cut(pattern, ".")
			s.byRoot[root] = append(s.byRoot[root], filter{pattern, stream})
		}
	}
	return s
}
