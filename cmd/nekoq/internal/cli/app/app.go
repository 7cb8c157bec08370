// Package app implements "nekoq app": programs that agents keep running, and their releases.
package app

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq app".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "app", Aliases: []string{"apps"}, Short: "Deploy programs to hosts and keep them running", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Deploy programs to hosts and keep them running. Define an app in a file and load it with "nekoq app apply".
Refer to an app outside the default area as AREA/APP, or as APP if no other area has that name.`,
		Example: `  nekoq app apply -f shop.yaml --follow
  nekoq app status shop
  nekoq app logs shop --follow
  nekoq app rollback shop`,
	}
	cmd.AddCommand(a.apply(), a.list(), a.status(), a.logs(), a.history())
	cmd.AddCommand(a.promote(), a.rollback(), a.restart(), a.stop(), a.delete())
	a.CompleteSubcommands(cmd, appNames, "apply")
	return cmd
}

func appNames(ctx context.Context, c *client.Client, prefix string) []string {
	apps, _ := c.Apps().List(ctx, "") // completion has no way to report an error
	return invocation.Candidates(apps, prefix, func(s *api.App) string { return shortName(s.AppRef) })
}

// shortName returns AREA/APP, or APP in the default area.
func shortName(ref api.AppRef) string { return strings.TrimPrefix(ref.String(), api.DefaultArea+"/") }

// runWithApp returns a cobra RunE function that resolves its first argument to an app and calls fn.
func (a *app) runWithApp(fn func(ctx context.Context, apps client.Apps, ref api.AppRef) error) func(*cobra.Command, []string) error {
	return a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, args []string) error {
		ref, err := a.resolve(ctx, c.Apps(), args[0])
		if err != nil {
			return err
		}
		return fn(ctx, c.Apps(), ref)
	})
}

// parseRef parses AREA/APP or APP.
func parseRef(text string) api.AppRef {
	i := strings.LastIndexByte(text, '/')
	return api.AppRef{Area: text[:max(i, 0)], Name: text[i+1:]}
}

// resolve finds the app that AREA/APP or APP refers to. APP alone means the app in the default area, or
// else the only app of that name.
func (a *app) resolve(ctx context.Context, apps client.Apps, text string) (api.AppRef, error) {
	ref := parseRef(text)
	if ref.Area != "" {
		return ref, nil
	}
	_, err := apps.Get(ctx, ref)
	if !errs.Has(err, errs.NotFound) && !errs.Has(err, errs.Forbidden) {
		return ref, err
	}

	a.SuppressPartialListWarning = true
	all, err := apps.List(ctx, "")
	if err != nil && !errs.Has(err, errs.Forbidden) {
		return ref, err
	}
	var found []string
	for i := range all {
		if all[i].Name == text {
			ref, found = all[i].AppRef, append(found, all[i].AppRef.String())
		}
	}
	if len(found) > 1 {
		return ref, errs.Invalid("APP", text, "one of "+strings.Join(found, ", "))
	}
	return ref, nil // without a match, the command reports its own error
}

func (a *app) list() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List apps", Args: cobra.NoArgs}
	area := cmd.Flags().String("area", "", "only apps in this area")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		apps, err := c.Apps().List(ctx, *area)
		return a.PrintResponse(err, api.AppList{Apps: apps}, func(t *output.Table) {
			t.Row("APP", "STATE", "RELEASE", "HEALTHY")
			for i := range apps {
				s := &apps[i]
				state := appState(s)
				if s.Blocked != "" {
					state += ", blocked"
				}
				t.Row(shortName(s.AppRef), state, output.NonZero(s.Current), fmt.Sprintf("%d/%d", s.Healthy, s.Hosts))
			}
		})
	})
	return cmd
}

// appState qualifies the state running, which says only that no rollout is under way.
func appState(s *api.App) string {
	switch {
	case s.State != api.AppRunning:
		return output.Words(s.State)
	case s.Hosts == 0:
		return "running, no hosts"
	case s.Healthy == 0:
		return "running, unhealthy"
	case s.Healthy < s.Hosts:
		return "running, degraded"
	}
	return "running"
}

func (a *app) status() *cobra.Command {
	return &cobra.Command{
		Use: "status APP", Aliases: []string{"get", "show"},
		Short: "Show the rollout of an app and its state on each host", Args: cobra.ExactArgs(1),
		RunE: a.runWithApp(func(ctx context.Context, apps client.Apps, ref api.AppRef) error {
			s, err := apps.Get(ctx, ref)
			return a.PrintResponse(err, s, func(t *output.Table) { printApp(t, &s) })
		}),
	}
}

func printApp(t *output.Table, s *api.App) {
	t.Row("app", shortName(s.AppRef))
	t.Row("state", appState(s))
	t.Row("release", output.NonZero(s.Current))
	if s.Rollout != nil {
		t.Row("rollout", describeRollout(s))
	}
	t.OptionalRow("failure", s.Failure)
	t.OptionalRow("owner", s.Owner)
	t.OptionalRow("blocked", s.Blocked)
	t.Row("healthy", fmt.Sprintf("%d of %s", s.Healthy, output.Count(s.Hosts, "host")))

	t.Text("\n")
	t.Row("HOST", "STATE", "RELEASE", "PID", "PORT", "STARTED", "RESTARTS", "MESSAGE")
	for i := range s.Instances {
		in := &s.Instances[i]
		release := output.NonZero(in.Release)
		if in.Wanted != 0 && in.Wanted != in.Release {
			release = fmt.Sprintf("%s (wants %d)", output.OrDash(release), in.Wanted)
		}
		t.Row(in.Host, instanceState(in), release, output.NonZero(in.PID),
			output.NonZero(in.Port), output.Time(in.Started), in.Restarts, in.Message)
	}

	if run := s.Latest.BeforeRelease; run != nil {
		t.Text(fmt.Sprintf("\nrelease %d, %s\n", s.Latest.Number, strings.Join(describeHook(run), "\n")))
	}
}

func instanceState(in *api.Instance) string {
	switch {
	case !in.Online:
		return "offline, was " + in.State
	case in.Maintenance:
		return in.State + ", maintenance"
	}
	return in.State
}

func (a *app) history() *cobra.Command {
	return &cobra.Command{
		Use: "history APP", Aliases: []string{"releases"}, Short: "List the last 20 releases of an app", Args: cobra.ExactArgs(1),
		Long: "List the last 20 releases of an app. With -o json, each has its whole definition.",
		RunE: a.runWithApp(func(ctx context.Context, apps client.Apps, ref api.AppRef) error {
			releases, err := apps.Releases(ctx, ref)
			return a.PrintResponse(err, api.ReleaseList{Releases: releases}, func(t *output.Table) {
				t.Row("RELEASE", "STATE", "CREATED", "BY", "REASON", "ERROR")
				for _, r := range releases {
					t.Row(r.Number, output.Words(r.State), output.Time(r.Created), r.Actor, r.Reason, r.Error)
				}
			})
		}),
	}
}

func (a *app) stop() *cobra.Command {
	return &cobra.Command{
		Use: "stop APP", Short: "Stop an app on all hosts", Args: cobra.ExactArgs(1),
		Long: `Stop an app on all hosts. "nekoq app restart" starts it again.`,
		RunE: a.runWithApp(func(ctx context.Context, apps client.Apps, ref api.AppRef) error {
			s, err := apps.Stop(ctx, ref)
			return a.PrintResponse(err, s, func(t *output.Table) { t.Row("stopping " + shortName(ref)) })
		}),
	}
}

func (a *app) delete() *cobra.Command {
	return &cobra.Command{
		Use: "delete APP", Short: "Stop an app, and delete it with its history", Args: cobra.ExactArgs(1),
		Long: "Stop an app, and delete it with its history. An app outside the default area must be named as AREA/APP.",
		// A repeated delete must not find an app of the same name in another area.
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			err := c.Apps().Delete(ctx, parseRef(args[0]))
			if parseRef(args[0]).Area == "" && (errs.Has(err, errs.NotFound) || errs.Has(err, errs.Forbidden)) {
				if ref, lookupErr := a.resolve(ctx, c.Apps(), args[0]); lookupErr == nil && ref.Area != "" && ref.Area != api.DefaultArea {
					return errs.New(errs.CodeOf(err), `the app is %s, and delete needs the full name: "nekoq app delete %[1]s"`, ref)
				}
			}
			return a.PrintDeleted(args[0], err)
		}),
	}
}
