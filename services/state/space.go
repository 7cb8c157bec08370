package state

import (
	"nekoq/services/command"
	"nekoq/services/record"
)

// SpaceClass says how early a command is rejected as the disk fills. The highest class is rejected first.
type SpaceClass uint8

const (
	// ClassEssential frees space or keeps the cluster running, and may use the disk reserve.
	ClassEssential SpaceClass = iota
	// ClassOrdinary stops at the reserve. It is the class of a kind that declares none.
	ClassOrdinary
	// ClassMessages stores messages, or creates a place for them. It stops above the reserve.
	ClassMessages
	// ClassBacklog adds to messages that nobody is consuming.
	ClassBacklog
)

// SpaceUse is what a command needs of the disk.
type SpaceUse struct {
	Class SpaceClass
	// Refusal completes the error "the disk is nearly full, so …". ClassMessages and ClassBacklog have one.
	Refusal string
}

// Max returns the use that is rejected first.
func (u SpaceUse) Max(other SpaceUse) SpaceUse {
	if other.Class > u.Class {
		return other
	}
	return u
}

// Classifier returns the SpaceUse of a payload. It runs before a command is proposed, and only while space is
// short. It is no applier: the view may be stale, and no stored data depends on the result.
type Classifier func(v *View, payload []byte) SpaceUse

// Essential declares that the given registered kinds always have ClassEssential. They must add no more than a
// few rows.
func (r *Registry) Essential(kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].essential = true
	}
}

// Classify declares that the class of a registered kind depends on its payload or on the state.
func (r *Registry) Classify(k command.Kind, c Classifier) { r.kinds[k].classify = c }

// ClassifyDecoded is Registry.Classify for a payload of the type T.
func ClassifyDecoded[T any, P record.Pointer[T]](r *Registry, k command.Kind, classify func(*View, *T) SpaceUse) {
	r.Classify(k, func(v *View, payload []byte) SpaceUse {
		decoded, err := record.Decode[T, P](payload)
		if err != nil {
			return SpaceUse{Class: ClassOrdinary}
		}
		return classify(v, &decoded)
	})
}

// EssentialIf declares that a registered kind has ClassEssential if its payload meets a condition, and
// ClassOrdinary otherwise.
func EssentialIf[T any, P record.Pointer[T]](r *Registry, k command.Kind, isEssential func(*View, *T) bool) {
	ClassifyDecoded[T, P](r, k, func(v *View, payload *T) SpaceUse {
		if isEssential(v, payload) {
			return SpaceUse{Class: ClassEssential}
		}
		return SpaceUse{Class: ClassOrdinary}
	})
}

// DeclaresSpaceUse reports whether k is essential or has a Classifier. A guard needs neither.
func (r *Registry) DeclaresSpaceUse(k command.Kind) bool {
	h := r.kinds[k]
	return h.essential || h.classify != nil || h.guard
}

// SpaceUse returns what cmd needs of the disk. A transaction has the highest class of its steps.
func (m *Machine) SpaceUse(cmd *command.Command) SpaceUse {
	c := classification{m: m}
	use := c.classify(Step{cmd.Kind, cmd.Payload})
	if c.view != nil {
		c.view.Release()
	}
	return use
}

// classification takes a view only if a step needs one, since a view makes the next entry copy tree nodes.
type classification struct {
	m    *Machine
	view *View
}

func (c *classification) classify(step Step) (use SpaceUse) {
	ordinary := SpaceUse{Class: ClassOrdinary}
	h := c.m.reg.kinds[step.Kind]
	switch {
	case h == nil:
		return ordinary
	case h.essential:
		return SpaceUse{Class: ClassEssential}
	case h.classify != nil:
		if c.view == nil {
			c.view = c.m.View()
		}
		if c.view == nil { // the machine is closed
			return ordinary
		}
		return h.classify(c.view, step.Payload)
	}

	nested, err := h.nestedCommands(step.Payload)
	if err != nil || len(nested) == 0 {
		return ordinary
	}
	for _, inner := range nested {
		use = use.Max(c.classify(inner))
	}
	return use
}

// FileUsage describes the space that the state takes.
type FileUsage struct {
	Path      string
	InUse     int64 // bytes in pages that are not free
	Unflushed int64 // bytes of changes that the file does not have yet
	Capacity  int64 // bytes of pages that Config.MaxFileBytes allows; 0 without that limit
}

// FileUsage returns the current usage. It is cheap, and does not wait for an entry or a commit.
func (m *Machine) FileUsage() FileUsage {
	usage := FileUsage{Path: m.opts.Path, Unflushed: m.activeBytes.Load() + m.flushingBytes.Load()}
	b := m.acquireBase()
	if b == nil {
		return usage
	}
	defer b.release()

	usage.InUse, _ = b.usage()
	if m.cfg.MaxFileBytes > 0 {
		// bbolt adds a page only if the file may also grow by a whole step beyond it.
		usage.Capacity = max(m.cfg.MaxFileBytes-int64(b.h.db.AllocSize), b.tx.Size())
	}
	return usage
}
