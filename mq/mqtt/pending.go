package mqtt

import (
	"cmp"
	"maps"

	"github.com/zeebo/xxh3"

	"nekoq/mq/internal/table/mqtttable"
)

// maxPendingTopics limits the memory of pendingTopics. Beyond it, every topic counts as pending.
const maxPendingTopics = 4096

// pendingTopics has the topics of the entries that a connection has yet to send. It reads them only while a message
// of QoS 0 waits behind them, and each of them once.
type pendingTopics struct {
	last map[uint64]uint64 // hash of a topic → the sequence of its latest entry
	next uint64            // the first sequence that was not read
}

// mayHave reports whether an unsent entry up to a position can have the topic.
func (p *pendingTopics) mayHave(s *sender, topic string, upTo uint64) (bool, error) {
	end := s.row.Next
	if s.row.Gaps > 0 {
		gap, err := mqtttable.ReadFirstGap(s.view, s.backlog)
		if err != nil || gap.Position <= upTo {
			return true, err
		}
		end = gap.Next
	}

	unsent := s.delivery.next
	if len(p.last) == maxPendingTopics {
		maps.DeleteFunc(p.last, func(_, sequence uint64) bool { return sequence < unsent })
	}
	p.next = max(p.next, unsent)
	if err := p.read(s, end, upTo); err != nil {
		return true, err
	}

	sequence, exists := p.last[xxh3.HashString(topic)]
	return (exists && sequence >= unsent) || len(p.last) == maxPendingTopics, nil
}

// read adds the entries before the sequence end that are not after the position upTo.
func (p *pendingTopics) read(s *sender, end, upTo uint64) error {
	if p.last == nil {
		p.last = map[uint64]uint64{}
	}

	var damage error
	err := mqtttable.ScanEntries(s.view, s.backlog, p.next, end, func(sequence uint64, e *mqtttable.Entry) bool {
		if e.Position > upTo || len(p.last) == maxPendingTopics {
			return false
		}

		if !e.Received && e.Loan == nil {
			var m mqtttable.Message
			m, damage = e.Read(s.view)
			p.last[xxh3.HashString(m.Topic)] = sequence
		}
		p.next = sequence + 1
		return damage == nil
	})
	return cmp.Or(err, damage)
}
