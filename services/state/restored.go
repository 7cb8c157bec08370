package state

import (
	"bytes"
	"fmt"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
)

// KindRestored is the kind of Restored.
const KindRestored command.Kind = 0x0010

// Restoration describes a recovery from a backup, or from a node that has lost its cluster. In both cases
// clients may have seen newer state that is now lost.
type Restoration struct {
	// Taken is the time of the restored state, and Now the time of the restore, both by the replicated clock.
	Taken, Now time.Time
	// Revision is the store revision of the restored state. The Restored command skips far enough ahead
	// of it to exceed every revision of the lost state.
	Revision uint64
	// Warnings collects the calls of Warnf, unless it is nil.
	Warnings *[]string
	// Counters collects the calls of ReportCounter, unless it is nil.
	Counters *[]ResumedCounter
	// Withdrawn collects the calls of ReportWithdrawal, unless it is nil.
	Withdrawn *[]Withdrawal

	// Lossless is set after a handover: the original has stopped, and this state has all its writes.
	Lossless bool
	// Held starts the copy in the mode SiteHeld.
	Held bool
	// Later is the newest known state of the original, after a restore to an earlier moment, and otherwise nil.
	// Counters must continue above its values.
	Later *View
	// Copies has the newest known states of the clusters that may be other copies of the original, unless it is nil.
	// Counters must continue above their values too.
	Copies *[]Copy
	// Replaces is the original of a promoted standby, and otherwise zero. It joins the state's Lineage.
	Replaces Predecessor

	minVersion uint32 // the cluster version to which an older state is raised before the hooks run
}

// Copy is a state of another cluster than the restored one.
type Copy struct {
	Cluster string
	State   *View
	// IsSequel says that the cluster was made from the restored state, or from a later one of the original.
	IsSequel bool
}

// OtherCopies returns the elements of Copies.
func (r *Restoration) OtherCopies() []Copy {
	if r.Copies == nil {
		return nil
	}
	return *r.Copies
}

// LaterStates returns all states apart from the restored one whose counters the restore must pass.
func (r *Restoration) LaterStates() (states []*View) {
	if r.Later != nil {
		states = append(states, r.Later)
	}
	for _, c := range r.OtherCopies() {
		states = append(states, c.State)
	}
	return states
}

// Sequels returns the later states that have all writes of the restored one. What one of them lacks was deleted
// since, so a hook can tell which access was withdrawn.
func (r *Restoration) Sequels() (states []*View) {
	if r.Later != nil && r.Later.Revision() >= r.Revision { // damage may have ended its replay early
		states = append(states, r.Later)
	}
	for _, c := range r.OtherCopies() {
		if c.IsSequel {
			states = append(states, c.State)
		}
	}
	return states
}

// Warnf tells the operator of something that a hook could not adjust as usual. It does not change the state.
func (r *Restoration) Warnf(format string, args ...any) {
	if r.Warnings != nil {
		*r.Warnings = append(*r.Warnings, fmt.Sprintf(format, args...))
	}
}

// ResumedCounter says where the counter of an ID generator continues after a restore.
type ResumedCounter struct {
	Generator string
	Last      uint64 // the last number before the time Known; 0 if there is none
	Known     time.Time
	Next      uint64 // 0 if it waits
	Waits     bool
}

// ReportCounter tells the operator where a counter continues. It does not change the state.
func (r *Restoration) ReportCounter(c ResumedCounter) {
	if r.Counters != nil {
		*r.Counters = append(*r.Counters, c)
	}
}

// Withdrawal is access that the restored state granted, and that a hook has withdrawn because a sequel has.
type Withdrawal struct {
	Subject string // such as "user ann"
	Effect  string // such as "stays disabled"
	// The stored work of this user, or that which was applied with this credential, is blocked. Both may be empty.
	User, Credential string
}

// ReportWithdrawal tells the operator of access that a hook has withdrawn. It does not change the state.
func (r *Restoration) ReportWithdrawal(w Withdrawal) {
	if r.Withdrawn != nil {
		*r.Withdrawn = append(*r.Withdrawn, w)
	}
}

// OnRestored registers a hook that adjusts a service's tables after a restore, for example so that no ID
// is issued twice. The hook must follow the rules for appliers. An error fails the restore.
func (r *Registry) OnRestored(f func(tx *Tx, r *Restoration) error) {
	r.restoreHooks = append(r.restoreHooks, f)
}

// Restored returns the command that completes a restore, and must be applied before the state is used. It
// advances the store revision by skip and runs the OnRestored hooks. taken is the time of the restored
// state.
func Restored(taken time.Time, skip uint64) command.Command {
	return command.Command{Kind: KindRestored, Payload: record.AppendUints(nil, uint64(taken.UnixNano()), skip)}
}

// FinishRestore applies Restored as the next entry of a state that no replica uses, and returns the new store
// revision. The hooks get r, whose Revision it fills in. A state below clusterversion.Floor is raised to that first.
func (m *Machine) FinishRestore(r Restoration, skip uint64) (revision uint64, err error) {
	cmd := Restored(r.Taken, skip)
	cmd.Time, cmd.Actor = r.Now.UnixNano(), "internal:restore"
	r.minVersion = clusterversion.Floor

	m.SetConfiguration(0, nil) // clears the Raft configuration; persisted with the entry
	m.restoration = r
	index, _ := m.Applied()
	results, err := m.ApplyEntry(index+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
	m.restoration = Restoration{}
	if err != nil {
		return 0, err
	}
	return results[0].Revision, results[0].Err
}

// keySkipped has two numbers for each restore: the revision of its backup, and the last one that it skipped.
var keySkipped = []byte("skipped_revisions")

// WasSkipped reports whether a restore has skipped a revision, so that this state never had the original's write there.
func WasSkipped(r Reader, revision uint64) bool {
	row, _ := r.Get(tableSystem, keySkipped)
	for ranges := record.NewReader(row); ranges.Len() > 0; {
		if after, last := ranges.Uint(), ranges.Uint(); after < revision && revision <= last {
			return true
		}
	}
	return false
}

// LastSkipped returns the last revision that a restore has skipped, or 0 if there is none.
func LastSkipped(r Reader) (revision uint64) {
	row, _ := r.Get(tableSystem, keySkipped)
	for ranges := record.NewReader(row); ranges.Len() > 0; {
		revision = ranges.Uint()
	}
	return revision
}

func applyRestored(tx *Tx, cmd *command.Command) ([]byte, error) {
	var taken, skip uint64
	if err := record.DecodeUints("a command to finish a restore", cmd.Payload, &taken, &skip); err != nil {
		return nil, err
	}

	m := tx.m
	tx.Note(Note{
		Kind:   "system",
		Name:   []byte("state"),
		Action: "restore",
		Detail: "of " + time.Unix(0, int64(taken)).UTC().Format(time.RFC3339),
	})
	r := new(m.restoration)
	r.Taken, r.Now, r.Revision = time.Unix(0, int64(taken)).UTC(), time.Unix(0, tx.Time()).UTC(), m.meta.revision
	if !tx.AtLeastVersion(r.minVersion) {
		tx.raiseVersion(r.minVersion, SetClusterVersion(r.minVersion).Payload)
	}

	m.meta.revision += skip
	if skip > 0 && tx.AtLeastVersion(clusterversion.Sites) {
		skipped, _ := tx.Get(tableSystem, keySkipped)
		tx.Put(tableSystem, keySkipped, record.AppendUints(bytes.Clone(skipped), r.Revision, m.meta.revision))
	}
	for _, f := range m.reg.restoreHooks {
		if err := f(tx, r); err != nil {
			return nil, err
		}
	}

	if err := extendLineage(tx, r); err != nil {
		return nil, err
	}

	mode := SiteActive
	if r.Held {
		mode = SiteHeld
	}
	tx.setSite(mode)
	tx.wrote = true // a restore is a change even if no hook wrote anything
	return nil, nil
}
