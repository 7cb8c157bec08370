package backup

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

// requirements says what "nekoq backup verify" demands of a backup that is intact.
type requirements struct {
	maxAge          maxAge
	allowIncomplete bool
}

func (r *requirements) register(cmd *cobra.Command) {
	cmd.Flags().Var(&r.maxAge, "max-age", "fail if the last moment that can be restored is older than this, such as 5m or 2d")
	cmd.Flags().BoolVar(&r.allowIncomplete, "allow-incomplete", false, "accept a backup that lacks streams or packages")
}

// maxClockSkew is how far the clock that dated a backup may be ahead.
const maxClockSkew = time.Minute

// check returns why a backup is not good enough. Its age counts until start, when the verification began, since
// that does not see what is uploaded later.
func (r *requirements) check(c *api.Checked, start, end time.Time) error {
	newest := c.Manifest.Taken
	if n := len(c.Periods); n > 0 {
		newest = c.Periods[n-1].To
	}

	var problems []string
	switch age, limit := start.Sub(newest), time.Duration(r.maxAge); {
	case limit == 0:
	case age > limit:
		problems = append(problems, "the backup is too old: it ends at "+output.UTC(newest)+", "+
			age.Round(time.Second).String()+" ago, and --max-age is "+limit.String())
	case newest.Sub(end) > maxClockSkew:
		problems = append(problems, "--max-age: the backup ends in the future, at "+output.UTC(newest)+", so its age is unknown; check the clocks")
	}
	if len(c.Incomplete) > 0 && !r.allowIncomplete {
		problems = append(problems, "the backup is incomplete: it lacks "+strings.Join(c.Incomplete, "; and ")+"; to accept that, use --allow-incomplete")
	}

	if len(problems) == 0 {
		return nil
	}
	return errs.New(errs.FailedPrecond, "%s", strings.Join(problems, "; "))
}

// maxAge is the value of --max-age. It is 0 without that flag.
type maxAge time.Duration

func (m *maxAge) Type() string { return "duration" }

func (m *maxAge) String() string {
	if *m == 0 {
		return ""
	}
	return time.Duration(*m).String()
}

func (m *maxAge) Set(text string) error {
	age, err := syntax.ParseDuration(text)
	if err != nil || age <= 0 {
		return errs.Invalid("--max-age", text, "a duration above 0, such as 5m or 2d")
	}
	*m = maxAge(age)
	return nil
}
