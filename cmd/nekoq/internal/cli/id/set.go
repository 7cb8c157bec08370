package id

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	ids "nekoq/numgen/api"
	"nekoq/services/errs"
)

func (a *app) idSet() *cobra.Command {
	var req ids.SetRequest
	cmd := &cobra.Command{
		Use: "set NAME --next N", Short: "Set the next number of a sequence or segment", Args: cobra.ExactArgs(1),
		Long: `Set the next number of a sequence or a segment, also in a format. That ends its wait after a restore.
With a reset, the number applies to the current period.

A sequence goes back only after a confirmation, because it can then issue numbers a second time. A
segment only goes forward. The nodes drop the blocks of numbers that they have leased, but a Go
client that generates IDs locally keeps its block until it restarts.`,
		Example: `  nekoq id set invoices --next 735`,
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			err := a.setCounter(cmd, req)
			if !needsConfirmation(err) {
				return err
			}

			a.Notef("warning: %s", errs.From(err).Message)
			if !a.Confirm("Type yes to go back: ", "yes") {
				return errs.New(errs.FailedPrecond, "nothing was changed; --yes skips the confirmation")
			}
			req.AllowLower = true
			return a.setCounter(cmd, req)
		},
	}
	cmd.Flags().Int64Var(&req.Next, "next", 0, "number that the generator issues next")
	_ = cmd.MarkFlagRequired("next")
	cmd.Flags().BoolVarP(&req.AllowLower, "yes", "y", false, "let a sequence go back without being asked")
	return cmd
}

// setCounter has a timeout of its own, which the time for a confirmation does not use up.
func (a *app) setCounter(cmd *cobra.Command, req ids.SetRequest) error {
	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		set, err := c.Numgen().Set(ctx, req)
		if err == nil && set.Warning != "" {
			a.Notef("warning: %s: %s", set.Name, set.Warning)
		}
		return a.PrintResponse(err, set, func(t *output.Table) {
			t.Row(fmt.Sprintf("generator %s continues at %d; its next number was %d", set.Name, set.Next, set.Previous))
		})
	})
}

func needsConfirmation(err error) bool {
	if !errs.Has(err, errs.FailedPrecond) {
		return false
	}
	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == "allow_lower" })
}
