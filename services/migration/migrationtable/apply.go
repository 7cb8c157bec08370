package migrationtable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Kinds of commands.
const (
	KindBegin  command.Kind = 0x0900 // payload: Begin; result: Record
	KindUpdate command.Kind = 0x0901 // payload: Update
	KindDelete command.Kind = 0x0902 // payload: Delete
)

// Register declares the tables and appliers.
func Register(reg *state.Registry) {
	reg.Table(Records, "migrations")
	reg.Table(Objects, "migration_objects")
	reg.AddIndex(indexGuard, []state.TableID{Records}, func() state.Index { return new(guard) })

	reg.Handle(KindBegin, "migration_begin", clusterversion.Migrations, statetable.Decoded(applyBegin))
	reg.Handle(KindUpdate, "migration_update", clusterversion.Migrations, statetable.Decoded(applyUpdate))
	reg.Handle(KindDelete, "migration_delete", clusterversion.Migrations, statetable.Decoded(applyDelete))
	reg.Audited(KindBegin, KindUpdate, KindDelete)

	// An abort must work on a full disk, and begins by taking over.
	reg.Essential(KindBegin, KindDelete)
	state.EssentialIf(reg, KindUpdate, func(_ *state.View, u *Update) bool {
		return !slices.ContainsFunc(u.Objects, func(o Object) bool { return !o.Deleted })
	})
}

// Begin starts a migration, or takes over the one from the same source.
type Begin struct{ System, Source, Address string }

// Fields defines the stored encoding.
func (b *Begin) Fields(c *record.Codec) {
	c.String(&b.System)
	c.String(&b.Source)
	c.String(&b.Address)
}

func applyBegin(tx *state.Tx, p Begin) ([]byte, error) {
	m, err := Get(tx, p.System)
	if err != nil {
		return nil, err
	}

	action := "resume"
	if m.Phase == "" || m.Source != p.Source {
		if err := checkNew(tx, p.System, &m); err != nil {
			return nil, err
		}
		deleteObjects(tx, p.System)
		m = Record{Source: p.Source, Phase: Copying, Started: tx.Time()}
		action = "begin"
	}

	m.Address = p.Address
	m.Token = tx.Next()
	m.Batch = 0
	m.put(tx, p.System)
	note(tx, p.System, action, p.Address)
	return record.Encode(&m), nil
}

// checkNew returns an error unless a new migration may replace the system's record.
func checkNew(r state.IndexReader, system string, old *Record) error {
	if old.InProgress() {
		return errs.New(errs.FailedPrecond, "a migration from another source, at %s, is in progress; finish it with --cut-over or --abort", old.Address)
	}
	if HasKeys(system) {
		return CheckKeysWritable(r)
	}
	return nil
}

// Update changes the position, the tracked objects and, unless Phase is empty, the phase.
type Update struct {
	Fence   Fence
	Phase   string
	Objects []Object
}

// Fields defines the stored encoding.
func (u *Update) Fields(c *record.Codec) {
	u.Fence.Fields(c)
	c.String(&u.Phase)
	record.List(c, &u.Objects, record.Struct[Object])
}

func applyUpdate(tx *state.Tx, p Update) ([]byte, error) {
	system := p.Fence.System
	m, repeat, err := p.Fence.load(tx)
	if err != nil || repeat {
		return nil, err
	}
	if err := m.countObjects(tx, system, p.Objects); err != nil {
		return nil, err
	}

	if p.Phase != "" && p.Phase != m.Phase {
		if !canFollow(m.Phase, p.Phase) {
			return nil, errs.New(errs.FailedPrecond, "phase: the migration from %s is %s, and cannot become %.20q", system, m.Phase, p.Phase)
		}
		if p.Phase == Opening && m.KeysIncomplete { // it could then be neither finished nor aborted
			return nil, errs.New(errs.FailedPrecond, "phase: the migration cannot become opening while its copy of the keys is incomplete")
		}
		if p.Phase == Open && m.KeysPending {
			return nil, errKeysPending
		}
		m.Phase = p.Phase
		note(tx, system, state.Changed, p.Phase)
	}

	writeObjects(tx, system, p.Objects)
	p.Fence.commit(tx, &m)
	return nil, nil
}

func canFollow(phase, next string) bool {
	switch phase {
	case Copying:
		return next == Frozen || next == Aborting
	case Frozen:
		return next == Copying || next == Opening
	case Opening:
		return next == Open
	}
	return false
}

// Delete removes the record of a migration that is open or aborting.
type Delete struct {
	System string
	Token  uint64
}

// Fields defines the stored encoding.
func (d *Delete) Fields(c *record.Codec) {
	c.String(&d.System)
	c.Uint(&d.Token)
}

func applyDelete(tx *state.Tx, p Delete) ([]byte, error) {
	m, err := Get(tx, p.System)
	switch {
	case err != nil:
		return nil, err
	case m.Phase == "":
		return nil, errs.New(errs.NotFound, "there is no migration from %.20q", p.System)
	case m.Phase != Open && (m.Phase != Aborting || m.Token != p.Token):
		return nil, errs.New(errs.FailedPrecond, "the migration from %s is %s; finish it with --cut-over or --abort", p.System, m.Phase)
	case m.KeysPending:
		return nil, errKeysPending
	}

	deleteObjects(tx, p.System)
	tx.DeleteFound(Records, []byte(p.System))
	note(tx, p.System, state.Deleted, "")
	return nil, nil
}

func note(tx *state.Tx, system, action, detail string) {
	tx.Note(state.Note{Kind: "system", Name: []byte("migration/" + system), Action: action, Detail: detail})
}
