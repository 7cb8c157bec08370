package kv

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/warehouse/form"
)

func (a *app) kvLease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "lease", Short: "Manage leases", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq kv lease grant 30s
  nekoq kv put app/me here --lease 7587912
  nekoq kv lease keepalive 7587912 --hold
  nekoq kv lease list`,
	}

	commandWithID := func(use, short string, fn func(ctx context.Context, l *client.Leases, id uint64) error) *cobra.Command {
		c := &cobra.Command{Use: use + " ID", Short: short, Args: cobra.ExactArgs(1)}
		if use == "get" {
			c.Aliases = []string{"ttl", "timetolive"}
		}
		c.RunE = func(cmd *cobra.Command, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c.Leases(), id) })
		}
		return c
	}

	grant := &cobra.Command{Use: "grant TTL", Short: "Grant a lease with a TTL, such as 30s", Args: cobra.ExactArgs(1)}
	grant.RunE = func(cmd *cobra.Command, args []string) error {
		ttl, err := syntax.ParseDuration(args[0])
		if err != nil {
			return errs.Invalid("TTL", args[0], "a duration such as 30s")
		}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return a.printLease(c.Leases().Grant(ctx, ttl)) })
	}

	cmd.AddCommand(grant, a.leaseList(),
		commandWithID("get", "Show the remaining TTL and the keys of a lease",
			func(ctx context.Context, l *client.Leases, id uint64) error { return a.printLease(l.Get(ctx, id)) }),
		a.kvKeepAlive(),
		commandWithID("revoke", "Revoke a lease and delete its keys", func(ctx context.Context, l *client.Leases, id uint64) error {
			err := l.Revoke(ctx, id)
			return a.PrintResponse(err, map[string]string{"id": form.LeaseText(id)}, func(t *output.Table) {
				t.Row(fmt.Sprintf("lease %d revoked and its keys deleted", id))
			})
		}),
	)
	return cmd
}

// printLease returns err if the request failed, and otherwise prints the lease.
func (a *app) printLease(l client.LeaseInfo, err error) error {
	return a.PrintResponse(err, &l, func(t *output.Table) {
		t.Row("lease", l.ID)
		t.Row("ttl", l.TTL)
		t.Row("remaining", l.Remaining)
		for _, k := range l.Keys {
			t.Row("key", output.Printable([]byte(k), output.MaxValueWidth))
		}
	})
}

func (a *app) printLeaseDetails(ctx context.Context, c *client.Client, limit int) error {
	out := []client.LeaseDetail{}
	for d, err := range c.Leases().Details(ctx) {
		if err != nil {
			return err
		}
		if limit > 0 && len(out) == limit {
			a.NoteLimit(limit)
			break
		}
		out = append(out, d)
	}
	return a.Print(map[string]any{"leases": out}, func(t *output.Table) {
		t.Row("LEASE", "TTL", "REMAINING", "KEYS", "LOCKS", "ELECTIONS", "PURPOSE")
		for _, d := range out {
			locks := formatClaims(d.Locks, d.AwaitedLocks)
			elections := formatClaims(d.Elections, d.AwaitedElections)
			t.Row(d.ID, d.TTL, d.Remaining, d.KeyCount, locks, elections, strings.TrimSpace(string(d.Purpose)+" "+d.Node))
		}
	})
}

// formatClaims lists the locks or elections of a lease, and marks those for which it only waits.
func formatClaims(names, awaited []string) string {
	marked := slices.Clone(names)
	for i, name := range names {
		if slices.Contains(awaited, name) {
			marked[i] += " (waiting)"
		}
	}
	return strings.Join(marked, " ")
}

func (a *app) leaseList() *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "List leases", Args: cobra.NoArgs,
		Long: `List granted leases and those of locks and elections. The leases behind single keys with a TTL are
omitted.`,
	}
	limit := list.Flags().IntP("limit", "n", 0, "maximum number of leases (0 is unlimited)")
	detail := list.Flags().Bool("details", false, "also show the remaining TTL and the attached keys, locks and elections")
	syntax.Alias(list.Flags(), "details", "detail")

	list.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 or more")
		}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			if *detail {
				return a.printLeaseDetails(ctx, c, *limit)
			}
			out := []string{}
			for id, err := range c.Leases().All(ctx) {
				if err != nil {
					return err
				}
				if *limit > 0 && len(out) == *limit {
					a.NoteLimit(*limit)
					break
				}
				out = append(out, form.LeaseText(id))
			}
			return a.Print(map[string]any{"leases": out}, func(t *output.Table) {
				for _, id := range out {
					t.Row(id)
				}
			})
		})
	}
	return list
}

func parseLease(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, errs.Invalid("ID", text, "a numeric lease ID")
	}
	return id, nil
}

func (a *app) kvKeepAlive() *cobra.Command {
	var hold bool
	cmd := &cobra.Command{
		Use: "keepalive ID", Aliases: []string{"keep-alive"}, Short: "Renew a lease", Args: cobra.ExactArgs(1),
		Long: `Renew a lease once. With --hold, renew it three times per TTL, failing over between servers.`,
	}
	cmd.Flags().BoolVar(&hold, "hold", false, "keep renewing the lease until interrupted")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := parseLease(args[0])
		if err != nil {
			return err
		}

		if !hold {
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return a.printLease(c.Leases().KeepAlive(ctx, id)) })
		}
		return a.WithRetryingClient(func(c *client.Client) error {
			return keepAliveLoop(cmd.Context(), c.Leases(), id, a.Timeout)
		})
	}
	return cmd
}

// keepAliveLoop renews a lease until ctx ends or an error is permanent. It keeps retrying even after a
// whole TTL without a response, because only a server knows whether the lease has expired.
func keepAliveLoop(ctx context.Context, l *client.Leases, id uint64, timeout time.Duration) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		info, err := l.KeepAlive(attemptCtx, id)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !errs.From(err).Retryable() && !errs.Has(err, errs.OutcomeUnknown):
			return err
		}

		if !sleep.For(ctx, max(time.Duration(info.TTL)/3, 100*time.Millisecond)) {
			return nil
		}
	}
}
