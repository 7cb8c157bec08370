package api

import "nekoq/services/operation"

// ExplainRules is the operation that takes rules apart.
var ExplainRules = operation.Call[ExplainRequest, Explanations]{
	Name: "auth.rules_explain", Method: 0x0605, Status: 200, Route: "POST " + route + "/rules/explain", Summary: "Show what rules cover, without saving them", InMaintenance: true,
	Needs: operation.LoggedIn[ExplainRequest],
}

// ExplainRequest holds the rules of a role or a token.
type ExplainRequest struct {
	Rules []string `json:"rules" maxCount:"1000" maxBytes:"4096" doc:"Rules, such as allow read,write key/app/*"`
}

// Explanations is the response of ExplainRules.
type Explanations struct {
	Rules []Explanation `json:"rules" doc:"One item for each rule of the request."`
}

// Explanation says what a rule covers.
type Explanation struct {
	Error   string   `json:"error,omitempty" doc:"Why the rule is invalid. The other fields are then empty."`
	Warning string   `json:"warning,omitempty" doc:"Why the rule probably matches nothing, with the likely correction."`
	Deny    bool     `json:"deny,omitempty" doc:"Whether the rule denies."`
	Actions []string `json:"actions,omitempty" doc:"The actions: read, watch, write, delete, draft, publish, consume and admin. read includes watch, and write includes delete, draft, publish and consume."`
	Kind    string   `json:"kind,omitempty" doc:"The kind of resource, or * for all."`
	Match   string   `json:"match,omitempty" doc:"Which names the rule covers: all, name, prefix, range, or filter for an MQTT topic filter."`
	Name    string   `json:"name,omitempty" doc:"The name, the prefix, the filter, or the start of the range."`
	End     string   `json:"end,omitempty" doc:"The first name after the range."`
	Area    string   `json:"area,omitempty" doc:"The area that the rule names. It also applies to that area's descendants."`
	Via     []string `json:"via,omitempty" doc:"The listeners to which the rule is limited."`
	From    []string `json:"from,omitempty" doc:"The networks to which the rule is limited."`
}
