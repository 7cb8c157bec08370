package scheduling

import (
	"context"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func calendarToAPI(c *table.Calendar) *api.Calendar {
	return &api.Calendar{Calendar: c.Name, Days: c.Days, Description: c.Description, Changed: stampToAPI(&c.Stamp)}
}

// SetCalendar creates or replaces a calendar: a list of days that schedules can include or exclude.
func (s *Service) SetCalendar(ctx context.Context, req *api.Calendar) (*api.Calendar, error) {
	if err := api.CheckName("calendar", req.Calendar); err != nil {
		return nil, err
	}
	if len(req.Days) == 0 || len(req.Days) > 1000 || len(req.Description) > api.MaxText {
		return nil, errs.Invalid("days", len(req.Days), "1 to 1000 entries, and a description of at most 256 bytes")
	}
	// Validate the days by parsing a dummy schedule that excludes them.
	_, err := schedule.Parse(schedule.Spec{Every: schedule.MinEvery, Exclude: []schedule.Calendar{{Name: req.Calendar, Days: req.Days}}})
	if err != nil {
		return nil, errs.New(errs.CodeOf(err), "%s", strings.TrimPrefix(errs.From(err).Message, "exclude[0].")).With(errs.Detail{Field: "days"})
	}
	to := replica.Conditional(s.replica, req.New, req.IfRevision, state.RowByName(table.Calendars, "calendar", req.Calendar))
	stored, _, err := replica.SubmitFor[table.Calendar](ctx, to, table.KindSetCalendar,
		&table.Calendar{Name: req.Calendar, Days: req.Days, Description: req.Description})
	return calendarToAPI(&stored), err
}

// ListCalendars returns all calendars.
func (s *Service) ListCalendars(ctx context.Context, _ *operation.Empty) (*api.CalendarList, error) {
	list := &api.CalendarList{Calendars: []api.Calendar{}}
	return list, listNamed(ctx, s, table.Calendars, func(c *table.Calendar) { list.Calendars = append(list.Calendars, *calendarToAPI(c)) })
}

// DeleteCalendar deletes a calendar that no job uses.
func (s *Service) DeleteCalendar(ctx context.Context, req *api.CalendarRequest) (*api.Deleted, error) {
	return s.deleteNamed(ctx, table.KindDeleteCalendar, req.Calendar)
}
