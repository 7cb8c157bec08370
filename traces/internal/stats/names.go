package stats

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/share"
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
	role               role
}

// limits bound the number of names. The name api.Other is always available and does not count.
type limits struct{ services, operationsPerService, operations int }

var admittedLimits = limits{services: api.MaxServices, operationsPerService: api.MaxOperations, operations: 10_000}

// storedLimits include the names that small users get beyond admittedLimits.
var storedLimits = limits{
	services:             int(share.Ceiling(int64(admittedLimits.services))),
	operationsPerService: admittedLimits.operationsPerService,
	operations:           int(share.Ceiling(int64(admittedLimits.operations))),
}

// names admits service and operation names up to its limits, which are shared by user.
type names struct {
	limits
	byService map[string]*serviceNames

	servicesByUser, operationsByUser share.Counter
}

type serviceNames struct {
	user       string // its first sender, for whom its operations count too
	lastUse    time.Time
	operations map[string]*time.Time // last use
}

func newNames(l limits) *names { return &names{limits: l, byService: map[string]*serviceNames{}} }

// admit is admitFor where the senders are no longer known.
func (n *names) admit(s series, now time.Time) series { return n.admitFor("", s, now) }

// admitFor returns the series under which a user's spans count: their own, or one with api.Other.
func (n *names) admitFor(user string, s series, now time.Time) series {
	service := n.byService[s.service]
	if service == nil {
		if s.service == api.Other || !n.servicesByUser.Acquire(int64(n.services), user, 1) {
			return series{api.Other, api.Other, s.role}
		}
		service = &serviceNames{user: user, operations: map[string]*time.Time{}}
		n.byService[s.service] = service
	}
	service.lastUse = now

	lastUse := service.operations[s.operation]
	if lastUse == nil {
		fitsService := s.operation != api.Other && len(service.operations) < n.operationsPerService
		if !fitsService || !n.operationsByUser.Acquire(int64(n.operations), service.user, 1) {
			return series{s.service, api.Other, s.role}
		}
		lastUse = new(time.Time)
		service.operations[s.operation] = lastUse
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
		before := len(service.operations)
		maps.DeleteFunc(service.operations, func(_ string, lastUse *time.Time) bool { return now.Sub(*lastUse) > idleTime })
		n.operationsByUser.Release(service.user, int64(before-len(service.operations)))

		if now.Sub(service.lastUse) > idleTime {
			delete(n.byService, name)
			n.servicesByUser.Release(service.user, 1)
		}
	}
}

// ServiceUsage returns how many service names each user has.
func (s *Stats) ServiceUsage() share.Usage {
	return s.names.servicesByUser.Usage(share.Limit{Max: int64(s.names.services), Holders: share.User})
}

// OperationUsage returns how many operation names each user has.
func (s *Stats) OperationUsage() share.Usage {
	return s.names.operationsByUser.Usage(share.Limit{Max: int64(s.names.operations), Holders: share.User})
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
