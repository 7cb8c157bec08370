package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
)

// jobCalendars, jobLimits and jobAlarms are what jobs share. Alone they list; set makes or changes one.
func (a *app) jobCalendars() *cobra.Command {
	cmd := &cobra.Command{
		Use: "calendars", Short: "See and change sets of days that schedules leave out; alone: list them", Args: cobra.NoArgs,
		Example: "  nekoq job calendars set holidays 12-24/12-26 01-01 2027-05-17",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := client.Call(ctx, c, &api.ListCalendars, &operation.Empty{})
			return a.answer(err, list, func(t *table) {
				t.row("CALENDAR", "DAYS")
				for i := range list.Calendars {
					t.row(list.Calendars[i].Calendar, strings.Join(list.Calendars[i].Days, " "))
				}
			})
		}),
	}

	cmd.AddCommand(&cobra.Command{
		Use: "set CALENDAR DAY...", Short: "Make or change a calendar", Args: cobra.MinimumNArgs(2),
		Long: "Make or change a calendar. Days are dates (2027-05-17), days of each year (12-25), weekdays (sat), or spans of these (12-24/01-06).",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			set, err := client.Call(ctx, c, &api.SetCalendar, &api.Calendar{Calendar: args[0], Days: args[1:]})
			return a.answer(err, set, func(t *table) { t.row(many(len(set.Days), "day") + " in " + set.Calendar) })
		}),
	}, &cobra.Command{
		Use: "delete CALENDAR", Short: "Delete a calendar that no job uses", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteCalendar, &api.CalendarRequest{Calendar: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

func (a *app) jobLimits() *cobra.Command {
	cmd := &cobra.Command{
		Use: "limits", Short: "See and change how many runs there may be at a time; alone: list them", Args: cobra.NoArgs,
		Example: "  nekoq job limits set database --most 4",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := client.Call(ctx, c, &api.ListLimits, &operation.Empty{})
			return a.answer(err, list, func(t *table) {
				t.row("LIMIT", "MOST", "NOW")
				for i := range list.Limits {
					t.row(list.Limits[i].Limit, list.Limits[i].Most, list.Limits[i].Running)
				}
			})
		}),
	}

	limit := api.Limit{}
	set := &cobra.Command{
		Use: "set LIMIT", Short: "Make or change a limit", Args: cobra.ExactArgs(1),
		Long: "Make or change a limit. It counts over all jobs that name it; the one called all for every job, and target:NAME for those of one host, topic or queue.",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			limit.Limit = args[0]
			set, err := client.Call(ctx, c, &api.SetLimit, &limit)
			return a.answer(err, set, func(t *table) { t.row(set.Limit + ": at most " + many(set.Most, "run")) })
		}),
	}
	set.Flags().IntVar(&limit.Most, "most", 0, "most runs at a time; 0 holds all back")
	_ = set.MarkFlagRequired("most")
	cmd.AddCommand(set, &cobra.Command{
		Use: "delete LIMIT", Short: "Delete a limit", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteLimit, &api.LimitRequest{Limit: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

func (a *app) jobAlarms() *cobra.Command {
	cmd := &cobra.Command{
		Use: "alarms", Short: "See and change who is told when jobs are not well; alone: list them", Args: cobra.NoArgs,
		Example: "  nekoq job alarms set ops --url https://chat.example.com/hook --failures 2 --silence 26h",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := client.Call(ctx, c, &api.ListAlarms, &operation.Empty{})
			return a.answer(err, list, func(t *table) {
				t.row("ALARM", "ON", "AREA", "LABELS", "TELLS")
				for i := range list.Alarms {
					one := &list.Alarms[i]
					t.row(one.Alarm, strings.Join(one.On, " "), one.Area, strings.Join(one.Labels, " "), strings.TrimSpace(one.URL+" "+one.Topic))
				}
			})
		}),
	}

	alarm := api.Alarm{}
	set := &cobra.Command{
		Use: "set ALARM", Short: "Make or change an alarm", Args: cobra.ExactArgs(1),
		Long: "Make or change an alarm. It tells when runs fail, are late or skipped, or a job had no success for too long, and once more when all is well again.",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			alarm.Alarm = args[0]
			set, err := client.Call(ctx, c, &api.SetAlarm, &alarm)
			return a.answer(err, set, func(t *table) { t.row(set.Alarm + " tells " + strings.TrimSpace(set.URL+" "+set.Topic)) })
		}),
	}
	f := set.Flags()
	f.StringVar(&alarm.URL, "url", "", "address that gets a POST request with the notice")
	f.StringVar(&alarm.Secret, "secret", "", "key of the request's signature")
	f.StringVar(&alarm.Topic, "topic", "", "topic that gets the notice as a message")
	f.Var((*nameList)(&alarm.On), "on", "failed, late, skipped, missing, parted by commas (default all)")
	f.IntVar(&alarm.Failures, "failures", 0, "how many runs must have failed in a row (default 1)")
	durationFlag(f, &alarm.Silence, "silence", "time without a success after which a job is missing")
	f.StringVar(&alarm.Area, "area", "", "only for jobs of this area")
	f.StringArrayVarP(&alarm.Labels, "label", "l", nil, "only for jobs with this label; may be repeated")
	cmd.AddCommand(set, &cobra.Command{
		Use: "delete ALARM", Short: "Delete an alarm", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteAlarm, &api.AlarmRequest{Alarm: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}
