package mqtt

import (
	"errors"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
)

// yieldBytes is the unwritten output of a subscriber at which the publisher lets the writers run.
const yieldBytes = 32 << 10

var errTooLarge = errors.New("the packet exceeds the subscriber's Maximum Packet Size")

// slowError is why a subscriber has missed a message. Few are logged, so its text is built on demand.
type slowError struct{ subscriber *connection }

func (e slowError) Error() string {
	return "subscriber " + memoryOwner{e.subscriber}.ClientName() + " reads too slowly, or the node lacks the memory (doors.memory_bytes)"
}

// liveSubscriptions delivers messages at QoS 0 to the clients of this node.
type liveSubscriptions struct {
	service *Service

	mu     sync.RWMutex
	tree   mqtttopic.Tree[*subscription]
	groups map[string]*members // by filter
}

// members are the clients of this node that have one shared subscription. They take turns for the messages
// that come from NATS.
type members struct {
	all  []*subscription
	turn atomic.Uint32
}

func newLiveSubscriptions(s *Service) *liveSubscriptions {
	return &liveSubscriptions{service: s, groups: map[string]*members{}}
}

// add adds or replaces subscriptions. No message comes between respond and that.
func (l *liveSubscriptions) add(added []*subscription, respond func()) {
	if len(added) == 0 {
		respond()
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	respond()

	for _, s := range added {
		_, isQueue := s.queue()
		switch _, shared := mqtttopic.CutShare(s.filter); {
		case isQueue:
		case shared:
			l.leaveGroup(s)
			if l.groups[s.filter] == nil {
				l.groups[s.filter] = &members{}
			}
			l.groups[s.filter].all = append(l.groups[s.filter].all, s)
		default:
			before := l.tree.Len()
			l.tree.Set(s.filter, s.key(), s)
			s.conn.liveFilters += l.tree.Len() - before
		}
	}
}

func (s *subscription) key() string { return strconv.FormatUint(s.conn.id, 36) }

func (l *liveSubscriptions) remove(s *subscription) {
	l.mu.Lock()
	defer l.mu.Unlock()

	before := l.tree.Len()
	l.tree.Delete(s.filter, s.key())
	s.conn.liveFilters -= before - l.tree.Len()
	l.leaveGroup(s)
}

func (l *liveSubscriptions) leaveGroup(s *subscription) {
	if g := l.groups[s.filter]; g != nil {
		g.all = slices.DeleteFunc(g.all, func(member *subscription) bool { return member.conn == s.conn })
		if len(g.all) == 0 {
			delete(l.groups, s.filter)
		}
	}
}

// receive delivers the copy of a NATS message that the node got for one filter.
func (l *liveSubscriptions) receive(filter string, in *nats.Msg) {
	var headers api.Headers
	for _, name := range slices.Sorted(maps.Keys(in.Header)) {
		for _, value := range in.Header[name] {
			headers = append(headers, api.Header{Name: name, Value: value})
		}
	}

	m, logged := foreignMessage(in.Subject, headers, in.Data)
	switch inner, shared := mqtttopic.CutShare(filter); {
	case logged || len(m.Topic) > packet.MaxTextBytes:
	case !shared:
		l.deliver(m, 0 /* from */, filter)
	case mqtttopic.Matches(inner, m.Topic):
		l.deliverToMember(m, filter)
	}
}

// overlap is what the matching subscriptions of one client add up to.
type overlap struct {
	mqtttable.Options
	first string // filter
}

// deliver sends one copy to each subscriber that does not get the message from its backlog. from is the
// publisher's backlog. NATS sends the node a copy for each filter, so if via is set, only those whose first
// matching filter that is get this one.
func (l *liveSubscriptions) deliver(m *message, from uint64, via string) {
	f := l.newFanOut(m)
	defer f.finish()
	l.mu.RLock()
	defer l.mu.RUnlock()

	var overlaps map[*connection]*overlap
	l.tree.Match(m.Topic, func(s *subscription) {
		switch c := s.conn; {
		case s.NoLocal && c.backlog == from: // [MQTT-3.8.3-3]
		case c.liveFilters == 1:
			var options mqtttable.Options
			options.Add(s.Subscription, m.qos, m.retain)
			if via == "" || via == s.filter {
				f.send(c, &options)
			}
		default:
			if overlaps == nil {
				overlaps = map[*connection]*overlap{}
			}
			if overlaps[c] == nil {
				overlaps[c] = &overlap{first: s.filter}
			}
			overlaps[c].Add(s.Subscription, m.qos, m.retain)
		}
	})

	for c, o := range overlaps {
		if via == "" || via == o.first {
			f.send(c, &o.Options)
		}
	}
}

func (l *liveSubscriptions) deliverToMember(m *message, filter string) {
	f := l.newFanOut(m)
	defer f.finish()
	l.mu.RLock()
	defer l.mu.RUnlock()

	g := l.groups[filter]
	if g == nil {
		return
	}
	var s *subscription
	for range g.all { // the last one gets it even if it lags too
		s = g.all[int(g.turn.Add(1))%len(g.all)]
		if s.conn.out.pendingBytes() < maxStoredOutput && f.mayRead(s.conn) {
			break
		}
	}

	var options mqtttable.Options
	options.Add(s.Subscription, 0 /* qos */, false /* retain */)
	f.send(s.conn, &options)
}

// fanOut is the delivery of one live message.
type fanOut struct {
	*message
	service    *Service
	permission readPermission
	properties packet.Properties
	shared     *sharedPayload
	lags       bool
}

func (l *liveSubscriptions) newFanOut(m *message) *fanOut {
	return &fanOut{message: m, service: l.service, permission: l.service.toRead(m.Topic), properties: propertiesFor(m.Properties, m.expiry, nil)}
}

func (f *fanOut) mayRead(c *connection) bool { return f.permission.check(c) == nil }

func (f *fanOut) send(c *connection, options *mqtttable.Options) {
	if options.QoS > 0 || !f.mayRead(c) {
		return
	}

	p := packet.Publish{Topic: f.Topic, Retain: options.Retain, Properties: propertiesFor(f.properties, 0, options.IDs), Payload: f.Payload}
	size := c.peer.PublishSize(&p)
	if !c.peer.Accepts(size) { // [MQTT-3.1.2-25]
		f.service.metrics.drop(droppedTooLarge, f.Topic, errTooLarge)
		return
	}

	if f.shared == nil && len(f.Payload) >= minSharedBytes {
		f.shared = sharePayload(f.Payload, c.listener.deps.Door)
	}
	unwritten := c.out.offerLive(&p, size, f.shared)
	if unwritten == 0 {
		f.service.metrics.drop(droppedSlow, f.Topic, slowError{c})
	}
	f.lags = f.lags || unwritten > yieldBytes
}

func (f *fanOut) finish() {
	f.shared.release()
	if f.lags { // waiting for them instead would let a stalled subscriber slow the publisher down
		runtime.Gosched()
	}
}
