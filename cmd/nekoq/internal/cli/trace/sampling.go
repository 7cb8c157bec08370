package trace

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

const rateSignificantDigits = 6

func (a *app) sampling() *cobra.Command {
	cmd := &cobra.Command{
		Use: "sampling", Short: "List and set the share of traces that services record", Args: cobra.NoArgs,
		Long: `List the sampling rates. Services apply them: an SDK needs a remote sampler to follow a rate.
NekoQ stores every span that it receives.`,
		Example: "  nekoq trace sampling set shop 10%\n  nekoq trace sampling set 50%\n  nekoq trace sampling unset shop",
	}
	cmd.RunE = invocation.RunCall(a.State, &api.ListSampling, &operation.Empty{}, func(t *output.Table, list *api.SamplingList) {
		t.Row("SERVICE", "RATE")
		t.Row("(default)", formatPercent(list.Default, rateSignificantDigits))
		for _, s := range list.Services {
			t.Row(s.Service, formatPercent(s.Rate, rateSignificantDigits))
		}
	})

	cmd.AddCommand(a.setSampling(), a.unsetSampling())
	a.CompleteSubcommands(cmd, a.serviceNames)
	return cmd
}

func (a *app) setSampling() *cobra.Command {
	return &cobra.Command{
		Use: "set [SERVICE] RATE", Short: "Set the sampling rate of a service, or the default", Args: cobra.RangeArgs(1, 2),
		Long: "Set the sampling rate of a service, or without one the default of all services. RATE is a percentage such as 10%, or a fraction such as 0.1.",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			rate, err := parseRate(args[len(args)-1])
			if err != nil {
				return err
			}
			service, err := optionalService(args[:len(args)-1])
			if err != nil {
				return err
			}

			err = c.Traces().SetSampling(ctx, service, rate)
			return a.PrintResponse(err, api.Sampling{SamplingRequest: api.SamplingRequest{Service: service}, Rate: rate}, func(t *output.Table) {
				t.Row("set " + rateName(service) + " to " + formatPercent(rate, rateSignificantDigits))
			})
		}),
	}
}

func (a *app) unsetSampling() *cobra.Command {
	return &cobra.Command{
		Use: "unset [SERVICE]", Short: "Return a service to the default sampling rate, or the default to 100%", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			service, err := optionalService(args)
			if err != nil {
				return err
			}
			err = c.Traces().DeleteSampling(ctx, service)
			return a.PrintResponse(err, map[string]any{"service": service, "deleted": true}, func(t *output.Table) {
				t.Row("unset " + rateName(service))
			})
		}),
	}
}

// optionalService returns the SERVICE argument, or "" if there is none. It rejects an empty argument, so
// that an unset shell variable does not select all services.
func optionalService(args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	if args[0] == "" {
		return "", errs.Invalid("SERVICE", "", "the name of a service, or no argument for all services")
	}
	return args[0], nil
}

func rateName(service string) string {
	if service == "" {
		return "the default sampling rate"
	}
	return "the sampling rate of " + service
}

func parseRate(text string) (float64, error) {
	number, isPercent := strings.CutSuffix(text, "%")
	rate, err := strconv.ParseFloat(number, 64)
	if isPercent {
		rate /= 100
	}
	if err == nil && rate >= 0 && rate <= 1 {
		return rate, nil
	}
	return 0, errs.Invalid("RATE", text, "0% to 100%, or a fraction from 0 to 1")
}
