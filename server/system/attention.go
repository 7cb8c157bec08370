package system

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// clusterSubject is the subject of notices about the cluster as a whole.
const clusterSubject = "cluster"

// peerTimeout limits how long callPeers waits for the other nodes.
const peerTimeout = 2 * time.Second

// Attention returns the notices, the problems that need an operator's attention, of the whole cluster. If
// req names a node, it returns only this node's local notices.
func (s *Service) Attention(ctx context.Context, req *api.NodeRequest) (*api.Attention, error) {
	local, filtered := s.readableNotices(ctx, s.localNotices(ctx))
	s.nameDiskUsers(ctx, local)
	if req.Node != "" {
		return &api.Attention{Notices: linkRunbooks(local), Filtered: filtered}, nil
	}

	// Nodes that do not respond are skipped; clusterNotices reports those that are down.
	notices := append(s.clusterNotices(ctx), local...)
	callPeers(ctx, s, &api.GetAttention, api.On, func(resp *api.Attention) {
		notices = append(notices, resp.Notices...)
		filtered = filtered || resp.Filtered
	})

	// Every node reports problems of the replicated state. Of such duplicates, keep the oldest.
	slices.SortStableFunc(notices, func(a, b api.Notice) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Subject, b.Subject), a.Since.Compare(b.Since))
	})
	notices = slices.CompactFunc(notices, func(a, b api.Notice) bool { return a.Code == b.Code && a.Subject == b.Subject })

	// Sort by severity, and put the cluster's notices before others of the same severity.
	rank := func(n api.Notice) (w int) {
		if n.Severity == api.Bad {
			w -= 2
		}
		if n.Subject == clusterSubject {
			w--
		}
		return w
	}
	slices.SortStableFunc(notices, func(a, b api.Notice) int { return cmp.Compare(rank(a), rank(b)) })
	return &api.Attention{Notices: linkRunbooks(notices), Filtered: filtered}, nil
}

// callPeers calls all other nodes concurrently and passes their responses to collect, one at a time. It
// ignores nodes that fail or do not respond within peerTimeout.
func callPeers[Q, A any](ctx context.Context, s *Service, call *operation.Call[Q, A], newRequest func(id string) *Q, collect func(*A)) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for _, m := range s.Cluster.Members() {
		if m.ID == s.NodeID {
			continue
		}
		wg.Go(func() {
			resp, err := operation.CallNode(ctx, s.Nodes, m.ID, call, newRequest(m.ID))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				collect(resp)
			}
		})
	}

	wg.Wait()
}

// localNotices evaluates nodeRules and the services' rules on this node.
func (s *Service) localNotices(ctx context.Context) []api.Notice {
	notices := []api.Notice{}
	for _, rule := range nodeRules {
		if n := rule(s, ctx); n != nil {
			n.Subject = cmp.Or(n.Subject, s.NodeID)
			notices = append(notices, *n)
		}
	}
	for _, rule := range s.Rules() {
		notices = append(notices, rule.Judge(ctx)...)
	}
	return s.localTracker.fillSince(punctuate(notices), s.Clock.Now())
}

// readableNotices removes the notices that the caller may not read, and reports whether there were any.
func (s *Service) readableNotices(ctx context.Context, all []api.Notice) (readable []api.Notice, filtered bool) {
	readable = slices.DeleteFunc(all, func(n api.Notice) bool {
		return n.Source != auth.Resource{} && !auth.May(auth.Unconfirmed(ctx), s.Auth, []auth.Demand{{Action: auth.Read, Resource: n.Source}})
	})
	return readable, len(readable) < len(all)
}

// clusterNotices evaluates clusterRules on this node's view of the cluster, and warns if the cluster has
// no certificates.
func (s *Service) clusterNotices(ctx context.Context) []api.Notice {
	c, err := s.Cluster.Status(ctx)
	if err != nil {
		return s.clusterTracker.fillSince(punctuate([]api.Notice{{
			Code: "no_status", Severity: api.Bad, Subject: s.NodeID, Text: "Node " + s.NodeID + " cannot determine the cluster's status: " + errs.From(err).Message,
			Remedy: "Check the node's log", Link: linkNode + s.NodeID + "/log",
		}}), s.Clock.Now())
	}

	notices := []api.Notice{}
	for _, rule := range clusterRules {
		notices = append(notices, rule(&c)...)
	}
	if s.Insecure() {
		notices = append(notices, api.Notice{
			Code: "insecure", Severity: api.Warn, Subject: clusterSubject, Text: "Anyone who can reach a node's ports can read and change all data",
			Remedy: "Run nekoq cluster secure to issue node certificates. Until then, expose the ports only to a trusted network", Link: linkCluster,
		})
	}
	return s.clusterTracker.fillSince(punctuate(notices), s.Clock.Now())
}

// punctuate ends each text with a full stop.
func punctuate(notices []api.Notice) []api.Notice {
	for i := range notices {
		notices[i].Text = strings.TrimRight(notices[i].Text, ". \n") + "."
	}
	return notices
}

// noticeTracker remembers when each active notice first appeared.
type noticeTracker struct {
	mu        sync.Mutex
	firstSeen map[[2]string]time.Time // keyed by code and subject
}

// fillSince sets Since to the time when a notice was first seen, unless its rule has set it. It forgets
// the notices that are no longer in the list.
func (t *noticeTracker) fillSince(notices []api.Notice, now time.Time) []api.Notice {
	t.mu.Lock()
	defer t.mu.Unlock()
	firstSeen := make(map[[2]string]time.Time, len(notices))
	for i := range notices {
		n, key := &notices[i], [2]string{notices[i].Code, notices[i].Subject}
		if n.Since.IsZero() {
			n.Since = now.UTC().Truncate(time.Second)
			if since, ok := t.firstSeen[key]; ok {
				n.Since = since
			}
		}
		firstSeen[key] = n.Since
	}
	t.firstSeen = firstSeen
	return notices
}
