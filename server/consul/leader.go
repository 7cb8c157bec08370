package consul

import (
	"context"
	"math"
	"strconv"
	"strings"
	"time"

	"nekoq/services/replica"
)

func (s *Door) knowsLeader() bool {
	if s.deps.Replica == nil {
		return true
	}
	id, _ := s.deps.Replica.Leader()
	return id != ""
}

// lastContact returns the time since this node last heard from a leader. As in Consul, it is the longest
// duration if the node has heard from none since it started.
func (s *Door) lastContact(ctx context.Context) time.Duration {
	if s.deps.Replica == nil {
		return 0
	}

	view, lag, err := s.deps.Replica.View(ctx, replica.Stale)
	if err == nil {
		view.Release()
	}
	if !lag.Known {
		return math.MaxInt64
	}
	return lag.Age
}

// allowsStale reports whether the client accepts a read from this node's own state.
func (r *request) allowsStale() bool {
	if limit := r.duration("max_stale"); limit > 0 {
		return r.listener.lastContact(r.Context()) <= limit
	}
	return r.has("stale")
}

// asksForConfirmation reports whether the request is consistent, or has a max_stale that this node exceeds.
func (r *request) asksForConfirmation() bool {
	if r.has("consistent") {
		return true
	}
	return r.duration("max_stale") != 0 && !r.allowsStale()
}

// confirmCatalogRead waits until this node has caught up with the leader, if a read of the catalog asks
// for that. Other reads of the catalog need no leader.
func (s *Door) confirmCatalogRead(r *request, rt *route) error {
	isCatalog := strings.HasPrefix(rt.path, "catalog/") || strings.HasPrefix(rt.path, "health/")
	if !isCatalog || s.deps.Replica == nil || !r.asksForConfirmation() {
		return nil
	}

	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.RequestTimeout)
	defer cancel()
	view, _, err := s.deps.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	view.Release()
	s.catalog.expire() // the cache may predate a write through another node
	return nil
}

// setLeaderHeaders sets the headers by which clients judge the age of a response.
func (r *request) setLeaderHeaders() {
	known, consistency, age := r.listener.knowsLeader(), "leader", time.Duration(0)
	if !known || r.allowsStale() {
		consistency, age = "stale", r.listener.lastContact(r.Context())
	} else if r.has("consistent") {
		consistency = "consistent"
	}

	h := r.w.Header()
	h.Set("X-Consul-KnownLeader", strconv.FormatBool(known))
	h.Set("X-Consul-LastContact", strconv.FormatInt(age.Milliseconds(), 10))
	h.Set("X-Consul-Effective-Consistency", consistency)
}
