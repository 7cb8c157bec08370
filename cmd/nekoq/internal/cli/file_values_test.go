package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/internal/unexpanded"
)

func TestEveryApplyCommandResolvesAndHidesReferences(t *testing.T) {
	const (
		job      = "name: x\ntarget: {http: {url: URL}}\ntimeout: 60"
		pipeline = "name: x\nlabels: {runtime: none}\nsource: {queue: q}\nsink: {http: {url: URL, timeout: 60}}"
	)
	for _, c := range []struct{ command, file string }{
		{"apply", job}, {"job apply", job}, {"apply", pipeline}, {"pipeline apply --wait 0", pipeline},
	} {
		s := newTerminal(t)
		s.ok(t, "", "mq queues create q")
		apply := func(url string, flags ...string) result {
			stdin := strings.Replace(c.file, "URL", url, 1)
			args := append(strings.Fields(c.command+" -f -"), flags...)
			return run(t, setup{connect: on(s.sw), stdin: stdin, environ: []string{"HOOK=http://127.0.0.1:1/sesame?a&b"}}, args...)
		}

		literal := apply(`"http://127.0.0.1:1/${HOOK}"`)
		require.Equal(t, exit.OK, literal.code, literal.errOut)
		assert.Regexp(t, `warning: standard input: line \d: .*url.*: looks like a variable`, literal.errOut, c.command)
		assert.NotContains(t, literal.out+literal.errOut, "is read as", "only a dry run explains numbers")

		rejected := apply(`"http://127.0.0.1:1/?token=${TOKEN}"`)
		assert.Contains(t, rejected.errOut, unexpanded.Problem, c.command)
		assert.NotContains(t, rejected.errOut, "looks like a variable", c.command)

		planned := apply("{env: HOOK}", "--dry-run")
		require.Equal(t, exit.OK, planned.code, planned.errOut)
		assert.Contains(t, planned.out, `: "(hidden)" -> "(hidden)"`, c.command)
		assert.Contains(t, planned.out+planned.errOut, "timeout: 60 is read as seconds (1m0s)", c.command)
		assert.NotContains(t, planned.out+planned.errOut, "sesame", c.command)
		assert.NotContains(t, apply("{env: HOOK}", "--dry-run", "-o", "json").out, "sesame", c.command)

		unset := apply("{env: OTHER}")
		assert.Equal(t, exit.Usage, unset.code)
		assert.Contains(t, unset.errOut, "the environment variable OTHER is unset or empty", c.command)
	}
}

func TestPipelineTryNeedsNoSecretOfTheSink(t *testing.T) {
	file := filepath.Join(t.TempDir(), "p.yaml")
	require.NoError(t, os.WriteFile(file, []byte("steps: [{constant: 7}]\nsink: {http: {url: {env: UNSET}}}"), 0o600))

	r := run(t, setup{stdin: "{}\n"}, "pipeline", "try", "-f", file)
	require.Equal(t, exit.OK, r.code, r.errOut)
	assert.Contains(t, r.out, `"data":7`)
}

func TestPolicyCommandTakesDays(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "policies", "set", "week", "^week", "expires=7d")
	assert.Contains(t, s.mq("", "policies"), `{"expires":604800000}`)
}
