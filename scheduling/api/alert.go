package api

import (
	"time"

	"nekoq/services/operation"
)

// Alarm is an alert rule for jobs. It sends a [Notice] to a URL, a topic or mailboxes when a job fails, is late, is
// skipped or has not succeeded for too long, and again when the job recovers.
type Alarm struct {
	Alarm    string             `json:"alarm" maxBytes:"128" doc:"Name of the alert rule."`
	Area     string             `json:"area,omitempty" maxBytes:"128" doc:"Alert only on jobs in this area. Defaults to all areas."`
	Labels   []string           `json:"labels,omitempty" maxCount:"64" maxBytes:"512" doc:"Alert only on jobs with all of these labels, such as team=shop."`
	On       []string           `json:"on,omitempty" maxCount:"32" maxBytes:"64" doc:"Conditions to alert on: failed, late, skipped or missing. Defaults to all."`
	Failures int                `json:"failures,omitempty" minimum:"1" maximum:"1000" doc:"Number of consecutive failed runs that triggers the alert. Default 1."`
	Silence  operation.Duration `json:"silence,omitempty" doc:"Report a job as missing if no run has succeeded for this long. Default 0s (disabled)."`
	URL      string             `json:"url,omitempty" maxBytes:"2048" doc:"URL that receives each notification as a JSON POST request."`
	Secret   string             `json:"secret,omitempty" maxBytes:"4096" doc:"Key for the signature in the webhook-signature header. Responses show it as (hidden); sending (hidden) keeps the stored key."`
	Topic    string             `json:"topic,omitempty" maxBytes:"521" doc:"Topic that receives each notification as a message, with the code as its routing key."`
	Email    string             `json:"email,omitempty" maxBytes:"2048" doc:"Up to 20 comma-separated addresses that receive each notification as an email."`
	Repeat   operation.Duration `json:"repeat,omitempty" doc:"Interval of reminders until the job recovers, 1m to 720h. By default there are none."`
	Changed
	New        bool    `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the job alert already exists."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the job alert is at this revision. 0 requires that there is none."`

	Owner   string `json:"owner,omitempty" maxBytes:"1024" doc:"In responses: the user who set it last, and whose permissions it needs."`
	Blocked string `json:"blocked,omitempty" maxBytes:"4096" doc:"In responses: why it sends no notifications, if its owner is gone or lacks a permission."`
}

// Notice is a notification sent by an alert rule.
type Notice struct {
	Code   string    `json:"code" enum:"failed,late,skipped,missing,well" doc:"Condition that triggered the notification. The code well means that the job has recovered."`
	Area   string    `json:"area" doc:"Area of the job."`
	Job    string    `json:"job" doc:"Name of the job."`
	Run    string    `json:"run,omitempty" doc:"ID of the run."`
	Due    time.Time `json:"due,omitzero" doc:"Scheduled time of the run."`
	Time   time.Time `json:"time" doc:"Time at which the condition was detected."`
	Text   string    `json:"text" doc:"Description of the condition, with the end of the run's output."`
	Alarm  string    `json:"alarm" doc:"Name of the alert rule."`
	Number uint64    `json:"number" doc:"Increasing sequence number. A notification may be delivered twice with the same number."`

	Reminder uint64 `json:"reminder,omitempty" doc:"Number of the latest reminder, counted from 1."`
}

// AlarmList holds all alert rules for jobs.
type AlarmList struct {
	Alarms []Alarm `json:"alarms" doc:"Alert rules, sorted by name."`
}

// AlarmRequest names an alert rule.
type AlarmRequest struct {
	Alarm string `json:"alarm" maxBytes:"128" doc:"Name of the alert rule."`
}

// The values of Email.On.
const (
	EmailOnOutput  = "output"
	EmailOnFailure = "failure"
	EmailAlways    = "always"
)

// Email sends the output of a job's runs by email, as cron's MAILTO does.
type Email struct {
	To string `json:"to" maxBytes:"2048" doc:"Up to 20 comma-separated addresses."`
	On string `json:"on,omitempty" enum:"output,failure,always" doc:"Runs to send. output (default): those that have any. failure: those that failed, timed out or were lost."`
}
