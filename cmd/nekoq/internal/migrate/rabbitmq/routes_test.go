package rabbitmq

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
)

func TestDeadLetterTargets(t *testing.T) {
	var queues []*queue
	for _, name := range []string{"a", "b", "rest"} {
		queues = append(queues, &queue{stored: name})
	}
	r := newRoutes(queues)

	withAlternate := arguments{"alternate-exchange": "unrouted"}
	r.addExchange("direct", &resource{Type: "direct"}, withAlternate)
	r.addExchange("topic", &resource{Type: "topic"}, nil)
	r.addExchange("headers", &resource{Type: "headers", Arguments: withAlternate}, nil)
	r.addExchange("delayed", &resource{Type: delayedExchange, Arguments: arguments{"x-delayed-type": "direct"}}, nil)
	r.addExchange("unrouted", &resource{Type: "fanout"}, nil)
	for _, b := range []api.Definition{
		{Name: "direct", Key: "a", Destination: "a"},
		{Name: "direct", Key: "b", Destination: "b"},
		{Name: "topic", Key: "#.a.*", Destination: "a"},
		{Name: "topic", Key: "b.#", Destination: "direct", ToExchange: true},
		{Name: "topic", Key: "#", Destination: "topic", ToExchange: true},
		{Name: "headers", Destination: "a"},
		{Name: "delayed", Key: "b", Destination: "b"},
		{Name: "unrouted", Destination: "rest"},
	} {
		r.addBinding(b)
	}

	for _, c := range []struct {
		exchange, key any
		want          []string
	}{
		{nil, "a", nil},
		{"", "a", []string{"a"}},
		{"", "missing", nil},
		{"", nil, []string{"a", "b", "rest"}},
		{"missing", nil, nil},
		{"direct", "a", []string{"a"}},
		{"direct", "other", []string{"rest"}},
		{"direct", nil, []string{"a", "b", "rest"}},
		{"topic", "x.y.a.z", []string{"a"}},
		{"topic", "a", nil},
		{"topic", "b", []string{"b"}},
		{"headers", "a", []string{"a", "rest"}},
		{"delayed", "b", []string{"b"}},
		{"delayed", "a", nil},
	} {
		q := &queue{overrides: arguments{"x-dead-letter-exchange": c.exchange, "x-dead-letter-routing-key": c.key}}
		var names []string
		for _, target := range r.deadLetterTargets(q) {
			names = append(names, target.stored)
		}
		require.ElementsMatch(t, c.want, names, "%v %v", c.exchange, c.key)
	}
}

func TestOnlyReadsOfOthersShowAWorker(t *testing.T) {
	for _, c := range []struct {
		counter  string
		increase int
		hasTaken bool
		ownEmpty int
		want     bool
	}{
		{counter: "get", increase: 0},
		{counter: "get", increase: 1, want: true},
		{counter: "get", increase: 1, hasTaken: true},
		{counter: "get_no_ack", increase: 1, hasTaken: true, want: true},
		{counter: "get_empty", increase: 2, hasTaken: true, ownEmpty: 2},
		{counter: "get_empty", increase: 3, hasTaken: true, ownEmpty: 2, want: true},
	} {
		text := fmt.Sprintf(`{"%s": %d, "%[1]s_details": {"samples": [{"sample": 9}, {"sample": 7}]}}`, c.counter, 7+c.increase)
		r := decodeText[reads](t, text).since(decodeText[readHistory](t, text))
		require.Equal(t, c.want, r.showWorker(c.hasTaken, emptyReads{}.add(c.ownEmpty)), c)
	}
}
