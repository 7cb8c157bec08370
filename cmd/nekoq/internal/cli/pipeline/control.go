package pipeline

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
)

func (a *app) start() *cobra.Command {
	return &cobra.Command{
		Use: "start NAME...", Short: "Start stopped pipelines at their positions",
		RunE: a.runEach(a.controlAction("starting", client.Pipelines.Start)),
	}
}

func (a *app) stop() *cobra.Command {
	return &cobra.Command{
		Use: "stop NAME...", Short: "Stop pipelines, which keep their positions",
		Long: `Stop pipelines, which keep their positions. PostgreSQL keeps its write-ahead log for a stopped
pipeline, so delete one that you no longer need.`,
		Example: "  nekoq pipeline stop orders payments",
		RunE:    a.runEach(a.controlAction("stopping", client.Pipelines.Stop)),
	}
}

func (a *app) restart() *cobra.Command {
	return &cobra.Command{
		Use: "restart NAME...", Short: "Reconnect pipelines and resume at their positions",
		RunE: a.runEach(a.controlAction("restarting", client.Pipelines.Restart)),
	}
}

func (a *app) recopy() *cobra.Command {
	return &cobra.Command{
		Use: "recopy NAME TABLE...", Short: "Copy tables of a pipeline again", Args: cobra.MinimumNArgs(2),
		Long: `Copy tables of a pipeline again, while the changes of all tables keep flowing. Rows that only the sink has
are not deleted. To add a table, add it to the definition and apply that.`,
		Example: "  nekoq pipeline recopy shop orders 'sales.*'",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.Pipelines().Recopy(ctx, args[0], args[1:]...)
			return a.PrintResponse(err, p, func(t *output.Table) {
				text := args[0] + ": recopying " + strings.Join(args[1:], ", ")
				if p.Desired == api.Stopped {
					text += " once it is started"
				}
				t.Row(text)
			})
		}),
	}
}

func (a *app) reset() *cobra.Command {
	return a.withConfirmation("Forget the position of %s and start over?", &cobra.Command{
		Use: "reset NAME...", Short: "Forget the positions of pipelines and start over",
		Long: `Forget the positions of pipelines and start over. A pipeline that copies writes everything again; one
that only follows skips what it has not read yet. The sink is not emptied.`,
		Example: "  nekoq pipeline reset orders --yes",
		RunE:    a.runEach(a.controlAction("reset", client.Pipelines.Reset)),
	})
}

// controlAction returns an action that calls request, and prints verb and the pipeline's name.
func (a *app) controlAction(verb string, request func(client.Pipelines, context.Context, string) (api.Pipeline, error)) action {
	return func(ctx context.Context, pipelines client.Pipelines, name string) error {
		p, err := request(pipelines, ctx, name)
		return a.PrintResponse(err, p, func(t *output.Table) { t.Row(verb + " " + name) })
	}
}

func (a *app) delete() *cobra.Command {
	return a.withConfirmation("Delete the definition and position of %s?", &cobra.Command{
		Use: "delete NAME...", Short: "Delete pipelines with their positions",
		Long: `Delete pipelines with their positions. A runtime removes what they created in databases, such as a
replication slot. If none can, the command says how to remove it.`,
		Example: "  nekoq pipeline delete orders --yes",
		RunE: a.runEachSlow(func(ctx context.Context, p client.Pipelines, name string) error {
			deleted, err := p.Delete(ctx, name)
			result := struct {
				Name      string   `json:"name"`
				Deleted   bool     `json:"deleted"`
				Leftovers []string `json:"leftovers,omitempty"`
			}{name, true, deleted.Leftovers}

			return a.PrintResponse(err, result, func(t *output.Table) {
				t.Row("deleted " + name)
				for _, leftover := range deleted.Leftovers {
					t.Text(indented("left to remove: " + leftover))
				}
			})
		}),
	})
}

// withConfirmation makes cmd ask for confirmation on a terminal, unless --yes is set. question is a
// format string with a %s for the pipeline names.
func (a *app) withConfirmation(question string, cmd *cobra.Command) *cobra.Command {
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation on a terminal")
	run := cmd.RunE

	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		if !*yes && a.IsInteractive() {
			fmt.Fprintf(a.Stderr, question+" [y/N] ", strings.Join(names, ", "))
			if !a.readYes(cmd.Context()) {
				return errs.New(errs.FailedPrecond, "nothing was changed; --yes skips the confirmation")
			}
		}
		return run(cmd, names)
	}
	return cmd
}

// readYes reads a line from standard input and reports whether it confirms. An interrupt means no.
func (a *app) readYes(ctx context.Context) bool {
	input := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
		input <- strings.ToLower(strings.TrimSpace(line))
	}()

	select {
	case text := <-input:
		return text == "y" || text == "yes"
	case <-ctx.Done():
		return false
	}
}
