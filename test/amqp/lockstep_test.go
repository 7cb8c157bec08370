package amqp_test

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"nekoq/services/testkit/wait"
)

const (
	// tapConnection receives the dead letters. The connections below it run the steps.
	tapConnection = 2
	// observerChannel counts the messages and consumers of queues. The channels below it run the steps.
	observerChannel = 3
)

// place identifies a channel on both brokers.
type place struct{ connection, channel int }

func (p place) String() string { return fmt.Sprintf("%c%d", 'A'+p.connection, p.channel) }

// stream is a sequence of methods whose order the protocol defines. Different streams may interleave in any way.
type stream struct {
	place
	name string
}

// outcome is all that one step caused on one broker.
type outcome struct {
	streams map[stream][]method
	queues  map[string]method // the replies to passive declares
}

func (o outcome) sortedStreams() []stream {
	return slices.SortedFunc(maps.Keys(o.streams), func(a, b stream) int {
		return strings.Compare(a.String()+a.name, b.String()+b.name)
	})
}

func (o outcome) methods() (text string) {
	for _, s := range o.sortedStreams() {
		for _, m := range o.streams[s] {
			text += fmt.Sprintf("    %s < %s\n", s.place, canonical(m))
		}
	}
	return text
}

func (o outcome) String() string {
	text := o.methods()
	for _, name := range sortedKeys(o.queues) {
		text += fmt.Sprintf("    %s: %s\n", name, canonical(o.queues[name]))
	}
	return text
}

// contradicts reports whether the outcomes differ in a way that further methods cannot repair.
func (o outcome) contradicts(other outcome) bool {
	for s, methods := range o.streams {
		for i := range min(len(methods), len(other.streams[s])) {
			if canonical(methods[i]) != canonical(other.streams[s][i]) {
				return true
			}
		}
	}
	return false
}

func deaths(m method) []any {
	list, _ := m.nested("headers")["x-death"].([]any)
	return list
}

// canonical prints a method without the parts that may differ: delivery tags, which depend on how streams
// interleave, the explanation in a reply text, times of death, and the headers that RabbitMQ 3.13 added.
func canonical(m method) string {
	m.table = maps.Clone(m.table)
	if m.is("basic.deliver") {
		delete(m.table, "tag")
	}
	if m.has("text") {
		m.table["text"], _, _ = strings.Cut(m.text("text"), " - ")
	}
	if body := m.text("body"); len(body) > 16 {
		m.table["body"] = fmt.Sprintf("%.8s... CRC %x", body, crc32.ChecksumIEEE([]byte(body)))
	}

	if list := slices.Clone(deaths(m)); list != nil {
		for i, death := range list {
			when, _ := death.(table)["time"].(scalar)
			list[i] = death.(table).with("time", scalar{kind: when.kind})
		}
		headers := m.nested("headers").with("x-death", list)
		maps.DeleteFunc(headers, func(name string, _ any) bool { return strings.HasPrefix(name, "x-last-death-") })
		m.table["headers"] = headers
	}
	return m.String()
}

// side is one of the two brokers of a comparison.
type side struct {
	*broker
	connections [tapConnection + 1]*connection
	outcome
}

func newSide(b *broker) *side {
	s := &side{broker: b}
	for i := range s.connections {
		s.connections[i] = b.connect()
	}
	return s
}

func (s *side) at(p place) *channel { return s.connections[p.connection].channel(p.channel) }

// observe updates the outcome and prints it. owners has the connection that may inspect each queue.
func (s *side) observe(owners map[string]int) string {
	for name, owner := range owners {
		s.queues[name] = s.at(place{owner, observerChannel}).call("queue.declare", table{"queue": name, "passive": true})
	}

	for i, c := range s.connections {
		for number, ch := range c.channels {
			if number == 0 || number == observerChannel {
				continue
			}
			if reply := ch.sync(); !reply.is("done") {
				ch.events = append(ch.events, reply)
			}
			for _, m := range ch.events {
				key := stream{place{i, number}, streamName(m)}
				s.streams[key] = append(s.streams[key], m)
			}
			ch.events = nil
			if ch.closed != nil {
				delete(c.channels, number)
			}
		}
	}
	return s.outcome.String()
}

func streamName(m method) string {
	switch {
	case m.has("publish"):
		return fmt.Sprint("confirm ", m.number("publish"))
	case m.nested("headers").text("x-first-death-reason") == "maxlen":
		return canonical(m) // the order of one step's evictions depends on batching
	case m.text("consumer") == tap && deaths(m) != nil:
		return "dead letters of " + deaths(m)[0].(table).text("queue")
	case m.has("consumer"):
		return "consumer " + m.text("consumer")
	}
	return m.name
}

// lockstep sends each step to two brokers, and waits until they agree on its outcome.
type lockstep struct {
	t      *testing.T
	sides  [2]*side       // the reference comes first
	owners map[string]int // see side.observe
	log    strings.Builder
	// mismatch is the first contradiction. No step runs after it.
	mismatch error
}

// step sends a batch of one method, and returns the reference's reply. A "tag" may be a [2]int, with a
// delivery tag for each side.
func (l *lockstep) step(p place, name string, batch ...table) (reply method) {
	for _, fields := range batch {
		fmt.Fprintf(&l.log, "%s > %s\n", p, canonical(method{name, fields}))
	}
	for i, s := range slices.Backward(l.sides[:]) {
		own := batch
		if tags, ok := batch[0]["tag"].([2]int); ok {
			own = []table{batch[0].with("tag", tags[i])}
		}
		ch := s.at(p)
		reply = ch.call(name, own...)
		s.outcome = outcome{map[stream][]method{{place: p}: {reply}}, map[string]method{}}

		if ch.closed != nil {
			delete(ch.channels, ch.number)
		}
		if reply.is("connection.close", "connection.close-ok") {
			s.connections[p.connection] = s.connect()
		}
	}

	l.converge()
	l.log.WriteString(l.sides[0].methods())
	return reply
}

// converge waits until the reference is idle and the other broker has caught up.
//
// Each observation passes through all of RabbitMQ's queue and channel processes. They share one scheduler, so
// a busy machine cannot delay one of them alone. A passive declare may overtake a queue's other work once, so
// the reference is idle when two further observations have changed nothing.
func (l *lockstep) converge() {
	reference, other := l.sides[0], l.sides[1]
	wait.Within(l.t, *patience, "the brokers agree", func() error {
		want := reference.observe(l.owners)
		for unchanged := 0; unchanged < 2; {
			unchanged++
			if again := reference.observe(l.owners); again != want {
				want, unchanged = again, 0
			}
		}

		got := other.observe(l.owners)
		if got == want {
			return nil
		}
		err := fmt.Errorf("the last step differs.\nRabbitMQ:\n%sNekoQ:\n%s", want, got)
		if reference.contradicts(other.outcome) {
			l.mismatch = err
			return nil
		}
		return err
	})
}
