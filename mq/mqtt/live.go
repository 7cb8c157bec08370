package mqtt

import (
	"cmp"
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
	"nekoq/services/access/accesstable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// yieldBytes is the unwritten output of a subscriber at which the publisher lets the writers run.
const yieldBytes = 32 << 10

var (
	errTooLarge = errors.New("the packet exceeds the subscriber's Maximum Packet Size")
	errNoMember = errors.New("no member of the shared subscription may read it, or takes a packet of its size")
)

// slowError is why a subscriber has missed a message. Few are logged, so its text is built on demand.
type slowError struct{ subscriber *connection }

func (e slowError) Error() string {
	return "subscriber " + memoryOwner{e.subscriber}.ClientName() + " reads too slowly, or the node lacks the memory (doors.memory_bytes)"
}

// liveSubscriptions delivers messages at QoS 0 to the clients of this node.
type liveSubscriptions struct {
	listener *Listener
	service  *Service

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

func newLiveSubscriptions(l *Listener) *liveSubscriptions {
	return &liveSubscriptions{listener: l, service: l.service, groups: map[string]*members{}}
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

// sendRetainedUpTo gives all subscribers the messages that were retained from the node's position to a later one.
func (l *liveSubscriptions) sendRetainedUpTo(position uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	missed := retainedScan{from: l.listener.progress.Position() + 1, upTo: position, asLive: true, isLate: true}
	l.tree.Each(func(s *subscription) { s.conn.waitlist.addScan(s, missed) })
}

// messageFromNATS returns nil for a message that subscribers get from the log, or cannot get.
func messageFromNATS(in *nats.Msg) *message {
	var headers api.Headers
	for _, name := range slices.Sorted(maps.Keys(in.Header)) {
		for _, value := range in.Header[name] {
			headers = append(headers, api.Header{Name: name, Value: value})
		}
	}

	m, logged := foreignMessage(in.Subject, headers, in.Data)
	if logged || len(m.Topic) > packet.MaxTextBytes {
		return nil
	}
	return m
}

// deliverFromNATS delivers a message to the subscribers of each topic that has its subject.
func (l *liveSubscriptions) deliverFromNATS(m *message) {
	l.deliver(m, 0 /* from */)

	if literal := l.service.withEscapes(m); literal != nil {
		l.deliverExcept(literal, func(s *subscription) bool { return mqtttopic.Matches(s.filter, m.Topic) })
	}
}

// deliver sends one copy to each subscriber that does not get the message from its backlog. from is the
// publisher's backlog.
func (l *liveSubscriptions) deliver(m *message, from uint64) {
	l.deliverExcept(m, func(s *subscription) bool { return s.NoLocal && s.conn.backlog == from }) // [MQTT-3.8.3-3]
}

func (l *liveSubscriptions) deliverExcept(m *message, isSkipped func(*subscription) bool) {
	f := l.newFanOut(m)
	defer f.finish()
	l.mu.RLock()
	defer l.mu.RUnlock()

	overlaps := map[*connection]*mqtttable.Options{} // what the matching subscriptions of a client add up to
	l.tree.Match(m.Topic, func(s *subscription) {
		switch c := s.conn; {
		case isSkipped(s), !f.isCandidate(s):
		case c.liveFilters == 1:
			var options mqtttable.Options
			options.Add(s.Subscription, m.qos, m.retain)
			f.send(c, &options)
		default:
			if overlaps[c] == nil {
				overlaps[c] = &mqtttable.Options{}
			}
			overlaps[c].Add(s.Subscription, m.qos, m.retain)
		}
	})

	for c, options := range overlaps {
		f.send(c, options)
	}
}

// deliverToMember delivers a message from NATS to one member of a shared subscription.
func (l *liveSubscriptions) deliverToMember(m *message, filter string) {
	inner, _ := mqtttopic.CutShare(filter)
	if !mqtttopic.Matches(inner, m.Topic) {
		m = l.service.withEscapes(m)
		if m == nil || !mqtttopic.Matches(inner, m.Topic) {
			return
		}
	}

	f := l.newFanOut(m)
	defer f.finish()
	l.mu.RLock()
	defer l.mu.RUnlock()

	g := l.groups[filter]
	if g == nil {
		return
	}

	if s := g.choose(f); s != nil {
		f.send(s.conn, s.optionsForNATS())
	} else {
		l.passToGroup(m, g.all[0])
	}
}

func (s *subscription) optionsForNATS() *mqtttable.Options {
	var options mqtttable.Options
	options.Add(s.Subscription, 0 /* qos */, false /* retain */)
	return &options
}

// choose returns the next member that can take a message, if possible one that does not lag, or nil.
func (g *members) choose(f *fanOut) (chosen *subscription) {
	for range g.all {
		s := g.all[int(g.turn.Add(1))%len(g.all)]
		if !f.isCandidate(s) || !f.mayRead(s.conn) || !s.conn.peer.Accepts(f.messageFor(s.conn, s.optionsForNATS()).size) {
			continue
		}

		chosen = s
		if s.conn.out.pendingBytes() < maxStoredOutput {
			break
		}
	}
	return chosen
}

// passToGroup puts a message that no member on this node can take into the backlog of their shared subscription,
// if that has other members. The caller holds mu.
func (l *liveSubscriptions) passToGroup(m *message, member *subscription) {
	var group mqtttable.Backlog
	err := l.service.read(l.listener.ctx, replica.Stale, func(view *state.View) (err error) {
		group, err = mqtttable.ReadGroup(view, member.filter)
		return err
	})
	hasOthers := err == nil && group.Subscriptions > uint64(len(l.groups[member.filter].all))
	if !hasOthers {
		l.service.metrics.drop(droppedForbidden, m.Topic, errNoMember)
		return
	}

	release, ok := l.listener.transit.reserve(m)
	if !ok {
		l.service.metrics.drop(droppedLate, m.Topic, errBehindLog)
		return
	}
	op := mqtttable.Op{Publish: &mqtttable.Publish{Publication: m.publication(), Mode: mqtttable.BestEffort, Group: member.filter}}
	l.listener.batcher.add(member.conn, &request{op: op, size: m.memoryBytes(), done: func(result mqtttable.Result, err error) {
		release()
		if err != nil || result.Outcome != mqtttable.OK {
			l.service.metrics.drop(droppedRejected, m.Topic, cmp.Or[error](err, errDiskFull))
		}
	}})
}

// fanOut is the delivery of one live message.
type fanOut struct {
	*message
	service    *Service
	permission readPermission
	candidates *accesstable.MQTTCandidates // nil until it is needed
	properties packet.Properties           // without subscription identifiers
	out        liveMessage                 // for the current subscriber
	lags       bool
}

func (l *liveSubscriptions) newFanOut(m *message) *fanOut {
	f := &fanOut{message: m, service: l.service, permission: l.service.toRead(m.Topic)}
	f.out.Publish = packet.Publish{Topic: m.Topic, Properties: propertiesFor(m.Properties, m.expiry, nil), Payload: m.Payload}
	f.out.Escape()
	f.properties = f.out.Properties
	return f
}

// isCandidate returns false for a subscriber that certainly may not read the message. It is much cheaper than mayRead.
func (f *fanOut) isCandidate(s *subscription) bool {
	demand := f.permission.demand
	if demand == nil || s.Coverage == mqtttable.Whole {
		return true
	}

	if f.candidates == nil {
		users := f.service.deps.Replica.Current(accesstable.IndexName).(*accesstable.Directory)
		f.candidates = users.CandidatesFor(f.Topic, demand.Resource.Topic)
	}
	return f.candidates.Include(s.conn.caller.Name, s.conn.clientID)
}

func (f *fanOut) mayRead(c *connection) bool { return f.permission.check(c) == nil }

// messageFor returns the message of one subscriber, which is valid until the next call.
func (f *fanOut) messageFor(c *connection, options *mqtttable.Options) *liveMessage {
	m := &f.out
	m.Retain = options.Retain
	m.Properties = propertiesFor(f.properties, 0, options.IDs)
	m.size = c.peer.PublishSize(&m.Publish)
	return m
}

func (f *fanOut) send(c *connection, options *mqtttable.Options) {
	if options.QoS > 0 || !f.mayRead(c) {
		return
	}

	m := f.messageFor(c, options)
	if !c.peer.Accepts(m.size) { // [MQTT-3.1.2-25]
		f.service.metrics.drop(droppedTooLarge, f.Topic, errTooLarge)
		return
	}

	if m.shared == nil && len(f.Payload) >= minSharedBytes {
		m.shared = sharePayload(f.Payload, c.listener.deps.Door)
	}
	unwritten := c.waitlist.offer(m)
	if unwritten == 0 {
		f.service.metrics.drop(droppedSlow, f.Topic, slowError{c})
	}
	f.lags = f.lags || unwritten > yieldBytes
}

func (f *fanOut) finish() {
	f.out.shared.release()
	if f.lags { // waiting for them instead would let a stalled subscriber slow the publisher down
		runtime.Gosched()
	}
}
