package amqp_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// An action sends nothing if the channel's state does not suit it.
var actions = []struct {
	weight int
	run    func(*scenario, *channelState)
}{
	{4, (*scenario).declareExchange},
	{1, (*scenario).deleteExchange},
	{8, (*scenario).declareQueue},
	{2, (*scenario).deleteQueue},
	{1, (*scenario).purge},
	{12, (*scenario).bind},
	{2, (*scenario).unbind},
	{40, (*scenario).publish},
	{8, (*scenario).get},
	{8, (*scenario).consume},
	{4, (*scenario).cancel},
	{10, (*scenario).setPrefetch},
	{40, (*scenario).settle},
	{1, (*scenario).recover},
	{10, (*scenario).selectConfirms},
	{2, (*scenario).transact},
	{1, (*scenario).closeChannel},
	{1, (*scenario).closeConnection},
	{2, (*scenario).makeMistake},
}

var (
	exchangeNames = []string{"events", "logs.v1", "billing/eu", "交换"}
	queueNames    = []string{"orders", "celery@host.pidbox", "a b*", "jobs.low"}
)

const (
	deadSuffix = ".dead"
	hour       = 3_600_000 // a TTL that no run reaches
)

// declareDeadLetterExchanges gives each queue an exchange of its own, because dead letters of two queues would
// race. The tap has a connection of its own, which no step closes.
func (s *scenario) declareDeadLetterExchanges() {
	p := place{tapConnection, 1}
	s.step(p, "queue.declare", table{"queue": tap})
	s.step(p, "basic.consume", table{"queue": tap, "consumer": tap, "no-ack": true})
	for _, name := range queueNames {
		s.step(p, "exchange.declare", table{"exchange": name + deadSuffix, "type": "fanout"})
		s.step(p, "queue.bind", table{"exchange": name + deadSuffix, "queue": tap})
	}
	s.owners[tap] = tapConnection
}

// exchange returns the name of an exchange that probably exists.
func (s *scenario) exchange() string {
	if len(s.exchanges) == 0 || s.oneIn(6) {
		return pick(s, "amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match")
	}
	return pick(s, sortedKeys(s.exchanges)...)
}

// queue returns the name of a queue that the channel can probably use.
func (s *scenario) queue(ch *channelState) string {
	names := slices.DeleteFunc(sortedKeys(s.queues), func(name string) bool {
		return s.queues[name].flag("exclusive") && s.owners[name] != ch.connection
	})
	if len(names) == 0 || s.oneIn(20) {
		return pick(s, queueNames...)
	}
	return pick(s, names...)
}

func (s *scenario) key(words ...string) string {
	key := make([]string, pick(s, 0, 1, 1, 1, 2, 2, 3))
	for i := range key {
		key[i] = pick(s, words...)
	}
	return strings.Join(key, ".")
}

// some returns a table that has each field with a chance of one in n, and one of its values.
func (s *scenario) some(n int, choices map[string][]any) table {
	t := table{}
	for _, name := range sortedKeys(choices) {
		if s.oneIn(n) {
			t[name] = pick(s, choices[name]...)
		}
	}
	return t
}

func (s *scenario) matchableHeaders(one any) table {
	return s.some(2, map[string][]any{"size": {one, one, "1", 2}, "format": {"pdf", "zip", yes, null}, "x-zone": {"eu", "us"}})
}

func (s *scenario) declareExchange(ch *channelState) {
	name := pick(s, exchangeNames...)
	fields := s.exchanges[name]
	if fields == nil || s.oneIn(5) {
		fields = s.some(8, map[string][]any{"passive": {true}, "auto-delete": {true}, "internal": {true, false}, "no-wait": {true}})
		fields["exchange"], fields["durable"] = name, s.oneIn(2)
		fields["type"] = pick(s, "direct", "fanout", "topic", "topic", "headers")
		fields["arguments"] = s.some(4, map[string][]any{"alternate-exchange": {pick(s, exchangeNames...), "amq.fanout"}})
	}
	if s.do(ch.place, "exchange.declare", fields) && !fields.flag("passive") {
		s.exchanges[name] = fields
	}
}

func (s *scenario) deleteExchange(ch *channelState) {
	name := pick(s, exchangeNames...)
	if s.do(ch.place, "exchange.delete", table{"exchange": name, "if-unused": s.oneIn(2)}) {
		delete(s.exchanges, name)
	}
}

func (s *scenario) declareQueue(ch *channelState) {
	name := pick(s, queueNames...)
	if fields := s.queues[name]; fields != nil && !s.oneIn(5) {
		s.do(ch.place, "queue.declare", fields.with("passive", s.oneIn(3)))
		return
	}
	if s.oneIn(12) {
		s.do(ch.place, "queue.declare", table{"exclusive": true, "auto-delete": s.oneIn(2)})
		return
	}

	// RabbitMQ 3.10 would apply the settlement of a deleted queue's message to the new queue.
	for _, holder := range s.channels {
		if s.queues[name] == nil && holder.holds(name) {
			s.closeChannel(holder)
		}
	}

	fields := s.some(6, map[string][]any{"durable": {true}, "exclusive": {true}, "auto-delete": {true}})
	arguments := s.some(4, map[string][]any{
		"x-max-priority":           {1, scalar{'b', 5}, 12},
		"x-message-ttl":            {0, hour},
		"x-expires":                {hour},
		"x-single-active-consumer": {yes},
	})
	if s.oneIn(2) && arguments["x-message-ttl"] != 0 {
		limit := pick(s, table{"x-max-length": 1 + s.IntN(3)}, table{"x-max-length": scalar{'I', 2}}, table{"x-max-length-bytes": 8})
		maps.Copy(arguments, limit)
		maps.Copy(arguments, s.some(2, map[string][]any{"x-overflow": {"drop-head", "reject-publish", "reject-publish", "reject-publish-dlx"}}))
	}

	// The deletion of a temporary queue would race with its last dead letters.
	if !fields.flag("exclusive") && !fields.flag("auto-delete") && !s.oneIn(4) {
		arguments["x-dead-letter-exchange"] = name + deadSuffix
		if s.oneIn(3) {
			arguments["x-dead-letter-exchange"], arguments["x-dead-letter-routing-key"] = pick(s, name+deadSuffix, "", "missing"), tap
		}
	}
	s.do(ch.place, "queue.declare", fields.with("queue", name).with("arguments", arguments))
}

func (s *scenario) deleteQueue(ch *channelState) {
	queue := s.queue(ch)
	ifEmpty := s.oneIn(4) && s.queues[queue].nested("arguments").text("x-dead-letter-exchange") != "missing" // the brokers differ
	s.do(ch.place, "queue.delete", table{"queue": queue, "if-unused": s.oneIn(4), "if-empty": ifEmpty, "no-wait": s.oneIn(8)})
}

func (s *scenario) purge(ch *channelState) {
	s.do(ch.place, "queue.purge", table{"queue": s.queue(ch), "no-wait": s.oneIn(8)})
}

func (s *scenario) bind(ch *channelState) {
	fields := table{"exchange": s.exchange(), "key": s.key("a", "a", "b", "*", "#", "#", "")}
	if name := fields.text("exchange"); s.exchanges[name].text("type") == "headers" || name == "amq.headers" || s.oneIn(8) {
		fields["arguments"] = s.matchableHeaders(1)
		if !s.oneIn(4) {
			fields.nested("arguments")["x-match"] = pick(s, "all", "any", "all-with-x", "any-with-x")
		}
	}

	m := method{"queue.bind", fields.with("queue", s.queue(ch))}
	// A binding between two predeclared exchanges would outlive the scenario.
	if destination := s.exchange(); s.oneIn(3) && s.exchanges[destination] != nil {
		m = method{"exchange.bind", fields.with("destination", destination)}
	}
	if s.do(ch.place, m.name, m.with("no-wait", s.oneIn(8))) {
		s.bindings = append(s.bindings, m)
	}
}

func (s *scenario) unbind(ch *channelState) {
	if len(s.bindings) > 0 {
		m := pick(s, s.bindings...)
		s.do(ch.place, strings.Replace(m.name, "bind", "unbind", 1), m.table)
	}
}

var (
	propertyValues = map[string][]any{
		"content-type": {"application/json", ""}, "content-encoding": {"gzip"}, "delivery-mode": {1, 2},
		"correlation-id": {"7", "\xff\x00"}, "reply-to": {"replies"}, "expiration": {fmt.Sprint(hour)}, "message-id": {"same"},
		"timestamp": {0, 1_700_000_000}, "type": {"order"}, "user-id": {"guest"}, "app-id": {"shop"}, "cluster-id": {"eu"},
	}
	headerValues = []any{
		null, yes, -1, "", "猫\n",
		[]byte{0, 255},
		[]any{1, "a", null},
		table{"nested": table{}},
		scalar{'b', 0x80},
		scalar{'B', 0xff},
		scalar{'s', 0x8000},
		scalar{'u', 0xffff},
		scalar{'I', 7},
		scalar{'i', 7},
		scalar{'f', 0x3fc00000},
		scalar{'d', 0x3ff8 << 48},
		scalar{'D', 2<<32 | 150},
		scalar{'T', 1_700_000_000},
	}
)

func (s *scenario) message(ch *channelState, exchange string) table {
	key := func() string {
		if exchange == "" {
			return s.queue(ch)
		}
		return s.key("a", "a", "a", "b", "b", "")
	}

	s.messages++
	fields := s.some(10, propertyValues)
	fields["exchange"], fields["key"], fields["mandatory"] = exchange, key(), s.oneIn(2)
	fields["body"] = fmt.Sprint("m", s.messages)
	if s.oneIn(20) && !s.burstsRace() {
		fields["body"] = strings.Repeat(fields.text("body"), pick(s, 0, frameMax))
	}
	if s.oneIn(2) {
		fields["priority"] = pick(s, 0, 1, 2, 5, 11, 255)
	}

	if s.oneIn(2) {
		headers := s.matchableHeaders(pick[any](s, 1, scalar{'I', 1})).with("value", pick(s, headerValues...))
		// Names inside headers have no aliases.
		if extra := key(); s.oneIn(4) && !strings.Contains(fields.text("key")+extra, "amq.gen-") {
			headers[pick(s, "CC", "BCC")] = []any{extra}
		}
		fields["headers"] = headers
	}
	return fields
}

// publish uses one exchange for a batch, because an exception would race with the earlier messages' deliveries.
func (s *scenario) publish(ch *channelState) {
	if ch.transactional {
		s.transact(ch)
		return
	}

	exchange := pick(s, "", s.exchange())
	batch := []table{s.message(ch, exchange)}
	for s.oneIn(3) && !s.burstsRace() {
		batch = append(batch, s.message(ch, exchange))
	}
	s.do(ch.place, "basic.publish", batch...)
}

func (s *scenario) get(ch *channelState) {
	queue := s.queue(ch)
	noAck := s.oneIn(5) || (bounded(s.queues[queue]) && s.consumerCount(queue) > 0) // see consume
	s.do(ch.place, "basic.get", table{"queue": queue, "no-ack": noAck})
}

// consume leaves out a TTL of 0, where the brokers differ.
// It gives the consumers of a queue different priorities, and lets no two compete for a shared prefetch limit.
func (s *scenario) consume(ch *channelState) {
	queue := s.queue(ch)
	if (ch.sharedPrefetch && len(ch.consumers) > 0) || s.queues[queue].nested("arguments")["x-message-ttl"] == 0 {
		return
	}
	// If only one channel has messages of a bounded queue, closing a channel requeues none beside another consumer.
	// NekoQ then evicts in two rounds, which could leave other messages under a limit in bytes.
	if bounded(s.queues[queue]) && (ch.sharedPrefetch || s.usedElsewhere(queue, ch) || s.hasArgument(queue, "x-max-length-bytes")) {
		return
	}

	fields := table{"queue": queue, "consumer": pick(s, "", fmt.Sprint("c", s.steps)), "exclusive": s.oneIn(8)}
	fields["no-ack"] = s.oneIn(6) && !ch.sharedPrefetch // the brokers differ
	if s.consumerCount(queue) > 0 && !s.hasArgument(queue, "x-single-active-consumer") {
		fields["arguments"] = table{"x-priority": pick(s, s.steps, -s.steps)}
	}
	s.do(ch.place, "basic.consume", fields)
}

func (s *scenario) cancel(ch *channelState) {
	if len(ch.consumers) == 0 {
		return
	}

	// The brokers differ in when the next single active consumer gets a backlog.
	tag := pick(s, sortedKeys(ch.consumers)...)
	queue := ch.consumers[tag].text("queue")
	if !s.hasArgument(queue, "x-single-active-consumer") || s.sides[0].queues[queue].number("messages") == 0 {
		s.do(ch.place, "basic.cancel", table{"consumer": tag})
	}
}

// setPrefetch starts a shared limit only on an idle channel, because RabbitMQ counts from that moment.
func (s *scenario) setPrefetch(ch *channelState) {
	if ch.sharedPrefetch || (len(ch.consumers)+len(ch.unacked) == 0 && s.oneIn(3)) {
		ch.sharedPrefetch = true
		s.do(ch.place, "basic.qos", table{"count": 1 + s.IntN(3), "global": true})
	} else if len(ch.consumers) == 0 {
		s.do(ch.place, "basic.qos", table{"count": pick(s, 0, 1, 1, 2, 3)})
	}
}

func (s *scenario) settle(ch *channelState) {
	if len(ch.unacked) > 0 && !ch.transactional {
		s.settleSome(ch, s.oneIn(2))
	}
}

func (s *scenario) settleSome(ch *channelState, requeue bool) bool {
	name := pick(s, "basic.ack", "basic.nack", "basic.reject")
	requeue = requeue && s.mayRequeue(ch)
	prioritized := slices.ContainsFunc(ch.unacked, func(d delivery) bool { return s.hasArgument(d.queue, "x-max-priority") })
	if name == "basic.nack" && !requeue && prioritized {
		name = "basic.reject" // the brokers differ in the order of several dead letters
	}

	last := s.IntN(len(ch.unacked))
	first, multiple := last, name != "basic.reject" && !ch.holdsFromSeveralConsumers() && s.oneIn(3)
	if multiple {
		// The brokers may have numbered interleaved deliveries differently, so the range covers all of them.
		for first = 0; last+1 < len(ch.unacked) && ch.unacked[last].interleaved && ch.unacked[last+1].step == ch.unacked[last].step; {
			last++
		}
	}

	var tags [2]int
	if all := multiple && last+1 == len(ch.unacked) && s.oneIn(2); !all {
		for _, d := range ch.unacked[first : last+1] {
			tags = [2]int{max(tags[0], d.tags[0]), max(tags[1], d.tags[1])}
		}
	}
	ch.unacked = slices.Delete(ch.unacked, first, last+1)
	return s.do(ch.place, name, table{"tag": tags, "multiple": multiple, "requeue": requeue})
}

func (s *scenario) recover(ch *channelState) {
	if s.mayRequeue(ch) && !ch.holdsFromSeveralConsumers() {
		ch.unacked = nil
		s.do(ch.place, "basic.recover", table{"requeue": true})
	}
}

func (s *scenario) selectConfirms(ch *channelState) {
	if !ch.confirming {
		ch.confirming = s.do(ch.place, "confirm.select", table{"no-wait": s.oneIn(4)})
	}
}

// transact runs a whole transaction. It settles once, because RabbitMQ merges settlements.
func (s *scenario) transact(ch *channelState) {
	if !ch.transactional && ((ch.confirming && !s.oneIn(8)) || !s.do(ch.place, "tx.select", nil)) {
		return
	}
	ch.transactional = true

	size := 1 + s.IntN(3)
	if s.burstsRace() {
		size = 1
	}
	// The brokers differ when a queue rejects a part of a transaction.
	mayFail := slices.ContainsFunc(sortedKeys(s.queues), func(name string) bool {
		return strings.HasPrefix(s.queues[name].nested("arguments").text("x-overflow"), "reject")
	})
	unacked, ok, settled := slices.Clone(ch.unacked), true, false
	for i := 0; i < size && ok; i++ {
		if len(ch.unacked) > 0 && !settled && s.oneIn(2) {
			ok, settled = s.settleSome(ch, size == 1), true
		} else if !mayFail {
			ok = s.do(ch.place, "basic.publish", s.message(ch, pick(s, "", s.exchange())))
		}
	}

	if ok && s.oneIn(3) {
		ch.unacked = unacked
		s.do(ch.place, "tx.rollback", nil)
	} else if ok {
		s.do(ch.place, "tx.commit", nil)
	}
}

func (s *scenario) closeChannel(ch *channelState) {
	s.do(ch.place, "channel.close", table{"code": 200})
}

// closeConnection closes the other channels first, because their requeues would race.
func (s *scenario) closeConnection(ch *channelState) {
	for _, other := range s.channels {
		if other != ch && other.connection == ch.connection {
			s.closeChannel(other)
		}
	}

	m := pick(s, connectionMistakes...)
	if s.oneIn(2) {
		s.do(ch.place, m.name, m.table)
	} else {
		s.do(place{ch.connection, 0}, "connection.close", table{"code": 200})
		*ch = channelState{place: ch.place, consumers: map[string]table{}}
	}
}

func (s *scenario) makeMistake(ch *channelState) {
	m := pick(s, channelMistakes...)
	s.do(ch.place, m.name, m.table)
}
