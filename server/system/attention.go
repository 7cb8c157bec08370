package system

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// wholeCluster is the subject of notices that are about no single node.
const wholeCluster = "cluster"

// othersPatience bounds the question to the other nodes for what they know.
const othersPatience = 2 * time.Second

// Attention gives what needs attention in the whole cluster, or what this node knows of
// itself when it is named.
func (s *Service) Attention(ctx context.Context, q *api.NodeRequest) (*api.Attention, error) {
	if q.Node != "" {
		return &api.Attention{Notices: s.ownNotices(ctx)}, nil
	}

	all := append(s.clusterNotices(ctx), s.ownNotices(ctx)...)
	all = append(all, s.othersNotices(ctx)...)

	// What concerns the state of all is told by each node. The one that knows it longest counts.
	slices.SortStableFunc(all, func(a, b api.Notice) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Subject, b.Subject), a.Since.Compare(b.Since))
	})
	all = slices.CompactFunc(all, func(a, b api.Notice) bool { return a.Code == b.Code && a.Subject == b.Subject })

	// The worst first, and what concerns the whole cluster before its members.
	weight := func(n api.Notice) (w int) {
		if n.Severity == api.Bad {
			w -= 2
		}
		if n.Subject == wholeCluster {
			w--
		}
		return w
	}
	slices.SortStableFunc(all, func(a, b api.Notice) int { return cmp.Compare(weight(a), weight(b)) })
	return &api.Attention{Notices: all}, nil
}

// othersNotices are those that the other members know of themselves. That one does not
// answer is a notice of its own.
func (s *Service) othersNotices(ctx context.Context) (all []api.Notice) {
	askOthers(ctx, s, &api.GetAttention, api.On, func(a *api.Attention) { all = append(all, a.Notices...) })
	return all
}

// askOthers asks all other members at once, and takes the answers of those that answer soon.
func askOthers[Q, A any](ctx context.Context, s *Service, call *operation.Call[Q, A], ask func(id string) *Q, take func(*A)) {
	ctx, cancel := context.WithTimeout(ctx, othersPatience)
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
			a, err := operation.CallNode(ctx, s.Nodes, m.ID, call, ask(m.ID))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				take(a)
			}
		})
	}

	wg.Wait()
}

// ownNotices judges this node.
func (s *Service) ownNotices(ctx context.Context) []api.Notice {
	all := []api.Notice{}
	for _, rule := range ownRules {
		if n := rule(s, ctx); n != nil {
			n.Subject = s.NodeID
			all = append(all, *n)
		}
	}
	for _, rule := range s.Rules() {
		all = append(all, rule.Judge(ctx)...)
	}
	return s.own.date(all, s.Clock.Now())
}

// clusterNotices judges the members as this node sees them.
func (s *Service) clusterNotices(ctx context.Context) []api.Notice {
	c, err := s.Cluster.Status(ctx)
	if err != nil {
		return s.whole.date([]api.Notice{{
			Code: "no_status", Severity: api.Bad, Subject: s.NodeID, Text: "The cluster status is unknown: " + errs.From(err).Message,
			Remedy: "Check the node's log", Link: linkCluster,
		}}, s.Clock.Now())
	}

	all := []api.Notice{}
	for _, rule := range clusterRules {
		all = append(all, rule(&c)...)
	}
	if s.Insecure() {
		all = append(all, api.Notice{
			Code: "insecure", Severity: api.Warn, Subject: wholeCluster, Text: "Anyone who can reach a node's ports can read and change all data",
			Remedy: "Run nekoq cluster secure to issue node certificates. Until then, expose the ports only to a trusted network", Link: linkCluster,
		})
	}
	return s.whole.date(all, s.Clock.Now())
}

// sinceWhen knows since when notices have been there.
type sinceWhen struct {
	mu    sync.Mutex
	first map[[2]string]time.Time // by code and subject
}

// date fills in Since where the rule doesn't know it, and forgets what is over.
func (w *sinceWhen) date(all []api.Notice, now time.Time) []api.Notice {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := make(map[[2]string]time.Time, len(all))
	for i := range all {
		n, key := &all[i], [2]string{all[i].Code, all[i].Subject}
		if n.Since.IsZero() {
			n.Since = now.UTC().Truncate(time.Second)
			if known, ok := w.first[key]; ok {
				n.Since = known
			}
		}
		first[key] = n.Since
	}
	w.first = first
	return all
}
