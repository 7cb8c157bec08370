package mqtttopic

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// combinations returns all texts of up to three of the levels, in order.
func combinations(levels ...string) (all []string) {
	for _, first := range levels {
		all = append(all, first)
		for _, second := range levels {
			all = append(all, first+"/"+second)
			for _, third := range levels {
				all = append(all, first+"/"+second+"/"+third)
			}
		}
	}
	slices.Sort(all)
	return all
}

func TestSkipPassesNoNameThatMatches(t *testing.T) {
	names := combinations("", "$a", "a", "a-2", "a0", "b")
	for _, filter := range combinations("", "$a", "a", "a-2", "+", "#") {
		if !IsFilter(filter) {
			continue
		}

		nextMatch := "\xff"
		for _, name := range slices.Backward(names) {
			if Matches(filter, name) {
				nextMatch = name
			} else if to := Skip(filter, name); to <= name || to > nextMatch {
				t.Fatalf("%q skips from %q to %q, and its next match is %q", filter, name, to, nextMatch)
			}
		}
	}
}

func TestSkipLeavesOutWholeBranches(t *testing.T) {
	require.Equal(t, "site/berlin/m", Skip("site/+/m/cmd", "site/berlin/a/state"))
	require.Equal(t, "site/berlin0", Skip("site/+/m/cmd", "site/berlin/n/state"))
	require.Equal(t, "site/berlin0", Skip("site/+", "site/berlin/a/state"))
	require.Equal(t, "%", Skip("#", "$SYS/a"))
}
