package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/invocation"
)

// meanings tells from the description of a flag which name and shorthand it must have.
var meanings = []struct{ usage, name, shorthand string }{
	{`^(maximum )?number of (last|past|comm|entr|leases|mess|rel|res|runs|sched|traces|vers)|^(exit after|print only) this many`, "limit", "n"},
	{`confirmation`, "yes", "y"},
	{`from this file`, "file", "f"},
	{`^(print|stream) (new|the log)`, "follow", "f"},
	{`maximum concurrent`, "concurrency", ""},
	{`^words|by words|WORDS`, "search", ""},
	{`time zone`, "time-zone", ""},
	{`name prefix`, "prefix", ""},
	{`^start( of|,| time \()(?: the (time )?range| such|default)`, "since", ""},
	{`^end( of|,)`, "until", ""},
	{`client address|clients by address`, "address", ""},
	{`by listener|^listener of`, "listener", ""},
	{`^filter by user`, "who", ""},
	{`^reason `, "reason", ""},
}

func TestFlagsThatMeanTheSameHaveOneName(t *testing.T) {
	commands := visibleCommands(newApp(invocation.Env{}).root())
	for _, meaning := range meanings {
		usage, uses := regexp.MustCompile(meaning.usage), 0
		for _, c := range commands {
			c.Flags().VisitAll(func(f *pflag.Flag) {
				if usage.MatchString(f.Usage) {
					uses++
					assert.True(t, c.Flags().Lookup(meaning.name) == f && f.Shorthand == meaning.shorthand,
						"%s --%s must be --%s, with the shorthand %q", c.CommandPath(), f.Name, meaning.name, meaning.shorthand)
				}
			})
		}
		assert.Greater(t, uses, 1, meaning.name)
	}
}

func TestAnAliasSetsItsFlag(t *testing.T) {
	backfill, _, err := newApp(invocation.Env{}).root().Find([]string{"job", "backfill"})
	require.NoError(t, err)
	require.Error(t, backfill.ValidateFlagGroups())

	require.NoError(t, backfill.ParseFlags([]string{"--from", "2h", "--until", "1h"}))
	require.NoError(t, backfill.ValidateFlagGroups())
	require.Equal(t, "2h", backfill.Flag("since").Value.String())
}

func TestEveryDurationFlagTakesDays(t *testing.T) {
	checked := 0
	for _, c := range visibleCommands(newApp(invocation.Env{}).root()) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !strings.HasPrefix(f.Value.Type(), "duration") {
				return
			}
			checked++
			flag := c.CommandPath() + " --" + f.Name

			for text, want := range map[string]string{"7d": "168h0m0s", "1d12h": "36h0m0s", "1.5d": "36h0m0s"} {
				require.NoError(t, f.Value.Set(text), "%s must be a syntax.DurationFlag", flag)
				require.Equal(t, want, f.Value.String(), flag)
			}

			invalid := []string{"30", "1w", "d"}
			if f.Value.Type() != "durations" { // "" clears a list
				invalid = append(invalid, "")
			}
			for _, text := range invalid {
				require.ErrorContains(t, f.Value.Set(text), "such as", "%s %q", flag, text)
			}
		})
	}
	require.Greater(t, checked, 30)
}

// A wrong name would make Main leave out the command that the user has typed.
func TestTopLevelCommandsAreListedByTheirNames(t *testing.T) {
	for _, c := range commands {
		assert.Equal(t, c.name, c.build(newApp(invocation.Env{}).State).Name())
	}
}
