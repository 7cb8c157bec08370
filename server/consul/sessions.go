package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	keys "nekoq/warehouse/api"
)

// session is a lease of the warehouse in Consul's words.
type session struct {
	ID            string
	Name          string
	Node          string
	LockDelay     time.Duration // nanoseconds
	Behavior      string        // release or delete: what becomes of its keys
	TTL           string
	NodeChecks    []string
	ServiceChecks []string
	CreateIndex   uint64
	ModifyIndex   uint64
	Area          string `json:",omitempty"` // of another data centre
}

// lease is the id of its lease, which is made of its own.
func (x *session) lease() uint64 { return leaseOf(x.ID) }

func leaseOf(id string) uint64 {
	u, err := uuid.Parse(id)
	if err != nil {
		return 0
	}
	n := uint64(0)
	for _, b := range u[8:] {
		n = n<<8 | uint64(b)
	}
	return n & math.MaxInt64
}

// Bounds of a session's TTL and what it may delay, as Consul has them.
const (
	shortestSession = 10 * time.Second
	longestSession  = 24 * time.Hour
	longestDelay    = time.Minute
	usualDelay      = 15 * time.Second
	endless         = operation.Duration(9_000_000_000 * time.Second)
)

// newSession is what a client asks for.
type newSession struct {
	tenancy
	Name, Node, Behavior, TTL string
	LockDelay                 json.RawMessage
	Checks, NodeChecks        []string
	ServiceChecks             []any

	// Some clients send a whole session, whose other fields the server sets.
	ID                       string
	CreateIndex, ModifyIndex uint64
}

// createSession grants a lease. Consul ends a session between one and two of its TTLs after the
// last renewal, and clients count on the longer time, so the lease has that.
func (s *Door) createSession(r *request) error {
	var asked newSession
	if err := r.readBody(&asked); err != nil {
		return err
	}
	if err := asked.validate(); err != nil {
		return err
	}
	if asked.ID != "" {
		return errs.Invalid("ID", asked.ID, "no ID: the server assigns it")
	}

	x := session{
		ID: uuid.NewString(), Name: asked.Name, Node: cmp.Or(asked.Node, r.agent.name), Behavior: cmp.Or(asked.Behavior, "release"), TTL: asked.TTL,
		NodeChecks: []string{"serfHealth"}, ServiceChecks: []string{}, LockDelay: usualDelay, Area: r.area,
	}
	if (asked.Checks != nil || asked.NodeChecks != nil) && len(asked.Checks)+len(asked.NodeChecks) == 0 {
		x.NodeChecks = []string{}
	}
	if x.Behavior != "release" && x.Behavior != "delete" {
		return errs.New(errs.InvalidArgument, "Invalid Behavior setting %q: want release or delete", x.Behavior)
	}
	for _, check := range slices.Concat(asked.Checks, asked.NodeChecks) {
		if check != "serfHealth" && check != "" {
			return unsupportedError("session checks: " + check + ": sessions expire by TTL, not by checks")
		}
	}
	if len(asked.ServiceChecks) > 0 {
		return unsupportedError("ServiceChecks: sessions expire by TTL, not by checks")
	}
	if err := x.readDelay(asked.LockDelay); err != nil {
		return err
	}

	ttl := endless
	if x.TTL != "" && x.TTL != "0" && x.TTL != "0s" {
		d, err := time.ParseDuration(x.TTL)
		if err != nil || d < shortestSession || d > longestSession {
			return errs.New(errs.InvalidArgument, "Invalid Session TTL %q: want 10s to 24h", x.TTL)
		}
		ttl = operation.Duration(2 * d)
	}
	if err := s.storeSession(r.Context(), &x, ttl); err != nil {
		return err
	}
	return r.respond(1, map[string]string{"ID": x.ID})
}

// storeSession grants the lease of a session and attaches its key. If the key is rejected it revokes
// the lease, which may have no TTL to end it.
func (s *Door) storeSession(ctx context.Context, x *session, ttl operation.Duration) error {
	b, err := json.Marshal(x)
	if err != nil {
		return err
	}
	put := &keys.Txn{Then: []keys.Op{{Put: &keys.PutOp{Key: []byte(sessionKeys + x.ID), Value: b, Lease: x.lease()}}}}
	if err := s.authorize(ctx, keys.Transact.Needs(put)); err != nil {
		return err
	}

	if _, err := s.calls.grant(ctx, &keys.GrantRequest{ID: x.lease(), TTL: ttl}); err != nil {
		return err
	}
	if _, err = s.calls.txn(ctx, put); err == nil {
		return nil
	}
	if _, stays := s.calls.revoke(context.WithoutCancel(ctx), &keys.LeaseRequest{ID: x.lease()}); stays != nil {
		return replica.Partial(err, "lease %d was granted for the session", x.lease())
	}
	return err
}

// readDelay reads text such as 15s, or a number: of seconds if it is small, else of nanoseconds.
func (x *session) readDelay(raw json.RawMessage) error {
	if len(raw) == 0 || string(raw) == "null" {
		return nil
	}
	text := strings.Trim(string(raw), `"`)
	d, err := time.ParseDuration(text)
	if n, isNumber := strconv.ParseInt(text, 10, 64); isNumber == nil {
		d, err = time.Duration(n), nil
		if n < 1000 {
			d *= time.Second
		}
	}
	if err != nil || d < 0 {
		return errs.New(errs.InvalidArgument, "Invalid LockDelay %s: want a duration such as 15s; values above 60s are capped", text)
	}
	x.LockDelay = d
	return nil
}

// findSession returns a session of an area, nil for one that is unknown or has ended.
func (s *Door) findSession(ctx context.Context, area, id string) (*session, error) {
	if leaseOf(id) == 0 {
		return nil, nil
	}
	list, _, err := s.readSessions(ctx, keys.One([]byte(sessionKeys+id)), false)
	if err != nil || len(list) == 0 || list[0].Area != area {
		return nil, err
	}
	return list[0], nil
}

func (s *Door) readSessions(ctx context.Context, sp keys.Span, stale bool) (list []*session, revision uint64, err error) {
	res, err := s.calls.txn(ctx, &keys.Txn{Then: []keys.Op{{Range: &keys.RangeRequest{Span: sp, Stale: stale, SkipCount: true}}}})
	if err != nil {
		return nil, 0, err
	}
	list = []*session{}
	for i := range res.Ops[0].Range.Items {
		kv := &res.Ops[0].Range.Items[i]
		x := &session{}
		if json.Unmarshal(kv.Value, x) != nil {
			continue // somebody wrote it at another door
		}
		x.CreateIndex, x.ModifyIndex = kv.CreateRevision, kv.ModRevision
		list = append(list, x)
	}
	return list, res.Revision, nil
}

func (s *Door) destroySession(r *request) error {
	x, err := s.findSession(r.Context(), r.area, r.pathArg)
	if err != nil {
		return err
	}
	if x != nil {
		_, err := s.calls.revoke(r.Context(), &keys.LeaseRequest{ID: x.lease()})
		if err != nil && !errs.Has(err, errs.LeaseNotFound) {
			return err
		}
	}
	return r.respond(1, true)
}

func (s *Door) renewSession(r *request) error {
	gone := errs.New(errs.NotFound, "Session id '%s' not found", r.pathArg)
	x, err := s.findSession(r.Context(), r.area, r.pathArg)
	if err != nil {
		return err
	}
	if x == nil {
		return gone
	}

	_, err = s.calls.keepAlive(r.Context(), &keys.LeaseRequest{ID: x.lease()})
	if errs.Has(err, errs.LeaseNotFound) {
		return gone
	}
	if err != nil {
		return err
	}
	return r.respond(x.ModifyIndex, []*session{x})
}

func (s *Door) getSession(r *request) error {
	return s.answerSessions(r, keys.One([]byte(sessionKeys+r.pathArg)), func(*session) bool { return true })
}

func (s *Door) listSessions(r *request) error {
	return s.answerSessions(r, keys.Prefix([]byte(sessionKeys)), func(*session) bool { return true })
}

func (s *Door) listNodeSessions(r *request) error {
	return s.answerSessions(r, keys.Prefix([]byte(sessionKeys)), func(x *session) bool { return x.Node == r.pathArg })
}

func (s *Door) answerSessions(r *request, sp keys.Span, wants func(*session) bool) error {
	return s.followKeys(r, []keys.Span{sp}, func(ctx context.Context) (uint64, func(index uint64) error, error) {
		list, revision, err := s.readSessions(ctx, sp, r.allowsStale())
		list = slices.DeleteFunc(list, func(x *session) bool { return x.Area != r.area || !wants(x) })
		return revision, func(index uint64) error { return r.respond(index, list) }, err
	})
}
