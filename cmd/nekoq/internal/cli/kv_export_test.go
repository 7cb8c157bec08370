package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

// exportedKeys returns the lines of an export that hold keys.
func (s *terminal) exportedKeys(args ...string) string {
	s.t.Helper()
	r := s.run("", append([]string{"kv", "export"}, args...)...)
	require.Zero(s.t, r.code, r.errOut)
	_, lines, _ := strings.Cut(r.out, "\n")
	return strings.TrimSuffix(lines, "\n]}\n")
}

func TestKeysSurviveImportAndExport(t *testing.T) {
	s := newTerminal(t)
	lines := []string{`{"key":"a/empty","text":""}`, `{"key":"a/flagged","text":"é\r\n","flags":18446744073709551615}`}
	for i := range 1100 {
		lines = append(lines, fmt.Sprintf(`{"key":"a/n%04d","text":"%d"}`, i, i))
	}
	want := strings.Join(append(lines, `{"key_base64":"YS//","value":"AP8="}`), ",\n")
	file := `{"keys": [` + want + `]}`

	require.Equal(t, "would create 1103 keys, overwrite 0 and leave 0 unchanged\n", s.run(file, "kv", "import", "-", "--dry-run").out)
	require.Empty(t, s.exportedKeys())
	require.Equal(t, "created 1103 keys, overwrote 0 and left 0 unchanged\n", s.run(file, "kv", "import", "-").out)
	require.Equal(t, "\x00\xff", s.run("", "kv", "get", "a/\xff", "--raw").out)
	require.Equal(t, want, s.exportedKeys())

	file = s.run("", "kv", "export", "a/").out
	written, err := s.c.KV().Put(t.Context(), "a/empty", []byte("newer"))
	require.NoError(t, err)
	require.Equal(t, want, s.exportedKeys("a/", "--revision", fmt.Sprint(written.Revision-1)))
	require.Equal(t, "created 0 keys, overwrote 0 and left 1103 unchanged\n", s.run(file, "kv", "import", "-", "--skip-existing").out)
	require.Equal(t, "created 0 keys, overwrote 1 and left 1102 unchanged\n", s.run(file, "kv", "import", "-", "--overwrite").out)
	require.Equal(t, want, s.exportedKeys("a/"))
}

func TestKeyImportReadsConsulAndOmitsLeasedKeys(t *testing.T) {
	s := newTerminal(t)
	const leased = `[{"key":"a","text":"1"},{"key":"b","text":"","leased":true}]`
	require.Contains(t, s.run(leased, "kv", "import", "-").errOut, "omitting 1 key that had a lease")
	require.Equal(t, `{"key":"a","text":"1"}`, s.exportedKeys())

	s.ok(t, leased, "kv import - --include-leased")
	s.ok(t, `[{"key":"c/","flags":0,"value":""},{"key":"d","flags":42,"value":"Mg=="}]`, "kv import -")
	s.ok(t, "", "kv put e 3 --ttl 1h")
	require.Equal(t, `{"key":"a","text":"1"},
{"key":"b","text":""},
{"key":"c/","text":""},
{"key":"d","text":"2","flags":42},
{"key":"e","text":"3","leased":true}`, s.exportedKeys())
}

func TestKeyImportChecksTheWholeFileFirst(t *testing.T) {
	s := newTerminal(t)
	s.ok(t, "", "kv put z old")
	const good = `[{"key":"a","text":"1"},`
	for want, file := range map[string]string{
		"--overwrite":           good + `{"key":"z","text":"new"}]`,
		"1572864":               good + `{"key":"b","text":"` + strings.Repeat("x", 1572865) + `"}]`,
		"is reserved":           good + `{"key":"_sys/b","text":""}]`,
		`"a" appears twice`:     good + `{"key":"a","text":"2"}]`,
		`"key" appears twice`:   good + `{"key":"b","text":"2","key":"c","text":"3"}]`,
		`"keys" appears twice`:  `{"keys":[{"key":"a","text":"1"}],"keys":[]}`,
		`999 in field "flags"`:  good + `{"key":"b","text":"","flags":` + strings.Repeat("9", 1000) + `0}]`,
		"not valid Unicode":     good + `{"key":"b","text":"\ud800"}]`,
		`entry 2, key "b"`:      good + `{"key":"b"}]`,
		`unknown field "ttl"`:   good + `{"key":"b","text":"","ttl":"1s"}]`,
		"base64":                good + `{"key":"b","value":"plain text"}]`,
		"invalid JSON at line":  good,
		"standard input: want ": `{"a":"1"}`,
		"nekoq migrate etcd":    `{"header":{},"kvs":[{"key":"YQ=="}],"count":1}`,
	} {
		r := s.run(file, "kv", "import", "-")
		require.NotZero(t, r.code, want)
		require.Contains(t, r.errOut, want)
		require.Equal(t, `{"key":"z","text":"old"}`, s.exportedKeys(), want)
	}
}

func TestPartialPermissionsAreNeverSilent(t *testing.T) {
	s, token := newAccessTerminal(t)
	require.Zero(t, s.run("", "auth", "role", "set", "a", "--rule", "allow read,write key/a/*", "--rule", "allow read key/b/*").code)
	s.ok(t, "", "auth user set app --role a")
	s.ok(t, "", "kv put hidden 1")
	s.ok(t, "", "mq vhosts create hidden")

	for _, line := range []string{"kv list", "mq vhosts list", "auth token list", "auth token list -o json"} {
		r := s.run("", withToken(line, token)...)
		require.Contains(t, r.errOut, "the result is incomplete", line)
		require.NotContains(t, r.out+r.errOut, "hidden", line)
		require.Empty(t, s.run("", strings.Fields(line)...).errOut, line)
	}

	r := s.run("", withToken("kv export", token)...)
	require.Equal(t, exit.Denied, r.code)
	require.Empty(t, r.out)

	var permitted strings.Builder
	for i := range 100 { // more than one batch
		fmt.Fprintf(&permitted, `{"key":"a/%d","flags":0,"value":""},`, i)
	}
	r = s.run("["+permitted.String()+`{"key":"b/1","text":""}]`, withToken("kv import -", token)...)
	require.Equal(t, exit.Denied, r.code)
	require.Contains(t, r.errOut, "b/1")
	require.Empty(t, s.exportedKeys("a/", "--token", token.Text))
}
