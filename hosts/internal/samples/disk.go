package samples

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/operation"
)

// disks holds the newest disk usage of each host that this node has heard of.
type disks struct {
	mu     sync.Mutex
	byHost map[string]api.DiskUsage
}

func (d *disks) add(host string, usage api.DiskUsage, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byHost == nil {
		d.byHost = map[string]api.DiskUsage{}
	}
	if now.Sub(usage.Time).Abs() <= now.Sub(d.byHost[host].Time).Abs() { // the clock may have gone back
		d.byHost[host] = usage
	}
}

func (d *disks) snapshot() map[string]api.DiskUsage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.byHost)
}

func (d *disks) prune(before time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.byHost, func(_ string, usage api.DiskUsage) bool { return usage.Time.Before(before) })
}

func (s *Service) listDisks(context.Context, *api.DisksRequest) (*api.Disks, error) {
	return &api.Disks{Hosts: s.disks.snapshot()}, nil
}

// Conditions returns the condition disk. A sample older than maxAge counts as missing data.
func (s *Service) Conditions(maxAge time.Duration) []alerts.Condition {
	return []alerts.Condition{{
		On: alertsapi.Disk, Needs: s.WatchHostsNeeds,
		Measure: func(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
			hosts, err := s.WatchedHosts(ctx, r)
			if err != nil || len(hosts) == 0 {
				return alerts.Reading{Complete: true}, err
			}
			s.collectDisks(ctx)

			reading, byHost := alerts.Reading{Complete: true}, s.disks.snapshot()
			for _, h := range hosts {
				usage := byHost[h.Name]
				reading.Targets = append(reading.Targets, alerts.Measurement{
					Target: h.Name, Value: usage.Used, Holds: usage.Used > r.Above,
					Unknown: usage.Enrolment != h.Revision || s.Clock.Now().Sub(usage.Time).Abs() > maxAge,
					Text:    fmt.Sprintf("The disk of host %s is %.1f%% full", h.Name, 100*usage.Used),
				})
			}
			return reading, nil
		},
	}}
}

// collectDisks adds what the other nodes know. The samples of one that does not respond grow old.
func (s *Service) collectDisks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(platform.AsNode(ctx), nodeTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, node := range s.Nodes.Others() {
		wg.Go(func() {
			if other, err := operation.CallNode(ctx, s.Nodes, node, &api.ListDisks,
				&api.DisksRequest{OnNode: operation.OnNode{Node: node}}); err == nil {
				for host, usage := range other.Hosts {
					s.disks.add(host, usage, s.Clock.Now())
				}
			}
		})
	}
	wg.Wait()
}
