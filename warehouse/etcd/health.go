package etcd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
)

const healthTimeout = 5 * time.Second

// serveHealth serves etcd's /health. With serializable=true it checks only this node, and exclude=NOSPACE
// ignores that alarm.
func (s *Door) serveHealth(w http.ResponseWriter, r *http.Request) {
	if !requireGet(w, r) {
		return
	}
	query := r.URL.Query()
	reason := s.unhealthyReason(r.Context(), query.Get("serializable") == "true", query["exclude"])

	code, health := http.StatusOK, "true"
	if reason != "" {
		code, health = http.StatusServiceUnavailable, "false"
	}
	s.metrics.recordHealthCheck(reason == "")
	writeJSON(w, code, struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}{health, reason})
}

// requireGet reports whether r is a GET request, and responds with 405 if it is not.
func requireGet(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet {
		return true
	}
	w.Header().Set("Allow", http.MethodGet)
	http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	return false
}

// followsLeader reports whether this node has a leader and keeps up with it. To a client, a node that is
// behind is as bad as one without a leader, and etcd has no other error that makes it try another.
func followsLeader(ctx context.Context, r replica.Replica) bool {
	id, _ := r.Leader()
	return id != "" && !replica.LagOf(ctx, r).Behind
}

// unhealthyReason returns the reason that /health reports, or "" if the node is healthy.
func (s *Door) unhealthyReason(ctx context.Context, local bool, exclude []string) string {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	alarms, err := s.alarms(ctx)
	if err != nil {
		return "RANGE ERROR:" + err.Error()
	}
	for _, a := range alarms {
		if !slices.Contains(exclude, a.Alarm.String()) {
			return "ALARM " + a.Alarm.String()
		}
	}

	if id, _ := s.deps.Replica.Leader(); id == "" && !local {
		return "RAFT NO LEADER"
	}
	if _, err := s.store.Head(ctx, local); err != nil {
		return "RANGE ERROR:" + err.Error()
	}
	return ""
}

// healthCheck is one of the checks of /livez and /readyz.
type healthCheck struct {
	name string
	run  func(s *Door, ctx context.Context) error
}

var (
	serializableRead = healthCheck{"serializable_read", func(s *Door, ctx context.Context) error {
		_, err := s.store.Head(ctx, true /* stale */)
		return err
	}}
	linearizableRead = healthCheck{"linearizable_read", func(s *Door, ctx context.Context) error {
		_, err := s.store.Head(ctx, false /* stale */)
		return err
	}}
	dataCorruption = healthCheck{"data_corruption", func(s *Door, ctx context.Context) error {
		alarms, err := s.alarms(ctx)
		if err == nil && slices.ContainsFunc(alarms, func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_CORRUPT }) {
			err = errors.New("alarm activated: CORRUPT")
		}
		return err
	}}
	nonLearner = healthCheck{"non_learner", func(s *Door, _ context.Context) error {
		if s.hasRole(peerapi.RoleJoining) { // a read replica serves all requests
			return errors.New("not supported for learner")
		}
		return nil
	}}
)

// registerProbes registers path, which runs all checks, and a subpath for each single check. The
// parameter "exclude" skips checks. The response lists the results if a check fails or "verbose" is set.
func (s *Door) registerProbes(mux *http.ServeMux, path string, checks ...healthCheck) {
	mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { s.serveProbe(w, r, checks) })
	for _, c := range checks {
		mux.HandleFunc(path+"/"+c.name, func(w http.ResponseWriter, r *http.Request) { s.serveProbe(w, r, []healthCheck{c}) })
	}
}

func (s *Door) serveProbe(w http.ResponseWriter, r *http.Request, checks []healthCheck) {
	if !requireGet(w, r) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
	defer cancel()

	query := r.URL.Query()
	var report strings.Builder
	failed := false
	for _, c := range checks {
		if slices.Contains(query["exclude"], c.name) {
			fmt.Fprintf(&report, "[+]%s excluded: ok\n", c.name)
			continue
		}
		if err := c.run(s, ctx); err != nil {
			fmt.Fprintf(&report, "[-]%s failed: %s\n", c.name, grpcError(ctx, err))
			failed = true
			continue
		}
		fmt.Fprintf(&report, "[+]%s ok\n", c.name)
	}
	s.metrics.recordHealthCheck(!failed)

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if failed {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = fmt.Fprint(w, report.String())
		return
	}
	if query.Has("verbose") {
		_, _ = fmt.Fprint(w, report.String())
	}
	_, _ = fmt.Fprint(w, "ok\n")
}
