package migrate

import (
	"bufio"
	"fmt"
	"slices"
	"strconv"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/migration/api"
)

// reportPrinter prints a report that grows while the command runs. With --output json it prints once, at the end.
type reportPrinter struct {
	*app
	run *migrate.Run

	moves                             []migrate.Count // as printed
	changed, left, risks, differences int             // how many are printed
}

// printNew prints the findings since the last call. The counts change all the time, so it prints only the first.
func (p *reportPrinter) printNew() {
	if p.Output == "json" {
		return
	}
	report := p.run.Report
	w := bufio.NewWriter(p.Stdout) // a table would hold all rows in memory
	defer w.Flush()

	if len(p.moves) == 0 {
		p.moves = slices.Clone(report.Moves)
		for _, c := range p.moves {
			fmt.Fprintf(w, "%-8s %s: %d\n", "moves", c.Kind, c.Count)
		}
	}

	p.changed += printFindings(w, "changed", report.Changed[p.changed:])
	p.left += printFindings(w, "left", report.Left[p.left:])
	p.risks += printFindings(w, "risk", report.Risks[p.risks:])
	p.differences += printFindings(w, "differs", report.Differences[p.differences:])
}

func printFindings(w *bufio.Writer, label string, findings []migrate.Finding) int {
	for _, f := range findings {
		subject := f.Kind
		if f.Name != "" {
			subject += " " + strconv.Quote(f.Name)
		}
		fmt.Fprintf(w, "%-8s %s: %s\n", label, subject, output.Neutralize(f.Reason))
	}
	return len(findings)
}

// finish prints the rest of the report, and the outcome of a successful run.
func (p *reportPrinter) finish(succeeded bool) error {
	report := p.run.Report
	if !succeeded && len(report.Moves)+len(report.Left)+len(report.Differences) == 0 {
		return nil
	}
	if !slices.Equal(p.moves, report.Moves) {
		p.moves = nil
	}
	p.printNew()

	result := struct {
		*migrate.Report
		Migration *api.Migration `json:"migration,omitempty"`
		Pause     string         `json:"pause,omitempty"`
	}{Report: report, Migration: p.run.Record}
	if p.run.Pause > 0 {
		result.Pause = p.run.Pause.String()
	}
	return p.Print(result, func(t *output.Table) {
		if succeeded {
			t.Row(outcomes[p.run.Mode])
		}
	})
}

var outcomes = map[migrate.Mode]string{
	migrate.Copy:    "copied; the source takes the writes until --cut-over",
	migrate.DryRun:  "dry run: nothing was written",
	migrate.Follow:  "stopped following",
	migrate.Verify:  "verified: no differences",
	migrate.CutOver: "the migration is finished",
	migrate.Abort:   "aborted",
}
