package naming

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/console"
)

// Overview summarizes discovery in the console's change stream. Readers fetch the lists separately.
type Overview struct {
	Index     uint64 `json:"index,string"` // the index of the service list
	Services  int    `json:"services"`
	Instances int    `json:"instances"`
	Clients   int    `json:"clients"`
	Changes   uint64 `json:"changes"` // changes visible to queries since the node started
}

// Subjects returns discovery's part of the console's change stream.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:  "services",
		Needs: func(string) []auth.Demand { return api.List.Needs(&api.ListRequest{}) },
		State: func(context.Context) (any, error) {
			list, index := s.allServices("")
			counts := s.registry.Counts()
			return Overview{Index: index, Services: len(list), Instances: counts.Instances, Clients: counts.Clients, Changes: s.changes.Load()}, nil
		},
	}}
}

// Finders returns the console's search functions for services and instances.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "services", Find: s.findServices}, {Kind: "instances", Contents: true, Find: s.findInstances}}
}

func (s *Service) findServices(_ context.Context, q *console.Query) error {
	list, _ := s.allServices("")
	for i := range list {
		x := &list[i]
		if !q.Go([]byte(x.Name)) {
			return nil
		}
		if rank := max(q.Match(x.Name), min(q.Match(x.Description+" "+x.Owner), console.InContents)); rank != console.None {
			q.Found(console.Found{
				Name: x.Name, Where: x.Area, Snippet: strconv.Itoa(x.Instances) + " instances", Rank: rank, Link: serviceLink(x.Name, x.Area),
				Needs: api.Query.Needs(&api.QueryRequest{Service: x.Name, Filter: api.Filter{Area: x.Area}}),
			})
		}
	}
	return nil
}

// findInstances searches instance IDs and addresses.
func (s *Service) findInstances(_ context.Context, q *console.Query) error {
	d := s.directory()
	for _, x := range s.registry.Summaries() {
		lower := strings.ToLower(x.DisplayName)
		displayName, list := s.collectInstances(s.registry.Find(lower), lower, x.Area, d)
		for i := range list {
			if !q.Go([]byte(displayName)) {
				return nil
			}

			in := &list[i]
			text := in.ID + " " + hostPort(&in.InstanceSpec)
			if snippet, ok := q.MatchContent([]byte(text)); ok {
				q.Found(console.Found{
					Name: in.ID, Where: "service " + displayName, Snippet: snippet, Rank: console.InContents, Link: serviceLink(displayName, x.Area),
					Needs: api.Query.Needs(&api.QueryRequest{Service: displayName, Filter: api.Filter{Area: x.Area}}),
				})
			}
		}
	}
	return nil
}

func serviceLink(service, area string) string {
	out := console.Link("services", service)
	if area != rootArea {
		out += "?area=" + area
	}
	return out
}

// maxNotices limits the services that one rule reports.
const maxNotices = 20

// Rules returns the console rules that detect discovery problems.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: "service_down", Judge: s.serviceDownNotices},
		{Code: "service_protected", Judge: s.protectionNotices},
		{Code: "naming_not_ready", Judge: s.notReadyNotices},
	}
}

// serviceDownNotices reports the services whose instances are all critical.
func (s *Service) serviceDownNotices(context.Context) (found []console.Notice) {
	services, _ := s.allServices("") // includes services with only persistent instances
	s.recountHealthy(services)

	d := s.directory()
	for _, x := range services {
		if x.Healthy > 0 || x.Instances == 0 || len(found) == maxNotices {
			continue
		}

		lower := strings.ToLower(x.Name)
		displayName, list := s.collectInstances(s.registry.Find(lower), lower, x.Area, d)
		healthy := 0
		for i := range list {
			if list[i].isHealthy() {
				healthy++
			}
		}
		if healthy > 0 || len(list) == 0 {
			continue
		}

		found = append(found, console.Notice{
			Code: "service_down", Severity: console.Bad, Subject: "service " + displayName + " in " + x.Area, Link: serviceLink(displayName, x.Area),
			Text:   fmt.Sprintf("None of its %d instances is healthy: %s", len(list), list[0].Reason),
			Remedy: "Check the history of the instances (nekoq svc show " + displayName + ")",
		})
	}
	return found
}

// protectionNotices reports the services that are below their protection threshold.
func (s *Service) protectionNotices(context.Context) (found []console.Notice) {
	s.registry.Each(func(n *registry.Name) {
		cache := cacheOf(n)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		for area, g := range cache.lastGood {
			if !g.since.IsZero() && len(found) < maxNotices {
				found = append(found, console.Notice{
					Code: "service_protected", Severity: console.Warn, Subject: "service " + n.Lower() + " in " + area, Link: serviceLink(n.Lower(), area),
					Text:   "Too few instances are healthy, so callers have been getting the last good list since " + g.since.UTC().Format(time.TimeOnly),
					Remedy: "Find out why the instances are missing or critical; after naming.protect_for, callers get the actual list",
				})
			}
		}
	})
	return found
}

func (s *Service) notReadyNotices(ctx context.Context) []console.Notice {
	err := s.Ready(ctx)
	if err == nil {
		return nil
	}
	return []console.Notice{{
		Code: "naming_not_ready", Severity: console.Warn, Subject: "discovery on " + s.deps.NodeID, Text: err.Error(),
		Remedy: "Wait until the node has loaded the registry; other nodes serve queries meanwhile", Link: "/portal/cluster/" + s.deps.NodeID,
	}}
}
