package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on silences.
var (
	SetSilence = operation.Call[Silence, Silence]{
		Name: "alerts.silence_set", Method: 0x0b06, Effect: operation.Write, Route: "PUT " + route + "/silences/{name}",
		Summary: "Create or replace a silence",
		Text:    "The caller must also be allowed to write the rules and jobs that it matches.",
		Needs:   func(r *Silence) []auth.Demand { return need(auth.Write, r.Name) },
	}
	ListSilences = operation.Call[operation.Empty, SilenceList]{
		Name: "alerts.silence_list", Method: 0x0b07, Route: "GET " + route + "/silences",
		Summary: "List silences", Partial: true, Needs: readAll,
	}
	DeleteSilence = operation.Call[SilenceRef, operation.Empty]{
		Name: "alerts.silence_delete", Method: 0x0b08, Effect: operation.Write, Route: "DELETE " + route + "/silences/{name}",
		Summary: "End and delete a silence",
		Needs:   func(r *SilenceRef) []auth.Demand { return need(auth.Write, r.Name) },
	}
)

// MaxSilences limits the silences that have not expired.
const MaxSilences = 500

// The values of Silence.State.
const (
	SilencePending = "pending"
	SilenceActive  = "active"
	SilenceExpired = "expired"
)

// SilenceRef names a silence.
type SilenceRef struct {
	Name string `json:"name" maxBytes:"63" doc:"Name of the silence."`
}

// Silence withholds the notifications of matching alerts for a period.
type Silence struct {
	SilenceRef
	Rule    string             `json:"rule,omitempty" maxBytes:"64" doc:"Alert rule to silence. A final * matches any ending. Defaults to * if there is a target."`
	Target  string             `json:"target,omitempty" maxBytes:"512" doc:"Silence only the rule's alerts about this target. A final * matches any ending."`
	Job     string             `json:"job,omitempty" maxBytes:"258" doc:"Job whose alerts and email to silence, as NAME or AREA/NAME. A final * matches any ending; * alone matches all areas."`
	Starts  time.Time          `json:"starts,omitzero" doc:"Start of the silence. Defaults to now."`
	Ends    time.Time          `json:"ends,omitzero" doc:"End of the silence, at most 366 days from now."`
	For     operation.Duration `json:"for,omitempty" doc:"In requests: the length of the silence, instead of ends."`
	Comment string             `json:"comment,omitempty" maxBytes:"512" doc:"Reason for the silence."`
	New     bool               `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the silence already exists and has not expired."`

	State string `json:"state,omitempty" enum:"pending,active,expired" doc:"In responses: whether it applies now."`
	Actor string `json:"actor,omitempty" maxBytes:"1024" doc:"In responses: its last author, as listener:principal."`
}

// SilenceList is the response to ListSilences.
type SilenceList struct {
	Silences []Silence `json:"silences" doc:"Silences, by name."`
	operation.Part
}
