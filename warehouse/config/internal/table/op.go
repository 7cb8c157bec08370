package table

import (
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/warehouse/config/api"
)

// Verb is the action of an Op.
type Verb string

// The verbs. They are stored in the log, so existing ones must not change.
const (
	DoDraft       Verb = "draft"
	DoDiscard     Verb = "discard"
	DoPublish     Verb = "publish" // publishes Content or, if it is nil, the draft
	DoSchedule    Verb = "schedule"
	DoUnschedule  Verb = "unschedule"
	DoFire        Verb = "fire"     // publishes a due release; Number is the revision at which it was scheduled
	DoRollback    Verb = "rollback" // to the release Number; Content, if set, is that release encrypted
	DoDelete      Verb = "delete"
	DoSettings    Verb = "settings"
	DoGray        Verb = "gray"
	DoGrayDrop    Verb = "gray_drop"
	DoGrayPromote Verb = "gray_promote"
	DoImport      Verb = "take_in" // imports an item with its Parts; Number is its current release

	DoDraftDeletion Verb = "draft_deletion" // from clusterversion.ConfigReview
)

// Op changes one item.
type Op struct {
	Verb Verb
	api.Address
	IfRevision *uint64
	Content    *api.Content
	// SchemaHash is the hash of the schema that Content was validated against, or empty if there was no
	// schema. The applier rejects the op if the item has a different schema by then, so that no content
	// bypasses validation. Nil skips this check.
	SchemaHash *string
	Comment    string
	Origin     string // origin of the release, such as an import; empty means a regular publish
	Number     uint64
	At         *time.Time

	Description *string
	ReadOnly    *bool
	Schema      *api.Content // size 0 removes the schema

	Gray     string
	Priority *int // nil keeps the canary release's priority
	Rule     *api.Rule

	Parts []Part

	// These are stored as parts, from clusterversion.ConfigReview.
	UsedBy    string // a group that requires review and uses the item, which the applier cannot find out
	DraftOnly bool   // the author of the draft may not publish it
	FromDraft bool   // the canary release takes the draft

	Force bool // the op may undo another change; from clusterversion.ConfigConflicts

	// PlainByDefault means that Content is plain only because its step has found no secret to override. The check of the
	// whole transaction or manifest reads it, and the applier does not.
	PlainByDefault bool

	Bytes       []byte
	SchemaBytes []byte
}

// Batch is a list of ops that are applied atomically.
type Batch []Op

// Encode returns the payload of KindWrite, without a guard.
func (b Batch) Encode() []byte {
	size := 64
	for i := range b {
		size += 512 + b[i].Size()
	}
	return record.Append(make([]byte, 0, size), &b)
}

func (b Batch) onlyDeletes() bool {
	for i := range b {
		switch b[i].Verb {
		case DoDelete, DoDiscard, DoUnschedule, DoGrayDrop:
		default:
			return false
		}
	}
	return true
}

// NewDraft returns the content that the op saves as the draft, or nil.
func (o *Op) NewDraft() *api.Content {
	if o.Verb == DoDraft {
		return o.Content
	}
	return o.partContent(api.PartDraft)
}

// partContent returns the content of the op's first part of a kind, or nil.
func (o *Op) partContent(kind string) *api.Content {
	if i := slices.IndexFunc(o.Parts, func(p Part) bool { return p.Kind == kind }); i >= 0 {
		return o.Parts[i].Content
	}
	return nil
}

// Size returns the total size of the op's contents and schema in bytes.
func (o *Op) Size() int {
	n := len(o.Bytes) + len(o.SchemaBytes)
	for i := range o.Parts {
		n += len(o.Parts[i].Bytes)
	}
	return n
}

// DecodeWrite decodes a payload, and rejects contents that do not have their declared size.
func DecodeWrite(payload []byte) (Write, error) {
	write, err := record.Decode[Write](payload)
	if err != nil {
		return Write{}, err
	}

	sizeMatches := func(c *api.Content, b []byte) bool {
		return (c == nil && len(b) == 0) || (c != nil && c.Size == len(b))
	}
	for i := range write.Ops {
		o := &write.Ops[i]
		ok := sizeMatches(o.Content, o.Bytes) && sizeMatches(o.Schema, o.SchemaBytes)
		for j := range o.Parts {
			ok = ok && sizeMatches(o.Parts[j].Content, o.Parts[j].Bytes)
		}
		if !ok {
			return Write{}, errs.Damaged("a configuration batch", "the content of %s does not have its declared size", o.Path())
		}
	}
	return write, nil
}

// WriteResult is the result of KindWrite. Item is the updated item if the batch had a single op. Changed
// reports for each op whether it changed anything.
type WriteResult struct {
	Item    *api.Item
	Changed []bool
}
