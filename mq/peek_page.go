package mq

import (
	"cmp"
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// maxScannedPerPage limits the messages that one page of a search examines.
const maxScannedPerPage = 20_000

// messagePage collects one page of a peek from the three tables that hold a group's messages.
type messagePage struct {
	req   *api.PeekRequest
	view  *state.View
	group uint64

	cursorPrefix []byte // names the section in the cursor of the next page

	list    *api.MessageList
	scanned int
	isFull  bool
}

// messageSection is the part of a list that comes from one table.
type messageSection struct {
	states []string
	scan   func(p *messagePage, cursor []byte) error
	get    func(p *messagePage, id stored.ID) error
}

var messageSections = []messageSection{
	{stateNames, (*messagePage).scanQueued, (*messagePage).getQueued},
	{[]string{api.StateDelayed}, (*messagePage).scanDelayed, (*messagePage).getDelayed},
	{[]string{api.StateDead}, (*messagePage).scanDead, (*messagePage).getDead},
}

func (p *messagePage) fill() error {
	switch {
	case p.req.ID != "":
		return p.fillByID()
	case p.req.State == api.AllStates:
		return p.fillFromAllSections()
	}

	wanted := cmp.Or(p.req.State, api.StateReady)
	for _, section := range messageSections {
		if slices.Contains(section.states, wanted) {
			return section.scan(p, p.req.Cursor())
		}
	}
	return errs.Invalid("state", p.req.State, "ready, running, retrying, blocked, delayed, dead or all")
}

func (p *messagePage) fillByID() error {
	ids, err := parseIDs([]string{p.req.ID}, 1)
	if err != nil {
		return errs.Invalid("id", p.req.ID, "a message ID such as 1234-0; search for a deduplication ID instead")
	}

	for _, section := range messageSections {
		if err := section.get(p, ids[0]); err != nil {
			return err
		}
	}
	return nil
}

// fillFromAllSections lists one section after the other. Its cursor is the section's index, and then that section's cursor.
func (p *messagePage) fillFromAllSections() error {
	first, cursor := 0, p.req.Cursor()
	if len(cursor) > 0 {
		first, cursor = int(cursor[0]), cursor[1:]
	}

	for i := first; i < len(messageSections) && !p.isFull; i++ {
		p.cursorPrefix = []byte{byte(i)}
		if err := messageSections[i].scan(p, cursor); err != nil {
			return err
		}
		cursor = nil
	}
	return nil
}

// hasRoom reports whether the page may examine the message at a cursor. If not, the next page begins there.
func (p *messagePage) hasRoom(cursor []byte) bool {
	if operation.IsPageFull(&p.req.Page, p.list.Messages) || p.scanned == maxScannedPerPage {
		p.list.GoOnAt(slices.Concat(p.cursorPrefix, cursor))
		p.isFull = true
		return false
	}
	p.scanned++
	return true
}

// selectsState reports whether the request asks for the messages of a state.
func (p *messagePage) selectsState(name string) bool {
	isHeld := name == api.StateRunning || name == api.StateRetrying
	if p.req.Held != nil && *p.req.Held != isHeld {
		return false
	}
	return p.req.State == "" || p.req.State == api.AllStates || p.req.State == name
}

// add appends a message to the page if the request selects it. encoded is its stored form.
func (p *messagePage) add(message *api.Message, encoded []byte) {
	if p.selectsState(message.State) && matchesQuery(p.req.Query, message) {
		message.Properties = propertiesJSON(encoded)
		p.list.Messages = append(p.list.Messages, *message)
	}
}

func (p *messagePage) scanQueued(cursor []byte) error {
	statuses, err := queuetable.NewStatusReader(p.view, p.group)
	if err != nil {
		return err
	}

	scanErr := queuetable.ScanMessages(p.view, p.group, cursor, func(key []byte, m queuetable.QueuedMessage) bool {
		if !p.hasRoom(key) {
			return false
		}
		err = p.addQueued(&m, statuses.StatusOf(&m))
		return err == nil
	})
	return cmp.Or(scanErr, err)
}

func (p *messagePage) getQueued(id stored.ID) error {
	m, ok, err := queuetable.GetQueued(p.view, p.group, id)
	if !ok {
		return err
	}

	statuses, err := queuetable.NewStatusReader(p.view, p.group)
	if err != nil {
		return err
	}
	return p.addQueued(&m, statuses.StatusOf(&m))
}

func (p *messagePage) addQueued(m *queuetable.QueuedMessage, status queuetable.MessageStatus) error {
	if !p.selectsState(stateNames[status.State]) { // decoding is most of the cost of a long scan
		return nil
	}

	message, err := toAPIQueuedMessage(m, status)
	if err == nil {
		p.add(message, m.Message)
	}
	return err
}

func (p *messagePage) scanDelayed(cursor []byte) error {
	from, err := cursorID(cursor)
	if err != nil {
		return err
	}

	scanErr := queuetable.ScanDelayedFor(p.view, p.group, from, func(id stored.ID, d queuetable.DelayedMessage) bool {
		if !p.hasRoom([]byte(formatID(id))) {
			return false
		}
		err = p.addDelayed(id, &d)
		return err == nil
	})
	return cmp.Or(scanErr, err)
}

func (p *messagePage) getDelayed(wanted stored.ID) (err error) {
	scanErr := queuetable.ScanDelayedFor(p.view, p.group, wanted, func(id stored.ID, d queuetable.DelayedMessage) bool {
		if id == wanted {
			err = p.addDelayed(id, &d)
		}
		return false
	})
	return cmp.Or(scanErr, err)
}

func (p *messagePage) addDelayed(id stored.ID, d *queuetable.DelayedMessage) error {
	message, err := toAPIDelayedMessage(p.view, id, d)
	if err == nil {
		p.add(message, d.Message)
	}
	return err
}

func (p *messagePage) scanDead(cursor []byte) error {
	from, err := cursorID(cursor)
	if err != nil {
		return err
	}

	scanErr := queuetable.ScanDead(p.view, p.group, from, func(id stored.ID, d queuetable.DeadLetter) bool {
		if !p.hasRoom([]byte(formatID(id))) {
			return false
		}
		err = p.addDead(id, &d)
		return err == nil
	})
	return cmp.Or(scanErr, err)
}

func (p *messagePage) getDead(id stored.ID) error {
	d, ok, err := queuetable.GetDead(p.view, p.group, id)
	if err != nil || !ok {
		return err
	}
	return p.addDead(id, &d)
}

func (p *messagePage) addDead(id stored.ID, d *queuetable.DeadLetter) error {
	message, err := toAPIDeadLetter(id, d)
	if err == nil {
		p.add(message, d.Message)
	}
	return err
}
