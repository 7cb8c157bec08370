package state

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/watch"
)

const (
	// KindSetSite is the kind of SetSite.
	KindSetSite command.Kind = 0x0012
	// TopicSite has an event for each change of the SiteMode.
	TopicSite = watch.Topic(tableSystem)
)

// SiteMode says what a cluster may do while another copy of its data may exist.
type SiteMode uint8

const (
	// SiteActive is normal operation.
	SiteActive SiteMode = iota
	// SiteHeld marks a restored copy, which serves clients but starts nothing that affects other systems.
	SiteHeld
	// SiteHandingOver rejects writes while a handover is made or undone.
	SiteHandingOver
	// SiteHandedOver rejects writes. A backup that has this mode also has every write.
	SiteHandedOver
	// SiteReplaced rejects writes, because a standby was promoted without a handover.
	SiteReplaced
)

var siteModeNames = [...]string{"active", "held", "handing_over", "handed_over", "replaced"}

func (s SiteMode) String() string { return siteModeNames[s] }

// CheckWritable returns the error with which the mode rejects writes, or nil.
func (s SiteMode) CheckWritable() error {
	switch s {
	case SiteHandingOver, SiteHandedOver:
		return errs.New(errs.Unavailable, "this cluster was handed over to its standby; use the new site, or before its promotion, `nekoq cluster handover --undo`")
	case SiteReplaced:
		return errs.New(errs.Unavailable, "this cluster was replaced by its standby; use the new site")
	}
	return nil
}

// Site is the cluster's mode, and the time at which it began in Unix nanoseconds.
type Site struct {
	Mode  SiteMode
	Since int64
}

var keySite = []byte("site")

// SiteOf returns the mode of a state.
func SiteOf(r Reader) Site {
	var mode, since uint64
	if row, ok := r.Get(tableSystem, keySite); !ok || record.DecodeUints("the mode of the site", row, &mode, &since) != nil {
		return Site{}
	}
	return Site{SiteMode(mode), int64(since)}
}

// SetSite returns a command that changes the mode, and is rejected unless that is from or to.
func SetSite(from, to SiteMode) command.Command {
	return command.Command{Kind: KindSetSite, Payload: record.AppendUints(nil, uint64(from), uint64(to))}
}

// OnResumed registers a hook that runs when a held cluster becomes active. It must follow the rules for appliers.
func (r *Registry) OnResumed(f func(tx *Tx) error) { r.resumeHooks = append(r.resumeHooks, f) }

// AfterHandover declares that the given registered kinds still apply while the cluster rejects writes. They
// must change nothing that the new site needs.
func (r *Registry) AfterHandover(kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].afterHandover = true
	}
}

// Periodic declares that an idle cluster also proposes the given registered kinds, and that a restore loses
// nothing without the last of them. The continuous backup does not hurry to upload them.
func (r *Registry) Periodic(kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].periodic = true
	}
}

// IsPeriodic reports whether all commands of a log entry have kinds that Registry.Periodic has declared.
func (m *Machine) IsPeriodic(entry []byte) bool {
	all := true
	err := command.ParseBatch(entry, func(cmd *command.Command) error {
		h := m.reg.kinds[m.KindOf(cmd)]
		all = all && h != nil && h.periodic
		return nil
	})
	return all && err == nil
}

// IsHousekeeping reports whether cmd opens a session, or is a periodic command that a node proposes on its own behalf.
func (m *Machine) IsHousekeeping(cmd *command.Command) bool {
	h := m.reg.kinds[cmd.Kind]
	byNode := cmd.Actor == "" || strings.HasPrefix(cmd.Actor, "internal:")
	return cmd.Kind == KindOpenSession || (h != nil && h.periodic && byNode)
}

func registerSite(r *Registry) {
	r.Handle(KindSetSite, "site.set", clusterversion.Sites, applySetSite)
	r.Feature("a handover", KindSetSite)
	r.Audited(KindSetSite)

	housekeeping := []command.Kind{KindExpireSessions, KindCloseSession, KindCheckContent, KindExpireResponses, KindClockTick}
	r.Periodic(housekeeping...)
	r.AfterHandover(housekeeping...)
	r.AfterHandover(KindSetSite, KindOpenSession, KindKeepResponse, KindClockBack, KindRestored, KindSkipped)
}

func applySetSite(tx *Tx, cmd *command.Command) ([]byte, error) {
	var from, to uint64
	if err := record.DecodeUints("a change of the site's mode", cmd.Payload, &from, &to); err != nil {
		return nil, err
	}
	current := tx.m.site
	switch {
	case max(from, to) >= uint64(len(siteModeNames)):
		return nil, errs.New(errs.InvalidArgument, "unknown mode %d of the site", max(from, to))
	case current == SiteMode(to):
		return nil, nil
	case current != SiteMode(from):
		return nil, errs.New(errs.FailedPrecond, "the cluster's mode is %s, not %s; nothing was changed", current, SiteMode(from))
	}

	if current == SiteHeld {
		for _, f := range tx.m.reg.resumeHooks {
			if err := f(tx); err != nil {
				return nil, err
			}
		}
	}
	tx.Note(Note{Kind: "system", Name: keySite, Action: Changed, Detail: current.String() + " to " + SiteMode(to).String()})
	tx.setSite(SiteMode(to))
	return nil, nil
}

func (tx *Tx) setSite(mode SiteMode) {
	if mode != tx.m.site {
		tx.Put(tableSystem, keySite, record.AppendUints(nil, uint64(mode), uint64(tx.Time())))
		tx.Emit(TopicSite, keySite, mode)
		tx.m.site = mode
	}
}

// checkSite rejects a command that would change the data of a cluster that was handed over.
func (m *Machine) checkSite(cmd *command.Command) error {
	err := m.site.CheckWritable()
	if err == nil {
		return nil
	}
	if h := m.reg.kinds[m.KindOf(cmd)]; h != nil && h.afterHandover {
		return nil
	}
	return err
}
