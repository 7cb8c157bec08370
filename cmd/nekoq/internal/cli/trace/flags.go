package trace

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

const maxLimit = 1000

// checkLimit validates --limit. It rejects 0, which the API would replace with its default.
func checkLimit(limit int) error {
	if limit < 1 || limit > maxLimit {
		return errs.Invalid("--limit", limit, "1 to 1000")
	}
	return nil
}

// attributeFilter converts the values of --attr to the filter of a request.
func attributeFilter(pairs []string) (string, error) {
	attributes := make([]api.Attribute, len(pairs))
	for i, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return "", errs.Invalid("--attr", pair, "KEY=VALUE, such as order.id=4711")
		}
		attributes[i] = api.Attribute{Key: key, Value: value}
	}
	return api.AttributeFilter(attributes...), nil
}

// periodFlags are --since and --until.
type periodFlags struct{ since, until string }

func addPeriodFlags(cmd *cobra.Command) *periodFlags {
	p := &periodFlags{}
	cmd.Flags().StringVar(&p.since, "since", "",
		"start of the time range, such as 2h (ago) or 2026-12-31T08:00:00Z; defaults to 1h before its end")
	cmd.Flags().StringVar(&p.until, "until", "", "end of the time range, such as 1h (ago) or 2026-12-31T09:00:00Z")
	return p
}

func (f *periodFlags) parse() (p api.Period, err error) {
	// A range that ends now is measured on the server's clock.
	if ago, err := syntax.ParseDuration(f.since); err == nil && f.until == "" {
		if ago <= 0 {
			return p, errs.Invalid("--since", f.since, "a positive duration, such as 2h")
		}
		return api.Period{Since: operation.Duration(ago)}, nil
	}

	if p.From, err = syntax.ParseTime("--since", f.since); err != nil {
		return p, err
	}
	if p.To, err = syntax.ParseTime("--until", f.until); err != nil {
		return p, err
	}
	if !p.To.IsZero() && !p.From.Before(p.To) {
		return p, errs.Invalid("--since", f.since, "a time before --until")
	}
	return p, nil
}

// runWithPeriod adds --since and --until to cmd, and returns a RunE that calls fn with that time range.
func (a *app) runWithPeriod(
	cmd *cobra.Command, fn func(context.Context, client.Traces, api.Period, []string) error,
) func(*cobra.Command, []string) error {
	flags := addPeriodFlags(cmd)
	return a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		p, err := flags.parse()
		if err != nil {
			return err
		}
		return fn(ctx, c.Traces(), p, args)
	})
}
