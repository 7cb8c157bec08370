package registry

import (
	"strings"
	"time"

	"nekoq/naming/api"
)

// history is a ring buffer of recent instance changes in all services, for display to users.
type history struct {
	list []historyEvent
	next int
}

type historyEvent struct {
	hash   uint64 // identifies the set, since set numbers are reused
	at     int64  // Unix milliseconds
	id     string
	status string
	reason string
}

func (h *history) init(size int) { h.list = make([]historyEvent, 0, min(size, 1024)); h.next = 0 }

func (r *Registry) addHistory(s *set, id, status, reason string) {
	h := &r.history
	if r.opts.HistorySize == 0 {
		return
	}
	id = strings.Clone(id) // or it would keep the whole record of its entry in memory
	m := historyEvent{hash: s.hash, at: r.now.unixMilli, id: id, status: status, reason: reason}
	if len(h.list) < r.opts.HistorySize {
		h.list = append(h.list, m)
	} else {
		h.list[h.next%len(h.list)] = m
	}
	h.next++
}

// AddHistoryEvent adds an event to the history, for a change that happened outside the registry.
func (r *Registry) AddHistoryEvent(area, lower, id, status, reason string) {
	r.lock()
	defer r.mu.Unlock()
	r.addHistory(&set{hash: setHash(area, lower)}, id, status, reason)
}

// recordHistory adds an event that describes the change from old to e.
func (r *Registry) recordHistory(s *set, old, e *entry, wasAlive, isAlive bool) {
	switch {
	case e.kind != kindInstance:
		r.recordResultsHistory(s, old, e, wasAlive, isAlive)
	case isAlive && !wasAlive:
		r.addHistory(s, e.id(), "registered", "")
	case wasAlive && !isAlive && e.claim == claimDeregistered:
		r.addHistory(s, e.id(), "deregistered", "")
	case wasAlive && !isAlive:
		r.addHistory(s, e.id(), "removed", "no heartbeat from its client for "+formatTenths(r.heads.list[old.head].timeouts.Remove))
	case old.clock != e.clock || old.run != e.run:
		r.addHistory(s, e.id(), "registered", "registered again")
	case e.status() == Critical:
		r.addHistory(s, e.id(), e.status().String(), "no heartbeat from its client for "+formatTenths(r.heads.list[e.head].timeouts.Unhealthy))
	default:
		r.addHistory(s, e.id(), e.status().String(), "heartbeats have resumed")
	}
}

func formatTenths(tenths uint32) string {
	return (time.Duration(tenths) * 100 * time.Millisecond).String()
}

// History returns up to limit history events of a service in an area, newest first. An empty id selects all instances.
func (r *Registry) History(area, lower, id string, limit int) []api.StatusChange {
	r.mu.RLock()
	defer r.mu.RUnlock()
	hash := setHash(area, lower)
	out := []api.StatusChange{}
	h := &r.history
	for i := 1; i <= len(h.list) && len(out) < limit; i++ {
		m := &h.list[(h.next-i)%len(h.list)]
		if m.hash == hash && (id == "" || id == m.id) {
			out = append(out, api.StatusChange{ID: m.id, Status: m.status, Reason: m.reason, Time: time.UnixMilli(m.at).UTC()})
		}
	}
	return out
}

// String returns the name of the status in the API.
func (s Status) String() string {
	switch s {
	case Passing:
		return "passing"
	case Warning:
		return "warning"
	}
	return "critical"
}

// StatusOf parses a status name. An unknown name is Critical.
func StatusOf(text string) Status {
	switch text {
	case "passing":
		return Passing
	case "warning":
		return Warning
	}
	return Critical
}
