package mqtttopic_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/topology"
)

// NATS agrees with Matches.
func FuzzPatterns(f *testing.F) {
	f.Add("a/#\n#\n+/b\na/+/#\na/b\na/b/#", "a/b")
	f.Add("$a/#\n$a", "$a")
	f.Add("/#\n+/+\n/\n//#", "/")
	f.Add("a b/*\n+/*", "a b/*")

	f.Fuzz(func(t *testing.T, lines, name string) {
		for filter := range strings.SplitSeq(lines, "\n") {
			if mqtttopic.IsName(name) && mqtttopic.IsFilter(filter) && mqtttopic.Matches(filter, name) {
				require.True(t, topology.OverlapsAny(mqtttopic.Patterns(filter), mqtttopic.Subject(name)), filter)
			}
		}
	})
}
