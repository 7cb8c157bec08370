package consul

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"nekoq/services/replica"
)

// consistency records how a request was read, for the headers of its response.
type consistency struct {
	lag       replica.Lag // measured before the read
	stale     bool        // the client accepts this node's own state
	confirmed bool        // the leader has confirmed the state
	ofCatalog bool
}

// age returns how old the state may be. As in Consul, it is the longest duration if that is unknown.
func (c consistency) age() time.Duration {
	switch {
	case c.confirmed:
		return 0
	case !c.lag.Known:
		return math.MaxInt64
	}
	return c.lag.Age
}

// level returns the value of X-Consul-Effective-Consistency. Consul forwards a default read of the catalog to
// the leader. This node serves it itself, so it claims the leader's level only for a state without lag.
func (c consistency) level(asksConsistent bool) string {
	isOutdated := !c.confirmed && !c.lag.IsCurrent()
	catalogLags := c.ofCatalog && c.age() > 0
	switch {
	case c.stale || isOutdated || catalogLags:
		return "stale"
	case asksConsistent:
		return "consistent"
	}
	return "leader"
}

func (s *Door) knowsLeader() bool {
	if s.deps.Replica == nil {
		return true
	}
	id, _ := s.deps.Replica.Leader()
	return id != ""
}

func (s *Door) lag(ctx context.Context) replica.Lag {
	if s.deps.Replica == nil {
		return replica.Lag{Known: true}
	}
	return replica.LagOf(ctx, s.deps.Replica)
}

// chooseConsistency decides whether the next read may use this node's own state. As in Consul, a node that
// exceeds max_stale asks the leader.
func (r *request) chooseConsistency() {
	c := &r.consistency
	c.lag = r.listener.lag(r.Context())
	c.confirmed = false
	c.stale = r.has("stale")
	if limit := r.duration("max_stale"); limit > 0 {
		c.stale = c.age() <= limit
	}
}

// prepareRead chooses the consistency of a request that is about to be handled.
func (r *request) prepareRead(rt *route) error {
	r.consistency.ofCatalog = strings.HasPrefix(rt.path, "catalog/") || strings.HasPrefix(rt.path, "health/")
	if r.Method != http.MethodGet {
		r.consistency.confirmed = true
		return nil
	}
	return r.listener.confirmCatalogRead(r)
}

// confirmCatalogRead waits until this node has caught up with the leader, if a read of the catalog is
// consistent, or has a max_stale that this node exceeds. Other reads of the catalog need no leader.
func (s *Door) confirmCatalogRead(r *request) error {
	r.chooseConsistency()
	exceedsMaxStale := r.duration("max_stale") != 0 && !r.consistency.stale
	needsLeader := r.has("consistent") || exceedsMaxStale
	if !r.consistency.ofCatalog || !needsLeader || s.deps.Replica == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.RequestTimeout)
	defer cancel()
	view, _, err := s.deps.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	view.Release()

	r.consistency.confirmed = true
	s.catalog.expire() // the cache may predate a write through another node
	return nil
}

// setLeaderHeaders sets the headers by which clients judge the age of a response.
func (r *request) setLeaderHeaders() {
	c, h := r.consistency, r.w.Header()
	h.Set("X-Consul-KnownLeader", strconv.FormatBool(r.listener.knowsLeader()))
	h.Set("X-Consul-LastContact", strconv.FormatInt(c.age().Milliseconds(), 10))
	h.Set("X-Consul-Effective-Consistency", c.level(r.has("consistent")))

	// The cache of a Consul agent reports in this way that it has lost the servers.
	if r.has("cached") && !c.confirmed && !c.lag.IsCurrent() {
		h.Set("X-Cache", "HIT")
		h.Set("Age", strconv.FormatInt(int64(c.age()/time.Second), 10))
	}
}
