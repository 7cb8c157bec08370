package mq

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// Values of api.ConsumerClient.Protocol that need special handling. The others are names of listeners.
const (
	protocolHTTP     = "http"
	protocolNative   = "native"
	protocolNATS     = "nats"
	protocolWebhook  = "webhook"
	protocolPipeline = "pipeline"
)

// origin is where a consumer's requests come from.
type origin struct{ protocol, address string }

func originOf(ctx context.Context) origin {
	switch p := auth.FromContext(ctx); {
	case p.Request != "": // the client port serves HTTP too
		return origin{protocolHTTP, p.Addr}
	case p.Door == "internal": // only the node's pipeline runtime consumes this way
		return origin{protocol: protocolPipeline}
	default:
		return origin{p.Door, p.Addr}
	}
}

// session follows one consumer across its requests, so that it stays listed while it is busy. Requests carry
// no consumer ID: consecutive ones with the same key share a session, and concurrent ones have one each.
type session struct {
	key         sessionKey
	address     string // of the latest request
	open        bool   // a request, a stream or a webhook is using the session
	listedUntil time.Time
	batches     []delivery // those that may have unacknowledged messages; elements never change
}

type sessionKey struct {
	groupKey
	origin
	name string
}

// sessionRegistry holds the sessions of this node. Its lock guards their fields.
type sessionRegistry struct {
	mu     sync.Mutex
	all    map[*session]struct{}
	closed map[sessionKey][]*session
}

// open resumes a closed session of the consumer, or starts one. The caller must close it.
func (r *sessionRegistry) open(group groupKey, name string, from origin) *session {
	key := sessionKey{group, from, name}
	if from.protocol == protocolHTTP { // one client uses several connections
		key.address, _, _ = net.SplitHostPort(from.address)
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	closed := r.closed[key]
	if len(closed) == 0 {
		c := &session{key: key, address: from.address, open: true}
		r.all[c] = struct{}{}
		return c
	}

	i := max(0, slices.IndexFunc(closed, func(c *session) bool { return c.address == from.address }))
	c := closed[i]
	r.closed[key] = slices.Delete(closed, i, i+1)
	c.address, c.open = from.address, true
	return c
}

// close keeps a session listed until the given time, and for as long as it has unacknowledged messages.
func (r *sessionRegistry) close(c *session, listedUntil time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.open, c.listedUntil = false, listedUntil
	r.closed[c.key] = append(r.closed[c.key], c)
}

// remove ends the open session of a consumer that has left.
func (r *sessionRegistry) remove(c *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, c)
}

func (r *sessionRegistry) record(c *session, d delivery) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.batches = append(c.batches, d)
}

// snapshot returns copies of the sessions, by group.
func (r *sessionRegistry) snapshot() map[groupKey][]session {
	r.mu.Lock()
	defer r.mu.Unlock()

	groups := map[groupKey][]session{}
	for c := range r.all {
		groups[c.key.groupKey] = append(groups[c.key.groupKey], *c)
	}
	return groups
}

func (s *Service) sweepSessions() {
	view, err := s.view(s.stopCtx, true /* stale */)
	if err != nil {
		return // the node is starting or stopping
	}
	defer view.Release()

	if err := s.sessions.sweep(view, s.clock.Now()); err != nil {
		s.log.Warn("mq: failed to read the unacknowledged messages of this node's consumers", "error", err)
	}
}

// sweep forgets settled batches and the sessions that are no longer listed. Acknowledgements may arrive
// on any node, so only the state knows about them.
func (r *sessionRegistry) sweep(view *state.View, now time.Time) error {
	held := map[groupKey]holdSet{}
	for key, sessions := range r.snapshot() {
		holds, _, err := readHolds(view, key, sessions)
		if err != nil {
			return err
		}
		held[key] = holds
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	clear(r.closed)
	for c := range r.all {
		if holds := held[c.key.groupKey]; holds != nil {
			c.batches = slices.DeleteFunc(slices.Clone(c.batches), func(d delivery) bool {
				return d.taken.Token <= view.Revision() && holds.count(d) == 0
			})
		}

		switch {
		case c.open:
		case len(c.batches) > 0 || now.Before(c.listedUntil):
			r.closed[c.key] = append(r.closed[c.key], c)
		default:
			delete(r.all, c)
		}
	}
	return nil
}

// holdSet holds the unacknowledged messages of a group, by the token of their take.
type holdSet map[uint64]map[stored.ID]bool

// readHolds returns nil if none of the group's sessions has received messages.
func readHolds(view *state.View, key groupKey, sessions []session) (holds holdSet, truncated bool, err error) {
	if !slices.ContainsFunc(sessions, func(c session) bool { return len(c.batches) > 0 }) {
		return nil, false, nil
	}
	group, exists := topology.Read(view).GetGroup(key.queue, key.group)
	if !exists {
		return holdSet{}, false, nil
	}

	holds = holdSet{}
	truncated, err = queuetable.ScanUnacknowledged(view, group.Number, maxScannedHolds, func(id stored.ID, hold *queuetable.Hold) {
		if holds[hold.Token] == nil {
			holds[hold.Token] = map[stored.ID]bool{}
		}
		holds[hold.Token][id] = true
	})
	return holds, truncated, err
}

// count returns how many messages of the batches are unacknowledged.
func (h holdSet) count(batches ...delivery) (n int) {
	for _, d := range batches {
		ids := h[d.taken.Token]
		for i := 0; ids != nil && i < len(d.messages); i++ {
			if ids[d.messages[i].ID] {
				n++
			}
		}
	}
	return n
}

// lingerUntil returns until when a consumer stays listed after a long poll, because the next usually follows.
func (s *Service) lingerUntil(c *session) time.Time {
	if c.key.name == "" {
		return time.Time{}
	}
	return s.clock.Now().Add(consumerLinger)
}
