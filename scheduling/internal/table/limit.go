package table

import (
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// These limits apply to jobs that do not name them, and so need not exist.
const (
	LimitOfAll        = "all"
	TargetLimitPrefix = "target:"
)

// Limit is a row of Limits: a named concurrency limit. Max is the maximum number of concurrent runs, and
// Running the current number.
type Limit struct {
	Name        string
	Max         uint64
	Running     uint64
	Description string
	Stamp       Stamp

	dirty bool
}

// Fields defines the stored encoding.
func (l *Limit) Fields(c *record.Codec) {
	c.String(&l.Name)
	c.Uint(&l.Max)
	c.Uint(&l.Running)
	c.String(&l.Description)
	l.Stamp.Fields(c)
}

// applySetLimit creates or updates a limit. An existing limit keeps its count; a new one counts only runs
// that are dispatched from now on.
func applySetLimit(tx *state.Tx, cmd *command.Command, p Limit) ([]byte, error) {
	old, _, err := statetable.Read[Limit](tx, Limits, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	p.Running = old.Running
	p.Stamp = stampOf(tx, cmd)
	row := putNamed(tx, Limits, "limit", p.Name, &p)
	emitFreed(tx, p.Name)
	tx.Emit(TopicWork, []byte{0}, nil)
	return row, nil
}

func applyDeleteLimit(tx *state.Tx, p Named) ([]byte, error) {
	if _, exists := tx.Get(Limits, []byte(p.Name)); exists { // a stored job may name a missing one
		if err := checkUnused(tx, LimitUses, "limit", p.Name); err != nil {
			return nil, err
		}
	}

	result, err := deleteNamed(tx, Limits, "limit", p.Name)
	if err == nil {
		emitFreed(tx, p.Name)
	}
	return result, err
}

// NamedLimits returns the limits that apply only because the job names them.
func (r *Rules) NamedLimits() []string {
	return slices.DeleteFunc(slices.Clone(r.Limits), func(name string) bool {
		return name == LimitOfAll || strings.HasPrefix(name, TargetLimitPrefix)
	})
}

// MissingLimits returns the named limits that do not exist, and so limit nothing.
func (r *Rules) MissingLimits(reader state.Reader) []string {
	return slices.DeleteFunc(r.NamedLimits(), func(name string) bool {
		_, exists := reader.Get(Limits, []byte(name))
		return exists
	})
}

// checkLimits rejects a definition that adds a missing limit to a job. One that the old rules name too is accepted,
// because the job's file would otherwise stop applying although nobody has changed it.
func checkLimits(r state.Reader, d *Definition, old *Rules) error {
	if r.ClusterVersion() < clusterversion.LimitsInUse {
		return nil
	}

	for _, name := range d.Rules.MissingLimits(r) {
		if !slices.Contains(old.Limits, name) {
			return errs.New(errs.NotFound, "limits: job %s/%s uses concurrency limit %q, which does not exist; create it first, or correct the name",
				d.Area, d.Name, name).
				With(errs.Detail{Field: "limits", Value: name})
		}
	}
	return nil
}

// updateLimitUses updates LimitUses for a job's new rules.
func updateLimitUses(tx *state.Tx, job uint32, old, rules *Rules) {
	for _, name := range old.NamedLimits() {
		tx.Delete(LimitUses, useKey(name, job))
	}
	for _, name := range rules.NamedLimits() {
		tx.Put(LimitUses, useKey(name, job), nil)
	}
}

// registerLimitUses declares LimitUses, which is empty below clusterversion.LimitsInUse. The upgrade fills it.
func registerLimitUses(reg *state.Registry) {
	reg.Table(LimitUses, "jobs_limit_uses")
	reg.OnUpgrade(clusterversion.LimitsInUse, fillLimitUses)
}

func fillLimitUses(tx *state.Tx) {
	for _, job := range statetable.Keys(tx, Heads, nil, nil, decodeKey32) {
		if head, _, err := ReadHead(tx, job); err == nil { // the job's next read reports the error
			updateLimitUses(tx, job, &Rules{}, &head.Rules)
		}
	}
}
