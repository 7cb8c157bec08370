// Package inbox keeps the inboxes of NATS clients private, across all nodes. Its types are safe for
// concurrent use. A Set is locked before its Registry.
package inbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
)

// Clients choose inboxes of the form _INBOX.<random>, with or without further tokens. Two rules keep them
// private. The second token of a subscription must be literal, so that no wildcard matches other clients'
// inboxes. And since every responder learns the token, subscriptions of different holders must not overlap.
// A holder is a user, or its tokens with equal rules. The same goes for tokens below the user's own prefix.

// claim is a subscription to inboxes.
type claim struct {
	User    string `json:"user"` // the holder
	Subject string `json:"subject"`
}

// token returns the token that follows _INBOX, or the user's own prefix.
func (c claim) token() string {
	root := c.root()
	return root[strings.LastIndexByte(root, '.')+1:]
}

// root returns the subject up to the end of its token.
func (c claim) root() string {
	_, rest := protocol.CutTopic(c.Subject)
	if strings.HasPrefix(c.Subject, protocol.UserInboxes) {
		_, rest = protocol.CutTopic(rest)
	}
	token, _ := protocol.CutTopic(rest)
	return c.Subject[:len(c.Subject)-len(rest)+len(token)]
}

// isUnchecked reports whether a user with all its permissions subscribes below its own prefix.
func (c claim) isUnchecked() bool {
	return strings.HasPrefix(c.Subject, protocol.UserInboxes) && !strings.Contains(c.User, "\x00")
}

// Registry counts the claims of this node's clients.
type Registry struct {
	running   embedded.Locator
	inCluster bool
	pullers   sync.Map // the *Set of each connection that has pulled from a stream

	mu     sync.Mutex
	claims map[string]map[string]map[string]int // by token, user and subject
	// reserved keeps the random token of a wildcard inbox for its holder after the connection has ended.
	// Every responder knows the token, and the client uses it again when it reconnects, to any node.
	reserved map[string]string   // holders by root
	ages     map[string][]string // reserved roots by user, oldest first
}

// NewRegistry returns a registry without claims. In a cluster it consults those of the other nodes.
func NewRegistry(running embedded.Locator, inCluster bool) *Registry {
	return &Registry{
		running:   running,
		inCluster: inCluster,
		claims:    map[string]map[string]map[string]int{},
		reserved:  map[string]string{},
		ages:      map[string][]string{},
	}
}

// add records a claim, unless it conflicts.
func (r *Registry) add(c claim) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !c.isUnchecked() && r.conflictsLocked(c) {
		return false
	}

	token := c.token()
	if r.claims[token] == nil {
		r.claims[token] = map[string]map[string]int{}
	}
	if r.claims[token][c.User] == nil {
		r.claims[token][c.User] = map[string]int{}
	}
	r.claims[token][c.User][c.Subject]++
	return true
}

func (r *Registry) remove(c claim) {
	r.mu.Lock()
	defer r.mu.Unlock()

	users := r.claims[c.token()]
	decrement(users[c.User], c.Subject)
	if len(users[c.User]) == 0 {
		delete(users, c.User)
	}
	if len(users) == 0 {
		delete(r.claims, c.token())
	}
}

func decrement(counts map[string]int, key string) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

// conflicts reports whether a claim overlaps one of another user.
func (r *Registry) conflicts(c claim) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conflictsLocked(c)
}

func (r *Registry) conflictsLocked(c claim) bool {
	if holder := r.reserved[c.root()]; holder != "" && holder != c.User {
		return true
	}
	for user, subjects := range r.claims[c.token()] {
		if user == c.User {
			continue
		}
		for subject := range subjects {
			if server.SubjectsCollide(subject, c.Subject) {
				return true
			}
		}
	}
	return false
}

const (
	randomTokenBytes = 22   // as client libraries generate them
	maxReserved      = 4096 // for each user, so that none can displace the tokens of another
)

// reserve reserves the token of a granted claim on this node, and reports whether that is new.
func (r *Registry) reserve(c claim) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	root := c.root()
	if len(c.token()) != randomTokenBytes || c.Subject != root+".*" || r.reserved[root] != "" {
		return false
	}

	user, _, _ := strings.Cut(c.User, "\x00")
	r.reserved[root] = c.User
	r.ages[user] = append(r.ages[user], root)
	if len(r.ages[user]) > maxReserved {
		delete(r.reserved, r.ages[user][0])
		r.ages[user] = r.ages[user][1:]
	}
	return true
}

const (
	// ConflictSubject is where nodes ask each other whether a claim conflicts, in the system account.
	// A claim without a reply subject has been granted.
	ConflictSubject = "$NEKOQ.inbox"
	// ReplicaConflictSubject takes its place on read replicas.
	ReplicaConflictSubject = ConflictSubject + ".replicas"
	ConflictTimeout        = time.Second
)

// ConflictSubjectOf returns the subject on which a server is asked about claims.
func ConflictSubjectOf(srv *server.Server) string {
	if !srv.JetStreamEnabled() {
		return ReplicaConflictSubject
	}
	return ConflictSubject
}

// ServeConflict responds with a payload if a claim conflicts on this node, and with none otherwise.
func (r *Registry) ServeConflict(m *nats.Msg) {
	var c claim
	var response []byte
	if json.Unmarshal(m.Data, &c) != nil || r.conflicts(c) {
		response = []byte("conflict")
	} else if m.Reply == "" {
		r.reserve(c)
	}
	_ = m.Respond(response) // fails only if the connection is closed, or nobody asked
}

// conflictsRemotely reports whether a claim conflicts on another node.
func (r *Registry) conflictsRemotely(c claim) (bool, error) {
	srv := r.running.StartedServer()
	if srv == nil || !r.inCluster || srv.NumRemotes() == 0 || c.isUnchecked() {
		return false, nil
	}

	// Routes carry a subscription before any message that could reveal its subject. So a new inbox
	// needs no round trip. Two wildcards can overlap although neither matches the other, though.
	inUse := srv.GlobalAccount().SubscriptionInterest(c.Subject)
	if !inUse && server.IsValidLiteralSubject(c.Subject) {
		return false, nil
	}

	conflicts, err := r.queryConflict(c)
	if err != nil && !inUse && !natsserver.MatchesSubscription(natsserver.SubscriptionsOf(srv), c.Subject) {
		return false, nil // one unresponsive node must not block the clients of other nodes
	}
	return conflicts, err
}

// queryConflict asks the nodes whether a claim conflicts there. Read replicas, which may be slow, are
// not asked about the usual inbox of a new client: its overlaps all show in the routes, and the voters know
// the reservations.
func (r *Registry) queryConflict(c claim) (bool, error) {
	current := r.running.CurrentInstance()
	if current == nil {
		return false, embedded.ErrNotStarted
	}

	request, _ := json.Marshal(c) // strings always encode
	responses, err := current.Ask(ConflictSubject, request, ConflictTimeout)
	if c.Subject != c.root()+".*" || current.Server.GlobalAccount().SubscriptionInterest(c.Subject) ||
		natsserver.MatchesSubscription(natsserver.SubscriptionsOf(current.Server), c.Subject) {
		more, replicaErr := current.Ask(ReplicaConflictSubject, request, ConflictTimeout)
		responses = append(responses, more...)
		err = errors.Join(err, replicaErr)
	}
	if slices.ContainsFunc(responses, func(response []byte) bool { return len(response) > 0 }) {
		return true, nil
	}
	return false, err
}

// Set holds the claims of one connection.
type Set struct {
	registry *Registry
	holder   string // set when the client is admitted

	mu       sync.Mutex
	bySID    map[string]claim       // nil after close
	subjects map[string]int         // the number of claims by protocol.InboxKey
	expiring []string               // IDs of auto-unsubscribing subscriptions, oldest first
	denied   []string               // subjects that another user had claimed, oldest first
	pulls    map[string]streamInbox // by the subject of the subscription
}

// The server does not report the end of an expiring subscription, so the newest ones keep their claims.
const (
	maxExpiringInboxes = 1024
	maxDeniedInboxes   = 64
)

// NewSet returns the set of a new connection. Close it when that ends.
func (r *Registry) NewSet() *Set {
	return &Set{registry: r, bySID: map[string]claim{}, subjects: map[string]int{}}
}

// SetHolder names the holder of all claims. Call it before the first one.
func (s *Set) SetHolder(holder string) { s.holder = holder }

// Subscribe claims a subject for a subscription, and reports whether the user may have it.
func (s *Set) Subscribe(subject, sid string) (bool, error) {
	c := claim{User: s.holder, Subject: subject}
	if token := c.token(); ((token == "*" || token == ">") && !c.isUnchecked()) || !server.IsValidSubject(subject) {
		return false, nil
	}

	// The local claim comes first, so that of two nodes that ask at once, one sees the other's.
	if !s.registry.add(c) {
		s.deny(subject)
		return false, nil
	}
	if conflicts, err := s.registry.conflictsRemotely(c); conflicts || err != nil {
		s.registry.remove(c)
		s.deny(subject)
		return false, err
	}
	isNew := s.registry.reserve(c)
	current := s.registry.running.CurrentInstance()
	if isNew && current != nil && current.SystemConn != nil {
		granted, _ := json.Marshal(c)                            // strings always encode
		_ = current.SystemConn.Publish(ConflictSubject, granted) // fails only if the connection is closed
		_ = current.SystemConn.Publish(ReplicaConflictSubject, granted)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bySID == nil {
		s.registry.remove(c)
		return false, nil
	}
	s.release(sid)
	s.bySID[sid] = c
	s.subjects[protocol.InboxKey(c.Subject)]++
	s.denied = slices.DeleteFunc(s.denied, func(denied string) bool { return denied == subject })
	return true, nil
}

func (s *Set) deny(subject string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = append(s.denied, subject)
	if len(s.denied) > maxDeniedInboxes {
		s.denied = s.denied[1:]
	}
}

// Unsubscribe releases the claim of a subscription. If deferred is true, the subscription ends only after
// more messages, and keeps its claim for now.
func (s *Set) Unsubscribe(sid string, deferred bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, claimed := s.bySID[sid]; !claimed || !deferred {
		s.release(sid)
		return
	}

	s.expiring = append(s.expiring, sid)
	if len(s.expiring) > maxExpiringInboxes {
		s.release(s.expiring[0])
		s.expiring = s.expiring[1:]
	}
}

// release ends a claim. The caller holds the lock.
func (s *Set) release(sid string) {
	if c, claimed := s.bySID[sid]; claimed {
		delete(s.bySID, sid)
		decrement(s.subjects, protocol.InboxKey(c.Subject))
		s.registry.remove(c)
		if s.subjects[protocol.InboxKey(c.Subject)] == 0 {
			delete(s.pulls, c.Subject)
		}
	}
}

// Close releases all claims. The connection's pulls stay known while they may be waiting.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.bySID {
		s.registry.remove(c)
	}
	s.bySID = nil
	s.subjects = nil
	if s.pulls != nil {
		time.AfterFunc(s.longestPull(), func() { s.registry.pullers.Delete(s) })
	}
}

// Has reports whether the connection subscribes to a subject, literally or with a final *.
func (s *Set) Has(subject []byte) bool {
	parent := subject[:bytes.LastIndexByte(subject, '.')+1]

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.subjects[string(parent)] > 0 || s.subjects[string(subject)] > 0
}

// WasDenied reports whether the connection has failed to subscribe to a subject, since another user had it.
func (s *Set) WasDenied(subject string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.denied, func(denied string) bool { return server.SubjectsCollide(denied, subject) })
}

// IsTaken reports whether another user subscribes to an inbox, on any node.
func (s *Set) IsTaken(subject string) (bool, error) {
	c := claim{User: s.holder, Subject: subject}
	if s.registry.conflicts(c) {
		return true, nil
	}
	return s.registry.conflictsRemotely(c)
}
