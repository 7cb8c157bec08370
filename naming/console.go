package naming

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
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
			list, index := s.list.allServices("")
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
	list, _ := s.list.allServices("")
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
	d := s.catalog.directory()
	for _, x := range s.registry.Summaries() {
		lower := strings.ToLower(x.DisplayName)
		displayName, list := s.catalog.collectInstances(s.registry.Find(lower), lower, x.Area, d)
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
	rules := []console.Rule{
		{Code: "service_down", Judge: s.serviceDownNotices},
		{Code: "service_protected", Judge: s.protectionNotices},
		{Code: "naming_not_ready", Judge: s.notReadyNotices},
	}
	return append(rules, s.limitRules()...)
}

// consulNodes holds the external nodes of the Consul API, as instances that are always disabled.
const consulNodes = "_consul_nodes"

// serviceDownNotices reports the services in which clients find no usable instance.
func (s *Service) serviceDownNotices(ctx context.Context) (found []console.Notice) {
	if s.Ready(ctx) != nil {
		return nil // the registry is incomplete
	}
	services := slices.Clone(s.list.listingOf("").recounted().Services) // includes services with only persistent instances

	// Services without instances come last, so that they cannot displace an outage.
	services = slices.DeleteFunc(services, func(x api.Service) bool { return x.Healthy > 0 || x.Name == consulNodes })
	slices.SortStableFunc(services, func(a, b api.Service) int { return cmp.Compare(b.Instances, a.Instances) })
	for i := range min(len(services), maxNotices) {
		found = append(found, s.downNotice(&services[i]))
	}
	return found
}

func (s *Service) downNotice(x *api.Service) console.Notice {
	n := console.Notice{
		Code: "service_down", Severity: console.Bad, Subject: "service " + x.Name + " in " + x.Area, Link: serviceLink(x.Name, x.Area),
		Text: serviceTitle(x.Name, x.Area), Remedy: "Check the status and the history of its instances", Source: serviceSource(x.Name, x.Area),
	}

	switch x.Instances {
	case 0:
		n.Text += " has no instances"
		n.Severity, n.Remedy = console.Warn, "Start an instance, or delete the service's definition"
	case x.Offline:
		n.Text += " has no usable instance: each is offline, draining or has the weight 0"
		n.Remedy = "Bring an instance online, or give it a weight"
	default:
		n.Text += " has no healthy instance"
		lower := strings.ToLower(x.Name)
		_, list := s.catalog.collectInstances(s.registry.Find(lower), lower, x.Area, s.catalog.directory())
		if i := slices.IndexFunc(list, func(c candidate) bool { return !c.isHealthy() }); i >= 0 {
			n.Text += " (" + list[i].Reason + ")"
		}
	}
	return n
}

func serviceSource(name, area string) auth.Resource {
	return auth.Resource{Service: "naming", Kind: "service", Name: api.ResourceOf(area, name)}
}

func serviceTitle(name, area string) string {
	if area == rootArea {
		return "Service " + name
	}
	return "Service " + name + " in area " + area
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
					Text:  serviceTitle(n.Lower(), area) + " has too few healthy instances, so callers get the last good list",
					Since: g.since.UTC().Truncate(time.Second), Source: serviceSource(n.Lower(), area),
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
		Code: "naming_not_ready", Severity: console.Warn, Subject: "discovery on " + s.deps.NodeID,
		Text:   "Discovery on node " + s.deps.NodeID + " is not ready: " + errs.From(err).Message,
		Remedy: "Wait until the node has loaded the registry; other nodes serve queries meanwhile", Link: "/portal/cluster/" + s.deps.NodeID,
	}}
}
