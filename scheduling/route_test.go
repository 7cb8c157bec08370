package scheduling

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
)

func TestRouterFillsTheSlotsOfItsLane(t *testing.T) {
	b := newDispatchBench(t)
	b.join("denied", "q", 9)
	b.join("a", "q", 1)
	b.join("other", "p", 9)
	b.join("b", "q", 4)
	b.join("other", "r", 9)
	b.join("c", "q", 2)
	view := b.m.View()
	defer view.Release()

	route := func(rules table.Rules, runs uint64) (names string) {
		rules.Lane = "q"
		r := newRouter(view, func(h *table.Holder) bool { return h.Name != "denied" }, &topAreas{})
		for run := range runs {
			for _, pick := range r.pickRun(&table.Head{Rules: rules}, table.RunKey{Run: run}, &table.Run{}, "key") {
				names += table.GetHolder(view, r.holders[pick-1]).Name
			}
		}
		return names
	}

	require.Equal(t, "a", route(table.Rules{Mode: routeFirst}, 9))
	require.Equal(t, "abbbbcc", route(table.Rules{Mode: routeFailover}, 9))
	require.Equal(t, "abcbbcb", route(table.Rules{Mode: routeRoundRobin}, 9))
	require.Equal(t, "abcbbcb", route(table.Rules{Mode: routeLeastBusy}, 9))
	require.Contains(t, []string{"a", "bbbb", "cc"}, route(table.Rules{Mode: routeHash}, 9))
	for _, mode := range []uint8{routeRandom, routeWeighted} {
		require.ElementsMatch(t, strings.Split("abbbbcc", ""), strings.Split(route(table.Rules{Mode: mode}, 9), ""))
	}
	require.Equal(t, "abcabc", route(table.Rules{Split: true, Pinned: true}, 2))
	require.Equal(t, "abc", route(table.Rules{Split: true}, 1))
	require.Equal(t, "abcb", route(table.Rules{Split: true, Shards: 4}, 1))
}
