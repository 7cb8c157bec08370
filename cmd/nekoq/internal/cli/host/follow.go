package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// report prints the results of one command, and collects the counts for a summary.
type report struct {
	*app
	hosts   client.Hosts
	command *api.Command

	printed   int
	succeeded int
	matched   bool                // the selector matched a machine, not only attached clusters
	failures  map[string][]string // host paths, such as "eu/web1", by outcome
	assumed   map[string]string   // the outcomes that may change, by host
}

func (a *app) newReport(c *client.Client, command *api.Command) *report {
	a.Notef("command %d: %s on %s", command.ID, describeCommand(command), output.Count(command.Total, "host"))
	return &report{app: a, hosts: c.Hosts(), command: command, failures: map[string][]string{}, assumed: map[string]string{}}
}

// follow prints results as they arrive, and fails unless every host is ok.
func (a *app) follow(ctx context.Context, c *client.Client, command *api.Command) error {
	r := a.newReport(c, command)
	for result, err := range c.Hosts().Follow(ctx, command.ID) {
		if err != nil {
			a.Notef(`command %d is not cancelled; see "nekoq host result %[1]d" and "nekoq host cancel %[1]d"`, command.ID)
			return err
		}
		if err := r.add(ctx, &result); err != nil {
			return err
		}
	}
	if err := r.addLateResults(ctx); err != nil {
		return err
	}

	if r.reachedNoHost() {
		return errs.New(errs.NotFound, noHostNote)
	}
	r.summarize()
	if r.succeeded < command.Total {
		return exit.Status(exit.Error)
	}
	return nil
}

const noHostNote = "no host matches, here or in an attached cluster"

// reachedNoHost reports whether the command went only to attached clusters in which no host matches.
func (r *report) reachedNoHost() bool { return r.succeeded == r.command.Total && !r.matched }

func (r *report) add(ctx context.Context, result *api.Result) error {
	r.printed++
	if result.State == api.OK {
		r.succeeded++
	}
	r.matched = r.matched || hasMachine(*result)
	r.collectFailures("", result)
	r.noteAssumed(result)

	if result.More {
		r.fetchOutput(ctx, result)
	}
	if r.Output == "json" {
		return r.PrintJSONLine(struct {
			Command uint64 `json:"command,string"`
			*api.Result
		}{r.command.ID, result})
	}
	return r.print("", result)
}

// hasMachine reports whether a result includes a real host, and not only attached clusters in which no host matched.
func hasMachine(result api.Result) bool {
	if len(result.Children) > 0 {
		return slices.ContainsFunc(result.Children, hasMachine)
	}
	return result.Code != api.CodeNoHosts
}

// collectFailures records the hosts in a result tree that are not ok, and reports whether it found any.
// It records an attached cluster itself only if it recorded none of that cluster's hosts.
func (r *report) collectFailures(parent string, result *api.Result) (found bool) {
	path := parent + result.Host
	for i := range result.Children {
		found = r.collectFailures(path+"/", &result.Children[i]) || found
	}
	if found || result.State == api.OK {
		return found
	}
	r.failures[result.State] = append(r.failures[result.State], path)
	return true
}

// fetchOutput replaces the tails in a result with the whole output.
func (r *report) fetchOutput(ctx context.Context, result *api.Result) {
	out, err := r.hosts.Output(ctx, r.command.ID, result.Host)
	if err != nil {
		r.Notef("%s: only the end of the output is available: %s", result.Host, errs.From(err).Message)
		return
	}
	if out.Truncated {
		r.Notef("%s: %s", result.Host, truncatedNote)
	}
	result.Stdout, result.Stderr = string(out.Stdout), string(out.Stderr)
	result.More = !utf8.Valid(out.Stdout) || !utf8.Valid(out.Stderr) // JSON cannot represent invalid UTF-8 exactly
}

const truncatedNote = "the output exceeded 1 MiB, and only its end was kept"

// print writes a result and its children. parent is the path of the result's cluster, such as "eu/".
func (r *report) print(parent string, result *api.Result) error {
	path := output.Printable([]byte(parent+result.Host), 0)
	if parent == "" {
		r.Notef("[%d/%d] %s: %s", r.printed, r.command.Total, path, describeResult(result))
	} else {
		r.Notef("%s%s: %s", strings.Repeat("  ", strings.Count(parent, "/")), path, describeResult(result))
	}
	if parent != "" && result.More {
		r.Notef(`%s: only the end of the output follows; "nekoq host output" in its own cluster has all of it`, path)
	}

	if err := r.WriteUntrusted(r.Stdout, output.FromHost(path, result.Stdout)); err != nil {
		return err
	}
	if err := r.WriteUntrusted(r.Stderr, output.FromHost(path, result.Stderr)); err != nil {
		return err
	}
	for i := range result.Children {
		if err := r.print(parent+result.Host+"/", &result.Children[i]); err != nil {
			return err
		}
	}
	return nil
}

// describeResult describes a result in one line that is safe for a terminal.
func describeResult(r *api.Result) string {
	text := output.Words(r.State)
	if r.ExitStatus != nil && *r.ExitStatus != 0 {
		text += fmt.Sprintf(" with exit status %d", *r.ExitStatus)
	}
	if r.Late {
		text += ", reported late"
	} else if r.ExitStatus != nil && !r.Started.IsZero() && !r.Finished.IsZero() {
		text += " in " + r.Finished.Sub(r.Started).Round(time.Millisecond).String()
	}
	if r.Error != "" && !strings.HasPrefix(r.Error, "exit status ") {
		text += ": " + r.Error
	}
	if r.Code != "" {
		text += " (" + r.Code + ")"
	}
	return output.Printable([]byte(text), 0)
}

func (r *report) summarize() {
	if r.reachedNoHost() {
		r.Notef(noHostNote)
		return
	}

	text := fmt.Sprintf("%d of %s ok", r.succeeded, output.Count(r.command.Total, "host"))
	for _, state := range slices.Sorted(maps.Keys(r.failures)) {
		slices.Sort(r.failures[state])
		text += "; " + output.Words(state) + ": " + strings.Join(r.failures[state], ", ")
	}
	if hidden := r.command.Total - r.printed; hidden > 0 {
		text += fmt.Sprintf("; no permission to read %s", output.Count(hidden, "result"))
	}
	r.Notef("%s", output.Printable([]byte(text), 0))
}
