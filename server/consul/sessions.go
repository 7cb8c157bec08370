package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"nekoq/internal/consulkv"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	keys "nekoq/warehouse/api"
)

type session = consulkv.Session

// Consul's limits for a session's TTL, and its default lock delay.
const (
	minSessionTTL    = 10 * time.Second
	maxSessionTTL    = 24 * time.Hour
	defaultLockDelay = 15 * time.Second
)

// newSession is the body of session/create.
type newSession struct {
	tenancy
	Name, Node, Behavior, TTL string
	LockDelay                 json.RawMessage
	Checks, NodeChecks        []string
	ServiceChecks             []any

	// Some clients send a whole session, including these fields that the server assigns.
	ID                       string
	CreateIndex, ModifyIndex uint64
}

// createSession creates a session and its lease.
func (s *Door) createSession(r *request) error {
	var req newSession
	if err := r.readBody(&req); err != nil {
		return err
	}
	if err := req.validate(); err != nil {
		return err
	}
	if req.ID != "" {
		return errs.Invalid("ID", req.ID, "no ID: the server assigns it")
	}

	sess := session{
		ID: uuid.NewV4().String(), Name: req.Name, Node: cmp.Or(req.Node, r.agent.name), Behavior: cmp.Or(req.Behavior, "release"), TTL: req.TTL,
		NodeChecks: []string{"serfHealth"}, ServiceChecks: []string{}, LockDelay: defaultLockDelay, Area: r.area,
	}
	if (req.Checks != nil || req.NodeChecks != nil) && len(req.Checks)+len(req.NodeChecks) == 0 {
		sess.NodeChecks = []string{}
	}
	if sess.Behavior != "release" && sess.Behavior != "delete" {
		return errs.New(errs.InvalidArgument, "Invalid Behavior setting %q: want release or delete", sess.Behavior)
	}
	for _, check := range slices.Concat(req.Checks, req.NodeChecks) {
		if check != "serfHealth" && check != "" {
			return unsupportedError("session checks: " + check + ": sessions expire by TTL, not by checks")
		}
	}
	if len(req.ServiceChecks) > 0 {
		return unsupportedError("ServiceChecks: sessions expire by TTL, not by checks")
	}
	if err := parseLockDelay(&sess, req.LockDelay); err != nil {
		return err
	}

	if sess.TTL != "" && sess.TTL != "0" && sess.TTL != "0s" {
		d, err := time.ParseDuration(sess.TTL)
		if err != nil || d < minSessionTTL || d > maxSessionTTL {
			return errs.New(errs.Unavailable, "Invalid Session TTL %q: want 10s to 24h", sess.TTL) // Patroni expects status 500
		}
	}
	if err := s.storeSession(r.Context(), &sess); err != nil {
		return err
	}
	return r.respond(noIndex, map[string]string{"ID": sess.ID})
}

// storeSession grants a session's lease and writes its key. If the write fails it revokes the lease,
// which might otherwise never expire.
func (s *Door) storeSession(ctx context.Context, sess *session) error {
	stored := sess.Entry()
	put := &keys.Txn{Then: []keys.Op{{Put: &keys.PutOp{Key: []byte(stored.Key), Value: stored.Value, Lease: stored.Lease}}}}
	if err := auth.Require(ctx, s.deps.Auth, keys.Transact.Needs(put)); err != nil {
		return err
	}

	if _, err := s.calls.grant(ctx, &keys.GrantRequest{ID: sess.Lease(), TTL: operation.Duration(sess.LeaseTTL())}); err != nil {
		return err
	}
	_, err := s.calls.txn(ctx, put)
	if err == nil {
		return nil
	}
	if _, revokeErr := s.calls.revoke(context.WithoutCancel(ctx), &keys.LeaseRequest{ID: sess.Lease()}); revokeErr != nil {
		return replica.Partial(err, "lease %d was granted for the session", sess.Lease())
	}
	return err
}

// parseLockDelay sets LockDelay from a string such as "15s" or from a number. A number below 1000 means
// seconds, and any other nanoseconds.
func parseLockDelay(sess *session, raw json.RawMessage) error {
	if len(raw) == 0 || string(raw) == "null" {
		return nil
	}
	text := strings.Trim(string(raw), `"`)
	d, err := time.ParseDuration(text)
	if n, parseErr := strconv.ParseInt(text, 10, 64); parseErr == nil {
		d, err = time.Duration(n), nil
		if n < 1000 {
			d *= time.Second
		}
	}
	if err != nil || d < 0 {
		return errs.New(errs.InvalidArgument, "Invalid LockDelay %s: want a duration such as 15s; values above 60s are capped", text)
	}
	sess.LockDelay = d
	return nil
}

// findSession returns the session id in area, or nil if it is unknown or has ended.
func (s *Door) findSession(ctx context.Context, area, id string) (*session, error) {
	if _, err := uuid.Parse(id); err != nil {
		return nil, nil
	}
	list, _, err := s.readSessions(ctx, keys.One([]byte(consulkv.SessionPrefix+id)), false /* stale */)
	if err != nil || len(list) == 0 || list[0].Area != area {
		return nil, err
	}
	return list[0], nil
}

func (s *Door) readSessions(ctx context.Context, sp keys.Span, stale bool) (list []*session, revision uint64, err error) {
	list = []*session{}
	revision, err = s.scan(ctx, []keys.Span{sp}, keys.RangeRequest{Stale: stale}, func(kv *keys.KV) {
		sess := &session{}
		if json.Unmarshal(kv.Value, sess) != nil {
			return // not a session: written through another API
		}
		sess.CreateIndex, sess.ModifyIndex = kv.CreateRevision, kv.ModRevision
		list = append(list, sess)
	})
	return list, revision, err
}

func (s *Door) destroySession(r *request) error {
	if err := auth.Require(r.Context(), s.deps.Auth, keys.RevokeLease.Needs(&keys.LeaseRequest{})); err != nil {
		return err
	}
	if err := s.checkWritable(r.Context()); err != nil {
		return err
	}

	sess, err := s.findSession(r.Context(), r.area, r.pathArg)
	if err != nil {
		return err
	}
	if sess != nil {
		_, err := s.calls.revoke(r.Context(), &keys.LeaseRequest{ID: sess.Lease()})
		if err != nil && !errs.Has(err, errs.LeaseNotFound) {
			return err
		}
	}
	return r.respond(noIndex, true)
}

func (s *Door) renewSession(r *request) error {
	if err := auth.Require(r.Context(), s.deps.Auth, keys.KeepLease.Needs(&keys.LeaseRequest{})); err != nil {
		return err
	}
	if err := s.checkWritable(r.Context()); err != nil {
		return err
	}

	notFound := errs.New(errs.NotFound, "Session id '%s' not found", r.pathArg)
	sess, err := s.findSession(r.Context(), r.area, r.pathArg)
	if err != nil {
		return err
	}
	if sess == nil {
		return notFound
	}

	_, err = s.calls.keepAlive(r.Context(), &keys.LeaseRequest{ID: sess.Lease()})
	if errs.Has(err, errs.LeaseNotFound) {
		return notFound
	}
	if err != nil {
		return err
	}
	return r.respond(sess.ModifyIndex, []*session{sess})
}

func (s *Door) getSession(r *request) error {
	return s.respondSessions(r, keys.One([]byte(consulkv.SessionPrefix+r.pathArg)), func(*session) bool { return true })
}

func (s *Door) listSessions(r *request) error {
	return s.respondSessions(r, keys.Prefix([]byte(consulkv.SessionPrefix)), func(*session) bool { return true })
}

func (s *Door) listNodeSessions(r *request) error {
	return s.respondSessions(r, keys.Prefix([]byte(consulkv.SessionPrefix)), func(sess *session) bool { return sess.Node == r.pathArg })
}

func (s *Door) respondSessions(r *request, sp keys.Span, match func(*session) bool) error {
	spans := []keys.Span{sp}
	return s.blockingRead(r, func(ctx context.Context, stale bool) (keyResult, error) {
		list, revision, err := s.readSessions(ctx, sp, stale)
		if err != nil {
			return keyResult{}, err
		}

		newest := uint64(0)
		for _, sess := range list {
			newest = max(newest, sess.ModifyIndex)
		}
		index, _, err := s.lastChange(ctx, spans, newest, revision)

		list = slices.DeleteFunc(list, func(sess *session) bool { return sess.Area != r.area || !match(sess) })
		return keyResult{index, revision, spans, func() error { return r.respond(index, list) }}, err
	})
}
