package job

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/scheduling/api"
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

	cmd.AddCommand(&cobra.Command{
		Use: "set CALENDAR DAY...", Short: "Create or replace a calendar", Args: cobra.MinimumNArgs(2),
		Long: `Create or replace a calendar. DAY is a date (2027-05-17), an annual date (12-25), a weekday (sat),
or a range of these (12-24/01-06).`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			set, err := client.Call(ctx, c, &api.SetCalendar, &api.Calendar{Calendar: args[0], Days: args[1:]})
			return a.PrintResponse(err, set, func(t *output.Table) { t.Row(output.Count(len(set.Days), "day") + " in " + set.Calendar) })
		}),
	}, &cobra.Command{
		Use: "delete CALENDAR", Short: "Delete a calendar that no job uses", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteCalendar, func(name string) api.CalendarRequest { return api.CalendarRequest{Calendar: name} }),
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

	limit := api.Limit{}
	set := &cobra.Command{
		Use: "set LIMIT", Short: "Create or update a concurrency limit", Args: cobra.ExactArgs(1),
		Long: `Create or update a concurrency limit, shared by all jobs that name it. The limit "all" applies to
every job, and target:NAME to the jobs of one host, topic or queue.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			limit.Limit = args[0]
			set, err := client.Call(ctx, c, &api.SetLimit, &limit)
			return a.PrintResponse(err, set, func(t *output.Table) { t.Row(set.Limit + ": at most " + output.Count(set.Most, "run")) })
		}),
	}
	set.Flags().IntVar(&limit.Most, "concurrency", 0, "maximum concurrent runs; 0 blocks all runs")
	syntax.Alias(set.Flags(), "concurrency", "most")
	_ = set.MarkFlagRequired("concurrency")
	cmd.AddCommand(set, &cobra.Command{
		Use: "delete LIMIT", Short: "Delete a concurrency limit that no job names", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteLimit, func(name string) api.LimitRequest { return api.LimitRequest{Limit: name} }),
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

	alarm := api.Alarm{}
	var recipients []string
	set := &cobra.Command{
		Use: "set ALARM", Short: "Create or replace an alert", Args: cobra.ExactArgs(1),
		Long: `Create or replace an alert. It fires when runs fail, are late or are skipped, or when a job has not
succeeded for too long, and notifies again on recovery.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			alarm.Alarm, alarm.Email = args[0], strings.Join(recipients, ",")
			set, err := client.Call(ctx, c, &api.SetAlarm, &alarm)
			return a.PrintResponse(err, set, func(t *output.Table) { t.Row(set.Alarm + " notifies " + cmp.Or(set.URL, set.Topic, set.Email)) })
		}),
	}
	f := set.Flags()
	f.StringVar(&alarm.URL, "url", "", "URL that receives notifications as POST requests")
	f.StringVar(&alarm.Secret, "secret", "", "key for signing the notification requests")
	f.StringVar(&alarm.Topic, "topic", "", "topic that receives notifications as messages")
	f.StringArrayVar(&recipients, "email", nil, "`ADDRESS` that receives each notification as an email (repeatable)")
	syntax.DurationFlag(f, &alarm.Repeat, "repeat", "send reminders at this interval until the job recovers")
	f.Var((*syntax.NameList)(&alarm.On), "on", "comma-separated events to alert on: failed, late, skipped, missing (default: all)")
	f.IntVar(&alarm.Failures, "failures", 0, "consecutive failed runs that trigger the alert (default 1)")
	syntax.DurationFlag(f, &alarm.Silence, "silence", "time without a successful run after which a job counts as missing")
	f.StringVar(&alarm.Area, "area", "", "alert only for jobs in this area")
	f.StringArrayVarP(&alarm.Labels, "label", "l", nil, "alert only for jobs with this label (repeatable)")
	cmd.AddCommand(set, &cobra.Command{
		Use: "delete ALARM", Short: "Delete an alert", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteAlarm, func(name string) api.AlarmRequest { return api.AlarmRequest{Alarm: name} }),
	})
	return cmd
}
