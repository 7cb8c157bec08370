// Package pipeline implements "nekoq pipeline": sources, steps and sinks that runtimes execute.
package pipeline

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq pipeline".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "pipeline", Aliases: []string{"pipelines"},
		Short: "Move records between databases, queues, files and other systems", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Move records from a source through steps to a sink. Define a pipeline in a file and load it with
"nekoq pipeline apply". LocalSwitch runs it; a cluster needs "nekoq connect". See docs/build/pipelines.md.

A command with several names goes on after a failure, and exits with the code of the first.`,
		Example: `  nekoq pipeline try -f orders.yaml < events.jsonl
  nekoq pipeline apply -f orders.yaml
  nekoq pipeline show orders
  nekoq pipeline stop orders payments`,
	}
	cmd.AddCommand(a.apply(), a.try(), a.list(), a.show(), a.schema(), a.check(), a.verify(), a.runtimes(), a.demand())
	cmd.AddCommand(a.start(), a.stop(), a.restart(), a.badRecord(), a.skip(), a.recopy(), a.reset(), a.delete())

	for _, sub := range cmd.Commands() {
		if strings.HasSuffix(sub.Use, "NAME...") {
			sub.Args, sub.ValidArgsFunction = cobra.MinimumNArgs(1), a.completeNames
		}
	}
	return cmd
}

// completeNames returns shell completions for the pipelines that are not yet among the arguments.
func (a *app) completeNames(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return a.Complete(func(ctx context.Context, c *client.Client, prefix string) []string {
		all, _ := c.Pipelines().List(ctx) // completion has no way to report an error
		all = slices.DeleteFunc(all, func(p client.Pipeline) bool { return slices.Contains(args, p.Name) })
		return invocation.Candidates(all, prefix, func(p *client.Pipeline) string { return p.Name })
	})(cmd, nil, prefix)
}

// action performs a command on one pipeline and prints the result.
type action func(ctx context.Context, p client.Pipelines, name string) error

// runEach returns a RunE that calls do for each pipeline in the arguments.
func (a *app) runEach(do action) func(*cobra.Command, []string) error {
	return a.RunWithClient(a.forNames(do))
}

// runEachSlow is runEach with a longer timeout, for requests that wait for a runtime.
func (a *app) runEachSlow(do action) func(*cobra.Command, []string) error {
	return a.RunWithLongTimeout(a.forNames(do))
}

// runEachRetrying is runEachSlow with retries, for requests that change nothing.
func (a *app) runEachRetrying(do action) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, names []string) error {
		return a.WithLongTimeoutAndRetries(cmd, func(ctx context.Context, c *client.Client) error { return a.forNames(do)(ctx, c, names) })
	}
}

func (a *app) forNames(do action) func(context.Context, *client.Client, []string) error {
	return func(ctx context.Context, c *client.Client, names []string) error {
		return a.forEach(ctx, names, func(i int) error { return do(ctx, c.Pipelines(), names[i]) })
	}
}

// errFindings is the exit status of a command that has already printed the problems or differences it found.
const errFindings = exit.Status(exit.Error)

// forEach calls do for every name, and continues after a failed request. It reports each failure and
// returns the exit status of the first. With a single name, or once ctx has ended, it returns the error
// itself.
func (a *app) forEach(ctx context.Context, names []string, do func(i int) error) error {
	var firstStatus exit.Status
	for i, name := range names {
		err := do(i)
		if err == nil {
			continue
		}
		if !invocation.HasErrorCode(err) { // errFindings, or a failure to write the output
			if status, ok := err.(exit.Status); ok {
				firstStatus = cmp.Or(firstStatus, status)
				continue
			}
			return err
		}

		// The message may contain untrusted text from a database or a plug-in.
		e := *errs.From(err)
		e.Message = output.Neutralize(e.Message)
		if len(names) == 1 || ctx.Err() != nil {
			return &e
		}
		a.reportFailure(name, &e)
		if firstStatus == exit.OK {
			firstStatus = exit.Status(exit.For(e.Code))
		}
	}

	if firstStatus != exit.OK {
		return firstStatus
	}
	return nil
}

func (a *app) reportFailure(name string, e *errs.Error) {
	if a.Output == "json" {
		_ = a.WriteJSONLine(a.Stderr, map[string]any{"name": name, "code": e.Code, "message": e.Message, "retryable": e.Retryable()})
		return
	}
	a.Notef("%s: %s (%s)", output.Printable([]byte(name), 0), e.Message, e.Code)
}

// indented formats text from a runtime as a block of lines. Unlike a cell of a table, it leaves the
// line breaks and quotes of SQL statements as they are.
func indented(text string) string {
	text = strings.ReplaceAll(output.Neutralize(strings.TrimSpace(text)), "\t", " ")
	return "  " + strings.ReplaceAll(text, "\n", "\n  ") + "\n"
}
