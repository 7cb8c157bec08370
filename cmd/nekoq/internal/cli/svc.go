package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/client/balance"
	naming "nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) svc() *cobra.Command {
	cmd := &cobra.Command{
		Use: "svc", Aliases: []string{"service"}, Short: "Find services, offer them, and decide about their instances", Args: cobra.NoArgs, RunE: help,
		Long: `Find services, offer them, and decide about their instances. Any server answers from its memory, also when the majority of the cluster is gone;
what operators decide (offline, drain, weight, define) and persistent instances need a leader.`,
		Example: `  nekoq svc register shop --port 8080 -- ./shop
  nekoq svc ls
  nekoq svc show shop
  nekoq svc drain shop 10.0.0.5:8080 --reason 'new kernel'
  nekoq svc watch shop`,
	}
	cmd.AddCommand(a.svcList(), a.svcShow(), a.svcWatch(), a.svcRegister(), a.svcDeregister())
	cmd.AddCommand(a.svcOffline(), a.svcDrain(), a.svcOnline(), a.svcWeight())
	cmd.AddCommand(a.svcChecks(), a.svcHistory(), a.svcSubscribers(), a.svcDefine())
	a.completeArguments(cmd, serviceNames, "register")
	return cmd
}

func serviceNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	page, err := client.Call(ctx, c, &naming.List, &naming.ListRequest{Page: operation.Page{Limit: completeMost}, Prefix: prefix})
	if err != nil {
		return nil
	}
	for i := range page.Services {
		names = append(names, page.Services[i].Name)
	}
	return slices.Compact(names)
}

func areaFlag(f *pflag.FlagSet, area *string) {
	f.StringVar(area, "area", "", "area of the service (default default)")
}

func (a *app) svcList() *cobra.Command {
	r := naming.ListRequest{}
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List services with their health", Args: cobra.MaximumNArgs(1),
		Example: "  nekoq svc ls\n  nekoq svc ls shop --tag v2",
	}
	f := cmd.Flags()
	f.StringVar(&r.Area, "area", "", "only those with instances in this area (default all areas)")
	f.StringVar(&r.Search, "search", "", "only names that have this in them")
	f.StringVar(&r.Tag, "tag", "", "only services that have instances with this tag")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.Prefix = strings.Join(args, "")
		all := naming.ServiceList{Services: []naming.Service{}}
		for {
			page, err := client.Call(ctx, c, &naming.List, &r)
			if err != nil {
				return err
			}
			all.Services, all.Index = append(all.Services, page.Services...), page.Index
			if r.PageToken = page.NextPageToken; r.PageToken == "" {
				break
			}
		}

		return a.emit(all, func(t *table) {
			t.row("SERVICE", "AREA", "HEALTHY", "TAGS", "OWNER", "DESCRIPTION")
			for i := range all.Services {
				s := &all.Services[i]
				t.row(s.Name, s.Area, fmt.Sprintf("%d of %d", s.Healthy, s.Instances), strings.Join(s.Tags, " "), s.Owner, s.Description)
			}
		})
	})
	return cmd
}

// filterFlags choose instances.
func filterFlags(f *pflag.FlagSet, q *naming.Filter) {
	f.StringVar(&q.Area, "area", "", "area; the nearest one from it up to the root that has instances answers (default default)")
	f.BoolVar(&q.Exact, "exact", false, "only the area itself")
	f.BoolVar(&q.Healthy, "healthy", false, "only passing and warning ones")
	f.StringArrayVar(&q.Tags, "tag", nil, "only those with this tag; may be repeated")
	f.StringArrayVar(&q.NoTags, "no-tag", nil, "only those without this tag; may be repeated")
	f.StringVar(&q.Versions, "versions", "", "range of versions, such as '>=1.2,<2'")
	f.StringVar(&q.Zone, "zone", "", "instances of this zone come first")
	f.StringVar(&q.Where, "where", "", `expression, such as 'metadata.shard == "7" && weight > 0.5'`)
}

func (a *app) svcShow() *cobra.Command {
	q := naming.QueryRequest{}
	addresses := false
	cmd := &cobra.Command{
		Use: "show SERVICE", Aliases: []string{"get", "resolve"}, Short: "Show the instances of a service", Args: cobra.ExactArgs(1),
		Long:    "Show the instances of a service, with those that get no requests. --addresses prints the host:port of those that get some, one a line, for scripts.",
		Example: "  nekoq svc show shop\n  nekoq svc show shop --tag v2 --zone eu-1\n  curl \"http://$(nekoq svc show shop --addresses | head -1)/\"",
	}

	filterFlags(cmd.Flags(), &q.Filter)
	cmd.Flags().BoolVar(&addresses, "addresses", false, "print addresses alone, of healthy instances that get requests")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		q.Service, q.Subscriber, q.Disabled = args[0], "nekoq-cli", !addresses
		q.Healthy = q.Healthy || addresses
		answer, err := client.Call(ctx, c, &naming.Query, &q)
		if err != nil {
			return err
		}

		if len(answer.Instances) == 0 {
			if err := a.emitNothing(answer); err != nil {
				return err
			}
			return errs.New(errs.NotFound, "no instance of %s in the area %s fits", q.Service, cmp.Or(q.Area, "default"))
		}

		if addresses && a.output != "json" {
			return a.printAddresses(answer)
		}
		return a.emit(answer, func(t *table) { instanceTable(t, answer) })
	})
	return cmd
}

// emitNothing gives programs the empty list that they can read.
func (a *app) emitNothing(answer *naming.Instances) error {
	if a.output != "json" {
		return nil
	}
	answer.Instances = []naming.Instance{}
	return a.emit(answer, nil)
}

func (a *app) printAddresses(answer *naming.Instances) error {
	for i := range answer.Instances {
		if _, err := fmt.Fprintln(a.Stdout, balance.AddressOf(&answer.Instances[i], "")); err != nil {
			return err
		}
	}
	return nil
}

func instanceTable(t *table, answer *naming.Instances) {
	if answer.Protected {
		t.row("too few are healthy: callers get critical ones too, for 5 minutes at most")
	}
	t.row("INSTANCE", "ADDRESS", "STATUS", "WEIGHT", "ZONE", "VERSION", "TAGS", "NOTE")
	for i := range answer.Instances {
		in := &answer.Instances[i]
		t.row(in.ID, balance.AddressOf(in, ""), in.Status, weightOf(in), in.Zone, in.Version, strings.Join(in.Tags, " "), noteOf(in))
	}
}

func weightOf(in *naming.Instance) float64 {
	if in.Weight == nil {
		return 1
	}
	return *in.Weight
}

// noteOf says why an instance gets no requests, or what was decided about it.
func noteOf(in *naming.Instance) string {
	var notes []string
	switch {
	case in.Draining:
		notes = append(notes, "drained")
	case in.Edited != nil && in.Edited.Offline != nil && *in.Edited.Offline:
		notes = append(notes, "offline")
	case in.Disabled:
		notes = append(notes, "disabled")
	}

	if in.Edited != nil {
		by := "by " + in.Edited.Actor
		if in.Edited.Reason != "" {
			by += ": " + in.Edited.Reason
		}
		notes = append(notes, by)
	}

	if in.Reason != "" {
		notes = append(notes, in.Reason)
	}
	return strings.Join(notes, "; ")
}

func (a *app) svcWatch() *cobra.Command {
	var filter naming.Filter
	var count int
	cmd := &cobra.Command{
		Use: "watch SERVICE", Short: "Print the instances of a service, then each change as it comes", Args: cobra.ExactArgs(1),
		Long: `Print the instances of a service, then each change as it comes, one a line, until interrupted. It goes on over the loss of servers. With -o json each line is
the whole list.`,
		Example: "  nekoq svc watch shop\n  nekoq svc watch shop --healthy -o json | while read -r list; do ./reload.sh \"$list\"; done",
	}

	filterFlags(cmd.Flags(), &filter)
	cmd.Flags().IntVarP(&count, "count", "n", 0, "end after this many lines; 0 for never")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		filter.Disabled = !filter.Healthy
		return a.patiently(func(c *client.Client) error {
			watch, err := c.Naming().Watch(args[0], filter)
			if err != nil {
				return err
			}
			defer watch.Close()
			return a.printChanges(cmd.Context(), watch, count)
		})
	}
	return cmd
}

func (a *app) printChanges(ctx context.Context, watch *client.InstanceWatch, count int) error {
	before, printed := map[string]string{}, 0
	first, cancel := context.WithTimeout(ctx, a.timeout)
	now, err := watch.Next(first)
	cancel()
	if err != nil && watch.Err() != nil {
		return watch.Err() // more than that time is up
	}

	for ; err == nil; now, err = watch.Next(ctx) {
		lines := []string{}
		if a.output == "json" {
			if err := a.line(now); err != nil {
				return err
			}
			printed++
		} else {
			lines = changedLines(before, now)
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

// changedLines gives a line for each instance that is new, another one or gone, and takes note in
// before.
func changedLines(before map[string]string, now *client.Instances) (lines []string) {
	there := map[string]bool{}
	for i := range now.Instances {
		in := &now.Instances[i]
		there[in.ID] = true
		text := fmt.Sprintf("%s %s %s weight %g", printable([]byte(in.ID), 0), balance.AddressOf(in, ""), in.Status, weightOf(in))
		if note := noteOf(in); note != "" {
			text += " (" + printable([]byte(note), 0) + ")"
		}

		if before[in.ID] != text {
			before[in.ID] = text
			lines = append(lines, text)
		}
	}

	for id := range before {
		if !there[id] {
			delete(before, id)
			lines = append(lines, printable([]byte(id), 0)+" gone")
		}
	}
	return lines
}

func (a *app) svcChecks() *cobra.Command {
	area := ""
	cmd := &cobra.Command{Use: "checks SERVICE [INSTANCE]", Short: "Show the checks of instances with what they last said", Args: cobra.RangeArgs(1, 2)}
	areaFlag(cmd.Flags(), &area)

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		answer, err := client.Call(ctx, c, &naming.Query, &naming.QueryRequest{Service: args[0], Subscriber: "nekoq-cli", Filter: naming.Filter{Area: area, Disabled: true}})
		if err != nil {
			return err
		}
		if len(args) > 1 {
			answer.Instances = slices.DeleteFunc(answer.Instances, func(in naming.Instance) bool { return in.ID != args[1] })
			if len(answer.Instances) == 0 {
				return errs.New(errs.NotFound, "%s has no instance %s in the area %s", args[0], args[1], answer.Area)
			}
		}

		return a.emit(answer, func(t *table) {
			t.row("INSTANCE", "CHECK", "TYPE", "STATUS", "SINCE", "RUN BY", "SAYS")
			for i := range answer.Instances {
				in := &answer.Instances[i]
				for j := range in.Results {
					check := &in.Results[j]
					t.row(in.ID, cmp.Or(check.Name, check.Type), check.Type, check.Status, timeText(check.Since), check.Node, check.Output)
				}
				if len(in.Results) == 0 {
					t.row(in.ID, "", "heartbeats", in.Status, "", in.Node, in.Reason)
				}
			}
		})
	})
	return cmd
}

// timeText shows a time to people, "" for none.
func timeText(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format(time.RFC3339)
}

func (a *app) svcHistory() *cobra.Command {
	r := naming.HistoryRequest{}
	cmd := &cobra.Command{
		Use: "history SERVICE [INSTANCE]", Short: "Show when and why instances came, went and changed their status", Args: cobra.RangeArgs(1, 2),
		Long: "Show when and why instances came, went and changed their status, the newest first. It is what the server that answers has seen, up to 100 changes of each service.",
	}
	areaFlag(cmd.Flags(), &r.Area)
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.Service, r.ID = args[0], strings.Join(args[1:], "")
		history, err := client.Call(ctx, c, &naming.GetHistory, &r)
		return a.answer(err, history, func(t *table) {
			t.row("TIME", "INSTANCE", "STATUS", "REASON")
			for _, change := range history.Changes {
				t.row(timeText(change.Time), change.ID, change.Status, change.Reason)
			}
		})
	})
	return cmd
}

func (a *app) svcSubscribers() *cobra.Command {
	r := naming.SubscribersRequest{}
	cmd := &cobra.Command{
		Use: "subscribers [SERVICE]", Short: "Show which programs use a service, or all of them", Args: cobra.MaximumNArgs(1),
		Long: "Show which programs have asked for a service in the last ten minutes, or follow it now.",
	}
	cmd.Flags().StringVar(&r.Subscriber, "program", "", "only what this program uses")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.Service = strings.Join(args, "")
		all := naming.Subscribers{Subscribers: []naming.Subscriber{}}
		for {
			page, err := client.Call(ctx, c, &naming.ListSubscribers, &r)
			if err != nil {
				return err
			}
			all.Subscribers = append(all.Subscribers, page.Subscribers...)
			if r.PageToken = page.NextPageToken; r.PageToken == "" {
				break
			}
		}

		return a.emit(all, func(t *table) {
			t.row("SERVICE", "PROGRAM", "ADDRESS", "DOOR", "FOLLOWS", "LAST ASKED", "NODE")
			for i := range all.Subscribers {
				s := &all.Subscribers[i]
				t.row(s.Service, s.Name, s.Address, s.Door, s.Watches, timeText(s.Last), s.Node)
			}
		})
	})
	return cmd
}
