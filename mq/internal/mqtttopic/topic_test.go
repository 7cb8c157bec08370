package mqtttopic

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMatches(t *testing.T) {
	for filter, names := range map[string][2]string{ // those that match, and those that do not
		"a/#":    {"a a/ a/b a/b/c", "ab b /a"},
		"#":      {"a / a/$b", "$a $SYS/a"},
		"+":      {"a", "a/ /a $a"},
		"+/+":    {"/ /a a/b", "a a/b/c $a/b"},
		"a/+/#":  {"a/b a/ a/b/c", "a"},
		"$a/+":   {"$a/b", "$a a/b"},
		"a/b.c":  {"a/b.c", "a/b/c a/b.cd"},
		"a/*":    {"a/*", "a/b"},
		"/#":     {"/ /a", "a"},
		"a//b/+": {"a//b/c", "a/b/c"},
	} {
		for i, want := range []bool{true, false} {
			for name := range strings.FieldsSeq(names[i]) {
				require.Equal(t, want, Matches(filter, name), "%s %s", filter, name)
			}
		}
	}
}

// The subjects that nats-server gave these topics must stay.
func TestSubjects(t *testing.T) {
	for name, subject := range map[string]string{
		"a/b": "a.b", "/a": "/.a", "a/": "a./", "a//c": "a./.c", "/": "/./", "a.b/c": "a//b.c", "a/.": "a.//", "a/b*": "a.b*",
		"50%": "50%", "a%25b/%2F/%0A": "a%25b.%2F.%0A", "a%2A/%2a": "a%2A.%2a",
	} {
		require.Equal(t, subject, Subject(name))
		require.Equal(t, name, NameOf(subject))
	}

	require.Equal(t, "a%20b.%2A.%3E", Subject("a b/*/>"))
	require.Equal(t, "a%2520b.%252A.%25253E", Subject("a%20b/%2A/%253E"))
	require.Equal(t, "%09%0A%0D%0C%7F\v", Subject("\t\n\r\f\x7f\v"))
	require.Equal(t, "a%2Fb/%2B/%23/\uFFFD", NameOf("a/b.+.#.\xff"))
	require.Equal(t, "a.b/+/#", LiteralFilterOf("a//b.*.>"))
}

// The tree and the range of names agree with Matches.
func FuzzMatch(f *testing.F) {
	f.Add("a/#\n#\n+/b\na/+/#\na/b\na/b/c\n+\nab/#", "a/b")
	f.Add("#\n+/#\n$a/#\n$a\n$a/+", "$a")
	f.Add("/#\n+/+\n/\n//#\n/+/+", "/")
	f.Add("a b/*\n+/*\n+/>", "a b/*")

	f.Fuzz(func(t *testing.T, lines, name string) {
		if !IsName(name) || strings.Contains(lines+name, "\x00") || name[0] == 0xff {
			return
		}

		var tree Tree[string]
		var want, got []string
		for _, filter := range slices.Compact(slices.Sorted(strings.SplitSeq(lines, "\n"))) {
			if !IsFilter(filter) {
				continue
			}
			tree.Set(filter, "client", filter)
			if !Matches(filter, name) {
				continue
			}

			want = append(want, filter)
			start, end := Range(filter)
			require.True(t, start <= name && name < end, filter)
		}

		tree.Match(name, func(filter string) { got = append(got, filter) })
		require.ElementsMatch(t, want, got)

		// The same filters below the depth at which the tree compares them one by one.
		var deep Tree[string]
		want, got = nil, nil
		above := strings.Repeat("a/", maxDepth)
		for _, filter := range slices.Compact(slices.Sorted(strings.SplitSeq(lines, "\n"))) {
			if IsFilter(filter) {
				deep.Set(above+filter, "client", filter)
			}
			if IsFilter(filter) && Matches(above+filter, above+name) {
				want = append(want, filter)
			}
		}
		deep.Match(above+name, func(filter string) { got = append(got, filter) })
		require.ElementsMatch(t, want, got)
	})
}
