package table

import (
	"encoding/json"

	"nekoq/services/state"
)

// With misfire.apply_to_waiting, the misfire options that a job names apply to its waiting runs. The defaults of
// window and most are meant for outages, and must not drop runs that the job has asked to keep.

// bytesPerRow converts the size of a definition that was read into rows, for MaxScanned.
const bytesPerRow = 64

// NamedMisfire has the misfire options that a definition names. Rules cannot tell them from their defaults.
type NamedMisfire struct {
	Policy string `json:"policy"`
	Window string `json:"window"`
	Most   int    `json:"most"`
}

// ReadNamedMisfire reads the options from a job's present definition, and returns the cost of that in rows.
func ReadNamedMisfire(r state.Reader, job uint32, head *Head) (named NamedMisfire, scanned int, err error) {
	version, _, err := ReadVersion(r, job, head.Version)
	if err != nil {
		return named, 0, err
	}

	var definition struct {
		Misfire NamedMisfire `json:"misfire"`
	}
	_ = json.Unmarshal(version.Definition, &definition) // the job's runs report a corrupt definition
	return definition.Misfire, len(version.Definition) / bytesPerRow, nil
}

// judgesWaitingRuns reports whether the misfire policy applies to waiting runs.
func (h *Head) judgesWaitingRuns() bool {
	if h.Rules.ApplyToWaiting != nil {
		return *h.Rules.ApplyToWaiting
	}
	return h.StrictDefaults
}

// WaitingRules returns the rules that judge a job's waiting runs, and the cost of reading them in rows.
func WaitingRules(r state.Reader, job uint32, head *Head) (rules Rules, scanned int, err error) {
	if !head.judgesWaitingRuns() {
		return head.Rules.withoutMisfireDefaults(NamedMisfire{}), 0, nil
	}

	runsLatest := head.Rules.Missed == MissedOnce && head.Rules.Concurrency != Queue
	if runsLatest || head.Rules.Missed == MissedSkip {
		return head.Rules, 0, nil
	}

	named, scanned, err := ReadNamedMisfire(r, job, head)
	return head.Rules.withoutMisfireDefaults(named), scanned, err
}

// withoutMisfireDefaults returns rules that drop a waiting run only because of a named option.
func (r *Rules) withoutMisfireDefaults(named NamedMisfire) Rules {
	rules := *r
	if named.Policy == "" {
		rules.Missed = MissedAll
		named = NamedMisfire{} // the other options need the policy
	}
	if named.Window == "" {
		rules.MissedWindow = 0
	}
	if named.Most == 0 {
		rules.MaxMissed = MaxOpen
	}
	return rules
}

// waitingRules is WaitingRules, charged to the command's budget.
func (rt *runTx) waitingRules(job uint32, head *Head) (*Rules, error) {
	if rules, cached := rt.rules[job]; cached {
		return rules, nil
	}
	rules, scanned, err := WaitingRules(rt.tx, job, head)
	if err != nil {
		return nil, err
	}

	rt.scanned += scanned
	if rt.rules == nil {
		rt.rules = map[uint32]*Rules{}
	}
	rt.rules[job] = &rules
	return &rules, nil
}
