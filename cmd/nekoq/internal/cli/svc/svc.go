// Package svc implements "nekoq svc": service discovery.
package svc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	naming "nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq svc".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "svc", Aliases: []string{"service"}, Short: "Register, discover and manage service instances",
		Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Register, discover and manage service instances. Any node serves queries from memory, even without a
quorum. Operator changes (offline, drain, weight, define) and persistent instances need a leader.`,
		Example: `  nekoq svc register shop --port 8080 -- ./shop
  nekoq svc ls
  nekoq svc show shop
  nekoq svc drain shop 10.0.0.5:8080 --reason 'new kernel'
  nekoq svc watch shop`,
	}
	cmd.AddCommand(a.svcList(), a.svcShow(), a.svcWatch(), a.svcRegister(), a.svcDeregister())
	cmd.AddCommand(a.svcOffline(), a.svcDrain(), a.svcOnline(), a.svcWeight())
	cmd.AddCommand(a.svcChecks(), a.svcHistory(), a.svcSubscribers(), a.svcDefine())
	a.CompleteSubcommands(cmd, serviceNames, "register")
	return cmd
}

func serviceNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	page, err := client.Call(ctx, c, &naming.List, &naming.ListRequest{Page: operation.Page{Limit: invocation.MaxCompletions}, Prefix: prefix})
	if err != nil {
		return nil
	}
	for i := range page.Services {
		names = append(names, page.Services[i].Name)
	}
	return slices.Compact(names)
}

func addAreaFlag(f *pflag.FlagSet, area *string) {
	f.StringVar(area, "area", "", "area of the service (default \"default\")")
}

func (a *app) svcList() *cobra.Command {
	req := naming.ListRequest{}
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List services with their health", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq svc ls\n  nekoq svc ls shop --tag v2",
	}
	f := cmd.Flags()
	f.StringVar(&req.Area, "area", "", "only services with instances in this area (default: all areas)")
	f.StringVar(&req.Search, "search", "", "only services whose name contains this text")
	f.StringVar(&req.Tag, "tag", "", "only services that have instances with this tag")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Prefix = strings.Join(args, "")
		var all naming.ServiceList
		services, err := invocation.ListAll(ctx, c, &naming.List, &req, &req.Page, func(l *naming.ServiceList) ([]naming.Service, string) {
			all.Index = l.Index
			return l.Services, l.NextPageToken
		})
		all.Services = services

		return a.PrintResponse(err, all, func(t *output.Table) {
			t.Row("SERVICE", "AREA", "HEALTHY", "TAGS", "OWNER", "DESCRIPTION")
			for i := range all.Services {
				s := &all.Services[i]
				healthy := fmt.Sprintf("%d of %d", s.Healthy, s.Instances)
				if s.Offline > 0 {
					healthy += fmt.Sprintf(" (%d offline)", s.Offline)
				}
				t.Row(s.Name, s.Area, healthy, strings.Join(s.Tags, " "), s.Owner, s.Description)
			}
		})
	})
	return cmd
}

// addFilterFlags adds the flags that select instances.
func addFilterFlags(f *pflag.FlagSet, filter *naming.Filter) {
	f.StringVar(&filter.Area, "area", "", "area to query, falling back to its nearest ancestor with instances (default \"default\")")
	f.BoolVar(&filter.Exact, "exact", false, "do not fall back to ancestor areas")
	f.BoolVar(&filter.Healthy, "healthy", false, "only instances whose status is passing or warning")
	f.StringArrayVar(&filter.Tags, "tag", nil, "only instances with this tag (repeatable)")
	f.StringArrayVar(&filter.NoTags, "no-tag", nil, "only instances without this tag (repeatable)")
	f.StringVar(&filter.Versions, "versions", "", "only instances in this version range, such as '>=1.2,<2'")
	f.StringVar(&filter.Zone, "zone", "", "list the instances in this zone first")
	f.StringVar(&filter.Where, "where", "", `filter expression, such as 'metadata.shard == "7" && weight > 0.5'`)
}

func (a *app) svcShow() *cobra.Command {
	req := naming.QueryRequest{}
	addresses := false
	cmd := &cobra.Command{
		Use: "show SERVICE", Aliases: []string{"get", "resolve"}, Short: "Show the instances of a service", Args: cobra.ExactArgs(1),
		Long:    "Show the instances of a service, including those that receive no requests.",
		Example: "  nekoq svc show shop\n  nekoq svc show shop --tag v2 --zone eu-1\n  curl \"http://$(nekoq svc show shop --addresses | head -1)/\"",
	}

	addFilterFlags(cmd.Flags(), &req.Filter)
	cmd.Flags().BoolVar(&addresses, "addresses", false, "print only host:port of the healthy instances that receive requests, one per line")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Service, req.Subscriber, req.Disabled = args[0], "nekoq-cli", !addresses
		req.Healthy = req.Healthy || addresses
		resp, err := client.Call(ctx, c, &naming.Query, &req)
		if err != nil {
			return err
		}

		if len(resp.Instances) == 0 {
			if err := a.printEmptyJSON(resp); err != nil {
				return err
			}
			return errs.New(errs.NotFound, "no matching instance of %s in area %s", req.Service, cmp.Or(req.Area, "default"))
		}

		if addresses && a.Output != "json" {
			return a.printAddresses(resp)
		}
		return a.Print(resp, func(t *output.Table) { showInstances(t, resp) })
	})
	return cmd
}

// printEmptyJSON prints resp with an empty list if the output is JSON, so that scripts get a result that
// they can parse.
func (a *app) printEmptyJSON(resp *naming.Instances) error {
	if a.Output != "json" {
		return nil
	}
	resp.Instances = []naming.Instance{}
	return a.Print(resp, nil)
}

func (a *app) printAddresses(resp *naming.Instances) error {
	for i := range resp.Instances {
		if _, err := fmt.Fprintln(a.Stdout, balance.AddressOf(&resp.Instances[i], "")); err != nil {
			return err
		}
	}
	return nil
}

func showInstances(t *output.Table, resp *naming.Instances) {
	if resp.Protected {
		t.Row("too few instances are healthy: callers also get critical ones, for up to 5 minutes")
	}
	t.Row("INSTANCE", "ADDRESS", "STATUS", "WEIGHT", "ZONE", "VERSION", "TAGS", "NOTE")
	for i := range resp.Instances {
		inst := &resp.Instances[i]
		t.Row(inst.ID, balance.AddressOf(inst, ""), inst.Status, weightOf(inst),
			inst.Zone, inst.Version, strings.Join(inst.Tags, " "), instanceNote(inst))
	}
}

func weightOf(inst *naming.Instance) float64 {
	if inst.Weight == nil {
		return 1
	}
	return *inst.Weight
}

// instanceNote returns the NOTE column: why the instance receives no requests, and the author and reason
// of its override.
func instanceNote(inst *naming.Instance) string {
	var notes []string
	switch {
	case inst.Draining:
		notes = append(notes, "drained")
	case inst.Edited != nil && inst.Edited.Offline != nil && *inst.Edited.Offline:
		notes = append(notes, "offline")
	case inst.Disabled:
		notes = append(notes, "disabled")
	}

	if inst.Edited != nil {
		by := "by " + inst.Edited.Actor
		if inst.Edited.Reason != "" {
			by += ": " + inst.Edited.Reason
		}
		notes = append(notes, by)
	}

	if inst.Reason != "" {
		notes = append(notes, inst.Reason)
	}
	return strings.Join(notes, "; ")
}

func (a *app) svcWatch() *cobra.Command {
	var filter naming.Filter
	var count int
	cmd := &cobra.Command{
		Use: "watch SERVICE", Short: "Watch the instances of a service", Args: cobra.ExactArgs(1),
		Long: `Print the instances of a service, then one line per change, until interrupted. The watch fails over
between servers. With -o json, each line is the complete list.`,
		Example: "  nekoq svc watch shop\n  nekoq svc watch shop --healthy -o json | while read -r list; do ./reload.sh \"$list\"; done",
	}

	addFilterFlags(cmd.Flags(), &filter)
	cmd.Flags().IntVarP(&count, "count", "n", 0, "exit after this many lines (0 is unlimited)")

	cmd.RunE = a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, args []string) error {
		filter.Disabled = !filter.Healthy
		watch, err := c.Naming().Watch(args[0], filter)
		if err != nil {
			return err
		}
		defer watch.Close()
		return a.printChanges(ctx, watch, count)
	})
	return cmd
}

// printChanges prints the instances and then their changes, until ctx ends or it has printed count lines
// (0 is unlimited). Only the first result is subject to --timeout.
func (a *app) printChanges(ctx context.Context, watch *client.InstanceWatch, count int) error {
	prev, printed := map[string]string{}, 0
	firstCtx, cancel := context.WithTimeout(ctx, a.Timeout)
	current, err := watch.Next(firstCtx)
	cancel()
	if err != nil && watch.Err() != nil {
		return watch.Err() // more informative than the timeout
	}

	for ; err == nil; current, err = watch.Next(ctx) {
		lines := []string{}
		if a.Output == "json" {
			if err := a.PrintJSONLine(current); err != nil {
				return err
			}
			printed++
		} else {
			lines = changedLines(prev, current)
		}

		for _, line := range lines {
			if _, err := fmt.Fprintln(a.Stdout, line); err != nil {
				return err
			}
			if printed++; printed == count {
				return nil
			}
		}
		if count > 0 && printed >= count {
			return nil
		}
	}

	if ctx.Err() != nil {
		return nil
	}
	return err
}

// changedLines returns a line for each instance that was added, changed or removed. prev maps instance
// IDs to their last lines, and is updated.
func changedLines(prev map[string]string, current *client.Instances) (lines []string) {
	present := map[string]bool{}
	for i := range current.Instances {
		inst := &current.Instances[i]
		present[inst.ID] = true
		text := fmt.Sprintf("%s %s %s weight %g", output.Printable([]byte(inst.ID), 0), balance.AddressOf(inst, ""), inst.Status, weightOf(inst))
		if note := instanceNote(inst); note != "" {
			text += " (" + output.Printable([]byte(note), 0) + ")"
		}

		if prev[inst.ID] != text {
			prev[inst.ID] = text
			lines = append(lines, text)
		}
	}

	for _, id := range slices.Sorted(maps.Keys(prev)) {
		if !present[id] {
			delete(prev, id)
			lines = append(lines, output.Printable([]byte(id), 0)+" gone")
		}
	}
	return lines
}

func (a *app) svcChecks() *cobra.Command {
	area := ""
	cmd := &cobra.Command{Use: "checks SERVICE [INSTANCE]", Short: "Show health checks and their latest results", Args: cobra.RangeArgs(1, 2)}
	addAreaFlag(cmd.Flags(), &area)

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		resp, err := client.Call(ctx, c, &naming.Query, &naming.QueryRequest{
			Service:    args[0],
			Subscriber: "nekoq-cli",
			Filter:     naming.Filter{Area: area, Disabled: true},
		})
		if err != nil {
			return err
		}
		if len(args) > 1 {
			resp.Instances = slices.DeleteFunc(resp.Instances, func(inst naming.Instance) bool { return inst.ID != args[1] })
			if len(resp.Instances) == 0 {
				return errs.New(errs.NotFound, "service %s has no instance %s in area %s", args[0], args[1], resp.Area)
			}
		}

		return a.Print(resp, func(t *output.Table) {
			t.Row("INSTANCE", "CHECK", "TYPE", "STATUS", "SINCE", "RUN BY", "OUTPUT")
			for i := range resp.Instances {
				inst := &resp.Instances[i]
				for j := range inst.Results {
					check := &inst.Results[j]
					t.Row(inst.ID, cmp.Or(check.Name, check.Type), check.Type, check.Status, formatTime(check.Since), check.Node, check.Output)
				}
				if len(inst.Results) == 0 {
					t.Row(inst.ID, "", "heartbeats", inst.Status, "", inst.Node, inst.Reason)
				}
			}
		})
	})
	return cmd
}

// formatTime formats a time as RFC 3339 in UTC. It returns "" for the zero time.
func formatTime(at time.Time) string { return output.Time(at.UTC()) }

func (a *app) svcHistory() *cobra.Command {
	req := naming.HistoryRequest{}
	cmd := &cobra.Command{
		Use: "history SERVICE [INSTANCE]", Short: "Show the registration and status history of instances", Args: cobra.RangeArgs(1, 2),
		Long: `Show when and why instances were registered, removed or changed status, newest first. The connected
node reports up to 100 changes per service that it has observed.`,
	}
	addAreaFlag(cmd.Flags(), &req.Area)
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Service, req.ID = args[0], strings.Join(args[1:], "")
		history, err := client.Call(ctx, c, &naming.GetHistory, &req)
		return a.PrintResponse(err, history, func(t *output.Table) {
			t.Row("TIME", "INSTANCE", "STATUS", "REASON")
			for _, change := range history.Changes {
				t.Row(formatTime(change.Time), change.ID, change.Status, change.Reason)
			}
		})
	})
	return cmd
}

func (a *app) svcSubscribers() *cobra.Command {
	req := naming.SubscribersRequest{}
	cmd := &cobra.Command{
		Use: "subscribers [SERVICE]", Short: "List the applications that use services", Args: cobra.MaximumNArgs(1),
		Long: `List the applications that are watching a service or queried it in the last ten minutes.`,
	}
	cmd.Flags().StringVar(&req.Subscriber, "program", "", "filter by application name")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Service = strings.Join(args, "")
		all, err := invocation.ListAll(ctx, c, &naming.ListSubscribers, &req, &req.Page, func(l *naming.Subscribers) ([]naming.Subscriber, string) {
			return l.Subscribers, l.NextPageToken
		})
		return a.PrintResponse(err, naming.Subscribers{Subscribers: all}, func(t *output.Table) {
			t.Row("SERVICE", "APPLICATION", "ADDRESS", "LISTENER", "WATCHING", "LAST QUERY", "NODE")
			for i := range all {
				s := &all[i]
				t.Row(s.Service, s.Name, s.Address, s.Door, s.Watches, formatTime(s.Last), s.Node)
			}
		})
	})
	return cmd
}
