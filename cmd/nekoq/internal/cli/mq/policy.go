package mq

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/rabbitpolicy"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

const policyKeysHelp = `The keys are dead-letter-exchange, dead-letter-routing-key, dead-letter-strategy, max-length,
max-length-bytes, overflow, delivery-limit, message-ttl, expires and consumer-timeout. The last three
take milliseconds or a duration such as 10m. A JSON object can stand for several pairs.`

// policyKeys are the keys of a policy for queues or exchanges.
var policyKeys = append(slices.Clone(rabbitpolicy.QueueKeys), "alternate-exchange")

func (a *app) mqPolicies() *cobra.Command {
	list := a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := client.Call(ctx, c, &mqapi.ListPolicies, &mqapi.ListPoliciesRequest{VirtualHost: a.vhost})
		return a.PrintResponse(err, all, func(t *output.Table) { showPolicies(t, all.Policies...) })
	})
	cmd := &cobra.Command{
		Use: "policies", Aliases: []string{"policy"}, Short: "List or manage the policies of AMQP queues and exchanges", Args: cobra.NoArgs, RunE: list,
	}
	cmd.AddCommand(a.policySet(), a.policyDelete(), &cobra.Command{Use: "list", Short: "List policies and operator policies", Args: cobra.NoArgs, RunE: list})
	return cmd
}

func (a *app) policySet() *cobra.Command {
	var given mqapi.SetPolicyRequest
	var unset []string
	cmd := &cobra.Command{
		Use: "set NAME PATTERN [KEY=VALUE...]", Short: "Create a policy, or update the given keys and settings", Args: cobra.MinimumNArgs(2),
		Long: "Create a policy for the AMQP queues and exchanges whose names match a regular expression, or update\nthe given keys and settings.\n\n" +
			policyKeysHelp + "\nExchanges take alternate-exchange. A policy with delivery-limit or dead-letter-strategy skips classic queues.",
		Example: "  nekoq mq policies set retire '^orders' message-ttl=1h dead-letter-exchange=failed\n  nekoq mq policies set cap '.*' max-length=100000 --operator",
	}
	f := cmd.Flags()
	f.StringVar(&given.ApplyTo, "apply-to", "", "kind of objects: all (default), queues, classic_queues, quorum_queues or exchanges")
	f.Int64Var(&given.Priority, "priority", 0, "only the matching policy with the highest priority applies")
	f.BoolVar(&given.Operator, "operator", false, "set an operator policy, which caps the limits of queues and other policies")
	f.StringSliceVar(&unset, "unset", nil, "comma-separated keys to remove")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		req := given
		req.VirtualHost, req.Name, req.Pattern = a.vhost, args[0], args[1]
		if key, _, isPair := strings.Cut(req.Pattern, "="); isPair && slices.Contains(policyKeys, key) {
			return errs.Invalid("PATTERN", req.Pattern, "a regular expression before the keys, also in an update")
		}

		stored, err := invocation.FindStored(ctx, a.State, c, &mqapi.ListPolicies, &mqapi.ListPoliciesRequest{VirtualHost: a.vhost},
			func(l *mqapi.PolicyList) []mqapi.Policy { return l.Policies },
			func(p mqapi.Policy) bool { return p.Name == req.Name && p.Operator == req.Operator })
		if err != nil {
			return err
		}
		syntax.Keep(f, "apply-to", &req.ApplyTo, stored.Value.ApplyTo)
		syntax.Keep(f, "priority", &req.Priority, stored.Value.Priority)
		req.IfRevision = &stored.Value.Revision

		pairs := args[2:]
		if stored.Found {
			pairs = append([]string{string(stored.Value.Definition)}, pairs...)
		}
		if len(pairs) == 0 {
			return errs.New(errs.InvalidArgument, "a new policy needs at least one KEY=VALUE")
		}
		if req.Definition, err = parsePolicyKeys(pairs, unset, policyKeys); err != nil {
			return err
		}

		policy, err := client.Call(ctx, c, &mqapi.SetPolicy, &req)
		return a.PrintSaved(stored.WriteError(err, "policy", req.Name), policy, "policy", req.Name)
	})
	return cmd
}

func (a *app) policyDelete() *cobra.Command {
	var req mqapi.DeletePolicyRequest
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a policy", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.VirtualHost = a.vhost
			req.Name = args[0]
			_, err := client.Call(ctx, c, &mqapi.DeletePolicy, &req)
			return a.PrintDeleted(args[0], err)
		}),
	}
	cmd.Flags().BoolVar(&req.Operator, "operator", false, "delete an operator policy")
	return cmd
}

func showPolicies(t *output.Table, policies ...mqapi.Policy) {
	t.Row("NAME", "PATTERN", "APPLIES TO", "PRIORITY", "DEFINITION")
	for _, p := range policies {
		if p.Operator {
			p.Name += " (operator)"
		}
		t.Row(p.Name, p.Pattern, p.ApplyTo, p.Priority, string(p.Definition))
	}
}

func (a *app) queueConfigure() *cobra.Command {
	var unset []string
	cmd := &cobra.Command{
		Use: "configure QUEUE [KEY=VALUE...]", Short: "Set the keys of a policy on one queue", Args: cobra.MinimumNArgs(1),
		Long:    "Set the keys of a policy on one queue. They override its declared arguments.\n\n" + policyKeysHelp,
		Example: "  nekoq mq queues configure mail dead-letter-exchange=failed delivery-limit=5\n  nekoq mq queues configure mail --unset delivery-limit",
		RunE: a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().GetQueue(ctx, args[0])
			if err != nil {
				return err
			}
			pairs := args[1:]
			if queue.AMQP != nil && len(queue.AMQP.Settings) > 0 {
				pairs = append([]string{string(queue.AMQP.Settings)}, pairs...)
			}
			settings, err := parsePolicyKeys(pairs, unset, rabbitpolicy.QueueKeys)
			if err != nil {
				return err
			}

			changed, err := client.Call(ctx, c, &mqapi.ConfigureQueue, &mqapi.ConfigureQueueRequest{Queue: args[0], Settings: settings, IfRevision: &queue.Revision})
			if err != nil {
				return err
			}
			return a.showQueue(*changed, nil)
		}),
	}
	cmd.Flags().StringSliceVar(&unset, "unset", nil, "comma-separated keys to remove")
	return cmd
}

// parsePolicyKeys merges KEY=VALUE pairs and JSON objects, and removes the keys in unset, each of which must be
// present or known.
func parsePolicyKeys(args, unset, known []string) (json.RawMessage, error) {
	object := map[string]json.RawMessage{}
	for _, arg := range args {
		if !utf8.ValidString(arg) { // encoding/json would change it silently
			return nil, errs.Invalid("argument", arg, "text in UTF-8")
		}
		if strings.HasPrefix(arg, "{") && json.Unmarshal([]byte(arg), &object) == nil {
			continue
		}
		key, value, isPair := strings.Cut(arg, "=")
		if !isPair {
			return nil, errs.Invalid("argument", arg, "KEY=VALUE or a JSON object")
		}
		object[key], _ = json.Marshal(policyValue(key, value)) // a number or a string
	}

	for _, key := range unset {
		if _, isPresent := object[key]; !isPresent && !slices.Contains(known, key) {
			return nil, errs.Invalid("--unset", key, strings.Join(known, " or "))
		}
		delete(object, key)
	}
	return json.Marshal(object)
}

// policyValue leaves a malformed number as text, which the server rejects.
func policyValue(key, text string) any {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && slices.Contains(rabbitpolicy.LimitKeys, key) {
		return n
	}
	if milliseconds, err := rabbitpolicy.ParseMilliseconds(text); err == nil && slices.Contains(rabbitpolicy.DurationKeys, key) {
		return milliseconds
	}
	return text
}
