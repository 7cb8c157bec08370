package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func parseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, errs.Invalid("ID", text, `the ID of a command, as in "nekoq host history"`)
	}
	return id, nil
}

func commandIDs(ctx context.Context, c *client.Client, _ string) (ids []string) {
	page, err := client.Call(ctx, c, &api.ListCommands, &api.ListCommandsRequest{Page: operation.Page{Limit: invocation.MaxCompletions}})
	if err != nil {
		return nil
	}
	for i := range page.Commands {
		ids = append(ids, fmt.Sprintf("%d\t%s", page.Commands[i].ID, describeCommand(&page.Commands[i])))
	}
	return ids
}

// describeCommand returns what a command runs, in one short line.
func describeCommand(c *api.Command) string {
	text := "call " + c.Type
	if c.IsCommand() {
		text = strings.Join(append([]string{c.Command}, c.Args...), " ")
	}
	return output.Printable([]byte(text), output.MaxValueWidth)
}

// describeProgress lists the number of hosts with each outcome, such as "3 ok, 1 unfinished".
func describeProgress(c *api.Command) string {
	var counts []string
	unfinished := c.Total
	for _, state := range slices.Sorted(maps.Keys(c.Outcomes)) {
		counts = append(counts, fmt.Sprintf("%d %s", c.Outcomes[state], output.Words(state)))
		unfinished -= c.Outcomes[state]
	}
	if unfinished > 0 {
		counts = append(counts, fmt.Sprintf("%d unfinished", unfinished))
	}
	return strings.Join(counts, ", ")
}

func (a *app) history() *cobra.Command {
	var req api.ListCommandsRequest
	cmd := &cobra.Command{
		Use: "history [HOST]", Short: "List the commands of the last 7 days, newest first", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq host history\n  nekoq host history web1 -n 100",
	}
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 20, "maximum number of commands (0 is unlimited)")
	syntax.Alias(cmd.Flags(), "limit", "number")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if len(args) > 0 {
			req.Host = args[0]
		}

		page := &api.CommandList{}
		page.Commands, page.NextPageToken, err = invocation.ListUpTo(ctx, a.State, c, &api.ListCommands, &req, &req.Page,
			func(l *api.CommandList) ([]api.Command, string) {
				page.Part = l.Part
				return l.Commands, l.NextPageToken
			})
		return a.PrintResponse(err, page, func(t *output.Table) {
			t.Row("ID", "STARTED", "BY", "COMMAND", "HOSTS")
			for i := range page.Commands {
				command := &page.Commands[i]
				t.Row(command.ID, output.Time(command.Created), command.Actor, describeCommand(command), describeProgress(command))
			}
			if page.NextPageToken != "" {
				t.Text("...\n")
			}
		})
	})
	return cmd
}

func (a *app) result() *cobra.Command {
	cmd := &cobra.Command{
		Use: "result ID", Aliases: []string{"results"}, Short: "Show the state and output of a command on each host", Args: cobra.ExactArgs(1),
		Long:    `Show the state and output of a command on each host, as "nekoq host run" does. With --follow, the exit code is 1 unless every host is ok.`,
		Example: "  nekoq host result 42\n  nekoq host result 42 --follow",
	}
	follow := cmd.Flags().BoolP("follow", "f", false, "wait for the hosts that have not finished")

	cmd.RunE = a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, args []string) error {
		id, err := parseID(args[0])
		if err != nil {
			return err
		}
		command, err := c.Hosts().Command(ctx, id)
		if err != nil {
			return err
		}
		if *follow {
			return a.follow(ctx, c, &command)
		}

		results, err := c.Hosts().Results(ctx, id)
		if err != nil {
			return err
		}
		r := a.newReport(c, &command)
		for i := range results {
			if err := r.add(ctx, &results[i]); err != nil {
				return err
			}
		}
		r.summarize()
		return nil
	})
	return cmd
}

func (a *app) output() *cobra.Command {
	return &cobra.Command{
		Use: "output ID HOST", Short: "Print the exact output of a command on one host", Args: cobra.ExactArgs(2),
		Example: "  nekoq host output 42 web1 > reply.bin",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			if i := strings.LastIndexByte(args[1], '/'); i > 0 {
				return errs.New(errs.InvalidArgument,
					`the whole output of host %q is in the attached cluster %q: find the command's ID there with "nekoq host history"; `+
						`"nekoq host result %d" here shows the last 1 KiB`, args[1][i+1:], args[1][:i], id)
			}

			out, err := c.Hosts().Output(ctx, id, args[1])
			if err != nil || a.Output == "json" {
				return a.PrintResponse(err, out, nil)
			}

			if out.Truncated {
				a.Notef(truncatedNote)
			}
			if err := a.WriteUntrusted(a.Stdout, string(out.Stdout)); err != nil {
				return err
			}
			return a.WriteUntrusted(a.Stderr, string(out.Stderr))
		}),
	}
}

func (a *app) cancel() *cobra.Command {
	return &cobra.Command{
		Use: "cancel ID", Short: "Skip the hosts that have not started a command", Args: cobra.ExactArgs(1),
		Long: "Skip the hosts that have not started a command. Hosts that have started run to the end.",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			id, err := parseID(args[0])
			if err != nil {
				return err
			}
			command, err := c.Hosts().Cancel(ctx, id)
			return a.PrintResponse(err, command, func(t *output.Table) { t.Row(fmt.Sprintf("command %d: %s", id, describeProgress(&command))) })
		}),
	}
}
