package format

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/warehouse/config/api"
)

func asJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	require.NoError(t, err)
	return string(b)
}

// Files written by real tools parse to the intended values.
func TestFilesOfRealTools(t *testing.T) {
	for _, x := range []struct{ typ, text, want string }{
		{api.YAML, "%YAML 1.2\n---\na: 1\n", `{"a":1}`},
		{api.YAML, "# by hand\n\n%YAML 1.2 # new\n%TAG ! tag:x.org,2000:\n%OTHER x\n---\na: !t 1\n", `{"a":"1"}`},
		{api.YAML, "a: 1\n...\n%YAML 1.2\n---\nb: 2\n", `{"a":1}`},
		{api.YAML, "--- |\n%YAML 1.2\n", `"%YAML 1.2\n"`},
		{api.YAML, "a: 1\r\nb: |\r\n  x\r\n  y\r\n", `{"a":1,"b":"x\ny\n"}`},
		{api.YAML, "404: lost\n1.50: x\ntrue: y\n~: z\n2020-01-02: d\n0x1F: h\n", `{"0x1F":"h","1.50":"x","2020-01-02":"d","404":"lost","true":"y","~":"z"}`},
		{api.YAML, "a: 2020-01-02\nb: [2020-01-02T03:04:05Z]\n", `{"a":"2020-01-02","b":["2020-01-02T03:04:05Z"]}`},
		{api.YAML, "a: &a {x: 1, 5: y}\nb:\n  <<: *a\n  x: 2\n", `{"a":{"5":"y","x":1},"b":{"5":"y","x":2}}`},
		{api.YAML, `{"a": "\ud83d\ude00 \\ud83d\\ude00"}`, `{"a":"😀 \\ud83d\\ude00"}`},
		{api.YAML, `a: '\ud83d\ude00'`, `{"a":"\\ud83d\\ude00"}`},
		{api.YAML, "", "null"},
		{api.Properties, "a=\\ud83d\\ude00\\u00e4\nb=\\\\ud83d\\\\ude00\n", `{"a":"😀ä","b":"\\ud83d\\ude00"}`},
		{api.Properties, "a=1,\\\r\n   2\r\nb : 3\r\n", `{"a":"1,2","b":"3"}`},
		{api.TOML, "a = 1979-05-27\nb = 07:32:00.5\nc = 1979-05-27T07:32:00\nd = 1979-05-27T07:32:00Z\n", `{"a":"1979-05-27","b":"07:32:00.5","c":"1979-05-27T07:32:00","d":"1979-05-27T07:32:00Z"}`},
		{api.TOML, "a.b = 1\r\n[[c]]\r\nd = [{e = 1979-05-27}]\r\n", `{"a":{"b":1},"c":[{"d":[{"e":"1979-05-27"}]}]}`},
		{api.JSON, `{"a": 12345678901234567890, "b": "\ud83d\ude00"}`, `{"a":12345678901234567890,"b":"😀"}`},
		{api.Text, "\x00", "null"},
	} {
		v, err := Parse(x.typ, []byte(x.text))
		require.NoError(t, err, "%s %q", x.typ, x.text)
		require.Equal(t, x.want, asJSON(t, v), "%s %q", x.typ, x.text)
	}
}

// A client decodes the same values that the server validated.
func TestDecode(t *testing.T) {
	type settings struct {
		Port  int    `json:"port" yaml:"port" toml:"port" properties:"port"`
		Smile string `json:"smile" yaml:"smile" toml:"smile" properties:"smile"`
	}
	for typ, text := range map[string]string{
		api.JSON:       `{"port": 80, "smile": "\ud83d\ude00"}`,
		api.YAML:       "%YAML 1.2\n---\nport: 80\nsmile: \"\\ud83d\\ude00\"\n---\nport: 81\n",
		api.TOML:       "port = 80\nsmile = \"\\U0001F600\"\n",
		api.Properties: "port=80\nsmile=\\ud83d\\ude00\n",
	} {
		var got settings
		require.NoError(t, Decode(typ, []byte(text), &got), typ)
		require.Equal(t, settings{80, "😀"}, got, typ)
	}
	var all map[string]string
	require.NoError(t, Decode(api.Properties, []byte("a=1\n"), &all))
	require.Equal(t, map[string]string{"a": "1"}, all)
}

func TestErrorsReportThePosition(t *testing.T) {
	for _, x := range []struct{ typ, text, want string }{
		{api.YAML, "a: 1\nb: 2\n'a': 3\n", `line 3: duplicate key "a", first defined in line 1`},
		{api.YAML, "a: [{b: 1, b: 2}]", `duplicate key "b"`},
		{api.YAML, "a: b: c", "line 1"},
		{api.YAML, "a:\n  b: 1\n\tc: 2\n", "line 3 is indented with a tab"},
		{api.YAML, "a: 1\nb:\u00a0x\n", "line 2 contains a no-break space"},
		{api.YAML, "path: *.csv", "quote a string that begins with *"},
		{api.YAML, "numeric: [>, 1]", "quote a string that begins with a character such as >"},
		{api.YAML, "a: {b: ${c}}", "quote a string that contains any"},
		{api.YAML, "%YAML 2.0\n---\na: 1\n", "incompatible"},
		{api.YAML, "? [a]\n: 1\n", "map key"},
		{api.TOML, "a = 1\nb == 2\n", "line 2, column "},
		{api.TOML, "a = 1\na = 2\n", "a"},
		{api.TOML, "a = " + strings.Repeat("[", 40) + strings.Repeat("]", 40), "32 levels deep"},
		{api.TOML, "[" + strings.Repeat("a.", 20) + "a]\n" + strings.Repeat("a.", 20) + "a = 1", "32 levels deep"},
		{api.JSON, "{\n \"a\": 1,\n}", "line 3, column 1"},
		{api.JSON, "{} {}", "line 1, column 4"},
		{api.JSON, "", "line 1, column 1"},
		{api.Properties, "a=\\u12\n", "Line 1"},
	} {
		_, err := Parse(x.typ, []byte(x.text))
		require.ErrorContains(t, err, x.want, "%s %q", x.typ, x.text)
	}
}

// In every format, parsing takes linear time and memory: ten times the keys cost about ten times as much,
// where a quadratic parser would need a hundred times.
func TestCostIsLinear(t *testing.T) {
	for name, x := range map[string]struct{ typ, line string }{
		"yaml": {api.YAML, "key%06d: 1\n"}, "yaml, repeated": {api.YAML, "key: 1\n#%d\n"},
		"toml": {api.TOML, "key%06d = 1\n"}, "toml, tables": {api.TOML, "[t%06d]\nk = 1\n"},
		"properties": {api.Properties, "key%06d=1\n"}, "properties, repeated": {api.Properties, "key=1\n#%d\n"},
	} {
		few, many := costOfKeys(x.typ, x.line, 1500), costOfKeys(x.typ, x.line, 15_000)
		require.Less(t, many.time, 40*few.time+10*time.Millisecond, "%s: processor time of 1,500 and of 15,000 keys: %v, %v", name, few.time, many.time)
		require.Less(t, many.bytes, 20*few.bytes+1<<20, "%s: memory for 1,500 and for 15,000 keys: %d, %d bytes", name, few.bytes, many.bytes)
	}
}

type cost struct {
	time  time.Duration
	bytes uint64
}

// costOfKeys is the least cost of a few runs, in processor time of this process.
func costOfKeys(typ, line string, n int) (least cost) {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, line, i)
	}
	for run := range 2 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		began := processorTime()
		_, _ = Parse(typ, []byte(b.String()))
		took := processorTime() - began
		runtime.ReadMemStats(&after)
		if run == 0 || took < least.time {
			least = cost{took, after.TotalAlloc - before.TotalAlloc}
		}
	}
	return least
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // never fails
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func TestFileTextRejectsUnmarkedUTF16(t *testing.T) {
	_, err := FileText([]byte("a\x00=\x001\x00"))
	require.EqualError(t, err, "a NUL byte at line 1, column 2; save it as UTF-8")
}
