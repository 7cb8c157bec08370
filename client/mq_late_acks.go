package client

import "slices"

// maxLateAcks is how many late acknowledgements a consumer remembers.
const maxLateAcks = 1000

// lateAck is what a consumer needs to repeat a late acknowledgement.
type lateAck struct {
	receipt   string
	isRefused bool // or unanswered
}

// lateAcks has the most recent late acknowledgements of a consumer. The zero value is empty.
type lateAcks struct {
	byID map[string]lateAck
	ids  []string // oldest first
}

func (l *lateAcks) add(id string, ack lateAck) {
	if l.byID == nil {
		l.byID = map[string]lateAck{}
	}

	l.remove(id)
	if len(l.ids) == maxLateAcks {
		l.remove(l.ids[0])
	}
	l.byID[id] = ack
	l.ids = append(l.ids, id)
}

func (l *lateAcks) remove(id string) {
	if _, ok := l.byID[id]; !ok {
		return
	}

	delete(l.byID, id)
	i := slices.Index(l.ids, id)
	l.ids = slices.Delete(l.ids, i, i+1)
}
