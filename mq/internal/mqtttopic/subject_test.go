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

// Every name of up to five of these parts comes back from its subject, and has its legacy subject.
func TestEveryNameComesBack(t *testing.T) {
	parts := []string{"/", ".", " ", "*", ">", "%", "25", "20", "2A", "3E"}

	var check func(name string, left int)
	check = func(name string, left int) {
		subject := mqtttopic.Subject(name)
		require.Equal(t, name, mqtttopic.NameOf(subject))

		// Below the new version, a percent sign is a character like any other.
		legacy := strings.ReplaceAll(mqtttopic.Subject(strings.ReplaceAll(name, "%", "x")), "x", "%")
		require.Equal(t, legacy, mqtttopic.LegacySubject(subject))
		require.True(t, mqtttopic.HasSubject(name, legacy), name)
		require.Contains(t, mqtttopic.Patterns(name), legacy)

		if left == 0 {
			return
		}
		for _, part := range parts {
			check(name+part, left-1)
		}
	}
	for _, part := range parts {
		check(part, 4)
	}
}

func TestShorten(t *testing.T) {
	for excess, want := range map[int]string{0: "longest.ab.cdef.g", 3: "longest.ab.~.g", 4: "longest.~.~.g", 99: "longest.~.~.g"} {
		require.Equal(t, want, mqtttopic.Shorten("longest.ab.cdef.g", excess))
		require.True(t, mqtttopic.HasSubject("longest/ab/cdef/g", want))
	}
	for _, other := range []string{"~.b", "a.c", "a.~.~", "a"} {
		require.False(t, mqtttopic.HasSubject("a/b", other), other)
	}
}
