package audit

import (
	"slices"
	"strings"

	"nekoq/services/audit/internal/table"
	"nekoq/services/state"
)

// Actors returns the actor, as "listener:name", that changed a resource of the given kind at each of the
// store revisions. It omits the revisions that the audit log no longer has.
func Actors(r state.Reader, kind string, revisions []uint64) (map[uint64]string, error) {
	wanted, actors := slices.Sorted(slices.Values(revisions)), map[uint64]string{}
	err := table.ScanNewestFirst(r, 0, func(l *table.Line) bool {
		// Entries with a node are rejected or unreplicated requests, which have no revision of their own.
		if _, found := slices.BinarySearch(wanted, l.Revision); found && l.Kind == kind && l.Node == "" {
			actors[l.Revision] = strings.Clone(l.Actor)
		}
		return len(actors) < len(wanted)
	})
	return actors, err
}
