package job

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// jobCalendars returns "nekoq job calendars". Like "limits" and "alarms", it manages objects that jobs
// share, and lists them when it has no subcommand.
func (a *app) jobCalendars() *cobra.Command {
	cmd := &cobra.Command{
		Use: "calendars", Short: "List or manage calendars of days that schedules exclude", Args: cobra.NoArgs,
		Example: "  nekoq job calendars set holidays 12-24/12-26 01-01 2027-05-17",
		RunE: invocation.RunCall(a.State, &api.ListCalendars, &operation.Empty{}, func(t *output.Table, list *api.CalendarList) {
			t.Row("CALENDAR", "DAYS")
			for i := range list.Calendars {
				t.Row(list.Calendars[i].Calendar, strings.Join(list.Calendars[i].Days, " "))
			}
		}),
	}

	cmd.AddCommand(a.calendarSet(), &cobra.Command{
		Use: "delete CALENDAR", Short: "Delete a calendar that no job uses", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteCalendar, func(name string) api.CalendarRequest { return api.CalendarRequest{Calendar: name} }),
	})
	return cmd
}

func (a *app) calendarSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set CALENDAR DAY...", Short: "Create a calendar, or replace its days", Args: cobra.MinimumNArgs(2),
		Long: `Create a calendar, or replace its days. DAY is a date (2027-05-17), an annual date (12-25), a weekday
(sat), or a range of these (12-24/01-06).`,
	}
	description := cmd.Flags().String("description", "", "description of the calendar")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &api.ListCalendars, &operation.Empty{},
			func(l *api.CalendarList) []api.Calendar { return l.Calendars },
			func(calendar api.Calendar) bool { return calendar.Calendar == args[0] })
		if err != nil {
			return err
		}

		calendar := api.Calendar{Calendar: args[0], Days: args[1:], Description: *description}
		if !cmd.Flags().Changed("description") {
			calendar.Description, calendar.IfRevision = stored.Value.Description, &stored.Value.Revision
		}

		set, err := client.Call(ctx, c, &api.SetCalendar, &calendar)
		return a.PrintResponse(stored.WriteError(err, "calendar", args[0]), set, func(t *output.Table) {
			t.Row(output.Count(len(set.Days), "day") + " in " + set.Calendar)
		})
	})
	return cmd
}

func (a *app) jobLimits() *cobra.Command {
	cmd := &cobra.Command{
		Use: "limits", Short: "List or manage concurrency limits", Args: cobra.NoArgs,
		Example: "  nekoq job limits set database --concurrency 4",
		RunE: invocation.RunCall(a.State, &api.ListLimits, &operation.Empty{}, func(t *output.Table, list *api.LimitList) {
			t.Row("LIMIT", "MAX", "RUNNING")
			for i := range list.Limits {
				t.Row(list.Limits[i].Limit, list.Limits[i].Most, list.Limits[i].Running)
			}
		}),
	}

	cmd.AddCommand(a.limitSet(), &cobra.Command{
		Use: "delete LIMIT", Short: "Delete a concurrency limit that no job names", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteLimit, func(name string) api.LimitRequest { return api.LimitRequest{Limit: name} }),
	})
	return cmd
}

func (a *app) limitSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set LIMIT", Short: "Create or update a concurrency limit", Args: cobra.ExactArgs(1),
		Long: `Create or update a concurrency limit, shared by all jobs that name it. The limit "all" applies to
every job, and target:NAME to the jobs of one host, topic or queue.`,
	}
	f := cmd.Flags()
	most := f.Int("concurrency", 0, "maximum concurrent runs, required for a new limit; 0 blocks all runs")
	syntax.Alias(f, "concurrency", "most")
	description := f.String("description", "", "description of the limit")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &api.ListLimits, &operation.Empty{},
			func(l *api.LimitList) []api.Limit { return l.Limits },
			func(limit api.Limit) bool { return limit.Limit == args[0] })
		if err != nil {
			return err
		}

		limit := api.Limit{Limit: args[0], Most: *most, Description: *description}
		if !f.Changed("concurrency") {
			if !stored.Found {
				return errs.New(errs.InvalidArgument, "limit %q not found; to create it, pass --concurrency", args[0])
			}
			limit.Most, limit.IfRevision = stored.Value.Most, &stored.Value.Revision
		}
		if !f.Changed("description") {
			limit.Description, limit.IfRevision = stored.Value.Description, &stored.Value.Revision
		}

		set, err := client.Call(ctx, c, &api.SetLimit, &limit)
		return a.PrintResponse(stored.WriteError(err, "limit", args[0]), set, func(t *output.Table) {
			t.Row(set.Limit + ": at most " + output.Count(set.Most, "run"))
		})
	})
	return cmd
}

func (a *app) jobAlarms() *cobra.Command {
	cmd := &cobra.Command{
		Use: "alarms", Short: "List or manage job alerts", Args: cobra.NoArgs,
		Example: "  nekoq job alarms set ops --url https://chat.example.com/hook --failures 2 --silence 26h",
		RunE: invocation.RunCall(a.State, &api.ListAlarms, &operation.Empty{}, func(t *output.Table, list *api.AlarmList) {
			t.Row("ALERT", "ON", "AREA", "LABELS", "NOTIFIES", "OWNER", "BLOCKED")
			for i := range list.Alarms {
				alert := &list.Alarms[i]
				t.Row(alert.Alarm, strings.Join(alert.On, " "), alert.Area, strings.Join(alert.Labels, " "),
					cmp.Or(alert.URL, alert.Topic, alert.Email), alert.Owner, alert.Blocked)
			}
		}),
	}

	cmd.AddCommand(a.alarmSet(), &cobra.Command{
		Use: "delete ALARM", Short: "Delete an alert", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteAlarm, func(name string) api.AlarmRequest { return api.AlarmRequest{Alarm: name} }),
	})
	return cmd
}

func (a *app) alarmSet() *cobra.Command {
	var given api.Alarm
	var recipients []string
	cmd := &cobra.Command{
		Use: "set ALARM", Short: "Create an alert, or update the given settings", Args: cobra.ExactArgs(1),
		Long: `Create an alert, or update the given settings. It fires when runs fail, are late or are skipped, or
when a job has not succeeded for too long, and notifies again on recovery. To remove a setting, pass
it empty or as 0. A new URL needs --secret again.`,
	}
	f := cmd.Flags()
	f.StringVar(&given.URL, "url", "", "URL that receives notifications as POST requests")
	f.StringVar(&given.Secret, "secret", "", "key for signing the notification requests")
	f.StringVar(&given.Topic, "topic", "", "topic that receives notifications as messages")
	f.StringArrayVar(&recipients, "email", nil, "`ADDRESS` that receives each notification as an email (repeatable)")
	syntax.DurationFlag(f, &given.Repeat, "repeat", "send reminders at this interval until the job recovers")
	f.Var((*syntax.NameList)(&given.On), "on", "comma-separated events to alert on: failed, late, skipped, missing (default: all)")
	f.IntVar(&given.Failures, "failures", 0, "consecutive failed runs that trigger the alert (default 1)")
	syntax.DurationFlag(f, &given.Silence, "silence", "time without a successful run after which a job counts as missing")
	f.StringVar(&given.Area, "area", "", "alert only for jobs in this area")
	f.StringArrayVarP(&given.Labels, "label", "l", nil, "alert only for jobs with this label (repeatable)")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := invocation.FindStored(ctx, a.State, c, &api.ListAlarms, &operation.Empty{},
			func(l *api.AlarmList) []api.Alarm { return l.Alarms },
			func(alarm api.Alarm) bool { return alarm.Alarm == args[0] })
		if err != nil {
			return err
		}

		alarm := given
		alarm.Alarm, alarm.IfRevision = args[0], &stored.Value.Revision
		alarm.Email = strings.Join(recipients, ",")
		alarm.Labels = syntax.OrNone(given.Labels)
		if err := keepAlarm(f, &alarm, &stored.Value); err != nil {
			return err
		}

		set, err := client.Call(ctx, c, &api.SetAlarm, &alarm)
		return a.PrintResponse(stored.WriteError(err, "job alert", args[0]), set, func(t *output.Table) {
			t.Row(set.Alarm + " notifies " + cmp.Or(set.URL, set.Topic, set.Email))
		})
	})
	return cmd
}

// keepAlarm copies the settings whose flags were not given from the stored alert.
func keepAlarm(f *pflag.FlagSet, alarm, stored *api.Alarm) error {
	syntax.Keep(f, "area", &alarm.Area, stored.Area)
	syntax.Keep(f, "label", &alarm.Labels, stored.Labels)
	syntax.Keep(f, "on", &alarm.On, stored.On)
	syntax.Keep(f, "failures", &alarm.Failures, stored.Failures)
	syntax.Keep(f, "silence", &alarm.Silence, stored.Silence)
	syntax.Keep(f, "repeat", &alarm.Repeat, stored.Repeat)

	return destinationOf(alarm).Keep(f, destinationOf(stored))
}

func destinationOf(a *api.Alarm) syntax.Destination {
	return syntax.Destination{URL: &a.URL, Topic: &a.Topic, Email: &a.Email, Secret: &a.Secret}
}
