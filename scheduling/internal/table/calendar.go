package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Calendar is a row of Calendars.
type Calendar struct {
	Name        string
	Days        []string
	Description string
	Stamp       Stamp
}

// Fields defines the stored encoding.
func (a *Calendar) Fields(c *record.Codec) {
	c.String(&a.Name)
	record.List(c, &a.Days, (*record.Codec).String)
	c.String(&a.Description)
	a.Stamp.Fields(c)
}

// applySetCalendar stores a calendar and reschedules the jobs that use it.
func applySetCalendar(tx *state.Tx, cmd *command.Command, p Calendar) ([]byte, error) {
	p.Stamp = stampOf(tx, cmd)
	row := putNamed(tx, Calendars, "calendar", p.Name, &p)

	for _, job := range jobsUsingCalendar(tx, p.Name) {
		_, plan, err := readExistingJob(tx, job)
		if err != nil {
			return nil, err
		}
		replan(tx, job, plan)
		putPlan(tx, job, plan)
	}
	return row, nil
}

func jobsUsingCalendar(tx *state.Tx, calendar string) []uint32 {
	return statetable.Keys(tx, Uses, prefixStart(calendar), prefixEnd(calendar), func(k []byte) uint32 { return decodeKey32(k[len(k)-4:]) })
}

func applyDeleteCalendar(tx *state.Tx, p Named) ([]byte, error) {
	if jobs := jobsUsingCalendar(tx, p.Name); len(jobs) > 0 {
		head, _, err := readExistingJob(tx, jobs[0])
		if err != nil {
			return nil, err
		}
		return nil, errs.New(errs.Conflict, "calendar: %d jobs use %q, including %s/%s; change them first",
			len(jobs), p.Name, head.Area, head.Name).
			With(errs.Detail{Field: "calendar", Value: p.Name})
	}
	return deleteNamed(tx, Calendars, "calendar", p.Name)
}
