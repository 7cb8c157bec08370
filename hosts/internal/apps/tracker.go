package apps

import (
	"reflect"

	"nekoq/hosts/internal/table"
	"nekoq/internal/statetable"
)

// tracker follows the progress of one app from view to view, and reads only the hosts that have changed.
type tracker struct {
	progress *progress

	// What progress was derived from.
	journal table.Journal
	app     table.App       // without its revision, which changes with every pin
	within  map[string]bool // see appView
}

// update returns the progress in a view. The next call modifies the result.
func (t *tracker) update(a *appView) (_ *progress, err error) {
	journal := table.JournalOf(a.view)
	app := *a.App
	app.Revision = 0

	changed, valid := journal.Since(t.journal)
	valid = valid && reflect.DeepEqual(app, t.app)
	for area, within := range t.within {
		valid = valid && within == a.service.Within(area, a.Area())
	}

	old := t.progress
	if valid {
		a.within = t.within
		err = t.reread(a, changed)
	} else if t.progress, err = a.loadProgress(); err == nil && old != nil && old.Step == t.progress.Step {
		for _, m := range sorted(t.progress.all()) {
			t.progress.remove(m)
			m.continueWait(old.find(m.Name))
			t.progress.add(m)
		}
	}
	if err == nil && t.progress.lostHook != nil { // its late report changes only its release
		t.progress.lostHook, err = a.lostHook()
	}
	if err != nil {
		*t = tracker{}
		return nil, err
	}
	t.journal = journal
	t.app = app
	t.within = a.within
	return t.progress, nil
}

// reread updates the members and pins of the named hosts. After an error, the progress must be discarded.
func (t *tracker) reread(a *appView, names []string) error {
	for _, name := range names {
		host, err := statetable.Get[table.Host](a.view, table.Hosts, []byte(name))
		if err != nil {
			return err
		}
		var instances []instance
		if host != nil {
			if instances, err = a.instances([]*table.Host{host}); err != nil {
				return err
			}
		}
		pin, err := table.GetPin(a.view, a.Key, name)
		if err != nil {
			return err
		}

		if len(instances) == 0 {
			t.progress.setMember(name, nil)
		}
		if err := a.setMembers(t.progress, instances); err != nil {
			return err
		}
		t.progress.setPin(name, pin)
	}
	return nil
}
