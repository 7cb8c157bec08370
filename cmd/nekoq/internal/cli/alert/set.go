package alert

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// conditionFlag describes a flag that selects the condition of a rule.
type conditionFlag struct {
	name, condition string
	target          string                             // the entry of targetFlags that applies, if any
	parse           func(text string) (float64, error) // parses the threshold; nil for a boolean flag
	usage           string
}

var conditionFlags = []conditionFlag{
	{"error-rate", api.ErrorRate, "service", parsePercent, "fire when more than this `PERCENT` of a service's requests fail, such as 5%"},
	{"p99", api.P99, "service", parseSeconds, "fire when a service's 99th percentile of latency exceeds this `DURATION`, such as 500ms"},
	{"backlog", api.Backlog, "queue", parseCount, "fire when more than `N` messages wait in a queue"},
	{"dead-letters", api.DeadLetters, "queue", parseCount, "fire when a queue has dead letters; with =`N`, more than N"},
	{"oldest-message", api.OldestMessage, "queue", parseSeconds, "fire when a message has been due for longer than this `DURATION` without being acknowledged, such as 10m"},
	{"pipeline-failed", api.PipelineFailed, "pipeline", nil, "fire when a pipeline has failed"},
	{"pipeline-stalled", api.PipelineStalled, "pipeline", nil, "fire when a pipeline has had no runtime or has waited for 5m, or --for"},
	{"host-offline", api.HostOffline, "host", nil, "fire when a host is offline, unless it is in maintenance mode"},
	{"disk", api.Disk, "host", parseDiskPercent, "fire when a host's disk is more than this `PERCENT` full, such as 90%"},
	{"crash-loop", api.CrashLoop, "app", nil, "fire when an app keeps crashing"},
	{"rollback", api.Rollback, "app", nil, "fire when a rollout of an app has failed"},
	{"backup-failed", api.BackupFailed, "", nil, "fire when a scheduled backup has failed or is incomplete"},
}

var targetFlags = []string{"service", "queue", "pipeline", "host", "app"}

func (a *app) set() *cobra.Command {
	var given api.Rule
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Create an alert rule, or update the given settings", Args: cobra.ExactArgs(1),
		Long: `Create an alert rule, or update the given settings. A new rule needs one condition, and --url,
--topic or --email. Without a target it watches every service, queue, pipeline, host or app, and
each has its own alert. To remove a setting, pass it empty or as 0. A new URL needs --secret again.`,
		Example: `  nekoq alert set errors --service shop --error-rate 5% --url https://shop.example/alerts
  nekoq alert set mail --queue mail --backlog 1000 --for 5m --topic alerts
  nekoq alert set hosts --host-offline --topic alerts`,
	}

	f := cmd.Flags()
	for _, c := range conditionFlags {
		if c.parse == nil {
			f.Bool(c.name, false, c.usage)
		} else {
			f.String(c.name, "", c.usage)
		}
	}
	f.Lookup("dead-letters").NoOptDefVal = "0"
	for _, name := range targetFlags {
		f.StringVar(&given.Target, name, "", "watch only the "+name+" with this `NAME`")
	}
	f.Lookup("app").Usage = "watch only this `APP`, as NAME or AREA/NAME"
	f.StringVar(&given.Operation, "operation", "", "for --error-rate and --p99: watch this operation instead of the service's requests")
	syntax.DurationFlag(f, &given.Window, "window", "for --error-rate and --p99: the period that is evaluated (default 5m)")
	syntax.DurationFlag(f, &given.For, "for", "how long the condition must hold before the alert fires")
	f.StringVar(&given.URL, "url", "", "webhook that receives each notification as a POST request")
	f.StringVar(&given.Secret, "secret", "", "Standard Webhooks signing key: whsec_ (HMAC) or whsk_ (Ed25519) plus base64, or any other text")
	f.StringVar(&given.Topic, "topic", "", "topic that receives each notification as a message")
	recipients := f.StringArray("email", nil, "`ADDRESS` that receives each notification as an email (repeatable)")
	syntax.DurationFlag(f, &given.Repeat, "repeat", "send reminders at this interval while an alert fires")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &api.ListRules, &operation.Empty{},
			func(l *api.RuleList) []api.Rule { return l.Rules },
			func(rule api.Rule) bool { return rule.Name == args[0] })
		if err != nil {
			return err
		}

		rule := given
		rule.Email = strings.Join(*recipients, ",")
		rule.IfRevision = &stored.Value.Revision
		if err := readCondition(f, &rule, &stored.Value); err != nil {
			return err
		}
		if err := keepSettings(f, &rule, &stored.Value); err != nil {
			return err
		}

		saved, err := c.Alerts().SetRule(ctx, args[0], rule)
		return a.PrintSaved(stored.WriteError(err, "alert rule", args[0]), saved, "alert rule", args[0])
	})
	return cmd
}

// keepSettings copies the settings whose flags were not given from the stored rule, as far as they apply to the
// condition of rule.
func keepSettings(f *pflag.FlagSet, rule, stored *api.Rule) error {
	target := flagOf(rule.On).target
	if target != "" && target == flagOf(stored.On).target {
		syntax.Keep(f, target, &rule.Target, stored.Target)
		syntax.Keep(f, "operation", &rule.Operation, stored.Operation)
		syntax.Keep(f, "window", &rule.Window, stored.Window)
	}
	syntax.Keep(f, "for", &rule.For, stored.For)
	syntax.Keep(f, "repeat", &rule.Repeat, stored.Repeat)

	return destinationOf(rule).Keep(f, destinationOf(stored))
}

func destinationOf(r *api.Rule) syntax.Destination {
	return syntax.Destination{URL: &r.URL, Topic: &r.Topic, Email: &r.Email, Secret: &r.Secret}
}

// flagOf returns the zero value for an unknown condition.
func flagOf(condition string) conditionFlag {
	if i := slices.IndexFunc(conditionFlags, func(c conditionFlag) bool { return c.condition == condition }); i >= 0 {
		return conditionFlags[i]
	}
	return conditionFlag{}
}

// readCondition sets the condition and the threshold of a rule, and checks that the target fits them. If no flag
// names a condition, they are those of stored.
func readCondition(f *pflag.FlagSet, rule, stored *api.Rule) (err error) {
	var all []string
	var chosen []conditionFlag
	for _, c := range conditionFlags {
		all = append(all, "--"+c.name)
		if on, _ := f.GetBool(c.name); on || (c.parse != nil && f.Changed(c.name)) {
			chosen = append(chosen, c)
		}
	}
	kept := flagOf(stored.On)
	keepsCondition := len(chosen) == 0 && kept.name != "" && !f.Changed(kept.name)
	if keepsCondition {
		chosen = append(chosen, kept)
	}
	if len(chosen) != 1 {
		return errs.New(errs.InvalidArgument, "specify exactly one condition: %s", strings.Join(all, ", "))
	}

	c := chosen[0]
	for _, name := range targetFlags {
		if f.Changed(name) && c.target == "" {
			return errs.New(errs.InvalidArgument, "--%s does not apply to --%s, which has no target", name, c.name)
		}
		if f.Changed(name) && name != c.target {
			return errs.New(errs.InvalidArgument, "--%s does not apply to --%s; use --%s", name, c.name, c.target)
		}
	}
	rule.On = c.condition
	if keepsCondition {
		rule.Above = stored.Above
		return nil
	}
	if c.parse == nil {
		return nil
	}

	text := f.Lookup(c.name).Value.String()
	if rule.Above, err = c.parse(text); err != nil {
		return errs.Invalid("--"+c.name, text, err.Error())
	}
	return nil
}

// The threshold parsers return errors that describe the expected value, for use in errs.Invalid.

func parsePercent(text string) (float64, error) {
	number, hasPercentSign := strings.CutSuffix(text, "%")
	if fraction, err := strconv.ParseFloat(number+"e-2", 64); hasPercentSign && err == nil && fraction >= 0 && fraction < 1 {
		return fraction, nil
	}
	return 0, errors.New("a percentage below 100%, such as 5%")
}

// parseDiskPercent is parsePercent without 0%, which the server would replace with its default.
func parseDiskPercent(text string) (float64, error) {
	if fraction, err := parsePercent(text); err == nil && fraction > 0 {
		return fraction, nil
	}
	return 0, errors.New("a percentage above 0% and below 100%, such as 90%")
}

func parseSeconds(text string) (float64, error) {
	if d, err := syntax.ParseDuration(text); err == nil && d > 0 {
		return d.Seconds(), nil
	}
	return 0, errors.New("a positive duration, such as 500ms")
}

func parseCount(text string) (float64, error) {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return float64(n), nil
	}
	return 0, errors.New("a number of messages, such as 1000")
}
