package inventory

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// census counts the hosts in this node's state.
type census struct {
	online, offline, maintenance int
	firstOffline, firstArea      string
}

func (s *Service) scan(ctx context.Context, fn func(*table.Host) bool) error {
	return s.Read(ctx, replica.Stale, func(view *state.View) error { return table.ScanHosts(view, "", fn) })
}

// count puts a host in maintenance into neither of the other groups: it may be switched off.
func (s *Service) count(ctx context.Context) (c census, err error) {
	err = s.scan(ctx, func(h *table.Host) bool {
		switch {
		case h.Maintenance:
			c.maintenance++
		case h.Online:
			c.online++
		default:
			if c.offline++; c.offline == 1 {
				c.firstOffline, c.firstArea = h.Name, h.Area
			}
		}
		return true
	})
	return c, err
}

var hostsMetric = prometheus.NewDesc("nekoq_hosts", "Enrolled hosts by state: online, offline or maintenance.", []string{"state"}, nil)

type collector struct{ *Service }

func (c collector) Describe(out chan<- *prometheus.Desc) { out <- hostsMetric }

func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n, err := c.count(ctx)
	if err != nil {
		return
	}
	for name, value := range map[string]int{"online": n.online, "offline": n.offline, "maintenance": n.maintenance} {
		out <- prometheus.MustNewConstMetric(hostsMetric, prometheus.GaugeValue, float64(value), name)
	}
}

func (s *Service) registerMetrics() {
	s.Metrics.MustRegister(collector{s}, prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "nekoq_hosts_connected", Help: "Hosts whose agent has a stream to this node."},
		func() float64 { return float64(len(s.agents.Connected())) },
	))
}

// Rules returns the alert for offline hosts.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "hosts_offline", Judge: func(ctx context.Context) []console.Notice {
		n, err := s.count(ctx)
		if err != nil || n.offline == 0 {
			return nil
		}
		text, link := fmt.Sprintf("%d hosts are offline, including %s", n.offline, n.firstOffline), console.Link("hosts", "")
		if n.offline == 1 {
			text, link = "Host "+n.firstOffline+" is offline", console.Link("hosts/hosts", n.firstOffline)
		}
		return []console.Notice{{
			Code: "hosts_offline", Severity: console.Warn, Subject: "hosts", Text: text, Link: link, Source: api.HostResource(n.firstArea, n.firstOffline),
			Remedy: "Check the machine and its agent, or put the host into maintenance mode or remove it",
		}}
	}}}
}

// Finders adds hosts to the search.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "hosts", Find: func(ctx context.Context, q *console.Query) error {
		return s.scan(ctx, func(h *table.Host) bool {
			if !q.Go([]byte(h.Name)) {
				return false
			}
			if rank := q.Match(h.Name); rank != console.None {
				q.Found(console.Found{
					Name: h.Name, Snippet: h.Area, Rank: rank, Link: console.Link("hosts/hosts", h.Name),
					Needs: []auth.Demand{{Action: auth.Read, Resource: api.HostResource(h.Area, h.Name)}},
				})
			}
			return true
		})
	}}}
}
