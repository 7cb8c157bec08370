// Package host implements "nekoq host": enrolment tokens, hosts, and commands on them.
package host

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/hosts/api"
	"nekoq/internal/bytesize"
	"nekoq/services/errs"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq host".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "host", Aliases: []string{"hosts"}, Short: "Enrol machines and run commands on them", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Enrol machines and run commands on them. A host runs "nekoq agent", and executes only what its own
agent.toml allows.`,
		Example: `  nekoq host invite --area prod --label role=web --uses 20 --ttl 24h
  nekoq host ls
  nekoq host run reload nginx -l role=web --batch 10% --max-failed 1`,
	}

	for _, sub := range []*cobra.Command{a.get(), a.update(), a.remove(), a.metrics(), a.history()} {
		sub.ValidArgsFunction = a.Complete(hostNames)
		cmd.AddCommand(sub)
	}
	for _, sub := range []*cobra.Command{a.result(), a.output(), a.cancel()} {
		sub.ValidArgsFunction = a.Complete(commandIDs)
		cmd.AddCommand(sub)
	}
	cmd.AddCommand(a.invite(), a.invites(), a.list(), a.maintenance(), a.run(), a.call())
	return cmd
}

func hostNames(ctx context.Context, c *client.Client, prefix string) []string {
	hosts, _ := c.Hosts().List(ctx, "") // completion has no way to report an error
	return invocation.Candidates(hosts, prefix, func(h *api.Host) string { return h.Name })
}

func status(h *api.Host) string {
	text := "offline"
	if h.Online {
		text = "online"
	}
	if h.Maintenance {
		text += ", maintenance"
	}
	return text
}

func platform(h *api.Host) string {
	switch {
	case h.Cluster:
		return "cluster"
	case h.Facts.OS == "":
		return ""
	}
	return h.Facts.Platform()
}

func (a *app) list() *cobra.Command {
	var labels syntax.Labels
	cmd := &cobra.Command{
		Use: "list", Short: "List hosts", Args: cobra.NoArgs,
		Example: "  nekoq host ls\n  nekoq host ls --area prod -l role=web",
	}
	area := cmd.Flags().String("area", "", "only hosts in this area or below it")
	cmd.Flags().VarP(&labels, "label", "l", "only hosts with this label (repeatable)")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		hosts, err := c.Hosts().List(ctx, *area, output.LabelPairs(labels)...)
		return a.PrintResponse(err, api.HostList{Hosts: hosts}, func(t *output.Table) {
			t.Row("HOST", "AREA", "STATUS", "SINCE", "PLATFORM", "ADDRESS", "LABELS")
			for i := range hosts {
				h := &hosts[i]
				t.Row(h.Name, h.Area, status(h), output.Time(h.Since), platform(h), h.Facts.Address, output.Labels(h.Labels))
			}
		})
	})
	return cmd
}

func (a *app) get() *cobra.Command {
	return &cobra.Command{
		Use: "get HOST", Aliases: []string{"show"}, Short: "Show the labels, facts and history of a host", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			h, err := c.Hosts().Get(ctx, args[0])
			return a.PrintResponse(err, h, func(t *output.Table) { printHost(t, &h) })
		}),
	}
}

func printHost(t *output.Table, h *api.Host) {
	t.Row("host", h.Name)
	t.Row("area", h.Area)
	t.Row("labels", output.Labels(h.Labels))
	t.Row("status", status(h))
	t.Row("since", output.Time(h.Since))
	t.Row("last heartbeat", output.Time(h.LastHeartbeat))
	t.Row("platform", platform(h))
	f := &h.Facts
	if !h.Cluster {
		t.Row("hostname", f.Hostname)
		t.Row("address", f.Address)
		t.Row("distribution", f.Distribution)
		t.Row("kernel", f.Kernel)
		t.Row("cpus", f.CPUs)
		t.Row("memory", bytesize.Format(f.MemoryBytes))
	}
	t.Row("agent", h.Facts.AgentVersion)
	t.Row("hardware", h.Hardware)

	t.Text("\n")
	t.Row("TIME", "EVENT")
	for _, e := range h.History {
		t.Row(output.Time(e.Time), output.Words(e.Event))
	}
}

func (a *app) update() *cobra.Command {
	var req api.UpdateHostRequest
	cmd := &cobra.Command{
		Use: "update HOST", Aliases: []string{"label"}, Short: "Change the labels or the area of a host", Args: cobra.ExactArgs(1),
		Long:    "Change the labels or the area of a host. The host then starts the apps that select it, and stops the others.",
		Example: "  nekoq host update web1 -l role=db --remove-label canary\n  nekoq host update web1 --area prod",
	}
	f := cmd.Flags()
	f.StringVar(&req.Area, "area", "", "move the host to this area")
	f.VarP((*syntax.Labels)(&req.Labels), "label", "l", "add or change this label (repeatable)")
	f.StringSliceVar(&req.RemoveLabels, "remove-label", nil, "remove the label with this `NAME` (repeatable)")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if req.Area == "" && len(req.Labels)+len(req.RemoveLabels) == 0 {
			return errs.New(errs.InvalidArgument, "nothing to change: specify --label, --remove-label or --area")
		}

		req.Host = args[0]
		h, err := client.Call(ctx, c, &api.UpdateHost, &req)
		return a.PrintResponse(err, h, func(t *output.Table) {
			t.Row(fmt.Sprintf("%s: area %s, labels %s", h.Name, h.Area, output.OrDash(output.Labels(h.Labels))))
		})
	})
	return cmd
}

func (a *app) remove() *cobra.Command {
	return &cobra.Command{
		Use: "remove HOST", Short: "Remove a host and revoke its key", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			err := c.Hosts().Remove(ctx, args[0])
			return a.PrintResponse(err, map[string]any{"name": args[0], "removed": true}, func(t *output.Table) { t.Row("removed " + args[0]) })
		}),
	}
}

func (a *app) maintenance() *cobra.Command {
	cmd := &cobra.Command{
		Use: "maintenance", Short: "Turn the maintenance mode of a host on or off", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Turn the maintenance mode of a host on or off. In maintenance a host rejects new commands, finishes
running ones, takes its apps out of discovery and gets no releases.`,
		Example: "  nekoq host maintenance on web1\n  nekoq host maintenance off web1",
	}
	cmd.AddCommand(a.setMaintenance("on", "Put a host into maintenance mode"), a.setMaintenance("off", "Return a host to service"))
	a.CompleteSubcommands(cmd, hostNames)
	return cmd
}

func (a *app) setMaintenance(mode, short string) *cobra.Command {
	return &cobra.Command{
		Use: mode + " HOST", Short: short, Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			h, err := c.Hosts().SetMaintenance(ctx, args[0], mode == "on")
			return a.PrintResponse(err, h, func(t *output.Table) { t.Row(h.Name + ": maintenance " + mode) })
		}),
	}
}

func (a *app) metrics() *cobra.Command {
	cmd := &cobra.Command{
		Use: "metrics HOST", Short: "Show the processor, memory and disk use of a host", Args: cobra.ExactArgs(1),
		Example: "  nekoq host metrics web1 --since 24h",
	}
	since := new(time.Hour)
	syntax.DurationFlag(cmd.Flags(), since, "since", "how far to look back, up to 7d")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if *since <= 0 {
			return errs.Invalid("--since", *since, "a duration above 0, such as 24h")
		}
		history, err := c.Hosts().Metrics(ctx, args[0], *since)
		if len(history.MissingNodes) > 0 {
			a.Notef("the samples on these nodes are missing: %s", strings.Join(history.MissingNodes, ", "))
		}

		return a.PrintResponse(err, history, func(t *output.Table) {
			t.Row("TIME", "CPU", "LOAD", "MEMORY", "DISK")
			for _, s := range history.Samples {
				t.Row(output.Time(s.Time), fmt.Sprintf("%.0f%%", 100*s.CPU), fmt.Sprintf("%.2f", s.Load),
					bytesize.Format(s.MemoryUsedBytes)+" of "+bytesize.Format(s.MemoryBytes), bytesize.Format(s.DiskUsedBytes)+" of "+bytesize.Format(s.DiskBytes))
			}
		})
	})
	return cmd
}
