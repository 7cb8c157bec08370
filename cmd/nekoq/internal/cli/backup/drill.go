package backup

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
)

// denyOutgoing keeps the webhooks, HTTP jobs, pipelines and alerts of a resumed copy from reaching production.
const denyOutgoing = "outgoing.deny=0.0.0.0/0,::/0"

// runDrill promotes a copy of the standby in dir.
func (p *promotion) runDrill(cmd *cobra.Command, dir string) error {
	keys, err := p.readKeys(p.keyFile)
	if err != nil {
		return err
	}
	s, err := recovery.ReadStandby(dir)
	if err != nil {
		return err
	}
	into, err := p.drillDirectory(cmd, dir)
	if err != nil {
		return err
	}
	if err := recovery.CheckTarget("--drill-dir", into, s.URL); err != nil {
		return err
	}

	p.founding.UseDataDir(into)
	p.founding.Defaults = []string{denyOutgoing}
	p.founding.HasData = true
	if err := p.founding.Prepare(p.State); errs.Has(err, errs.Conflict) { // its advice is about --data-dir
		return errs.New(errs.Conflict, "%s already belongs to a node; if it is the copy of an earlier drill, delete it, or else choose another --drill-dir", into).Wrap(err)
	} else if err != nil {
		return err
	}
	if url := p.founding.BackupURL(); url != "" && sameLocation(url, s.URL) {
		return errs.Invalid("backup.url", url, "none or another one for a drill, because restores from the standby's URL could choose the copy")
	}
	if err := p.enterForDrill(dir, into); err != nil {
		return err
	}

	s, err = p.tool("loaded").Drill(cmd.Context(), dir, into, keys, func(losses []string) {
		fmt.Fprintln(p.Stderr, "A real promotion would report this:\n  "+strings.Join(losses, "\n  "))
		p.statedLosses = true
	})
	if err != nil {
		return err
	}
	return p.found(s, p.printDrilled)
}

// drillDirectory returns --drill-dir, or else a directory beside the standby's.
func (p *promotion) drillDirectory(cmd *cobra.Command, standbyDir string) (string, error) {
	if cmd.Flags().Changed("drill-dir") {
		if p.drillDir == "" {
			return "", errs.Invalid("--drill-dir", p.drillDir, "an empty directory for the copy")
		}
		return p.drillDir, nil
	}
	dir, err := filepath.Abs(standbyDir)
	return dir + "-drill", err
}

// sameLocation reports whether two URLs have the same bucket and prefix, whatever their options.
func sameLocation(a, b string) bool {
	location := func(url string) string {
		url, _, _ = strings.Cut(url, "?")
		return strings.TrimRight(url, "/")
	}
	return location(a) == location(b)
}

func (p *promotion) printDrilled(t *output.Table, s *recovery.Standby) {
	r := s.Promoted
	t.Row(fmt.Sprintf("drill: %s has a copy of cluster %s as of %s, store revision %d", r.Dir, s.Cluster, backuprepo.FormatTime(r.Moment), r.AtRevision))
	p.printStreams(t, r)
	printRestored(t, r)
	t.Row("the cluster and its standby are unchanged; the copy has a CA of its own, and by default no backup.url and no outgoing requests")
	t.Text("\n")
}
