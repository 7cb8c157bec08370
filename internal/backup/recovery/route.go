package recovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// Moment selects a past state, by at most one of its fields. The zero Moment is the newest state.
type Moment struct {
	At             time.Time
	BeforeRevision uint64
}

// route leads to a Moment. It is chosen from the names of the objects alone.
type route struct {
	Moment
	catalog backuprepo.Catalog
	forks   backuprepo.Forks
	bases   []backuprepo.Base // any of them leads there; the newest is the quickest
	limit   limit
}

// logScan finds a time among the names of the segments, without keeping them.
type logScan struct {
	at       time.Time
	last     backuprepo.Segment // of those so far
	spanning backuprepo.Segment // is not before at, and follows one that is
	span     time.Duration      // between those two; 0 if there is no such segment
}

// add takes the next segment of a listing.
func (l *logScan) add(s backuprepo.Segment) {
	previous := l.last
	l.last = s
	if !previous.Time.Before(l.at) || s.Time.Before(l.at) {
		return
	}

	// After a step of the clock, several segments can span a time. The one that spans the step is the longest.
	span := s.Time.Sub(previous.Time)
	if !l.found() || span < l.span {
		l.spanning = s
		l.span = span
	}
}

func (l *logScan) found() bool { return l.span != 0 }

// routeTo returns the route to a moment. It has no full backups if all are later than that.
func routeTo(at Moment, c backuprepo.Catalog, log *logScan) route {
	rt := routeToEnd(c)
	rt.Moment = at
	switch {
	case at.BeforeRevision > 0:
		rt.stopBefore(at.BeforeRevision)
		rt.startFrom(func(b backuprepo.Base) bool { return b.Revision < at.BeforeRevision })
	case !at.At.IsZero():
		rt.limit = limit{last: log.spanning.Last, stop: stopAfter(at.At, log.spanning)}
		rt.startFrom(func(b backuprepo.Base) bool {
			laterInLog := log.found() && b.Index > log.spanning.Last // although a wrong clock may have dated it earlier
			return !b.Time.After(at.At) && !laterInLog
		})
	}
	return rt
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
		if !earlyEnough(b) {
			continue
		}
		reach, _ := rt.catalog.Reach(b)
		if len(rt.bases) == 0 || reach >= rt.bases[0].Index {
			rt.bases = append(rt.bases, b)
		}
	}
}

// streamBases returns the full backups that are not after the moment. Their streams need no log. An earlier one
// that lies in a fork may be of another history.
func (rt *route) streamBases() []backuprepo.Base {
	earlier := backuprepo.Catalog{Bases: rt.catalog.Bases[:slices.Index(rt.catalog.Bases, rt.bases[0])]}
	return append(earlier.Without(rt.forks).Bases, rt.bases[0])
}

// basesAfter returns the full backups after the one with this name, oldest first, without those in a fork.
func (rt *route) basesAfter(name string) (bases []backuprepo.Base) {
	for _, b := range rt.catalog.Without(rt.forks).Bases {
		if b.Name() > name {
			bases = append(bases, b)
		}
	}
	return bases
}

// fitToLog checks that the log leads from the route's full backup to its moment. Where there is no log, as for
// LocalSwitch, it moves the moment back to that backup. lostLog is the result of checkLogReaches.
func (rt *route) fitToLog(log *logScan, lostLog error, now time.Time) (movedBack bool, err error) {
	base := rt.bases[0]
	hasLog := log.last.Last >= base.Index
	inFuture := rt.At.Sub(now) >= time.Minute

	switch {
	case base.Time.Equal(rt.At): // it needs no log
		rt.limit = limit{last: base.Index}
		return false, nil
	case lostLog != nil:
		return false, lostLog
	case rt.Moment == Moment{}:
		return false, nil
	case !hasLog && !inFuture:
		rt.Moment = Moment{At: base.Time}
		rt.limit = limit{last: base.Index}
		return true, nil
	case rt.BeforeRevision > 0: // only the replay can tell, since the names of segments have no revisions
		return false, nil
	case !log.found():
		return false, errs.New(errs.NotFound, "--at: the backup does not reach %s; %s", backuprepo.FormatTime(rt.At), describePeriods(rt.catalog.Periods()))
	default:
		return false, nil
	}
}

// stopBefore makes the route end before the write that has this store revision.
func (rt *route) stopBefore(revision uint64) {
	rt.BeforeRevision = revision
	rt.limit.stop = func(_ *command.Command, _, current uint64) bool { return current >= revision-1 }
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

// arrival is where the replay of a route has ended.
type arrival struct {
	revision   uint64    // of the state
	beforeLast uint64    // the revision before the last applied command
	moment     time.Time // see replayer
	err        error     // of the replay
}

// reachedRevision reports whether a route to a revision has all writes before it. Later damage does not matter then.
func (rt *route) reachedRevision(a arrival) bool {
	return rt.BeforeRevision > 0 && a.revision+1 >= rt.BeforeRevision && !errors.Is(a.err, errDiverged)
}

// passedRevision reports whether the last command has also written the revision that the route excludes.
func (rt *route) passedRevision(a arrival) bool {
	return rt.reachedRevision(a) && a.revision >= rt.BeforeRevision
}

// checkArrival returns an error if a replay has ended before the route's moment.
func (rt *route) checkArrival(a arrival) error {
	switch {
	case rt.reachedRevision(a):
		return nil
	case isUnusable(a.err):
		return errs.New(errs.CodeOf(a.err), "%s; the last moment before it that can be restored is %s",
			errs.From(a.err).Message, backuprepo.FormatTime(a.moment))
	case a.err != nil && !errors.Is(a.err, errStopped):
		return a.err
	case rt.BeforeRevision > 0:
		return errs.New(errs.NotFound, "--before-revision: the backup ends at store revision %d, before %d; %s",
			a.revision, rt.BeforeRevision, describePeriods(rt.catalog.Periods()))
	default:
		return nil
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
