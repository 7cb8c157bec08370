package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/warehouse/form"
)

func (a *app) kvLease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "lease", Short: "Grant, keep, list and revoke leases", Args: cobra.NoArgs, RunE: help,
		Example: `  nekoq kv lease grant 30s
  nekoq kv put app/me here --lease 7587912
  nekoq kv lease keepalive 7587912 --hold
  nekoq kv lease list`,
	}

	show := func(l client.LeaseInfo, err error) error {
		if err != nil {
			return err
		}
		return a.emit(&l, func(t *table) {
			t.row("lease", l.ID)
			t.row("ttl", l.TTL)
			t.row("remaining", l.Remaining)
			for _, k := range l.Keys {
				t.row("key", printable([]byte(k), valueWidth))
			}
		})
	}

	one := func(use, short string, fn func(ctx context.Context, l *client.Leases, id uint64) error) *cobra.Command {
		c := &cobra.Command{Use: use + " ID", Short: short, Args: cobra.ExactArgs(1)}
		if use == "get" {
			c.Aliases = []string{"ttl", "timetolive"}
		}
		c.RunE = func(cmd *cobra.Command, args []string) error {
			id, err := parseLease(args[0])
			if err != nil {
				return err
			}
			return a.online(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c.Leases(), id) })
		}
		return c
	}

	grant := &cobra.Command{Use: "grant TTL", Short: "Grant a lease, such as 30s", Args: cobra.ExactArgs(1)}
	grant.RunE = func(cmd *cobra.Command, args []string) error {
		ttl, err := time.ParseDuration(args[0])
		if err != nil {
			return errs.Invalid("TTL", args[0], "a duration such as 30s")
		}
		return a.online(cmd, func(ctx context.Context, c *client.Client) error { return show(c.Leases().Grant(ctx, ttl)) })
	}

	cmd.AddCommand(grant, a.leaseList(),
		one("get", "Show what a lease has left, and its keys", func(ctx context.Context, l *client.Leases, id uint64) error { return show(l.Get(ctx, id)) }),
		a.kvKeepAlive(show),
		one("revoke", "End a lease and delete its keys", func(ctx context.Context, l *client.Leases, id uint64) error {
			if err := l.Revoke(ctx, id); err != nil {
				return err
			}
			return a.emit(map[string]string{"id": form.LeaseText(id)}, func(t *table) { t.row(fmt.Sprintf("lease %d is revoked, and its keys are deleted", id)) })
		}),
	)
	return cmd
}

func (a *app) leaseDetails(cmd *cobra.Command, limit int) error {
	return a.online(cmd, func(ctx context.Context, c *client.Client) error {
		out := []client.LeaseDetail{}
		for d, err := range c.Leases().Details(ctx) {
			if err != nil {
				return err
			}
			if out = append(out, d); len(out) == limit {
				break
			}
		}
		return a.emit(map[string]any{"leases": out}, func(t *table) {
			t.row("LEASE", "TTL", "REMAINING", "KEYS", "LOCKS", "ELECTIONS")
			for _, d := range out {
				t.row(d.ID, d.TTL, d.Remaining, d.KeyCount, strings.Join(d.Locks, " "), strings.Join(d.Elections, " "))
			}
		})
	})
}

// leaseList lists the leases, by id or with what hangs on each.
func (a *app) leaseList() *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "List the leases", Args: cobra.NoArgs,
		Long: "List the leases that were granted, and those of locks and elections; not those of single keys with a time to live.",
	}
	limit := list.Flags().Int("limit", 0, "most leases; 0 for all")
	detail := list.Flags().Bool("detail", false, "also show what each has left, and what hangs on it")

	list.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 0 {
			return errs.Invalid("--limit", *limit, "0 or more")
		}
		if *detail {
			return a.leaseDetails(cmd, *limit)
		}
		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			out := []string{}
			for id, err := range c.Leases().All(ctx) {
				if err != nil {
					return err
				}
				if out = append(out, form.LeaseText(id)); len(out) == *limit {
					break
				}
			}
			return a.emit(map[string]any{"leases": out}, func(t *table) {
				for _, id := range out {
					t.row(id)
				}
			})
		})
	}
	return list
}

func parseLease(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, errs.Invalid("ID", text, "the number of a lease")
	}
	return id, nil
}

// kvKeepAlive keeps a lease alive, once or until it is interrupted.
func (a *app) kvKeepAlive(show func(client.LeaseInfo, error) error) *cobra.Command {
	var hold bool
	cmd := &cobra.Command{
		Use: "keepalive ID", Aliases: []string{"keep-alive"}, Short: "Give a lease its whole time again", Args: cobra.ExactArgs(1),
		Long: "Give a lease its whole time again, once; with --hold three times in each TTL until interrupted, over the loss of servers too.",
	}
	cmd.Flags().BoolVar(&hold, "hold", false, "go on until interrupted")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := parseLease(args[0])
		if err != nil {
			return err
		}

		if !hold {
			return a.online(cmd, func(ctx context.Context, c *client.Client) error { return show(c.Leases().KeepAlive(ctx, id)) })
		}
		return a.patiently(func(c *client.Client) error {
			return keepOn(cmd.Context(), c.Leases(), id, a.timeout)
		})
	}
	return cmd
}

// keepOn keeps a lease alive until ctx ends. Without an answer for a whole TTL it may
// be gone, and goes on being asked for: only a server can say that it is.
func keepOn(ctx context.Context, l *client.Leases, id uint64, timeout time.Duration) error {
	for {
		try, cancel := context.WithTimeout(ctx, timeout)
		info, err := l.KeepAlive(try, id)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case errs.Has(err, errs.LeaseNotFound):
			return err
		case err != nil && !errs.From(err).Retryable() && !errs.Has(err, errs.OutcomeUnknown):
			return err
		}

		pause := time.NewTimer(max(time.Duration(info.TTL)/3, 100*time.Millisecond))
		select {
		case <-ctx.Done():
			pause.Stop()
			return nil
		case <-pause.C:
		}
	}
}
