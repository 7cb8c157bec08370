package api

// Calendar is a set of days that schedules exclude or include.
type Calendar struct {
	Calendar    string   `json:"calendar" maxBytes:"128" doc:"Name of the calendar."`
	Days        []string `json:"days" maxCount:"1000" maxBytes:"128" doc:"Up to 1000 entries, each a date (2027-12-24), an annual date (12-25), a weekday (sat) or a range of these (2027-08-01/2027-08-15)."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
	Changed
	New        bool    `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the calendar already exists."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the calendar is at this revision. 0 requires that there is none."`
}

// CalendarList holds all calendars.
type CalendarList struct {
	Calendars []Calendar `json:"calendars" doc:"Calendars, sorted by name."`
}

// CalendarRequest names a calendar.
type CalendarRequest struct {
	Calendar string `json:"calendar" maxBytes:"128" doc:"Name of the calendar."`
}
