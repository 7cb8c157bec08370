package scheduling

import (
	"cmp"

	"github.com/tidwall/btree"

	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// agenda is the leader's in-memory priority queue of each job's next due time. It covers the time until
// the end of the next hour; later due times are only in the Due table. Times are Unix milliseconds.
type agenda struct {
	byTime      *btree.BTreeG[agendaEntry]
	byJob       map[uint32]uint64
	lastHour    uint32      // the last hour that has been loaded
	aheadCursor agendaEntry // where listAhead resumes
}

type agendaEntry struct {
	at  uint64
	job uint32
}

func newAgenda() *agenda {
	less := func(a, b agendaEntry) bool { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.job, b.job)) < 0 }
	return &agenda{byTime: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}), byJob: map[uint32]uint64{}}
}

// set replaces a job's due time. A time that is 0 or beyond the loaded hours removes the job.
func (a *agenda) set(job uint32, at uint64) {
	if old, ok := a.byJob[job]; ok {
		a.byTime.Delete(agendaEntry{old, job})
		delete(a.byJob, job)
	}
	if at != 0 && table.HourOf(at) <= a.lastHour {
		a.byTime.Set(agendaEntry{at, job})
		a.byJob[job] = at
	}
}

// advance moves a job to a time, unless it is already at an earlier one.
func (a *agenda) advance(job uint32, at uint64) {
	if old, ok := a.byJob[job]; !ok || at < old {
		a.set(job, at)
	}
}

// load extends the agenda to the end of the next hour. With reset it rebuilds the agenda, including overdue jobs.
func (a *agenda) load(v *state.View, now uint64, reset bool) error {
	next := table.HourOf(now) + 1
	if reset {
		a.byTime.Clear()
		clear(a.byJob)
		a.lastHour = next - 1 // with reset, EachDue also visits the earlier hours
	}
	if a.lastHour >= next {
		return nil
	}

	from := a.lastHour + 1
	a.lastHour = next
	var err error
	for hour := from; hour <= next && err == nil; hour++ {
		table.EachDue(v, hour, reset, func(job uint32) {
			plan, ok, readErr := table.ReadPlan(v, job)
			if readErr != nil {
				err = readErr
			}
			if ok {
				a.set(job, plan.Next)
			}
		})
	}
	return err
}

// takeDue removes and returns up to limit due jobs, earliest first.
func (a *agenda) takeDue(now uint64, limit int) (jobs []uint32) {
	for len(jobs) < limit {
		first, ok := a.byTime.Min()
		if !ok || first.at > now {
			break
		}
		a.set(first.job, 0)
		jobs = append(jobs, first.job)
	}
	return jobs
}

// hasDueBy reports whether any job is due at or before until.
func (a *agenda) hasDueBy(until uint64) bool {
	first, ok := a.byTime.Min()
	return ok && first.at <= until
}

// listAhead returns up to limit jobs that are due by until, without removing them. It resumes where the
// previous call stopped.
func (a *agenda) listAhead(until uint64, limit int) (jobs []uint32) {
	from := a.aheadCursor
	a.aheadCursor = agendaEntry{at: until + 1}
	a.byTime.Ascend(from, func(e agendaEntry) bool {
		if e.at > until {
			return false
		}
		if len(jobs) == limit {
			a.aheadCursor = e
			return false
		}
		jobs = append(jobs, e.job)
		return true
	})
	return jobs
}
