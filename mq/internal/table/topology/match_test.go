package topology

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/stored"
)

// matchesByDefinition takes exponential time.
func matchesByDefinition(pattern, key []string) bool {
	switch {
	case len(pattern) == 0:
		return len(key) == 0
	case pattern[0] == "#":
		return matchesByDefinition(pattern[1:], key) || (len(key) > 0 && matchesByDefinition(pattern, key[1:]))
	}
	return len(key) > 0 && (pattern[0] == "*" || pattern[0] == key[0]) && matchesByDefinition(pattern[1:], key[1:])
}

func TestRoutingAgreesWithTheDefinitions(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		from, chosen := []string{"a", "a", "ab", "", "*", "#", "#", ">", "a*", "a\x00t"}, []string{}
		for range r.IntN(5) {
			chosen = append(chosen, from[r.IntN(len(from))])
		}
		return strings.Join(chosen, ".")
	}
	split := func(text string) []string {
		if text == "" {
			return nil
		}
		return strings.Split(text, ".")
	}
	rules := []struct {
		amqp    *AMQPBinding
		matches func(pattern, key string) bool
	}{
		{nil, matchesPattern},
		{&AMQPBinding{Type: TopicExchange}, func(p, k string) bool { return matchesByDefinition(split(p), split(k)) }},
		{&AMQPBinding{Type: DirectExchange}, func(p, k string) bool { return p == k }},
		{&AMQPBinding{Type: FanoutExchange}, func(_, _ string) bool { return true }},
	}

	for _, rule := range rules {
		x := newTopology().(*topologyIndex)
		for i := range 300 {
			x.bind(Binding{Topic: "t", Queue: strconv.Itoa(i), Pattern: text(), AMQP: rule.amqp})
		}
		for range 300 {
			var want []string
			keys := []string{text(), text()}[:1+r.IntN(2)]
			for _, b := range x.Bindings("t") {
				if slices.ContainsFunc(keys, func(key string) bool { return rule.matches(b.Pattern, key) }) {
					want = append(want, b.Queue)
				}
			}
			require.Equal(t, want, x.queuesFor("t", keys, &stored.Message{}), "%q with %+v", keys, rule.amqp)
		}
	}
}

func TestHashWildcard(t *testing.T) {
	assert.True(t, matchesAMQPPattern("a.#", "a"))
	assert.False(t, matchesAMQPPattern(strings.Repeat("#.a.", 63)+"b", strings.Repeat("a.", 127)+"c"), "a recursive matcher would not return")
}

func TestHeadersExchange(t *testing.T) {
	one, null := content.Int(1), content.Value{Type: content.TypeNull}
	with := content.Table(nil).With
	mode := func(name string) content.Table { return with(matchArgument, content.String(name)) }

	x := newTopology().(*topologyIndex)
	for queue, arguments := range map[string]content.Table{
		"all":        with("a", one).With("b", one).With("x-c", one),
		"all-with-x": mode("all-with-x").With("a", one).With("x-c", one),
		"any":        mode("any").With("a", one).With("b", one).With("x-c", one),
		"any-with-x": mode("any-with-x").With("b", one).With("x-c", one),
		"present":    with("a", null),
		"always":     nil,
		"never":      mode("any"),
	} {
		x.bind(*Binding{Topic: "t", Queue: queue, Pattern: "ignored"}.WithArguments(HeadersExchange, arguments))
	}
	route := func(m stored.Message) string { return strings.Join(x.queuesFor("t", m.RoutingKeys(), &m), " ") }

	for _, c := range []struct {
		headers content.Table
		want    string
	}{
		{nil, "always"},
		{with("a", content.String("1")), "always present"},
		{with("a", content.Bool(true)), "always present"},
		{with("a", content.Value{Type: content.TypeInt8, Data: []byte{1}}), "always any present"},
		{with("a", content.Value{Type: content.TypeFloat32, Data: []byte{0x3f, 0x80, 0, 0}}), "always any present"},
		{with("b", one).With("a", one), "all always any any-with-x present"},
		{with("x-c", one), "always any-with-x"},
		{with("x-c", one).With("a", one), "all-with-x always any any-with-x present"},
	} {
		m, err := stored.NewAMQPMessage("t", "k", (&content.Properties{content.Headers: c.headers}).Append(nil), nil)
		require.NoError(t, err)
		assert.Equal(t, c.want, route(m), "%q", c.headers)
	}
	assert.Equal(t, "always any present", route(stored.Message{Headers: []stored.Header{{Name: "a", Value: "1"}}}), "other protocols have only text")
}

func TestBindingCostsTheSameAmongManyQueuesWithOneKey(t *testing.T) {
	x, bound := newTopology().(*topologyIndex), 0
	binding := func(queue string) Binding {
		return Binding{Topic: "t", Queue: queue, Pattern: "k", AMQP: &AMQPBinding{Type: DirectExchange}}
	}
	allocatedAmong := func(queues int) uint64 {
		for ; bound < queues; bound++ {
			x.bind(binding(strconv.Itoa(bound)))
		}

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range 500 {
			x.bind(binding(strconv.Itoa(i) + "-temporary"))
			x.unbind(binding(strconv.Itoa(i) + "-temporary"))
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}

	few := allocatedAmong(1000)
	require.Less(t, allocatedAmong(10_000), 2*few, "the trees have one more level")
}
