package stats

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/traces/api"
)

const (
	maxNameBytes = 256

	// idleTime is how long a name keeps its place without spans.
	idleTime = 15 * time.Minute
)

// series identifies what is counted together.
type series struct {
	service, operation string
	request            bool // server, consumer and root spans
}

// limits bound the number of names. The name api.Other is always available and does not count.
type limits struct{ services, operationsPerService, operations int }

var storedLimits = limits{services: api.MaxServices, operationsPerService: api.MaxOperations, operations: 10_000}

// names admits service and operation names up to its limits.
type names struct {
	limits
	byService map[string]*serviceNames
	admitted  int // operations of all services
}

type serviceNames struct {
	lastUse    time.Time
	operations map[string]*time.Time // last use
}

func newNames(l limits) *names { return &names{limits: l, byService: map[string]*serviceNames{}} }

// admit returns the series under which spans count: their own, or one with api.Other.
func (n *names) admit(s series, now time.Time) series {
	service := n.byService[s.service]
	if service == nil {
		if s.service == api.Other || len(n.byService) >= n.services {
			return series{api.Other, api.Other, s.request}
		}
		service = &serviceNames{operations: map[string]*time.Time{}}
		n.byService[s.service] = service
	}
	service.lastUse = now

	lastUse := service.operations[s.operation]
	if lastUse == nil {
		if s.operation == api.Other || len(service.operations) >= n.operationsPerService || n.admitted >= n.operations {
			return series{s.service, api.Other, s.request}
		}
		lastUse = new(time.Time)
		service.operations[s.operation] = lastUse
		n.admitted++
	}
	*lastUse = now
	return s
}

// has reports whether the names of a series are still admitted.
func (n *names) has(s series) bool {
	service := n.byService[s.service]
	return s.service == api.Other || (service != nil && (s.operation == api.Other || service.operations[s.operation] != nil))
}

// expire frees the places of idle names.
func (n *names) expire(now time.Time) {
	for name, service := range n.byService {
		n.admitted -= len(service.operations)
		maps.DeleteFunc(service.operations, func(_ string, lastUse *time.Time) bool { return now.Sub(*lastUse) > idleTime })
		n.admitted += len(service.operations)

		if now.Sub(service.lastUse) > idleTime {
			delete(n.byService, name)
		}
	}
}

// trim keeps the most frequent series that fit the limits, and merges the rest into api.Other. It consumes all.
func trim(all Summaries[series], l limits) Summaries[series] {
	kept, names := Summaries[series]{}, newNames(l)
	for _, s := range byFrequency(all) {
		kept.absorb(names.admit(s, time.Time{}), all[s])
	}
	return kept
}

func byFrequency(all Summaries[series]) []series {
	return slices.SortedFunc(maps.Keys(all), func(a, b series) int {
		return cmp.Or(cmp.Compare(all[b].Count, all[a].Count), cmp.Compare(a.service, b.service), cmp.Compare(a.operation, b.operation))
	})
}

// cleanName returns valid UTF-8 of at most maxNameBytes, which shares no memory with a longer name.
func cleanName(name string) string {
	if len(name) > maxNameBytes {
		name = strings.Clone(name[:maxNameBytes])
	}
	return strings.ToValidUTF8(name, "")
}
