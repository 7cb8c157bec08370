package kv

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
)

// sameClaim reports whether two claims have the same holder, token and waiters.
func sameClaim(a, b *client.Claim) bool {
	return a.Holder == b.Holder && a.Token == b.Token && slices.Equal(a.Waiting, b.Waiting)
}

// claimReader reads locks or elections. A claim is the holder, fencing token and waiters of one lock or election.
type claimReader interface {
	List(ctx context.Context) ([]client.NamedClaim, error)
	Holder(ctx context.Context, name string) (client.Claim, error)
	Observe(ctx context.Context, name string) (*client.Observation, error)
}

// elections adapts client.Elections to claimReader.
type elections struct{ *client.Elections }

func (e elections) Holder(ctx context.Context, name string) (client.Claim, error) {
	return e.Leader(ctx, name)
}

// kvClaims returns "nekoq kv lock" or "nekoq kv election". hint is appended to its help.
func (a *app) kvClaims(singular, plural, hint string, readerOf func(c *client.Client) claimReader) *cobra.Command {
	var watch bool
	var count int
	cmd := &cobra.Command{
		Use: singular + " [NAME]", Short: "List " + plural + ", or show the holder and waiters of one", Args: cobra.MaximumNArgs(1),
		Long: "List the held " + plural + ", or show the holder, fencing token and waiters of one.\n" + hint,
	}

	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print a line for every change of holder or waiters until interrupted")
	cmd.Flags().IntVarP(&count, "count", "n", 0, "with --watch, exit after this many lines (0 is unlimited)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if watch && len(args) == 0 {
			return errs.New(errs.InvalidArgument, "--watch requires the NAME of one of the %s", plural)
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			switch {
			case watch:
				return a.observeClaim(ctx, readerOf(c), args[0], count)
			case len(args) == 0:
				return a.listClaims(ctx, readerOf(c))
			}

			claim, err := readerOf(c).Holder(ctx, args[0])
			return a.PrintResponse(err, claim, func(t *output.Table) {
				if claim.Token == 0 {
					t.Row("nobody")
					return
				}
				t.Row("holder", claim.Holder)
				t.Row("token", claim.Token)
				t.Row("since", claim.Since.Format(time.RFC3339))
				for _, w := range claim.Waiting {
					t.Row("waiting", w)
				}
			})
		})
	}
	return cmd
}

func (a *app) listClaims(ctx context.Context, claims claimReader) error {
	all, err := claims.List(ctx)
	return a.PrintResponse(err, map[string]any{"claims": append([]client.NamedClaim{}, all...)}, func(t *output.Table) {
		t.Row("NAME", "HOLDER", "TOKEN", "SINCE", "WAITING")
		for _, n := range all {
			t.Row(output.Printable([]byte(n.Name), 0), output.Printable([]byte(n.Holder), output.MaxValueWidth),
				n.Token, n.Since.Format(time.RFC3339), len(n.Waiting))
		}
	})
}

// observeClaim prints a line for each state of a lock or election, until it is interrupted or has printed
// count lines.
func (a *app) observeClaim(ctx context.Context, claims claimReader, name string, count int) error {
	o, err := claims.Observe(ctx, name)
	if err != nil {
		return err
	}
	defer o.Close()

	var last client.Claim
	for printed := 0; ; {
		c, err := o.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case printed > 0 && sameClaim(&c, &last): // resent after a failover
			continue
		case a.Output == "json":
			err = a.PrintJSONLine(c)
		case c.Token == 0:
			_, err = fmt.Fprintln(a.Stdout, "nobody")
		default:
			_, err = fmt.Fprintf(a.Stdout, "%s token %d waiting %d\n", output.Printable([]byte(c.Holder), 0), c.Token, len(c.Waiting))
		}
		last = c
		if printed++; err != nil || printed == count {
			return err
		}
	}
}
