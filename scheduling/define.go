package scheduling

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// maxTopicBytes is the messaging service's limit on the name of a topic.
const maxTopicBytes = 255

// buildDefinition validates a job and converts it to its stored form. It adds the cost of checking the
// templates to *work.
func (s *Service) buildDefinition(
	ctx context.Context, r state.Reader, area, name string, spec *api.JobSpec, work *int,
) (*table.Definition, error) {
	if err := api.CheckName("job", name); err != nil {
		return nil, err
	}
	if err := checkMetadata(spec); err != nil {
		return nil, err
	}
	if err := s.checkEmail(spec.Email); err != nil {
		return nil, err
	}
	spec, err := resolveOptions(r, area, name, spec)
	if err != nil {
		return nil, err
	}
	if spec, err = resolveSecretNames(r, area, name, spec); err != nil {
		return nil, err
	}
	if err := s.checkExpanded(r, area, name, spec); err != nil {
		return nil, err
	}

	d := &table.Definition{Area: area, Name: name, SendsEmail: spec.Email != nil}
	if err := s.setRules(&d.Rules, area, spec); err != nil {
		return nil, err
	}
	if err := setStartWithin(&d.Rules, spec); err != nil {
		return nil, err
	}
	if err := s.checkHostsTarget(ctx, r, spec); err != nil {
		return nil, err
	}
	if err := setTarget(&d.Rules, area, spec); err != nil {
		return nil, err
	}
	spent, err := checkTemplates(ctx, spec)
	if err != nil {
		return nil, err
	}
	*work += spent

	if spec.Schedule != nil {
		if err := s.setSchedule(r, d, spec.Schedule); err != nil {
			return nil, err
		}
	}
	if d.Definition, err = s.encodeSpec(ctx, r, area, name, spec); err != nil {
		return nil, err
	}
	if len(d.Definition) > api.MaxSpec {
		return nil, errs.New(errs.TooLarge, "job: the definition of %s has %d bytes as JSON, over the limit of %d",
			name, len(d.Definition), api.MaxSpec).
			With(errs.Detail{Field: "job", Value: strconv.Itoa(len(d.Definition)), Limit: strconv.Itoa(api.MaxSpec)})
	}
	return d, nil
}

// setSchedule validates a job's schedule, and copies it to d.
func (s *Service) setSchedule(r state.Reader, d *table.Definition, input *api.Schedule) error {
	input.Cron = schedule.WithoutDays(input.Cron)
	if err := checkNewCron(r, d.Area, d.Name, input); err != nil {
		return err
	}
	parsed, err := parseSchedule(r, input, d.Area, d.Name, s.clock.Now())
	if err != nil {
		return err
	}

	d.Rules.AfterEnd = input.AfterEnd != 0
	d.Rules.Calendars = sortedUnique(append(slices.Clone(input.Exclude), input.Include...))
	d.Rules.Schedule, _ = json.Marshal(input)

	if !input.At.IsZero() && r.ClusterVersion() >= clusterversion.LateOneTimeRun {
		due, _ := parsed.Next(input.At.Add(-time.Millisecond)) // a schedule that is never due is not parsed
		d.DueOnce = max(millis(due.At), 1)                     // 0 would mean none
	}
	return nil
}

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// decodeSpec decodes a stored definition. Its secrets stay encrypted.
func decodeSpec(definition []byte) (*api.JobSpec, error) {
	spec := new(api.JobSpec)
	if err := json.Unmarshal(definition, spec); err != nil {
		return nil, errs.Damaged("the definition of a job", "%s", err)
	}
	return spec, nil
}

// readSpec returns a stored version of a job and its definition, in which the secrets are encrypted.
func readSpec(r state.Reader, job uint32, version uint64) (table.Version, *api.JobSpec, error) {
	stored, _, err := table.ReadVersion(r, job, version)
	if err != nil {
		return stored, nil, err
	}
	spec, err := decodeSpec(stored.Definition)
	return stored, spec, err
}

func checkMetadata(spec *api.JobSpec) error {
	if len(spec.Description) > api.MaxText {
		return errs.Invalid("description", spec.Description, "at most 256 bytes")
	}
	if len(spec.Labels) > api.MaxLabels {
		return errs.Invalid("labels", len(spec.Labels), "at most 32 labels")
	}
	for k, v := range spec.Labels {
		if err := api.CheckName("labels", k); err != nil {
			return err
		}
		if len(v) > api.MaxName || strings.ContainsAny(v, ",=\n") {
			return errs.Invalid("labels."+k, v, "at most 128 bytes, without commas, = or line breaks")
		}
	}
	return checkParams(spec.Params)
}

func checkParams(params map[string]string) error {
	size := 0
	for k, v := range params {
		if err := api.CheckName("params", k); err != nil {
			return err
		}
		size += len(k) + len(v)
	}
	if len(params) > api.MaxParams || size > api.MaxParam {
		return errs.New(errs.TooLarge, "params: %d parameters with %d bytes; the limit is %d parameters with %d bytes",
			len(params), size, api.MaxParams, api.MaxParam).
			With(errs.Detail{Field: "params", Value: strconv.Itoa(size), Limit: strconv.Itoa(api.MaxParam)})
	}
	return nil
}

// parseEnum returns the index of word in words. The first word is the default for "".
func parseEnum(problems *errs.Limits, field, word string, words ...string) uint8 {
	i := slices.Index(words, cmp.Or(word, words[0]))
	problems.Want(i >= 0, field, word, strings.Join(words, ", "))
	return uint8(i)
}

// boundedMillis checks that d, or def if d is 0, is within [lo, hi], and returns it in milliseconds.
func boundedMillis(problems *errs.Limits, field string, d operation.Duration, def, lo, hi time.Duration) uint64 {
	v := cmp.Or(time.Duration(d), def)
	problems.Want(v >= lo && v <= hi, field, d, formatBound(lo)+" to "+formatBound(hi))
	return uint64(v.Milliseconds())
}

// formatBound formats a limit as the manual does: 24h instead of 24h0m0s.
func formatBound(d time.Duration) string { return strings.Replace(d.String(), "h0m0s", "h", 1) }

// boundedCount checks that n is within [0, hi] and returns it, or def if n is 0.
func boundedCount(problems *errs.Limits, field string, n, def, hi int) uint64 {
	problems.Want(n >= 0 && n <= hi, field, n, "0 to "+strconv.Itoa(hi))
	return uint64(cmp.Or(n, def))
}

// setRules validates a job's policies and dependencies, and copies them to rules with defaults applied.
func (s *Service) setRules(rules *table.Rules, area string, spec *api.JobSpec) error {
	const year = 365 * 24 * time.Hour
	var problems errs.Limits

	rules.Labels = spec.Labels
	rules.Concurrency = parseEnum(&problems, "concurrency", spec.Concurrency, api.Forbid, api.Allow, api.Replace, api.Queue)
	rules.MaxQueued = boundedCount(&problems, "queue_most", spec.QueueMost, 1, table.MaxOpen)
	rules.Timeout = boundedMillis(&problems, "timeout", spec.Timeout, time.Hour, 100*time.Millisecond, time.Duration(api.NoTimeout))
	rules.Retries = boundedCount(&problems, "retry.most", spec.Retry.Most, 0, 100)
	rules.Wait = boundedMillis(&problems, "retry.wait", spec.Retry.Wait, 10*time.Second, time.Millisecond, year)
	rules.MaxWait = boundedMillis(&problems, "retry.max_wait", spec.Retry.MaxWait, time.Hour, time.Millisecond, year)
	lost := parseEnum(&problems, "on_lost", spec.OnLost, "retry", "fail")
	rules.FailLost = lost == 1
	rules.LateAfter = boundedMillis(&problems, "late_after", spec.LateAfter, time.Minute, time.Millisecond, year)
	rules.KeepRuns = boundedCount(&problems, "keep_runs", spec.KeepRuns, DefaultKeepRuns, 100_000)
	rules.Missed = parseEnum(&problems, "misfire.policy", spec.Misfire.Policy, "once", "skip", "all")
	rules.Grace = boundedMillis(&problems, "misfire.grace", spec.Misfire.Grace, 10*time.Second, time.Millisecond, time.Hour)
	rules.MissedWindow = boundedMillis(&problems, "misfire.window", spec.Misfire.Window, 24*time.Hour, time.Millisecond, 10*year)
	rules.MaxMissed = boundedCount(&problems, "misfire.most", spec.Misfire.Most, 100, maxRunsPerDecision)
	rules.ApplyToWaiting = spec.Misfire.ApplyToWaiting

	if len(problems) > 0 {
		return problems[0]
	}
	return setDependencies(rules, area, spec)
}

// setDependencies validates spec.After and copies it to rules.
func setDependencies(rules *table.Rules, area string, spec *api.JobSpec) error {
	if len(spec.After) > 100 {
		return errs.Invalid("after", len(spec.After), "at most 100 jobs")
	}
	for _, d := range spec.After {
		var problems errs.Limits
		on := parseEnum(&problems, "after.on", d.On, "success", "failure", "end")
		if len(problems) > 0 {
			return problems[0]
		}
		need := table.Dependency{Area: cmp.Or(d.Area, area), Name: d.Job, On: on}
		if slices.ContainsFunc(rules.After, func(n table.Dependency) bool { return n.Area == need.Area && n.Name == need.Name }) {
			return errs.New(errs.InvalidArgument, "after: %s/%s is listed twice", need.Area, need.Name).
				With(errs.Detail{Field: "after", Value: d.Job})
		}
		rules.After = append(rules.After, need)
	}
	return nil
}

// setTarget validates a job's target, and sets the lane, routing and concurrency limits in rules.
func setTarget(rules *table.Rules, area string, spec *api.JobSpec) error {
	t := &spec.Target
	targets := 0
	for _, set := range []bool{t.HTTP != nil, t.Message != nil, t.Worker != nil, t.Command != nil, t.Hosts != nil} {
		if set {
			targets++
		}
	}
	if targets != 1 {
		return errs.New(errs.InvalidArgument, "target: specify exactly one of http, message, worker, command and hosts; got %d", targets).
			With(errs.Detail{Field: "target", Limit: "one of http, message, worker, command and hosts"})
	}

	rules.Lane = laneNode
	name := ""
	switch {
	case t.HTTP != nil:
		host, err := checkHTTP(t.HTTP)
		if err != nil {
			return err
		}
		name = host
	case t.Message != nil:
		if t.Message.Topic == "" || len(t.Message.Topic) > maxTopicBytes {
			return errs.Invalid("target.message.topic", t.Message.Topic, "the name of a topic")
		}
		name = t.Message.Topic
	case t.Worker != nil:
		if err := api.CheckName("target.worker.queue", t.Worker.Queue); err != nil {
			return err
		}
		rules.Lane, name = workerLane(area, t.Worker.Queue), t.Worker.Queue
	case t.Command != nil:
		if !strings.HasPrefix(t.Command.Program, "/") || len(t.Command.Program) > 1024 {
			return errs.Invalid("target.command.program", t.Command.Program, "the absolute path of a program, as listed in scheduling.commands")
		}
		rules.Lane, name = laneCommand, t.Command.Program
	case t.Hosts != nil:
		name = t.Hosts.Name()
	}
	if err := setRouting(rules, spec); err != nil {
		return err
	}

	for _, limit := range spec.Limits {
		if err := api.CheckName("limits", limit); err != nil {
			return err
		}
	}
	rules.Limits = sortedUnique(append([]string{table.LimitOfAll, table.TargetLimitPrefix + name}, spec.Limits...))
	return nil
}

func setRouting(rules *table.Rules, spec *api.JobSpec) error {
	var problems errs.Limits
	rules.Mode = parseEnum(&problems, "routing.mode", spec.Routing.Mode, routeNames...)
	rules.Shards = boundedCount(&problems, "routing.shards", spec.Routing.Shards, 0, api.MaxShards)
	if len(problems) > 0 {
		return problems[0]
	}

	addresses := spec.Target.HTTP != nil && (spec.Target.HTTP.Service != "" || len(spec.Target.HTTP.Addresses) > 0)
	switch {
	case rules.Mode == routeShard:
		rules.Split = true
		if rules.Shards == 0 && spec.Target.Worker == nil {
			return errs.New(errs.InvalidArgument, "routing.shards: required, unless the target is a worker queue").
				With(errs.Detail{Field: "routing.shards"})
		}
	case rules.Mode == routeAll && !addresses:
		if rules.Lane == laneNode {
			return errs.New(errs.InvalidArgument, "routing.mode: all requires a worker, a command, a service or several addresses as the target").
				With(errs.Detail{Field: "routing.mode", Value: "all"})
		}
		rules.Split, rules.Pinned = true, true
	case addresses: // the node that sends the request chooses among them
		rules.Mode = routeAny
	}

	rules.HashKey = spec.Routing.Key
	return nil
}

// checkHTTP validates an HTTP target. It returns the service or host, which names the target's concurrency limit.
func checkHTTP(t *api.HTTPTarget) (host string, err error) {
	plain := actionPattern().ReplaceAllString(t.URL, "x")
	u, err := url.Parse(plain)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || len(t.URL) > 4096 {
		return "", errs.Invalid("target.http.url", outgoing.RedactURL(t.URL), "a URL such as https://shop.example/close, up to 4096 bytes")
	}

	for _, status := range t.Success {
		if len(status) != 3 || status[0] < '1' || status[0] > '5' || strings.Trim(status[1:], "0123456789x") != "" {
			return "", errs.Invalid("target.http.success", status, "status codes such as 200 or 2xx")
		}
	}

	if t.Redirects < 0 || t.Redirects > 10 {
		return "", errs.Invalid("target.http.redirects", t.Redirects, "0 to 10")
	}
	if len(t.Addresses) > 0 && t.Service != "" {
		return "", errs.New(errs.InvalidArgument, "target.http: specify either service or addresses, not both").
			With(errs.Detail{Field: "target.http.addresses"})
	}
	if _, err := signingKeys(t.Secret); err != nil {
		return "", err
	}
	if err := checkHeaders(t); err != nil {
		return "", err
	}

	method := cmp.Or(t.Method, "POST")
	if !slices.Contains([]string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"}, method) {
		return "", errs.Invalid("target.http.method", method, "GET, HEAD, POST, PUT, PATCH or DELETE")
	}
	return cmp.Or(t.Service, u.Host), nil
}
