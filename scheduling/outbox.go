package scheduling

import (
	"context"

	"nekoq/internal/share"
	"nekoq/services/console"
)

// outbox decides which alerts or emails the leader sends next. They start in order, but the places in flight are
// shared by top area, so that a receiver that hangs delays only its own area. It lasts for one term.
type outbox struct {
	limit    int64
	inFlight *share.Counter

	waiting  map[string][]outboxItem // by top area, oldest first
	known    map[uint64]bool         // waiting or started
	started  map[uint64]string       // the top area, by ID
	arrivals uint64
}

type outboxItem struct{ id, arrival uint64 }

func newOutbox(limit int64, inFlight *share.Counter) *outbox {
	return &outbox{
		limit: limit, inFlight: inFlight,
		waiting: map[string][]outboxItem{}, known: map[uint64]bool{}, started: map[uint64]string{},
	}
}

// add queues an item, unless it is waiting or in flight.
func (o *outbox) add(id uint64, area string) {
	if o.known[id] {
		return
	}
	o.known[id] = true
	o.arrivals++
	o.waiting[area] = append(o.waiting[area], outboxItem{id, o.arrivals})
}

// start returns the oldest item that may be sent now.
func (o *outbox) start() (id uint64, ok bool) {
	used := o.inFlight.Used()
	if used >= share.Ceiling(o.limit) {
		return 0, false
	}

	var oldest outboxItem
	var oldestArea string
	for area, items := range o.waiting {
		isOlder := !ok || items[0].arrival < oldest.arrival
		if isOlder && share.Allows(o.limit, used, o.inFlight.Held(area), 1) {
			oldest, oldestArea, ok = items[0], area, true
		}
	}
	if !ok {
		return 0, false
	}

	o.waiting[oldestArea] = o.waiting[oldestArea][1:]
	if len(o.waiting[oldestArea]) == 0 {
		delete(o.waiting, oldestArea)
	}
	o.started[oldest.id] = oldestArea
	o.inFlight.Add(oldestArea, 1)
	return oldest.id, true
}

// finish frees the place of a started item.
func (o *outbox) finish(id uint64) {
	o.inFlight.Release(o.started[id], 1)
	delete(o.started, id)
	delete(o.known, id)
}

// requeueIdle moves the started items that the engine is not busy with to the end of the queue. Their rows then
// show whether anything is left to send.
func (o *outbox) requeueIdle(busy map[uint64]bool) {
	for id, area := range o.started {
		if !busy[id] {
			o.finish(id)
			o.add(id, area)
		}
	}
}

// close frees all places at the end of the term.
func (o *outbox) close() {
	for id := range o.started {
		o.finish(id)
	}
}

// outboxRule warns on the leader when most places of an outbox are in use.
func outboxRule(name, items string, limit int64, inFlight *share.Counter) console.Rule {
	return console.SharedLimit{
		Name: name, Items: items, Link: "/portal/jobs",
		Remedy: "Fix or remove the receivers that do not respond; the leader's log names them",
		Usage: func(context.Context) share.Usage {
			return inFlight.Usage(share.Limit{Max: limit, Holders: share.Area})
		},
	}.Rule()
}
