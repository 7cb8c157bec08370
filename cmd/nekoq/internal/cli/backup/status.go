package backup

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

func (a *app) backupStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the lag of the backups, and the periods that can be restored", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.GetStatus, &api.ListRequest{}, printStatus),
	}
}

func printStatus(t *output.Table, s *api.Status) {
	t.Row("cluster", s.ClusterID+" ("+output.Words(s.Site)+")")
	t.Row("store", cmp.Or(s.URL, s.Dir, "none: set backup.url on every node"))
	t.OptionalRow("cluster key", s.Key)
	switch {
	case s.Site == "held":
		t.Row("lag", "no backups until `nekoq cluster resume`")
	case s.Continuous:
		t.Row("lag", time.Duration(s.Lag))
	}
	if s.LastFull != nil {
		t.Row("last full backup", backuprepo.FormatTime(*s.LastFull))
	}
	if s.Streams != nil {
		printStreamAges(t, s.Streams)
	}
	if s.CheckedAt != nil {
		t.Row("store checked", backuprepo.FormatTime(*s.CheckedAt))
	}
	if s.Gap {
		t.Row("gap", "the newest writes can be restored after the next full backup")
	}
	if s.EventLogs != nil {
		printEventLogs(t, s.EventLogs)
	}
	t.OptionalRow("lost", s.Lost)
	t.OptionalRow("fork", s.Fork)
	for _, f := range s.Failures {
		t.Row("error", f.Message)
	}
	if len(s.Failures) == 0 {
		t.OptionalRow("error", s.Error)
	}

	t.Text("\n")
	if !knowsPeriods(s) {
		t.Row("what can be restored is unknown until the store can be listed")
		return
	}
	printPeriods(t, s.Periods)
	printEventLogGaps(t, s.EventLogGaps)
}

// knowsPeriods reports whether a status without periods means that there is no backup.
func knowsPeriods(s *api.Status) bool {
	if slices.ContainsFunc(s.Failures, func(f api.Failure) bool { return f.Step == api.StepListing }) {
		return false
	}

	takesBackups := cmp.Or(s.URL, s.Dir) != "" && s.Site != "held"
	return !takesBackups || s.CheckedAt != nil || len(s.Periods) > 0
}

// printEventLogs prints nothing while the event logs keep up.
func printEventLogs(t *output.Table, logs *api.EventLogStatus) {
	const label = "event logs"
	if len(logs.Behind) > 0 {
		t.Row(label, time.Duration(logs.Lag).String()+" behind: "+strings.Join(logs.Behind, ", "))
	}
	t.OptionalRow(label, logs.Error)
	if logs.Gap {
		t.Row(label, "gap: some messages were not uploaded; the next full backup has those that remain")
	}
}

func printPeriods(t *output.Table, periods []api.Period) {
	if len(periods) == 0 {
		t.Row("no backup is known")
		return
	}
	t.Row("RESTORABLE FROM", "TO", "FULL BACKUPS")
	for _, p := range periods {
		t.Row(backuprepo.FormatTime(p.From), backuprepo.FormatTime(p.To), p.FullBackups)
	}
}

func printEventLogGaps(t *output.Table, gaps []api.EventLogGap) {
	if len(gaps) == 0 {
		return
	}

	t.Text("\n")
	t.Row("MAY LACK MESSAGES FROM", "TO", "EVENT LOG")
	for _, gap := range gaps {
		t.Row(backuprepo.FormatTime(gap.From), backuprepo.FormatTime(gap.To), cmp.Or(gap.Topic, "(any)"))
	}
}
