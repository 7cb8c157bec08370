package inbox

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
)

// A push consumer or a waiting pull outlives its client's permission, and delivers to whoever subscribes to its
// inbox. So the inboxes of streams outside topics are closed to clients that may not use such streams.

// StreamsSubject is where each node is asked for those inboxes, in the system account.
const StreamsSubject = "$NEKOQ.stream-inboxes"

// streamInbox is an inbox to which a stream may deliver.
type streamInbox struct {
	Subject string `json:"subject"`
	stream  string
	until   time.Time // when its last pull ends; zero if one has no expiry
}

// StreamPullPrefix begins the subjects of pulls from nats-server's own streams.
var StreamPullPrefix = []byte("$JS.API.CONSUMER.MSG.NEXT.")

// RecordPull notes that a stream may deliver to a subscription of the connection. The server does not reveal that.
func (s *Set) RecordPull(subject, reply string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	subscription := s.subscriptionOf(reply)
	if subscription == "" {
		return
	}

	stream, _ := protocol.CutTopic(subject[len(StreamPullPrefix):])
	inbox := streamInbox{Subject: subscription, stream: stream, until: endOfPull(body)}
	if prev, found := s.pulls[subscription]; found {
		inbox.until = laterEnd(prev.until, inbox.until)
	}

	if s.pulls == nil {
		s.pulls = map[string]streamInbox{}
		s.registry.pullers.Store(s, nil)
	}
	s.pulls[subscription] = inbox
}

// endOfPull returns when a pull request expires, or the zero time if it never does.
func endOfPull(body []byte) time.Time {
	var pull server.JSApiConsumerGetNextRequest
	_ = json.Unmarshal(body, &pull) // any other body means no expiry
	if pull.Expires > 0 || pull.NoWait {
		return time.Now().Add(pull.Expires)
	}
	return time.Time{}
}

// laterEnd returns the later of two results of endOfPull.
func laterEnd(a, b time.Time) time.Time {
	switch {
	case a.IsZero() || b.IsZero():
		return time.Time{}
	case a.After(b):
		return a
	}
	return b
}

// subscriptionOf returns the subject of a subscription that receives an inbox, or "". The caller holds the lock.
func (s *Set) subscriptionOf(inbox string) string {
	if s.subjects[inbox] > 0 {
		return inbox
	}
	if parent := inbox[:strings.LastIndexByte(inbox, '.')+1]; s.subjects[parent] > 0 {
		return parent + "*"
	}
	for _, c := range s.bySID {
		if server.SubjectMatchesFilter(inbox, c.Subject) {
			return c.Subject
		}
	}
	return ""
}

// longestPull returns how long the pulls of a closed connection may go on waiting. The caller holds the lock.
func (s *Set) longestPull() (left time.Duration) {
	const limit = time.Hour // the server drops a pull when it finds no subscriber
	for _, inbox := range s.pulls {
		if inbox.until.IsZero() {
			return limit
		}
		left = max(left, time.Until(inbox.until))
	}
	return min(left, limit)
}

// ServeStreamInboxes responds with the inboxes to which this node's streams may deliver, except for event logs.
func (r *Registry) ServeStreamInboxes(m *nats.Msg, srv *server.Server, isLog func(stream string) bool) {
	var inboxes []streamInbox
	for key := range r.pullers.Range {
		s := key.(*Set)
		s.mu.Lock()
		inboxes = slices.AppendSeq(inboxes, maps.Values(s.pulls))
		s.mu.Unlock()
	}
	for _, stream := range replicas.LocalStreams(srv, server.JSzOptions{Consumer: true}) {
		for _, c := range stream.Consumer {
			inboxes = append(inboxes, streamInbox{Subject: c.Config.DeliverSubject, stream: stream.Name})
		}
	}

	inboxes = slices.DeleteFunc(inboxes, func(inbox streamInbox) bool {
		hasEnded := !inbox.until.IsZero() && time.Now().After(inbox.until)
		return isLog(inbox.stream) || !protocol.IsInbox(inbox.Subject) || hasEnded
	})
	data, _ := json.Marshal(inboxes) // strings always encode
	_ = m.Respond(data)              // fails only if the connection is closed
}

// StreamCache holds the nodes' responses. Only a change of the policy takes a permission away.
type StreamCache struct {
	running       embedded.Locator
	policyVersion func() any

	mu       clock.Mutex
	version  any
	remotes  int
	loaded   time.Time
	subjects map[string][]string // by root
}

// NewStreamCache returns a cache that asks the nodes again when policyVersion returns another value.
func NewStreamCache(running embedded.Locator, policyVersion func() any) *StreamCache {
	return &StreamCache{running: running, policyVersion: policyVersion}
}

func (c *StreamCache) overlaps(subject string) bool {
	root := claim{Subject: subject}.root()
	return slices.ContainsFunc(c.subjects[root], func(inbox string) bool { return server.SubjectsCollide(inbox, subject) })
}

// IsStreamInbox reports whether a subscription could receive from a stream outside topics.
func (c *StreamCache) IsStreamInbox(subject string) bool {
	current := c.running.CurrentInstance()
	c.mu.Lock()
	defer c.mu.Unlock()

	version := c.policyVersion()
	if current == nil {
		return c.overlaps(subject)
	}

	isCurrent := c.subjects != nil && version == c.version && current.Server.NumRemotes() == c.remotes
	mayHaveEnded := time.Since(c.loaded) > time.Second && c.overlaps(subject)
	if !isCurrent || mayHaveEnded {
		c.load(current, version)
	}
	return c.overlaps(subject)
}

// load asks all nodes for their inboxes. The caller holds the lock.
func (c *StreamCache) load(current *embedded.Instance, version any) {
	c.version = version
	c.remotes = current.Server.NumRemotes()
	c.subjects = map[string][]string{}

	responses, _ := current.Ask(StreamsSubject, nil, ConflictTimeout) // a silent node must not block clients
	for _, data := range responses {
		var inboxes []streamInbox
		_ = json.Unmarshal(data, &inboxes) // ServeStreamInboxes has encoded it
		for _, inbox := range inboxes {
			root := claim{Subject: inbox.Subject}.root()
			c.subjects[root] = append(c.subjects[root], inbox.Subject)
		}
	}
	c.loaded = time.Now()
}
