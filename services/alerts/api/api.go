// Package api declares the operations and messages of alerts. The server and the Go client share it.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/alerts"

// The operations on alerts.
var (
	SetRule = operation.Call[Rule, Rule]{
		Name: "alerts.rule_set", Method: 0x0b00, Effect: operation.Write, Route: "PUT " + route + "/rules/{name}",
		Summary: "Create or update an alert rule",
		Text:    "The caller must also be allowed to read what the rule watches, and to publish to its topic. A change of anything but secret and repeat resolves the rule's alerts.",
		Needs:   func(r *Rule) []auth.Demand { return need(auth.Write, r.Name) },
	}
	GetRule = operation.Call[Ref, Rule]{
		Name: "alerts.rule_get", Method: 0x0b01, Route: "GET " + route + "/rules/{name}",
		Summary: "Get an alert rule",
		Needs:   func(r *Ref) []auth.Demand { return need(auth.Read, r.Name) },
	}
	ListRules = operation.Call[operation.Empty, RuleList]{
		Name: "alerts.rule_list", Method: 0x0b02, Route: "GET " + route + "/rules",
		Summary: "List alert rules", Partial: true, Needs: readAll,
	}
	DeleteRule = operation.Call[Ref, operation.Empty]{
		Name: "alerts.rule_delete", Method: 0x0b03, Effect: operation.Write, Route: "DELETE " + route + "/rules/{name}",
		Summary: "Delete an alert rule",
		Needs:   func(r *Ref) []auth.Demand { return need(auth.Delete, r.Name) },
	}
	TestRule = operation.Call[Ref, operation.Empty]{
		Name: "alerts.rule_test", Method: 0x0b04, Effect: operation.Repeat, Route: "POST " + route + "/rules/{name}/test",
		Summary: "Send a test notification",
		Needs:   func(r *Ref) []auth.Demand { return need(auth.Write, r.Name) },
	}
	List = operation.Call[operation.Empty, AlertList]{
		Name: "alerts.list", Method: 0x0b05, Route: "GET " + route,
		Summary: "List firing and recently resolved alerts", Partial: true, Needs: readAll,
	}
	ListOfRule = operation.Call[Ref, AlertList]{
		Name: "alerts.rule_alerts", Method: 0x0b09, Route: "GET " + route + "/rules/{name}/alerts",
		Summary: "List the alerts of one rule",
		Text:    "The list is always complete, also when that of all rules is truncated.",
		Needs:   func(r *Ref) []auth.Demand { return need(auth.Read, r.Name) },
	}
)

// RuleResource is the permission resource alert/NAME. Without a name it covers all rules.
func RuleResource(name string) auth.Resource {
	return auth.Resource{Service: "alerts", Kind: "alert", Name: name}
}

func need(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: RuleResource(name)}}
}

func readAll(*operation.Empty) []auth.Demand { return need(auth.Read, "") }

// The values of Rule.On.
const (
	ErrorRate       = "error_rate"
	P99             = "p99"
	Backlog         = "backlog"
	DeadLetters     = "dead_letters"
	OldestMessage   = "oldest_message"
	PipelineFailed  = "pipeline_failed"
	PipelineStalled = "pipeline_stalled"
	HostOffline     = "host_offline"
	Disk            = "disk"
	CrashLoop       = "crash_loop"
	Rollback        = "rollback"
	BackupFailed    = "backup_failed"
)

// Limits of alerts.
const (
	MaxRules    = 200
	MaxFiring   = 100  // alerts of one rule
	MaxResolved = 1000 // kept for all rules together
	MaxPending  = 200  // notifications of one rule, beyond which new alerts get none
	MaxListed   = 2000 // alerts in a response
)

// Ref names a rule.
type Ref struct {
	Name string `json:"name" maxBytes:"63" doc:"Name of the alert rule."`
}

// Rule defines a condition to watch and the destination of its notifications.
type Rule struct {
	Ref
	On         string             `json:"on" enum:"error_rate,p99,backlog,dead_letters,oldest_message,pipeline_failed,pipeline_stalled,host_offline,disk,crash_loop,rollback,backup_failed" doc:"Condition to watch."`
	Target     string             `json:"target,omitempty" maxBytes:"512" doc:"Service, queue, pipeline, host or app to watch. By default each one is watched, and has its own alert."`
	Operation  string             `json:"operation,omitempty" maxBytes:"256" doc:"For error_rate and p99: the operation to watch. Defaults to the service's requests."`
	Above      float64            `json:"above,omitempty" doc:"Threshold: a fraction for error_rate and disk, seconds for p99 and oldest_message, and messages for backlog and dead_letters. Defaults to 0.9 for disk, and otherwise to 0; p99 and oldest_message require it. A manifest file may give them a duration such as 500ms or 10m."`
	Window     operation.Duration `json:"window,omitempty" doc:"For error_rate and p99: the period that is evaluated, 1m to 24h. Defaults to 5m."`
	For        operation.Duration `json:"for,omitempty" doc:"How long the condition must hold before the alert fires, up to 24h. Defaults to 5m for pipeline_stalled, and otherwise to 0s."`
	URL        string             `json:"url,omitempty" maxBytes:"2048" secret:"http_url" doc:"URL that receives each notification as a JSON POST request."`
	Secret     string             `json:"secret,omitempty" maxBytes:"4096" secret:"true" doc:"Standard Webhooks signing key. Responses show it as (hidden); sending (hidden) keeps the stored key."`
	Topic      string             `json:"topic,omitempty" maxBytes:"521" doc:"Topic that receives each notification as a message, with the state as its routing key."`
	Email      string             `json:"email,omitempty" maxBytes:"2048" doc:"Up to 20 comma-separated addresses that receive each notification as an email."`
	Repeat     operation.Duration `json:"repeat,omitempty" doc:"Interval of reminders while an alert fires, 1s to 720h. By default there are none."`
	New        bool               `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the rule already exists."`
	IfRevision *uint64            `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the rule is at this revision. 0 requires that there is none."`
	Revision   uint64             `json:"revision,omitempty" doc:"In lists: the store revision of the last change."`

	Owner   string `json:"owner,omitempty" maxBytes:"1024" doc:"In responses: the user who set it last, and whose permissions it needs."`
	Blocked string `json:"blocked,omitempty" maxBytes:"4096" doc:"In responses: why it is not evaluated, if its owner is gone or lacks a permission."`
}

// RuleList is the response to ListRules.
type RuleList struct {
	Rules []Rule `json:"rules" doc:"Rules, by name."`
	operation.Part
}

// The values of Alert.State.
const (
	Firing   = "firing"
	Resolved = "resolved"
	Test     = "test"
)

// Alert is one period in which a rule's condition holds for one target. It is also the body of a notification.
type Alert struct {
	ID            string    `json:"id" doc:"ID of the alert, the same when it fires and when it is resolved."`
	State         string    `json:"state" enum:"firing,resolved,test" doc:"Whether the condition still holds."`
	Rule          string    `json:"rule" doc:"Name of the rule."`
	On            string    `json:"on" doc:"Condition of the rule."`
	Target        string    `json:"target" doc:"Service, queue, pipeline, host or app that it is about."`
	Value         float64   `json:"value" doc:"Value at the last change of state, in the unit of the threshold."`
	Text          string    `json:"text" doc:"One sentence for people."`
	Started       time.Time `json:"started" doc:"Time at which the alert fired."`
	Ended         time.Time `json:"ended,omitzero" doc:"Time at which it was resolved."`
	Reminder      uint64    `json:"reminder,omitempty" doc:"Number of the latest reminder, counted from 1."`
	SilencedBy    string    `json:"silenced_by,omitempty" doc:"In lists: the name of an active silence that matches this firing alert."`
	DeliveryError string    `json:"delivery_error,omitempty" doc:"Why a notification has not been delivered."`
}

// AlertList is the response to List and ListOfRule.
type AlertList struct {
	Alerts    []Alert `json:"alerts" doc:"Firing alerts and then resolved ones, newest first."`
	Truncated bool    `json:"truncated,omitempty" doc:"True if there are more than the 2,000 alerts that are listed."`
	operation.Part
}
