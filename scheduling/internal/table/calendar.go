package table

import (
	"nekoq/services/command"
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

	for _, job := range jobsUsing(tx, Uses, p.Name) {
		_, plan, err := readExistingJob(tx, job)
		if err != nil {
			return nil, err
		}
		replan(tx, job, plan)
		putPlan(tx, job, plan)
	}
	return row, nil
}

func applyDeleteCalendar(tx *state.Tx, p Named) ([]byte, error) {
	if err := checkUnused(tx, Uses, "calendar", p.Name); err != nil {
		return nil, err
	}
	return deleteNamed(tx, Calendars, "calendar", p.Name)
}
