package alerts

import (
	"context"

	"nekoq/services/alerts/api"
	"nekoq/services/auth"
)

// Condition is something that a rule can watch. The rule that its functions get is valid, and has
// its defaults set.
type Condition struct {
	// On is the value of api.Rule.On that selects it.
	On string
	// Needs returns the permissions that the author of a rule must have.
	Needs func(*api.Rule) []auth.Demand
	// Measure evaluates a rule. It is called on the leader, for several rules at once.
	// After an error, no alert of the rule fires or is resolved. The context has the rule's owner.
	Measure func(context.Context, *api.Rule) (Reading, error)
	// MayQuote is set if the text of an alert can quote data after a colon. It reports whether the caller may read that.
	MayQuote func(ctx context.Context, target string) bool
}

// Reading is the result of one evaluation of a rule.
type Reading struct {
	Targets []Measurement
	// Complete reports that Targets has every target that exists, so that the alert of one that is
	// absent can be resolved.
	Complete bool
	// TargetMissing reports that the target or operation which the rule names does not exist. A complete reading need not set it.
	TargetMissing bool
}

// Measurement is the state of one target.
type Measurement struct {
	Target string
	Value  float64
	Holds  bool
	// Unknown reports that the target exists, but that there is no data to decide on. Its alert
	// neither fires nor is resolved.
	Unknown bool
	// Text is a human-readable sentence. It is set whether the condition holds or not.
	Text string
	// CannotResolve, if set, reports whether an alert with this text was raised on data that the measurement lacks.
	CannotResolve func(text string) bool
}
