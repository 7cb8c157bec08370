package format

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
	"nekoq/warehouse/config/api"
)

func numbered(pattern string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, pattern, i, i+1)
	}
	return b.String()
}

// hostileTexts returns texts that cost far more than their size in one format or another.
func hostileTexts() map[string]string {
	const deep, many = 200_000, 15_000
	repeat := strings.Repeat
	long := repeat("t", 100_000)
	nest := func(open, middle, end string, n int) string { return repeat(open, n) + middle + repeat(end, n) }
	list := func(item string) string { return "[" + repeat(item+",", many) + item + "]" }

	return map[string]string{
		"nested lists":              nest("[", "", "]", deep),
		"nested lists, within JSON": nest("[", "", "]", maxJSONDepth),
		"nested objects":            nest(`{"a":`, "1", "}", maxJSONDepth),
		"numbers":                   list("1"),
		"small objects":             list(`{"":1}`),
		"blank lines":               repeat("\n", 4*many) + "=",
		"comments":                  repeat("#\n", many) + "a",
		"long value":                "a=" + repeat(long, 5),
		"keys":                      numbered("%[1]d=1\n", many),

		"nested arrays":             "a=" + nest("[", "", "]", deep),
		"unclosed arrays":           "a=" + repeat("[", deep),
		"arrays after a mark":       "\ufeffa=" + repeat("[", deep),
		"arrays after six quotes":   `a=["""\\"""""",` + repeat("[", deep),
		"arrays with quoted ends":   "a=" + repeat(`["]",']',#]`+"\n", deep/4),
		"nested inline tables":      "a=" + nest("{a=", "1", "}", deep),
		"long dotted key":           repeat("a.", deep) + "a=1",
		"long dotted header":        "[[" + repeat("a.", deep) + "a]]",
		"dotted keys":               numbered("%[1]d"+repeat(".a", 30)+"=1\n", many/30),
		"keys of a long table":      "[" + long + "]\n" + numbered("%[1]d=1\n", many),
		"arrays of a long key":      long + "=" + list("[]"),
		"inline tables":             "a=" + list("{a=1}"),
		"tables":                    numbered("[%[1]d]\na=1\n", many),
		"nested block sequences":    repeat("- ", deep),
		"nested within the limit":   nest("{a: ", "1", "}", maxDepth),
		"pairs in a sequence":       list(`"":1`),
		"pairs with bracketed keys": list(`[]:1`),
		"empty pairs":               list("?"),
		"small sets":                list("{a}"),
		"anchors":                   list("&a !t a"),
		"items between NELs":        repeat("-\u0085", 2*many),
		"adjacent strings":          repeat(`""`, 4*many),
		"adjacent anchors":          repeat("&a ! *a ", many),
		"adjacent colons":           "{" + repeat(`"":`, 2*many),
		"stray brackets":            `""` + repeat("]", 4*many),
		"UTF-16":                    "\xff\xfe" + repeat("-\x00\x85\x00", 2*many),
		"long tag prefix":           "%TAG !a! " + long + "\n---\n" + list("!a!b 1"),
		"tag directives":            numbered("%%TAG !%[1]d! a\n", many) + "---\n1",
		"doubling aliases":          "- &0 a\n" + numbered("- &%[2]d [*%[1]d,*%[1]d]\n", 80),
		"chain of aliases":          "- &0 a\n" + numbered("- &%[2]d "+nest("[", "*%[1]d", "]", 900)+"\n", 20),
		"aliases of binary data":    "- &a !!binary " + long + "\n" + repeat("- *a\n", 1000),
		"aliases of small mappings": "- &a " + nest("{a: ", "1", "}", 40) + "\n" + repeat("- *a\n", 500),
		"merges":                    "- &a {" + numbered("%[1]d,", 40) + "}\n" + repeat("- <<: *a\n", 500),
		"nested merges":             nest("{<<: ", "{"+numbered("%[1]d,", many)+"}", "}", 900),
		"nested anchors":            nest("&a [", list("1"), "]", 900),
	}
}

// peakMemory returns the most heap and stack that fn held, as frequent garbage collections found it.
func peakMemory(fn func()) int {
	held := func() int {
		samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
		metrics.Read(samples)
		return int(samples[0].Value.Uint64() + samples[1].Value.Uint64())
	}
	runtime.GC()
	before, peak := held(), 0

	done := make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	for ticks := time.Tick(time.Millisecond); ; {
		select {
		case <-ticks:
			peak = max(peak, held()-before)
		case <-done:
			return max(peak, held()-before)
		}
	}
}

// Every content type rejects a hostile text or reserves what it takes. The budget of requests is a quarter
// of a node's memory, so an estimate may be low by a factor of two.
func TestHostileTexts(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	defer debug.SetGCPercent(debug.SetGCPercent(20))
	const slack = 6 << 20

	// A collection counts as live all that is allocated while it runs, so one that a busy machine delays reports
	// garbage too. Memory that the parser really holds shows in every measurement.
	const measurements = 5

	for name, text := range hostileTexts() {
		for _, typ := range api.Types() {
			var taken, reserved int
			for range measurements {
				b, mem := []byte(text), &fixedBudget{limit: 48 << 20}
				taken = peakMemory(func() { _, _ = parse(typ, b, mem) })
				reserved = mem.used
				if taken <= 2*reserved+slack {
					break
				}
			}
			assert.LessOrEqual(t, taken, 2*reserved+slack, "%s as %s: reserved %d bytes", name, typ, reserved)
		}
	}
}

func TestAllEntryPointsHaveTheLimits(t *testing.T) {
	texts := hostileTexts()
	for _, c := range []struct{ typ, name, want string }{
		{api.JSON, "nested lists", "max depth"},
		{api.TOML, "nested arrays", "line 1, column 34: tables and arrays are nested more than 32 levels"},
		{api.TOML, "arrays after a mark", "32 levels"},
		{api.TOML, "arrays after six quotes", "32 levels"},
		{api.TOML, "arrays with quoted ends", "32 levels"},
		{api.TOML, "nested inline tables", "32 levels"},
		{api.TOML, "long dotted header", "32 levels"},
		{api.TOML, "keys of a long table", "bytes of memory"},
		{api.YAML, "nested block sequences", "1000 levels"},
		{api.YAML, "chain of aliases", "1000 levels"},
		{api.YAML, "doubling aliases", "aliases expanded"},
		{api.YAML, "nested merges", "aliases expanded"},
		{api.YAML, "tag directives", "limit of 100"},
	} {
		b := []byte(texts[c.name])
		_, err := Parse(c.typ, b)
		assert.ErrorContains(t, err, c.want, c.name)
		_, err = Documents(c.typ, b)
		assert.ErrorContains(t, err, c.want, c.name)
		assert.ErrorContains(t, Decode(c.typ, b, new(any)), c.want, c.name)
	}
}

// The meter and the library must agree on where strings, comments and brackets end.
func FuzzTOMLMeter(f *testing.F) {
	for _, seed := range []string{
		"a = [\"]\", '[\\', \"\\\"[\", \"\", ''] # [\n[b.'c]'] # '\nd = 1.5",
		"a = \"\"\"\n[\"\"\\\"\"\"\"\"\nb = '''\"['''''\r\n[[c]]\r\n[[c]]",
		"a = {b.c = {}, # }\n d = [{e = 1}, [],\n],\n}",
	} {
		require.NoError(f, unmarshalTOML([]byte(seed), new(any)))
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 1000 || unmarshalTOML([]byte(text), new(any)) != nil {
			return
		}
		require.False(t, measureTOML([]byte(text)).malformed)
		require.Greater(t, measureTOML([]byte(text+"\nz="+strings.Repeat("[", maxTOMLDepth))).path.depth, maxTOMLDepth)
	})
}
