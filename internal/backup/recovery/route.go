package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/command"
)

// Moment selects a past state, by at most one of its fields. The zero Moment is the newest state.
type Moment struct {
	At             time.Time
	BeforeRevision uint64
}

// route leads to a Moment.
type route struct {
	Moment
	catalog backuprepo.Catalog
	bases   []backuprepo.Base // any of them leads there; the newest is the quickest
	limit   limit
}

func routeToEnd(c backuprepo.Catalog) route {
	rt := route{catalog: c, limit: limit{last: c.Newest().Index}}
	for _, run := range c.Runs {
		rt.limit.last = max(rt.limit.last, run.Last)
	}
	rt.startFrom(func(backuprepo.Base) bool { return true })
	return rt
}

// startFrom chooses the newest full backup that is early enough, and the older ones whose log reaches it.
func (rt *route) startFrom(earlyEnough func(backuprepo.Base) bool) {
	rt.bases = nil
	for _, b := range slices.Backward(rt.catalog.Bases) {
		if reach, _ := rt.catalog.Reach(b); earlyEnough(b) && (rt.bases == nil || reach >= rt.bases[0].Index) {
			rt.bases = append(rt.bases, b)
		}
	}
}

func stopAtRevision(last uint64) stopFunc {
	return func(_ *command.Command, _, revision uint64) bool { return revision >= last }
}

// stopAfter stops at the first command after a time. That may precede the spanning segment, because a segment
// can have writes that are later than its name says. A command that precedes it and yet is later than
// the whole segment was stamped by a clock that was ahead.
func stopAfter(at time.Time, spanning backuprepo.Segment) stopFunc {
	end := spanning.Time.Add(time.Millisecond).UnixNano() // names round down
	return func(cmd *command.Command, index, _ uint64) bool {
		return cmd.Time > at.UnixNano() && (index >= spanning.First || cmd.Time < end)
	}
}

func describePeriods(periods []api.Period) string {
	const maxPeriods = 5
	if len(periods) == 0 {
		return "no moment can be restored"
	}
	var texts []string
	for _, p := range periods[max(len(periods)-maxPeriods, 0):] {
		texts = append(texts, backuprepo.FormatTime(p.From)+" to "+backuprepo.FormatTime(p.To))
	}
	return fmt.Sprintf("the last moment that can be restored is %s (periods: %s)",
		backuprepo.FormatTime(periods[len(periods)-1].To), strings.Join(texts, ", "))
}
