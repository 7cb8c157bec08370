// Package crontab converts the lines of a crontab to jobs that behave as they do under cronie.
//
// Crontab commands need a shell, and the server does not run one. Each job therefore has a script as its
// input, which a worker on the crontab's machine passes to a shell:
//
//	nekoq job work cron -- sh
//
// The package holds no state. Any layer above the services may import it.
package crontab

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Options controls how lines are converted to jobs.
type Options struct {
	Area   string            // area in which the jobs are created
	Queue  string            // the worker's queue; default "cron"
	Zone   string            // time zone of the crontab's machine; CRON_TZ overrides it
	User   bool              // lines name a user before the command, as in /etc/crontab
	Labels map[string]string // added to every job
}

// LeftOut describes a line that was skipped, with the reason.
type LeftOut struct {
	Line int
	Text string
	Why  string
	// Invalid is set if the line was not understood, so that a job may be missing.
	Invalid bool
}

// maxScriptBytes keeps a job under api.MaxSpec even if JSON escapes every byte of it.
const maxScriptBytes = api.MaxSpec/6 - 2048

// parser holds the state of Parse. Variables and comments apply to the lines that follow them.
type parser struct {
	opts    Options
	env     environment
	comment string
	mailTo  string
	jobs    []api.NamedSpec
	skipped []LeftOut
}

// Parse converts a crontab to jobs. It skips and reports lines that are invalid or have no equivalent,
// such as @reboot. If there are invalid lines and no jobs, it returns the error of the first invalid
// line.
func Parse(text string, o Options) ([]api.NamedSpec, []LeftOut, error) {
	o.Queue = cmp.Or(o.Queue, "cron")
	if _, err := schedule.Parse(schedule.Spec{Cron: "@daily", Zone: o.Zone}); err != nil {
		return nil, nil, err
	}
	p := &parser{opts: o, jobs: []api.NamedSpec{}}

	var firstErr error
	lineNo := 0
	for line := range strings.Lines(text) {
		lineNo++
		line = strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t")
		err := p.parseLine(line, lineNo)
		if err == nil {
			continue
		}

		e := errs.From(err)
		p.skipped = append(p.skipped, LeftOut{Line: lineNo, Text: line, Why: e.Message, Invalid: true})
		if firstErr == nil {
			firstErr = errs.New(e.Code, "line %d: %s", lineNo, e.Message).
				With(errs.Detail{Field: fmt.Sprintf("line %d", lineNo), Value: line}).Wrap(err)
		}
	}
	if len(p.jobs) == 0 && firstErr != nil {
		return nil, nil, firstErr
	}

	numberDuplicates(p.jobs)
	return p.jobs, p.skipped, nil
}

func (p *parser) parseLine(line string, lineNo int) error {
	if comment, ok := strings.CutPrefix(line, "#"); ok || strings.TrimSpace(line) == "" {
		p.comment = strings.TrimSpace(comment)
		return nil
	}
	if !utf8.ValidString(line) || strings.ContainsRune(line, 0) {
		return errs.New(errs.InvalidArgument, "not valid UTF-8; save the file as UTF-8")
	}
	if v, ok := parseVariable(line); ok {
		p.env = p.env.with(v)
		if why := p.setMailVariable(v.name, v.value); why != "" {
			p.skipped = append(p.skipped, LeftOut{Line: lineNo, Text: line, Why: why})
		}
		return nil
	}

	comment := p.comment // a comment describes only the next entry
	p.comment = ""
	e, err := parseEntry(line, p.opts.User)
	if err != nil {
		return err
	}
	if e.cron == "@reboot" {
		p.skipped = append(p.skipped, LeftOut{Line: lineNo, Text: line, Why: "@reboot: jobs run on a schedule, not at machine start"})
		return nil
	}
	return p.addJob(e, comment)
}

// setMailVariable applies MAILTO. It returns an explanation if a variable about mail is not honoured in full.
func (p *parser) setMailVariable(name, value string) (why string) {
	if name == "MAILFROM" && value != "" {
		return "MAILFROM: the sender of all email is the setting smtp.from"
	}
	if name != "MAILTO" {
		return ""
	}

	var usable, unusable []string
	for _, address := range strings.Fields(strings.ReplaceAll(value, ",", " ")) {
		if _, err := email.ParseRecipients(name, strings.Join(append(usable, address), ",")); err == nil {
			usable = append(usable, address)
		} else {
			unusable = append(unusable, address)
		}
	}
	p.mailTo = strings.Join(usable, ",")
	if len(unusable) == 0 {
		return ""
	}
	return fmt.Sprintf("MAILTO: no email goes to %q; use up to 20 full addresses such as ops@example.com", strings.Join(unusable, ","))
}

// entry is a line with a schedule.
type entry struct{ cron, user, command, mailOn string }

var (
	userName = lazyregexp.New(`^\w[\w.@-]*\$?$`)
	// If one of systemUsers appears in place of the command, the crontab has a user column.
	systemUsers = []string{"root", "www-data", "nobody"}
)

func parseEntry(line string, hasUser bool) (e entry, err error) {
	rest := strings.TrimPrefix(line, "-") // cronie's prefix that disables logging to syslog
	words := make([]string, 5)
	if strings.HasPrefix(rest, "@") {
		words = words[:1]
	}
	for i := range words {
		if words[i], rest = cutWord(rest); words[i] == "" {
			return e, errs.New(errs.InvalidArgument, "expected NAME=VALUE, or five fields or a macro such as @daily followed by a command")
		}
	}
	e.cron = strings.Join(words, " ")

	if hasUser {
		e.user, rest = cutWord(rest)
	}
	first, afterFirst := cutWord(rest)
	if first == "-n" { // cronie's option to mail only after a failure
		rest, e.mailOn = afterFirst, api.EmailOnFailure
	}
	e.command = rest

	switch {
	case e.command == "":
		return e, errs.New(errs.InvalidArgument, "missing command after the schedule %q", e.cron)
	case hasUser && !userName().MatchString(e.user):
		return e, errs.Invalid("user", e.user, "a user name before the command")
	case !hasUser && slices.Contains(systemUsers, first):
		return e, errs.New(errs.InvalidArgument, "%q is a user, not a command; import a system crontab with --user", first)
	case strings.HasPrefix(first, "*") || first == "?":
		return e, errs.New(errs.InvalidArgument, "the schedule has more than five fields")
	}
	return e, nil
}

func cutWord(text string) (word, rest string) {
	text = strings.TrimLeft(text, " \t")
	if i := strings.IndexAny(text, " \t"); i >= 0 {
		return text[:i], strings.TrimLeft(text[i:], " \t")
	}
	return text, ""
}

func (p *parser) addJob(e entry, comment string) error {
	sched, err := Schedule(e.cron, cmp.Or(strings.TrimPrefix(p.env.get("CRON_TZ"), ":"), p.opts.Zone))
	if err != nil {
		return err
	}
	if minutes, err := strconv.Atoi(p.env.get("RANDOM_DELAY")); err == nil && minutes > 0 && minutes <= 24*60 {
		sched.Jitter = operation.Duration(time.Duration(minutes) * time.Minute)
	}

	input, size := "", len(e.command)
	for _, v := range p.env {
		size += len(v.name) + len(v.value)
	}
	if size <= maxScriptBytes {
		input = Literal(buildScript(e, p.env))
		size = len(input)
	}
	if size > maxScriptBytes {
		return errs.New(errs.TooLarge,
			"the command and its variables have %d bytes, over the limit of %d; move them into a script", size, maxScriptBytes)
	}

	var mail *api.Email
	if p.mailTo != "" {
		mail = &api.Email{To: p.mailTo, On: e.mailOn}
	}

	p.jobs = append(p.jobs, api.NamedSpec{Area: p.opts.Area, Name: jobName(e, p.opts.Queue), JobSpec: api.JobSpec{
		Description: truncate(cmp.Or(comment, e.command), api.MaxText),
		Labels:      maps.Clone(p.opts.Labels),
		Schedule:    sched,
		Target:      api.Target{Worker: &api.WorkerTarget{Queue: p.opts.Queue, Input: input}},
		Email:       mail,

		// As under cron, runs may overlap and have no timeout, and a lost run is not repeated. Cron never waits for
		// a worker, so a run must not be skipped for a busy one: under the default misfire policy it starts late.
		Concurrency: api.Allow,
		Timeout:     api.NoTimeout,
		OnLost:      "fail",
	}})
	return nil
}

func truncate(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "")
}
