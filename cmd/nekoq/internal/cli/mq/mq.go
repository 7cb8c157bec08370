// Package mq implements "nekoq mq": topics, queues and messages.
package mq

import (
	"context"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct {
	*invocation.State
	vhost string // the flag; "" is /
}

// Command returns "nekoq mq".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "mq", Short: "Publish and consume messages, and manage topics and queues", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Publish and consume messages, and manage topics and queues. A topic routes messages to the queues
bound to it, and consumers receive them from the queues.`,
		Example: `  nekoq mq topics create orders
  nekoq mq queues create mail
  nekoq mq bind orders mail 'order.*'
  nekoq mq pub orders 'two apples' --key order.created
  nekoq mq sub mail -- ./send-mail.sh`,
	}
	cmd.AddCommand(a.mqPublish(), a.mqSubscribe(), a.mqPull())
	cmd.AddCommand(a.mqAckCommands()...)
	cmd.AddCommand(a.mqTopics(), a.mqQueues(), a.mqGroups(), a.mqConsumers(), a.mqBind(), a.mqUnbind(), a.mqBindings())
	cmd.AddCommand(a.mqDeadLetters(), a.mqDelayed(), a.mqPrepared(), a.mqPeek(), a.mqPurge(), a.mqSeek(), a.mqLag(), a.mqWebhooks(), a.mqMQTT())
	cmd.AddCommand(a.mqVirtualHosts(), a.mqPolicies(), a.mqDefinitions())

	cmd.PersistentFlags().StringVar(&a.vhost, "vhost", "", "virtual host of the topics, queues and policies (default /)")
	for _, sub := range cmd.Commands() {
		a.applyVirtualHost(sub)
	}
	return cmd
}

func (a *app) topicNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	topics, _ := c.MQ().Topics(ctx, a.stored(prefix))
	for i := range topics {
		names = append(names, strings.TrimPrefix(topics[i].Name, a.stored("")))
	}
	return slices.DeleteFunc(names, hasControl)
}

func (a *app) queueNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	queues, _ := c.MQ().Queues(ctx, a.stored(prefix))
	for i := range queues {
		names = append(names, strings.TrimPrefix(queues[i].Name, a.stored("")))
	}
	return slices.DeleteFunc(names, hasControl)
}

func (a *app) queueAndLogNames(ctx context.Context, c *client.Client, prefix string) []string {
	names := a.queueNames(ctx, c, prefix)
	topics, _ := c.MQ().Topics(ctx, a.stored(prefix))
	for i := range topics {
		if topics[i].Kind == "log" {
			names = append(names, topics[i].Name)
		}
	}
	return names
}

// hasControl reports whether a name would break the lines of a shell completion, or control the terminal.
func hasControl(name string) bool { return strings.ContainsFunc(name, unicode.IsControl) }

// describeFlags lists the flags of an AMQP declaration that are set.
func describeFlags(flags map[string]bool) string {
	maps.DeleteFunc(flags, func(_ string, set bool) bool { return !set })
	return strings.Join(slices.Sorted(maps.Keys(flags)), ", ")
}

// durationList is a flag that holds comma-separated durations, such as 1s,10s,1m. "" is an empty list.
type durationList []operation.Duration

func (d *durationList) Type() string { return "durations" }

func (d *durationList) String() string {
	parts := make([]string, len(*d))
	for i, duration := range *d {
		parts[i] = duration.String()
	}
	return strings.Join(parts, ",")
}

func (d *durationList) Set(text string) error {
	*d = nil
	if text == "" {
		return nil
	}

	for part := range strings.SplitSeq(text, ",") {
		duration, err := syntax.ParseDuration(part)
		if err != nil {
			return err
		}
		*d = append(*d, operation.Duration(duration))
	}
	return nil
}

// applyChangedFlags copies the flags that the user has set on cmd into a stored spec, so that all other
// settings keep their values. addFlags binds flags of the same names to a spec.
func applyChangedFlags[S any](cmd *cobra.Command, spec *S, addFlags func(*pflag.FlagSet, *S)) (err error) {
	stored := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(stored, spec)

	changed := false
	stored.VisitAll(func(f *pflag.Flag) {
		if given := cmd.Flags().Lookup(f.Name); given != nil && given.Changed && err == nil {
			changed, err = true, stored.Set(f.Name, given.Value.String())
		}
	})
	if !changed {
		return errs.New(errs.InvalidArgument, "nothing to update: pass at least one flag; see %s --help", cmd.CommandPath())
	}
	return err
}
