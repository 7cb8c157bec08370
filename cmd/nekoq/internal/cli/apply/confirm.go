package apply

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/services/errs"
)

func needsConfirmation(err error) bool {
	return errs.Has(err, errs.FailedPrecond) && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == "force" })
}

// confirmAndApply asks about the changes that req does not confirm, and applies the files if the user accepts them.
func confirmAndApply(
	ctx context.Context, s *invocation.State, c *client.Client, files *manifestfile.Files, req api.ApplyManifestRequest, unattended bool,
) (*api.AppliedManifest, error) {
	dryRun := req
	dryRun.DryRun = true
	planned, err := files.Apply(ctx, c, dryRun)
	if err != nil {
		return nil, err
	}

	changes := unconfirmed(&req, planned)
	for _, change := range changes {
		fmt.Fprintln(s.Stderr, output.Neutralize(change.ID()+" will be "+change.Action+", although "+change.Warning))
		req.Confirmed = append(req.Confirmed, change.ID())
	}
	if len(changes) > 0 && (unattended || !s.Confirm(`Type "yes" to continue: `, "yes")) {
		return nil, errUnconfirmed("not confirmed, so nothing was changed", changes)
	}
	return files.Apply(ctx, c, req)
}

// unconfirmed returns the changes of a dry run for which an apply of req would ask.
func unconfirmed(req *api.ApplyManifestRequest, planned *api.AppliedManifest) (changes []api.ItemChange) {
	if req.Force {
		return nil
	}
	for _, change := range planned.Changes {
		if change.Warning != "" && !slices.Contains(req.Confirmed, change.ID()) {
			changes = append(changes, change)
		}
	}
	return changes
}

// errUnconfirmed ends in the flags that confirm the changes, ready to be pasted into a shell.
func errUnconfirmed(problem string, changes []api.ItemChange) error {
	var flags []string
	for _, change := range changes {
		flags = append(flags, "--confirm "+shellWord(change.ID()))
	}
	return errs.New(errs.FailedPrecond, "%s; to accept the loss, add %s", problem, output.Neutralize(strings.Join(flags, " ")))
}

var plainWord = regexp.MustCompile(`^[\w./:@-]+$`)

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// warnOfUnusedConfirmations names the flags that are misspelt or left over. One that stays in a script would also
// accept a later loss of its item. It is no error, because the script must succeed when it runs again.
func warnOfUnusedConfirmations(s *invocation.State, confirmed []string, applied *api.AppliedManifest) {
	for _, id := range confirmed {
		if !slices.ContainsFunc(applied.Changes, func(c api.ItemChange) bool { return c.ID() == id }) {
			s.Warn([]string{"--confirm " + shellWord(id) + " names no item that changes; remove it, or it will accept a later loss"})
		}
	}
}
