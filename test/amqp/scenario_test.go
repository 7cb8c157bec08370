package amqp_test

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// tap is a queue and its consumer. It gets a copy of every dead letter, so that no step ends while one is in transit.
const tap = "tap"

// scenario generates steps from a seed. It learns the state from RabbitMQ's replies, and uses it only to choose
// steps that are mostly valid and have one possible outcome.
type scenario struct {
	lockstep
	*rand.Rand

	steps, messages int
	exchanges       map[string]table // the declarations; an auto-delete exchange may be gone
	queues          map[string]table
	bindings        []method // some may be gone
	channels        []*channelState
	seen            map[string]int // see count
}

type channelState struct {
	place
	consumers                 map[string]table // the fields of basic.consume
	unacked                   []delivery
	transactional, confirming bool
	sharedPrefetch            bool
}

type delivery struct {
	tags            [2]int // on each side
	step            int
	queue, consumer string
	// interleaved is set if other consumers of the channel got messages in the same step.
	interleaved bool
}

func newScenario(t *testing.T, seed uint64, reference, other *broker) *scenario {
	s := &scenario{
		lockstep: lockstep{t: t, sides: [2]*side{newSide(reference), newSide(other)}, owners: map[string]int{}},
		Rand:     rand.New(rand.NewPCG(seed, 0)), exchanges: map[string]table{}, queues: map[string]table{}, seen: map[string]int{},
	}
	for connection := range tapConnection {
		for number := 1; number < observerChannel; number++ {
			s.channels = append(s.channels, &channelState{place: place{connection, number}, consumers: map[string]table{}})
		}
	}
	return s
}

// run returns the first contradiction between the brokers. It fails the test if one of them only falls behind.
func (s *scenario) run(steps int) error {
	s.declareDeadLetterExchanges()
	for range 3 {
		s.declareExchange(s.channels[0])
		s.declareQueue(s.channels[0])
	}

	// Each seed has its own mix, so that some build up backlogs and others churn.
	var mix []func(*scenario, *channelState)
	for _, a := range actions {
		for range a.weight * (1 + s.IntN(3)) {
			mix = append(mix, a.run)
		}
	}
	for s.steps < steps && s.mismatch == nil {
		pick(s, mix...)(s, pick(s, s.channels...))
	}

	s.drain()
	return s.mismatch
}

// drain compares the messages that remain.
func (s *scenario) drain() {
	for _, ch := range s.channels {
		s.closeChannel(ch)
	}
	for _, name := range sortedKeys(s.queues) {
		s.do(place{s.owners[name], 1}, "basic.consume", table{"queue": name, "no-ack": true})
	}
}

// do runs one step, and reports whether it succeeded.
func (s *scenario) do(p place, name string, batch ...table) bool {
	if s.mismatch != nil {
		return false
	}
	s.steps++
	reply := s.step(p, name, batch...)
	if s.mismatch != nil {
		return false
	}

	if reply.is("queue.declare-ok") && s.queues[reply.text("queue")] == nil {
		s.queues[reply.text("queue")], s.owners[reply.text("queue")] = batch[0], p.connection
	}
	for name, state := range s.sides[0].queues {
		if state.number("code") == 404 {
			delete(s.queues, name)
			delete(s.owners, name)
		}
	}

	for _, ch := range s.channels {
		if ch.place == p && reply.is("basic.consume-ok") {
			ch.consumers[reply.text("consumer")] = batch[0]
		}
		s.track(ch, batch[0])
		if ch.place == p && reply.is("channel.close", "channel.close-ok", "connection.close") {
			*ch = channelState{place: p, consumers: map[string]table{}}
		}
	}
	s.count()
	return !reply.has("code")
}

// track records the deliveries and cancels that a channel got in the last step.
func (s *scenario) track(ch *channelState, request table) {
	first, sources := len(ch.unacked), map[stream]bool{}
	for _, key := range s.sides[0].sortedStreams() {
		if key.place != ch.place {
			continue
		}
		for i, m := range s.sides[0].streams[key] {
			switch {
			case m.is("basic.cancel", "basic.cancel-ok"):
				delete(ch.consumers, m.text("consumer"))
			case m.is("basic.get-ok") && !request.flag("no-ack"), m.is("basic.deliver") && !ch.consumers[m.text("consumer")].flag("no-ack"):
				tags := [2]int{m.number("tag"), s.sides[1].streams[key][i].number("tag")}
				queue := cmp.Or(ch.consumers[m.text("consumer")].text("queue"), request.text("queue"))
				ch.unacked, sources[key] = append(ch.unacked, delivery{tags: tags, step: s.steps, queue: queue, consumer: m.text("consumer")}), true
			}
		}
	}
	for i := first; i < len(ch.unacked); i++ {
		ch.unacked[i].interleaved = len(sources) > 1
	}
}

// count adds the methods, reply codes and reasons of death in the last step to seen.
func (s *scenario) count() {
	for _, methods := range s.sides[0].streams {
		for _, m := range methods {
			s.seen[m.name]++
			if m.has("code") {
				s.seen[strconv.Itoa(m.number("code"))]++
			}
			if m.flag("redelivered") {
				s.seen["redelivered"]++
			}
			for _, death := range deaths(m) {
				s.seen[death.(table).text("reason")]++
			}
		}
	}
}

func (s *scenario) consumerCount(queue string) int {
	return s.sides[0].queues[queue].number("consumers")
}

func (s *scenario) hasArgument(queue, name string) bool {
	return s.queues[queue].nested("arguments").has(name)
}

// usedElsewhere reports whether another channel consumes from the queue or holds a message of it.
func (s *scenario) usedElsewhere(queue string, except *channelState) bool {
	return slices.ContainsFunc(s.channels, func(ch *channelState) bool {
		return ch != except && (ch.consumes(queue) || ch.holds(queue))
	})
}

func (ch *channelState) holds(queue string) bool {
	return slices.ContainsFunc(ch.unacked, func(d delivery) bool { return d.queue == queue })
}

// holdsFromSeveralConsumers reports whether RabbitMQ would split a settlement of all messages of some queue.
func (ch *channelState) holdsFromSeveralConsumers() bool {
	return slices.ContainsFunc(ch.unacked, func(a delivery) bool {
		return slices.ContainsFunc(ch.unacked, func(b delivery) bool { return a.queue == b.queue && a.consumer != b.consumer })
	})
}

func (ch *channelState) consumes(queue string) bool {
	return slices.ContainsFunc(sortedKeys(ch.consumers), func(tag string) bool { return ch.consumers[tag].text("queue") == queue })
}

// burstsRace reports whether the outcome of several publishes depends on how the broker batches them.
func (s *scenario) burstsRace() bool {
	for name, queue := range s.queues {
		consumed, prioritized := s.consumerCount(name) > 0, s.hasArgument(name, "x-max-priority")
		if (consumed && prioritized) || (bounded(queue) && (consumed || prioritized)) {
			return true
		}
	}
	return false
}

// mayRequeue is false if a requeue could overflow a queue that has a consumer, where the brokers differ. It is
// also false if the message could reach another consumer before its own one has room again.
func (s *scenario) mayRequeue(ch *channelState) bool {
	for _, consumer := range ch.consumers {
		if queue := consumer.text("queue"); bounded(s.queues[queue]) || s.consumerCount(queue) > 1 {
			return false
		}
	}
	return true
}

func bounded(queue table) bool {
	return slices.ContainsFunc([]string{"x-max-length", "x-max-length-bytes"}, queue.nested("arguments").has)
}

func (s *scenario) oneIn(n int) bool { return s.IntN(n) == 0 }

func pick[T any](s *scenario, choices ...T) T { return choices[s.IntN(len(choices))] }

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }
