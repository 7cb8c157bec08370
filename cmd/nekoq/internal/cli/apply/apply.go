// Package apply implements "nekoq apply" and "nekoq export".
package apply

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/services/errs"
)

// FollowFunc waits for the releases of apps, and fails if one of them has failed.
type FollowFunc func(context.Context, *invocation.State, client.Apps, []api.ItemRelease) error

// Command returns "nekoq apply".
func Command(s *invocation.State, followReleases FollowFunc) *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply -f FILE [FILE...]", Short: "Create or update the definitions of all services from files", Args: cobra.ArbitraryArgs,
		Long: `Apply manifests: files in YAML, JSON or TOML with lists such as topics, queues, roles and jobs. Job,
pipeline and app files work too. All changes take effect, or none. See docs/build/manifests.md.

The cluster remembers which set has applied an item. The set is named by --set, or by the field "set" of
a file, or else after the only file or directory. --prune deletes what that set no longer lists.

A change that destroys something, such as messages or keys, is named with its amount, and needs a
confirmation: your answer, --confirm for that item, or --yes for all items.

While the item of an app is unchanged, an apply neither undoes its rollback nor repeats its failed release.`,
		Example: "  nekoq apply -f shop.yaml --dry-run\n  nekoq apply -f shop/ --prune\n  nekoq apply -f shop.yaml --check\n" +
			"  nekoq apply -f shop/ --prune --unattended --confirm queues/mail",
	}
	var req api.ApplyManifestRequest
	f := cmd.Flags()
	paths := f.StringArrayP("file", "f", nil, "manifest `FILE` or directory; - is standard input (repeatable)")
	set := f.String("set", "", "`NAME` under which the cluster remembers the items")
	f.BoolVar(&req.Check, "check", false, "like --dry-run, but exit with 4 if anything would change; the permission to read suffices")
	f.BoolVar(&req.DryRun, "dry-run", false, "show the changes without making them")
	f.BoolVar(&req.Prune, "prune", false, "delete the items that the set applied earlier and no longer lists")
	f.BoolVarP(&req.Force, "yes", "y", false, "do not ask before a change that destroys something")
	f.StringArrayVar(&req.Confirmed, "confirm", nil, "do not ask before the change of this `ITEM`, such as queues/mail (repeatable)")
	f.BoolVar(&req.Redeploy, "redeploy", false, "also deploy unchanged apps whose release has failed or was rolled back")
	unattended := f.Bool("unattended", false, "fail instead of asking; with --check or --dry-run, fail if the apply would ask")
	follow := f.Bool("follow", false, "wait for the releases of the apps, and exit with 1 if one has failed, also in an earlier apply")
	cmd.MarkFlagsMutuallyExclusive("follow", "dry-run")
	cmd.MarkFlagsMutuallyExclusive("follow", "check")
	_ = cmd.MarkFlagRequired("file")

	cmd.RunE = func(cmd *cobra.Command, more []string) error {
		files, err := manifestfile.Read(append(*paths, more...), s.Stdin, s.Variable)
		if err != nil {
			return err
		}
		if f.Changed("set") {
			files.Set = *set
			files.Source = ""
		}
		if req.Prune && files.Set == "" {
			return errs.New(errs.InvalidArgument, `--prune needs the name of a set; pass --set NAME, or add "set: NAME" to a file`)
		}

		req.DryRun = req.DryRun || req.Check
		var applied *api.AppliedManifest
		err = s.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) (err error) {
			applied, err = run(ctx, s, c, files, req, *unattended)
			if req.Check {
				return checkStatus(applied, err)
			}
			return err
		})
		if err != nil || !*follow || len(files.Apps) == 0 {
			return err
		}

		if len(applied.Releases) == 0 {
			return errs.New(errs.VersionTooOld, `the files were applied, but the server is too old for --follow; upgrade it, or see "nekoq app list"`)
		}
		return s.WithRetryingClient(func(c *client.Client) error { return followReleases(cmd.Context(), s, c.Apps(), applied.Releases) })
	}
	return cmd
}

// checkStatus returns the outcome of --check.
func checkStatus(applied *api.AppliedManifest, err error) error {
	switch {
	case err == nil && len(applied.Changes) > 0:
		return exit.Status(exit.Conflict)
	case err != nil && exit.For(errs.CodeOf(err)) == exit.Conflict: // that status must mean only that the cluster differs
		return &exit.Override{Code: exit.Error, Err: err}
	default:
		return err
	}
}

// Run applies files, prints the changes and returns their number.
func Run(ctx context.Context, s *invocation.State, c *client.Client, files *manifestfile.Files, req api.ApplyManifestRequest) (int, error) {
	applied, err := run(ctx, s, c, files, req, false /* unattended */)
	if err != nil {
		return 0, err
	}
	return len(applied.Changes), nil
}

func run(
	ctx context.Context, s *invocation.State, c *client.Client, files *manifestfile.Files, req api.ApplyManifestRequest, unattended bool,
) (*api.AppliedManifest, error) {
	applied, err := files.Apply(ctx, c, req)
	s.WarnOfSecrets(files.Warnings(), err)
	if needsConfirmation(err) {
		applied, err = confirmAndApply(ctx, s, c, files, req, unattended)
	}
	if err != nil {
		return nil, err
	}

	if err := s.Print(applied, func(t *output.Table) { printApplied(t, files, applied, req.DryRun) }); err != nil {
		return nil, err
	}
	printNotes(s, applied.Notes)
	warnOfUnusedConfirmations(s, req.Confirmed, applied)

	if asked := unconfirmed(&req, applied); unattended && req.DryRun && len(asked) > 0 {
		return nil, errUnconfirmed("the apply would ask for a confirmation", asked)
	}
	return applied, nil
}

func printApplied(t *output.Table, files *manifestfile.Files, applied *api.AppliedManifest, dryRun bool) {
	changes := output.Changes{Table: t, DryRun: dryRun, Unchanged: applied.Unchanged}
	for _, c := range applied.Changes {
		changes.Add(c.Action, c.ID(), manifestfile.FieldsWithUnits(c))
		if c.Warning != "" {
			t.Text("  warning: " + output.Neutralize(c.Warning) + "\n")
		}
		for _, set := range c.OtherSets {
			t.Text(fmt.Sprintf("  the set %q lists it too, and its next apply may undo this\n", set))
		}
	}
	for _, kept := range applied.Kept {
		t.Text(output.Neutralize("kept "+kept.ID()+": "+kept.Reason) + "\n")
	}
	changes.ExplainNumbers(files.BareNumbers())
	changes.Summarize("no items")
}

func printNotes(s *invocation.State, notes []string) {
	for _, note := range notes {
		s.Notef("%s", output.Neutralize(note))
	}
}

// ExportCommand returns "nekoq export".
func ExportCommand(s *invocation.State) *cobra.Command {
	return &cobra.Command{
		Use: "export [LIST...]", Short: "Print the definitions of all services as a manifest",
		Long: `Print the definitions that you may read, as a file for "nekoq apply". It has no data, such as keys or
messages, and names on standard error all that it leaves out. Secrets appear as (hidden), which keeps the
stored value when it is applied.`,
		Example: "  nekoq export > shop.yaml\n  nekoq export topics queues bindings -o json",
		Args:    cobra.ArbitraryArgs, ValidArgs: slices.Sorted(maps.Keys(maps.Collect(new(api.Manifest).Lists()))),
		RunE: s.RunWithLongTimeout(func(ctx context.Context, c *client.Client, lists []string) error {
			exported, err := client.Call(ctx, c, &api.Export, &api.ExportManifestRequest{Lists: lists})
			if err != nil {
				return err
			}
			defer printNotes(s, exported.Notes)
			if s.Output == "json" {
				return s.Print(&exported.Manifest, nil)
			}

			text, err := manifestfile.YAML(&exported.Manifest)
			if err == nil {
				_, err = io.WriteString(s.Stdout, text)
			}
			return err
		}),
	}
}
