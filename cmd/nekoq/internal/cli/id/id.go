// Package id implements "nekoq id": ID generators.
package id

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	ids "nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq id".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "id", Short: "Generate IDs and manage ID generators", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq id next orders
  nekoq id create invoices --kind format --template 'INV-{yyyyMMdd}-{n:6}' --reset day --after-restore wait
  nekoq id decode --generator orders 00003a5f...`,
	}
	cmd.AddCommand(a.idNext(), a.idCreate(), a.idList(), a.idGet(), a.idUpdate(), a.idSet(), a.idDelete(), a.idDecode(), a.idWorkers())
	a.CompleteSubcommands(cmd, generatorNames, "create", "decode")
	return cmd
}

func (a *app) idNext() *cobra.Command {
	var n int
	cmd := &cobra.Command{
		Use: "next NAME", Short: "Generate IDs, one per line", Args: cobra.ExactArgs(1),
		Long: `Generate IDs, one per line. By default, a generator that does not exist is created on first use.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			generated, err := c.Numgen().IDs(ctx, args[0], n)
			return a.PrintResponse(err, map[string]any{"generator": args[0], "ids": generated}, func(*output.Table) {
				fmt.Fprintln(a.Stdout, strings.Join(generated, "\n"))
			})
		}),
	}
	cmd.Flags().IntVarP(&n, "count", "n", 1, "number of IDs to generate")
	return cmd
}

func (a *app) idCreate() *cobra.Command {
	var req ids.CreateRequest
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create an ID generator", Args: cobra.ExactArgs(1),
		Long: `Create an ID generator. Repeating the command with the same kind and options changes nothing;
different ones are a conflict.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.Name = args[0]
			g, err := c.Numgen().Create(ctx, req)
			if err == nil {
				a.warnOf(g)
			}
			return a.PrintResponse(err, g, func(t *output.Table) { t.Confirm("created "+g.Kind+" generator", g.Name) })
		}),
	}
	cmd.Flags().StringVar(&req.Kind, "kind", "", "generator kind: "+strings.Join(idgen.Kinds(), ", ")+" (default: set by the server)")
	cmd.Flags().StringVar(&req.Description, "description", "", "description of the generator")
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(idgen.Kinds(), cobra.ShellCompDirectiveNoFileComp))
	addOptionFlags(cmd, &req.Options)
	addAfterRestoreFlag(cmd, &req.Options.AfterRestore)
	return cmd
}

func addAfterRestoreFlag(cmd *cobra.Command, choice *string) {
	cmd.Flags().StringVar(choice, "after-restore", "",
		`segment, sequence: after a restore, "jump" far ahead or "wait" for "nekoq id set" (default for a new generator: jump)`)
	_ = cmd.RegisterFlagCompletionFunc("after-restore", cobra.FixedCompletions([]string{"jump", "wait"}, cobra.ShellCompDirectiveNoFileComp))
}

func (a *app) warnOf(g *ids.Generator) {
	if g.Warning != "" {
		a.Notef("warning: %s: %s", g.Name, g.Warning)
	}
}

func addOptionFlags(cmd *cobra.Command, o *ids.Options) {
	f := cmd.Flags()
	f.StringVar(&o.Epoch, "epoch", "", "snowflake: start of the timestamp (RFC 3339)")
	f.IntVar(&o.TimeBits, "time-bits", 0, "snowflake: timestamp bits (default 41)")
	f.IntVar(&o.WorkerBits, "worker-bits", 0, "snowflake: worker ID bits (default 10)")
	f.IntVar(&o.SequenceBits, "sequence-bits", 0, "snowflake: sequence bits (default 12)")
	cmd.PreRunE = rejectZeroBits
	f.Int64Var(&o.Start, "start", 0, "segment, sequence: first number, if there is no --reset (default 1)")
	f.Int64Var(&o.MinStep, "min-step", 0, "segment: minimum numbers leased at a time")
	f.Int64Var(&o.MaxStep, "max-step", 0, "segment: maximum numbers leased at a time")
	f.StringVar(&o.Template, "template", "", "format: template of literals, {n:8}, dates such as {yyyyMMdd}, and {check=luhn}")
	f.StringVar(&o.TimeZone, "time-zone", "", "format: IANA time zone of the dates (default UTC)")
	f.StringVar(&o.Reset, "reset", "", "format: restart the sequence every day, month or year")
	f.Int64Var(&o.PeriodStart, "period-start", 0, "format with --reset: first number of every period (default 1)")
	f.StringVar(&o.Of, "of", "", "format: generator kind that supplies the numbers (default sequence)")
}

// rejectZeroBits rejects a field without bits, because the request cannot tell 0 from the default.
func rejectZeroBits(cmd *cobra.Command, _ []string) error {
	for _, name := range []string{"time-bits", "worker-bits", "sequence-bits"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "0" {
			return errs.Invalid("--"+name, 0, "1 or more bits; leave the flag out for the default")
		}
	}
	return nil
}

func printGenerator(t *output.Table, g *ids.Generator) {
	t.Row("name", g.Name)
	t.Row("kind", g.Kind)
	t.Row("element", g.Element)
	t.Row("description", g.Description)
	t.Row("options", formatOptions(g.Options))
	if g.Next > 0 {
		t.Row("next", g.Next)
	}
	t.Row("created", g.Created)
	t.Row("revision", g.UpdatedRevision)
	t.OptionalRow("warning", g.Warning)
}

// formatOptions returns the options that are set, as name=value pairs.
func formatOptions(o ids.Options) string {
	var out []string
	add := func(name string, v any, set bool) {
		if set {
			out = append(out, fmt.Sprintf("%s=%v", name, v))
		}
	}
	add("epoch", o.Epoch, o.Epoch != "")
	add("bits", fmt.Sprintf("%d+%d+%d", o.TimeBits, o.WorkerBits, o.SequenceBits), o.TimeBits != 0)
	add("start", o.Start, o.Start != 0 && o.PeriodStart == 0)
	add("period_start", o.PeriodStart, o.PeriodStart != 0)
	add("min_step", o.MinStep, o.MinStep != 0)
	add("max_step", o.MaxStep, o.MaxStep != 0)
	add("template", o.Template, o.Template != "")
	add("time_zone", o.TimeZone, o.TimeZone != "")
	add("reset", o.Reset, o.Reset != "")
	add("of", o.Of, o.Of != "")
	add("after_restore", o.AfterRestore, o.AfterRestore != "")
	return strings.Join(out, " ")
}

func (a *app) idList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List ID generators", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req := ids.ListRequest{Page: operation.Page{Limit: invocation.PageSize}, Prefix: strings.Join(args, "")}
			all, err := invocation.ListAll(ctx, c, &ids.List, &req, &req.Page, func(l *ids.GeneratorList) ([]ids.Generator, string) {
				return l.Generators, l.NextPageToken
			})
			for _, g := range all {
				a.warnOf(&g)
			}
			return a.PrintResponse(err, ids.GeneratorList{Generators: all}, func(t *output.Table) {
				t.Row("NAME", "KIND", "OPTIONS", "CREATED", "DESCRIPTION")
				for _, g := range all {
					t.Row(g.Name, g.Kind, formatOptions(g.Options), g.Created, g.Description)
				}
			})
		}),
	}

	syntax.PrefixFlag(cmd)
	return cmd
}

func (a *app) idGet() *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Show an ID generator", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			g, err := c.Numgen().Get(ctx, args[0])
			return a.PrintResponse(err, g, func(t *output.Table) { printGenerator(t, g) })
		}),
	}
}

func (a *app) idUpdate() *cobra.Command {
	var afterRestore string
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Update a generator's description, its step sizes, or what it does after a restore", Args: cobra.ExactArgs(1),
	}
	description := cmd.Flags().String("description", "", "description of the generator")
	minStep := cmd.Flags().Int64("min-step", 0, "segment: minimum numbers leased at a time")
	maxStep := cmd.Flags().Int64("max-step", 0, "segment: maximum numbers leased at a time")
	addAfterRestoreFlag(cmd, &afterRestore)

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req := ids.UpdateRequest{Name: args[0], AfterRestore: afterRestore}
		req.Description = syntax.IfChanged(cmd.Flags(), "description", description)
		req.MinStep = syntax.IfChanged(cmd.Flags(), "min-step", minStep)
		req.MaxStep = syntax.IfChanged(cmd.Flags(), "max-step", maxStep)

		g, err := c.Numgen().Update(ctx, req)
		return a.PrintResponse(err, g, func(t *output.Table) { printGenerator(t, g) })
	})
	return cmd
}

func (a *app) idDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete an ID generator", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &ids.Delete, func(name string) ids.DeleteRequest { return ids.DeleteRequest{Name: name} }),
	}
}

func (a *app) idDecode() *cobra.Command {
	var req ids.DecodeRequest
	cmd := &cobra.Command{
		Use: "decode ID", Short: "Decode an ID into its parts", Args: cobra.ExactArgs(1),
		Long: "Decode an ID into its parts. Specify either its generator or its kind.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if (req.Name == "") == (req.Kind == "") {
				return errs.New(errs.InvalidArgument, "specify either --generator or --kind")
			}
			req.ID = args[0]

			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				d, err := c.Numgen().Decode(ctx, req)
				if err == nil && d.Warning != "" {
					a.Notef("warning: %s", d.Warning)
				}
				return a.PrintResponse(err, d, func(t *output.Table) {
					t.Row("kind", d.Kind)
					t.OptionalRow("time", d.Time)
					for _, p := range d.Parts {
						t.Row(p.Name, p.Value)
					}
				})
			})
		},
	}

	cmd.Flags().StringVar(&req.Name, "generator", "", "generator that issued the ID")
	cmd.Flags().StringVar(&req.Kind, "kind", "", "kind of the ID: "+strings.Join(idgen.Kinds(), ", "))
	addOptionFlags(cmd, &req.Options)
	return cmd
}

func (a *app) idWorkers() *cobra.Command {
	return &cobra.Command{
		Use: "workers", Short: "List worker IDs and their holders", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			req := ids.WorkersRequest{Page: operation.Page{Limit: invocation.PageSize}}
			all, err := invocation.ListAll(ctx, c, &ids.Workers, &req, &req.Page, func(l *ids.WorkerList) ([]ids.WorkerInfo, string) {
				return l.Workers, l.NextPageToken
			})
			return a.PrintResponse(err, ids.WorkerList{Workers: all}, func(t *output.Table) {
				t.Row("WORKER", "HELD", "HOLDER", "TOKEN", "HIGH WATER", "EXPIRES")
				for _, w := range all {
					t.Row(w.Number, w.Held, w.Holder, w.Token, w.HighWater, w.Expires)
				}
			})
		}),
	}
}

func generatorNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	page, err := c.Numgen().List(ctx, ids.ListRequest{Page: operation.Page{Limit: invocation.MaxCompletions}, Prefix: prefix})
	if err != nil {
		return nil
	}
	for _, g := range page.Generators {
		names = append(names, g.Name)
	}
	return names
}
