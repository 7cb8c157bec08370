// Package inventory serves the list of hosts: enrolment, labels, maintenance mode and removal.
//
// A Service is safe for concurrent use. Only package hosts imports it.
package inventory

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Service is the inventory on one node.
type Service struct {
	platform.Deps
	agents    *agents.Registry
	endpoints Endpoints
}

// New returns the service.
func New(d platform.Deps, registry *agents.Registry, endpoints Endpoints) *Service {
	s := &Service{Deps: d, agents: registry, endpoints: endpoints}
	s.registerMetrics()
	return s
}

// Operations returns the operations of this part.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.CreateInvite.Do(s.createInvite), api.ListInvites.Do(s.listInvites), api.DeleteInvite.Do(s.deleteInvite), api.Enrol.Do(s.enrol),
		api.ListHosts.Do(s.list), api.GetHost.Do(s.get), api.UpdateHost.Do(s.update),
		api.SetMaintenance.Do(s.setMaintenance), api.RemoveHost.Do(s.remove),
	}
}

func toAPI(h *table.Host) *api.Host {
	return &api.Host{
		Name: h.Name, Area: h.Area, Labels: h.Labels, Cluster: h.Cluster, Online: h.Online, Maintenance: h.Maintenance,
		Since: time.Unix(0, h.Since).UTC(), Enrolled: time.Unix(0, h.Enrolled).UTC(), Hardware: h.Hardware, Facts: api.Facts(h.Facts),
	}
}

func (s *Service) list(ctx context.Context, r *api.ListHostsRequest) (*api.HostList, error) {
	selector := map[string]string{}
	for _, label := range r.Labels {
		name, value, ok := strings.Cut(label, "=")
		if earlier, twice := selector[name]; !ok || (twice && earlier != value) {
			return nil, errs.Invalid("label", label, "NAME=VALUE, with each name once")
		}
		selector[name] = value
	}

	page := &api.HostList{Hosts: []api.Host{}}
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		if err := s.CheckArea(r.Area); err != nil {
			return err
		}
		return table.ScanHosts(view, string(r.Cursor()), func(h *table.Host) bool {
			selected := api.HasLabels(h.Labels, selector) && (r.Area == "" || s.Within(h.Area, r.Area))
			if !selected || !s.May(ctx, api.HostResource(h.Area, h.Name), auth.Read) {
				return true
			}
			if operation.IsPageFull(&r.Page, page.Hosts) {
				page.GoOnAt([]byte(h.Name))
				return false
			}
			page.Hosts = append(page.Hosts, *toAPI(h))
			return true
		})
	})
	if err != nil || len(page.Hosts) == 0 {
		return page, err
	}

	last := s.agents.LastHeartbeats(ctx)
	for i := range page.Hosts {
		page.Hosts[i].LastHeartbeat = last[page.Hosts[i].Name].UTC()
	}
	return page, nil
}

// permitted returns a host on which the caller may do one of the actions.
func (s *Service) permitted(ctx context.Context, name string, actions ...auth.Action) (*table.Host, error) {
	if err := api.CheckName("host", name); err != nil {
		return nil, err
	}
	h, err := platform.ReadHost(ctx, &s.Deps, replica.Linearizable, name)
	if err != nil {
		return nil, err
	}
	return h, s.Require(ctx, api.HostResource(h.Area, h.Name), actions...)
}

func (s *Service) get(ctx context.Context, r *api.HostRequest) (*api.Host, error) {
	h, err := s.permitted(ctx, r.Host, auth.Read)
	if err != nil {
		return nil, err
	}

	host := toAPI(h)
	err = s.Read(ctx, replica.Stale, func(view *state.View) error {
		return table.ScanHistory(view, h.Name, func(e *table.Event) {
			host.History = append(host.History, api.HostEvent{Time: time.Unix(0, e.Time).UTC(), Event: e.Event})
		})
	})
	slices.Reverse(host.History)
	host.LastHeartbeat = s.agents.LastHeartbeats(ctx)[h.Name].UTC()
	return host, err
}

func (s *Service) update(ctx context.Context, r *api.UpdateHostRequest) (*api.Host, error) {
	if err := api.CheckLabels("labels", r.Labels); err != nil {
		return nil, err
	}
	for _, name := range r.RemoveLabels {
		if _, ok := r.Labels[name]; ok {
			return nil, errs.Invalid("remove_labels", name, "a name that is not also in labels")
		}
	}
	h, err := s.permitted(ctx, r.Host, auth.Admin)
	if err != nil {
		return nil, err
	}
	area := cmp.Or(r.Area, h.Area)
	if err := s.Require(ctx, api.HostResource(area, h.Name), auth.Admin); err != nil {
		return nil, err
	}

	changed, _, err := replica.SubmitFor[table.Host](ctx, s.Replica, table.KindHostUpdate, &table.Update{
		Host:         h.Ref(),
		Area:         area,
		Labels:       r.Labels,
		RemoveLabels: r.RemoveLabels,
	})
	return toAPI(&changed), err
}

func (s *Service) setMaintenance(ctx context.Context, r *api.MaintenanceRequest) (*api.Host, error) {
	h, err := s.permitted(ctx, r.Host, auth.Admin, auth.Write)
	if err != nil {
		return nil, err
	}
	changed, _, err := replica.SubmitFor[table.Host](ctx, s.Replica, table.KindMaintenance, &table.Maintenance{Host: h.Ref(), On: r.On})
	return toAPI(&changed), err
}

func (s *Service) remove(ctx context.Context, r *api.HostRequest) (*operation.Empty, error) {
	h, err := s.permitted(ctx, r.Host, auth.Admin)
	if err != nil {
		return nil, err
	}
	return &operation.Empty{}, s.Submit(ctx, table.KindHostRemove, new(h.Ref()))
}
