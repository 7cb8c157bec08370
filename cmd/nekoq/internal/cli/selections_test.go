package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/testkit/virtual"
)

func TestEmptySelectionDoesNotMeanAll(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		s.ok(t, "", "kv put a 1")
		s.ok(t, "", "kv put b 2")

		for _, args := range [][]string{
			{"kv", "delete", "--prefix", ""},
			{"kv", "rollback", "--prefix", "", "--key-revision", "1"},
			{"kv", "txn", "--then", `del "" --prefix`},
			{"job", "pause", ""},
			{"job", "pause", "shop/"},
			{"job", "resume", "--area", "default", "--prefix", ""},
			{"job", "apply", "-f", "-", "--prune", "--area", "", "--prefix", "a"},
			{"config", "clone", "default/a", "default/b", "--key", ""},
			{"host", "run", "--hosts", "", "uptime"},
			{"alert", "silence", "s", "--rule", "*", "--target", "", "--for", "1h"},
			{"clients", "redirect", "--name", ""},
			{"backup", "extract", "file:///none", "--keys", ""},
		} {
			r := s.run("", args...)
			assert.Equal(t, exit.Usage, r.code, "%q", args)
			assert.Regexp(t, `\ball\b`, r.errOut, "%q", args)
		}

		assert.Contains(t, s.ok(t, "", "kv delete --all --dry-run").out, "2 keys would be deleted")
		assert.Contains(t, s.ok(t, "", "kv delete --all").out, "2 deleted")
		assert.Contains(t, s.ok(t, "", "kv rollback --all --key-revision 3").out, "2 written")
		assert.Contains(t, s.run("", "kv", "txn", "--then", "del --all").out, "2 deleted")
	})
}

func TestListsAreCompleteOrSayThatTheyAreCut(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const total = invocation.PageSize + 1
		s := newTerminal(t)
		lines := strings.Repeat("needle\n", total)
		s.ok(t, "", "mq queues create mail")
		s.ok(t, lines, "mq pub --queue mail --lines")
		s.ok(t, lines, "mq pub --queue mail --lines --delay 1h")
		for i := range total {
			s.ok(t, "", fmt.Sprintf("kv put k%d needle", i))
		}

		assert.Equal(t, total, strings.Count(s.ok(t, "", "mq delayed list mail --queue").out, "needle"))
		assert.Equal(t, total, strings.Count(s.ok(t, "", "kv diff --prefix k --from 1").out, "needle"))

		assert.Equal(t, total, strings.Count(s.ok(t, "", "search needle --kind values --limit 0").out, "needle"))
		assert.Equal(t, 101, strings.Count(s.ok(t, "", "search needle --kind values --limit 101").out, "needle"))
		assert.Contains(t, s.ok(t, "", "search needle --kind values").out, "--limit 0 lists all")

		for line, item := range map[string]string{
			"mq peek mail --search needle": "needle",
			"kv diff --prefix k --from 1":  "needle",
			"kv list":                      "needle",
			"audit --kind key":             "key revision",
		} {
			all := s.ok(t, "", line+" --limit 0")
			assert.Equal(t, total, strings.Count(all.out, item), line)
			assert.NotContains(t, all.errOut, "--limit", line)

			cut := s.ok(t, "", line+" --limit 3")
			assert.Equal(t, 3, strings.Count(cut.out, item), line)
			assert.Contains(t, cut.errOut, "--limit 0 lists all", line)
		}
	})
}

func TestAlertListIsCompleteBeyondOneResponse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const rules = alerts.MaxListed/alerts.MaxFiring + 1
		s := newTerminal(t)
		s.ok(t, "", "mq topics create alerts --keep-age 1h")
		for i := range alerts.MaxFiring {
			s.ok(t, "", fmt.Sprintf("mq queues create q%d", i))
			s.ok(t, "", fmt.Sprintf("mq pub --queue q%d hello", i))
		}
		for i := range rules {
			s.ok(t, "", fmt.Sprintf("alert set r%d --backlog 0 --topic alerts", i))
		}
		time.Sleep(time.Minute)

		assert.Equal(t, rules*alerts.MaxFiring, strings.Count(s.ok(t, "", "alert list -o json").out, `"firing"`))
		assert.Equal(t, alerts.MaxFiring, strings.Count(s.ok(t, "", "alert show r0 -o json").out, `"firing"`))
	})
}
