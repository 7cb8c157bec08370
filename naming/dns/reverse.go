package dns

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/naming/api"
	"nekoq/services/clock"
)

// reverseIndex knows which services are at an address. Discovery has no such index, since few ask for
// it, so it is made when somebody does: again after a second, and so seldom that it takes at most
// a hundredth of the time.
type reverseIndex struct {
	find  Discovery
	clock clock.Clock

	mu    sync.Mutex
	names map[netip.Addr][]api.Service
	until time.Time
}

// mostReverse bounds the addresses that the index has.
const mostReverse = 100_000

// servicesAt names the services at an address in the order of their names.
func (r *reverseIndex) servicesAt(ctx context.Context, addr netip.Addr) ([]api.Service, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if began := r.clock.Now(); began.After(r.until) {
		names, err := r.read(ctx)
		if err != nil {
			return nil, err
		}
		now := r.clock.Now()
		r.names, r.until = names, now.Add(max(time.Second, 100*now.Sub(began)))
	}
	return r.names[addr], nil
}

// read goes through all services.
func (r *reverseIndex) read(ctx context.Context) (map[netip.Addr][]api.Service, error) {
	names := map[netip.Addr][]api.Service{}
	page := api.ListRequest{}
	page.Limit = 100
	for len(names) < mostReverse {
		list, err := r.find.List(ctx, &page)
		if err != nil {
			return nil, err
		}

		for i := range list.Services {
			s := &list.Services[i]
			found, err := r.find.Query(ctx, &api.QueryRequest{Service: s.Name, Filter: api.Filter{Area: s.Area, Exact: true}})
			if err != nil {
				return nil, err
			}
			for k := range found.Instances {
				place := placeOf(&found.Instances[k])
				for _, addr := range []netip.Addr{place.four, place.six} {
					known := slices.ContainsFunc(names[addr], func(o api.Service) bool { return o.Area == s.Area && strings.EqualFold(o.Name, s.Name) })
					if addr.IsValid() && !known {
						names[addr] = append(names[addr], api.Service{Name: s.Name, Area: s.Area})
					}
				}
			}
		}

		if list.NextPageToken == "" {
			break
		}
		page.PageToken = list.NextPageToken
	}
	return names, nil
}
