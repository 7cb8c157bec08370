package alerts

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/lazyregexp"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
)

const (
	defaultWindow = operation.Duration(5 * time.Minute)
	defaultDisk   = 0.9
	defaultStall  = operation.Duration(5 * time.Minute)
	minRepeat     = operation.Duration(time.Second)
	maxRepeat     = operation.Duration(720 * time.Hour)
	minWindow     = operation.Duration(time.Minute)
	maxDuration   = operation.Duration(24 * time.Hour)
)

// threshold is the range of api.Rule.Above. Each check also rejects NaN.
type threshold struct {
	valid func(float64) bool
	want  string
}

var (
	fraction = &threshold{func(v float64) bool { return v >= 0 && v < 1 }, "a fraction from 0 to less than 1, such as 0.05 for 5%"}
	seconds  = &threshold{func(v float64) bool { return v > 0 && v <= 86400 }, "seconds, more than 0 and up to 86400"}
	age      = &threshold{func(v float64) bool { return v > 0 && v <= 30*86400 }, "seconds, more than 0 and up to 2592000 (30 days)"}
	messages = &threshold{
		func(v float64) bool { return v >= 0 && v <= 1e15 && v == float64(int64(v)) },
		"a whole number of messages, 0 or more",
	}
)

// conditionSpecs has the service that supplies each condition, and the options that it uses.
var conditionSpecs = map[string]struct {
	service   string
	target    string     // the kind of its targets, or "" if there are none to choose from
	above     *threshold // nil if the condition has no threshold
	usesSpans bool       // the options operation and window apply
}{
	api.ErrorRate:       {service: "traces", target: "service", above: fraction, usesSpans: true},
	api.P99:             {service: "traces", target: "service", above: seconds, usesSpans: true},
	api.Backlog:         {service: "mq", target: "queue", above: messages},
	api.DeadLetters:     {service: "mq", target: "queue", above: messages},
	api.OldestMessage:   {service: "mq", target: "queue", above: age},
	api.PipelineFailed:  {service: "pipelines", target: "pipeline"},
	api.PipelineStalled: {service: "pipelines", target: "pipeline"},
	api.HostOffline:     {service: "hosts", target: "host"},
	api.Disk:            {service: "hosts", target: "host", above: fraction},
	api.CrashLoop:       {service: "hosts", target: "app"},
	api.Rollback:        {service: "hosts", target: "app"},
	api.BackupFailed:    {service: "backup"},
}

var validName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

func checkName(name string) error {
	if !validName().MatchString(name) {
		return errs.Invalid("name", name, "1 to 63 letters, digits, - and _, starting with a letter or digit")
	}
	return nil
}

// normalize validates a rule and sets its defaults.
func normalize(r *api.Rule) error {
	if err := checkName(r.Name); err != nil {
		return err
	}
	spec, ok := conditionSpecs[r.On]
	if !ok {
		return errs.Invalid("on", r.On, "one of "+strings.Join(slices.Sorted(maps.Keys(conditionSpecs)), ", "))
	}

	if spec.usesSpans {
		r.Window = cmp.Or(r.Window, defaultWindow)
	}
	if r.On == api.Disk {
		r.Above = cmp.Or(r.Above, defaultDisk)
	}
	if r.On == api.PipelineStalled { // Every pipeline is pending or waits now and then.
		r.For = cmp.Or(r.For, defaultStall)
	}
	if spec.target == "app" && r.Target != "" && !strings.Contains(r.Target, "/") {
		r.Target = "default/" + r.Target
	}

	switch {
	case spec.above == nil && r.Above != 0:
		return errUnused("above", r.On)
	case spec.target == "" && r.Target != "":
		return errUnused("target", r.On)
	case !spec.usesSpans && r.Operation != "":
		return errUnused("operation", r.On)
	case !spec.usesSpans && r.Window != 0:
		return errUnused("window", r.On)
	case spec.above != nil && !spec.above.valid(r.Above):
		return errs.Invalid("above", r.Above, spec.above.want)
	case spec.usesSpans && (r.Window < minWindow || r.Window > maxDuration):
		return errs.Invalid("window", r.Window, "1m to 24h")
	case r.For < 0 || r.For > maxDuration:
		return errs.Invalid("for", r.For, "0s to 24h")
	case r.Repeat != 0 && (r.Repeat < minRepeat || r.Repeat > maxRepeat):
		return errs.Invalid("repeat", r.Repeat, "1s to 720h, or 0s for no reminders")
	case strings.HasSuffix(r.Target, "*"):
		return errs.Invalid("target", r.Target, "one name without wildcards, or no target to watch all")
	}
	return checkDestination(r)
}

func checkDestination(r *api.Rule) error {
	if err := (notify.Destination{URL: r.URL, Topic: r.Topic, Email: r.Email}).Check(); err != nil {
		return err
	}
	if r.Topic != "" && r.Secret != "" {
		return errUnused("secret", "a topic")
	}
	if r.Email != "" && r.Secret != "" {
		return errUnused("secret", "email")
	}
	_, err := notify.ParseKey("secret", r.Secret)
	return err
}

func errUnused(field, by string) error {
	return errs.New(errs.InvalidArgument, "%s: %s does not use this option; remove it", field, by).With(errs.Detail{Field: field})
}
