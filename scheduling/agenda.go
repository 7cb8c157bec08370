package scheduling

import (
	"cmp"

	"github.com/tidwall/btree"

	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// agenda is what the leader keeps in memory of due times: those of this hour and the next. All
// others are rows on disk.
type agenda struct {
	times *btree.BTreeG[entry]
	jobs  map[uint32]uint64
	until uint32 // the last hour that it has
	ahead entry  // where listAhead goes on
}

type entry struct {
	at  uint64
	job uint32
}

func newAgenda() *agenda {
	less := func(a, b entry) bool { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.job, b.job)) < 0 }
	return &agenda{times: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}), jobs: map[uint32]uint64{}}
}

// set notes when a job is due, 0 for never. What is not of these hours is left to the rows.
func (a *agenda) set(job uint32, at uint64) {
	if old, ok := a.jobs[job]; ok {
		a.times.Delete(entry{old, job})
		delete(a.jobs, job)
	}
	if at != 0 && table.HourOf(at) <= a.until {
		a.times.Set(entry{at, job})
		a.jobs[job] = at
	}
}

// load reads the hours up to the next one. all begins anew, and reads what is overdue too.
func (a *agenda) load(v *state.View, now uint64, all bool) error {
	next := table.HourOf(now) + 1
	if all {
		a.times.Clear()
		clear(a.jobs)
		a.until = 0
	}
	if a.until >= next {
		return nil
	}

	from := a.until + 1
	if all {
		from = next
	}
	a.until = next
	var err error
	for hour := from; hour <= next && err == nil; hour++ {
		table.EachDue(v, hour, all, func(job uint32) {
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

// takeDue takes the jobs that are due, the longest overdue first.
func (a *agenda) takeDue(now uint64, most int) (jobs []uint32) {
	for len(jobs) < most {
		first, ok := a.times.Min()
		if !ok || first.at > now {
			break
		}
		a.set(first.job, 0)
		jobs = append(jobs, first.job)
	}
	return jobs
}

// hasDueBy tells whether a job is due up to a time.
func (a *agenda) hasDueBy(until uint64) bool {
	first, ok := a.times.Min()
	return ok && first.at <= until
}

// listAhead gives jobs that are due up to a time, from where the call before has ended.
func (a *agenda) listAhead(until uint64, most int) (jobs []uint32) {
	from := a.ahead
	a.ahead = entry{at: until + 1}
	a.times.Ascend(from, func(e entry) bool {
		if e.at > until {
			return false
		}
		if len(jobs) == most {
			a.ahead = e
			return false
		}
		jobs = append(jobs, e.job)
		return true
	})
	return jobs
}
