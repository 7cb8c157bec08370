package table

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// The base of a draft, a scheduled release or a canary release is the release that it was prepared from.
// A draft records its base. That of the others is the release that was current at their stamp, unless
// Row.Bases has an older one.

// The names of a draft and of a scheduled release. The latter is a key of Row.Bases.
const (
	WhichDraft     = "draft"
	WhichScheduled = "scheduled"
)

// WhichCanary returns the key of a canary release in Row.Bases.
func WhichCanary(name string) string { return "gray:" + name }

// TitleOf returns the words for the content that which names.
func TitleOf(which string) string {
	if name, isCanary := strings.CutPrefix(which, WhichCanary("")); isCanary {
		return "the canary release " + name
	}
	if which == WhichScheduled {
		return "the scheduled release"
	}
	return "the draft"
}

// HowToWithdraw returns the advice to remove the content that which names, in the words of the command that does so.
func HowToWithdraw(which string) string {
	switch which {
	case WhichDraft:
		return "discard it"
	case WhichScheduled:
		return "unschedule it"
	}
	return "drop it"
}

// maxBaseSearch limits the releases that the search for a base reads.
const maxBaseSearch = 1000

// BaseOf returns the base of the content that which names and that has the given stamp. It is 0 if there was
// no release, or if the history no longer has it.
func BaseOf(r state.Reader, row *Row, which string, stamp api.Stamp) (base uint64, err error) {
	if base, recorded := row.Bases[which]; recorded {
		return base, nil
	}
	if row.Release == nil || row.Release.Revision <= stamp.Revision {
		return row.releaseNumber(), nil
	}

	read := 0
	err = Releases(r, row.ID, 0, func(rel api.Release) bool {
		if rel.Revision <= stamp.Revision {
			base = rel.Number
		}
		read++
		return base == 0 && read < maxBaseSearch
	})
	return base, err
}

// Prepared is a content that waits for its publication, with its base.
type Prepared struct {
	api.Content
	Base uint64
}

// PreparedOf returns the content that which names. ok is false if there is none.
func PreparedOf(r state.Reader, row *Row, which string) (p Prepared, ok bool, err error) {
	if which == WhichDraft && row.Draft != nil {
		return Prepared{row.Draft.Content, row.Draft.Base}, true, nil
	}
	if which == WhichScheduled && row.Scheduled != nil {
		base, err := BaseOf(r, row, which, row.Scheduled.Stamp)
		return Prepared{row.Scheduled.Content, base}, true, err
	}
	for i := range row.Gray {
		if g := &row.Gray[i]; which == WhichCanary(g.Name) {
			base, err := BaseOf(r, row, which, g.Stamp)
			return Prepared{g.Content, base}, true, err
		}
	}
	return p, false, nil
}

// StaleBase returns the base of the content that which names, and reports whether a release with other content has
// followed that base.
func StaleBase(r state.Reader, row *Row, which string) (base uint64, isStale bool, err error) {
	latest := row.Release
	p, exists, err := PreparedOf(r, row, which)
	if err != nil || !exists || latest == nil || latest.Number == p.Base || latest.Hash == p.Hash {
		return p.Base, false, err
	}

	from, isRetained, err := GetRelease(r, row.ID, p.Base)
	wasRolledBack := isRetained && from.Hash == latest.Hash
	return p.Base, err == nil && !wasRolledBack, err
}

// PreparedHash returns the hash of the content that which names, or "". Unlike PreparedOf, it reads no history.
func (r *Row) PreparedHash(which string) string {
	if which == WhichDraft && r.Draft != nil {
		return r.Draft.Hash
	}
	if which == WhichScheduled && r.Scheduled != nil {
		return r.Scheduled.Hash
	}
	for i := range r.Gray {
		if which == WhichCanary(r.Gray[i].Name) {
			return r.Gray[i].Hash
		}
	}
	return ""
}

// PreparedNames returns the names of the contents that wait for their publication.
func (r *Row) PreparedNames() (names []string) {
	if r.Draft != nil {
		names = append(names, WhichDraft)
	}
	if r.Scheduled != nil {
		names = append(names, WhichScheduled)
	}
	for i := range r.Gray {
		names = append(names, WhichCanary(r.Gray[i].Name))
	}
	return names
}

// partBase is the kind of the last part of an op that has a base. The encoding of a Batch has no room for another field.
const partBase = "base"

// SetBase records the older release that an imported draft, or the op's parts, were prepared from.
// It needs clusterversion.StaleDrafts.
func (o *Op) SetBase(number uint64) {
	o.Parts = append(o.Parts, Part{Kind: partBase, Release: &api.Release{Number: number}})
}

// Base returns the number from SetBase, or nil.
func (o *Op) Base() *uint64 {
	if n := len(o.Parts); n > 0 && o.Parts[n-1].Kind == partBase && o.Parts[n-1].Release != nil {
		return &o.Parts[n-1].Release.Number
	}
	return nil
}

// Which returns the name of a part that is no history entry.
func (p *Part) Which() string {
	switch p.Kind {
	case api.PartGray:
		return WhichCanary(p.Name)
	case api.PartScheduled:
		return WhichScheduled
	}
	return WhichDraft
}

// importedBases returns the base of each part, or nil for a part that is as new as the imported release. row
// does not have that release yet. restored means that the archive's release numbers are the item's.
func (w *writer) importedBases(o *Op, row *Row, restored bool) ([]*uint64, error) {
	bases := make([]*uint64, len(o.Parts))
	if w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		return bases, nil
	}

	for i := range o.Parts {
		p := &o.Parts[i]
		if p.Kind == api.PartHistory || p.Kind == partBase {
			continue
		}
		stored, exists, err := PreparedOf(w.tx, row, p.Which())
		if err != nil {
			return nil, err
		}

		switch {
		case exists && stored.Content == *p.Content:
			bases[i] = &stored.Base // importing it again does not make it any newer
		case p.Release != nil && restored:
			bases[i] = &p.Release.Number
		case p.Release != nil:
			bases[i] = new(uint64)
		default:
			bases[i] = o.Base()
		}
	}
	return bases, nil
}

// setImportedBase gives a part that has just been written its base, unless that is nil.
func (w *writer) setImportedBase(row *Row, p *Part, base *uint64) {
	switch {
	case base == nil:
	case p.Kind == api.PartDraft:
		row.Draft.Base = *base
	default:
		w.setBase(row, p.Which(), *base)
	}
}

// releaseNumber returns the number of the current release, or 0 if there is none.
func (r *Row) releaseNumber() uint64 {
	if r.Release == nil {
		return 0
	}
	return r.Release.Number
}

// setBase records the base of a content that gets a new stamp.
func (w *writer) setBase(row *Row, which string, base uint64) {
	if base == row.releaseNumber() || w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		delete(row.Bases, which)
		return
	}
	if row.Bases == nil {
		row.Bases = map[string]uint64{}
	}
	row.Bases[which] = base
}

// baseFor returns the base of a content that a request supplies: the current release, or the base of an equal
// content that the item has already. Sending it again does not make it any newer.
func (w *writer) baseFor(row *Row, c *api.Content) (uint64, error) {
	base := row.releaseNumber()
	isPublished := row.Release != nil && row.Release.Hash == c.Hash
	if isPublished || w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		return base, nil
	}

	for _, which := range row.PreparedNames() {
		p, _, err := PreparedOf(w.tx, row, which)
		if err != nil {
			return 0, err
		}
		if p.Hash == c.Hash {
			base = min(base, p.Base)
		}
	}
	return base, nil
}

// canaryBase returns the base that a canary release has after an op.
func (w *writer) canaryBase(o *Op, row *Row, g *api.Gray) (uint64, error) {
	if o.Content == nil { // a new rule or priority does not make the content any newer
		return w.keptBase(row, WhichCanary(g.Name), g.Stamp)
	}
	return w.baseFor(row, o.Content)
}

// scheduledBase returns the base of the content that an op schedules: its own, or the draft.
func (w *writer) scheduledBase(o *Op, row *Row) (uint64, error) {
	if o.Force { // or it would wait for the release that its publisher has chosen to undo
		return row.releaseNumber(), nil
	}
	if o.Content != nil {
		return w.baseFor(row, o.Content)
	}
	if row.Draft == nil {
		return 0, errMissing(o, "draft")
	}
	return row.Draft.Base, nil
}

// draftBase returns the base that the draft has after an op. An edit does not make it any newer.
func (w *writer) draftBase(o *Op, row *Row) (uint64, error) {
	base, err := w.baseFor(row, o.Content)
	if row.Draft != nil && !w.isPublished(row, row.Draft.Content) {
		base = min(base, row.Draft.Base)
	}
	if imported := o.Base(); imported != nil {
		base = min(base, *imported)
	}
	return base, err
}

// isPublished reports whether a content has become the current release. A draft stays when its content is published
// directly, and the next draft must not take over its base.
func (w *writer) isPublished(row *Row, c api.Content) bool {
	return row.Release != nil && row.Release.Hash == c.Hash && w.tx.ClusterVersion() >= clusterversion.ConfigConflicts
}

// keptBase returns the base that a content keeps when it gets a new stamp or becomes the draft.
func (w *writer) keptBase(row *Row, which string, stamp api.Stamp) (uint64, error) {
	if w.tx.ClusterVersion() < clusterversion.StaleDrafts {
		return row.releaseNumber(), nil
	}
	return BaseOf(w.tx, row, which, stamp)
}
