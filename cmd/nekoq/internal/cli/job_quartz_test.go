package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/testkit/virtual"
)

func TestJobWithQuartz(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		quietly := func(stdin string, args ...string) string {
			t.Helper()
			r := s.run(stdin, append([]string{"job"}, args...)...)
			require.Zero(t, r.code, r.errOut)
			require.Empty(t, r.errOut)
			return r.out
		}

		const file = `{name: close, schedule: {quartz: "* 0 2 ? * 6#3 2150", zone: Asia/Shanghai}, target: {worker: {queue: q}}}`
		require.Contains(t, quietly(file, "apply", "-f", "-"), "1 created")
		require.Equal(t, "1 unchanged\n", quietly(quietly("", "export"), "apply", "-f", "-"))
		require.Contains(t, quietly("", "list"), "quartz * 0 2 ? * 6#3 2150 Asia/Shanghai")
		require.Contains(t, quietly("", "get", "close"), "on the third Friday of the month, in 2150")
		require.Contains(t, quietly("", "next", "--quartz", "0 0 2 ? * 6L *", "--since", "2030-01-01T00:00:00Z"), "2030-01-25T02:00:00Z")

		r := s.run("", "job", "next", "--quartz", "0 0 2 ? * 6L", "--cron", "@daily")
		require.Equal(t, exit.Usage, r.code)
		require.Contains(t, r.errOut, "exactly one of cron, quartz")

		r = s.run("name: bad\ntarget: {worker: {queue: q}}\nschedule:\n  quartz: 0 0 2 ? * 0\n", "job", "apply", "-f", "-")
		require.Equal(t, exit.Usage, r.code)
		require.Contains(t, r.errOut, `line 4: job default/bad: quartz: "0" at character 11, the day of the week`)
	})
}

func TestJobCommandsRejectQuartzWeekdaysInCron(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const file = `jobs: [{name: close, schedule: {cron: "0 0 2 ? * 6L"}, target: {worker: {queue: q}}}]`
		s := newTerminal(t)
		for _, c := range []struct {
			stdin string
			args  []string
		}{
			{file, strings.Fields("job apply -f - --dry-run")},
			{file, strings.Fields("job apply -f -")},
			{file, strings.Fields("apply -f - --set shop")},
			{"0 2 * * 6L /usr/bin/close\n", strings.Fields("job import -")},
			{"", []string{"job", "next", "--cron", "0 0 2 ? * 6L"}},
		} {
			r := s.run(c.stdin, c.args...)
			require.Equal(t, exit.Usage, r.code, "%s: %s", c.args, r.errOut)
			require.Contains(t, r.errOut, "would run on the last Saturday of the month", c.args)
		}
	})
}

func TestJobCommandsWarnOfPastQuartzYears(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const file = `jobs: [{name: close, schedule: {quartz: "0 0 2 ? * 6L 1999"}, target: {worker: {queue: q}}}]`
		s := newTerminal(t)
		for _, c := range []struct{ stdin, args string }{
			{file, "job apply -f - --dry-run"},
			{file, "apply -f - --set shop --dry-run"},
			{file, "job apply -f -"},
			{file, "job apply -f -"}, // unchanged
			{file, "apply -f - --set shop"},
			{"", "job list"},
			{"", "job get close"},
			{"", "job next close"},
			{"", "job rollback close 1"},
		} {
			r := s.run(c.stdin, strings.Fields(c.args)...)
			require.Zero(t, r.code, "%s: %s", c.args, r.errOut)
			require.Contains(t, r.out+r.errOut, "all times of the Quartz expression have passed", c.args)
		}
	})
}
