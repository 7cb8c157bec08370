package table

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/warehouse/config/api"
)

// The stored encodings list every field explicitly. A field that is added to an API type is not stored
// until it is added here too, which changes testdata/formats.golden.

// Release is a row of History.
type Release api.Release

// Fields defines the stored encoding.
func (r *Release) Fields(c *record.Codec) {
	c.Uint(&r.Number)
	contentFields(c, &r.Content)
	stampFields(c, &r.Stamp)
	c.String(&r.By)
	c.Uint(&r.From)
	c.String(&r.Gray)
	c.Bool(&r.Imported)
}

// Group is a row of Groups, and the payload and result of KindGroupPut.
type Group api.Group

// Fields defines the stored encoding.
func (g *Group) Fields(c *record.Codec) {
	c.String(&g.Name)
	c.String(&g.Description)
	record.List(c, &g.Quotes, (*record.Codec).String)
	stampFields(c, &g.Stamp)
	if c.Since(clusterversion.ConfigReview, g.Review != nil) {
		record.Optional(c, &g.Review, (*record.Codec).Bool)
	}
}

// Scope is a row of Scopes, and the payload and result of KindScopePut.
type Scope api.Scope

// Fields defines the stored encoding.
func (s *Scope) Fields(c *record.Codec) {
	c.String(&s.Name)
	record.Int(c, &s.Priority)
	ruleFields(c, &s.Rule)
	c.String(&s.Area)
	stampFields(c, &s.Stamp)
}

// Name is the payload of KindGroupDelete and KindScopeDelete.
type Name struct{ Name string }

// Fields defines the stored encoding.
func (n *Name) Fields(c *record.Codec) { c.String(&n.Name) }

// Fields defines the stored encoding.
func (r *Row) Fields(c *record.Codec) {
	c.Uint(&r.ID)
	c.Uint(&r.LastRelease)
	itemFields(c, &r.Item)

	hasReview := r.Deletion != nil || len(r.Authors)+len(r.Seen) > 0 || r.ServedImport != 0 || r.ReviewedFrom != 0 || r.DraftOnly
	if c.More(len(r.Bases) > 0 || hasReview) {
		record.Map(c, &r.Bases, (*record.Codec).Uint)
	}
	if c.More(hasReview) {
		record.Optional(c, &r.Deletion, stampFields)
		c.StringMap(&r.Authors)
		record.Map(c, &r.Seen, (*record.Codec).Uint)
		c.Uint(&r.ServedImport)
		c.Uint(&r.ReviewedFrom)
		c.Bool(&r.DraftOnly)
	}
	record.Tagged(c, 142, clusterversion.InheritedSecrets, &r.WasSecret, (*record.Codec).Bool)
}

// Fields defines the stored encoding.
func (n *Counters) Fields(c *record.Codec) {
	c.Uint(&n.NextID)
	c.Uint(&n.Items)
	c.Uint(&n.Revision)
}

// Fields defines the stored encoding.
func (o *Op) Fields(c *record.Codec) {
	record.String(c, &o.Verb)
	addressFields(c, &o.Address)
	record.Optional(c, &o.IfRevision, (*record.Codec).Uint)
	record.Optional(c, &o.Content, contentFields)
	c.Bytes(&o.Bytes)
	record.Optional(c, &o.SchemaHash, (*record.Codec).String)
	c.String(&o.Comment)
	c.String(&o.Origin)
	c.Uint(&o.Number)
	record.Optional(c, &o.At, (*record.Codec).Time)
	record.Optional(c, &o.Description, (*record.Codec).String)
	record.Optional(c, &o.ReadOnly, (*record.Codec).Bool)
	record.Optional(c, &o.Schema, contentFields)
	c.Bytes(&o.SchemaBytes)
	c.String(&o.Gray)
	record.Optional(c, &o.Priority, record.Int)
	record.Optional(c, &o.Rule, ruleFields)

	if c.Writing() {
		parts := slices.Concat(o.optionParts(), o.Parts)
		record.List(c, &parts, record.Struct)
	} else {
		record.List(c, &o.Parts, record.Struct)
		o.takeOptionParts()
	}

	record.Tagged(c, 140, clusterversion.ConfigConflicts, &o.Force, (*record.Codec).Bool)
	record.Tagged(c, 141, clusterversion.InheritedSecrets, &o.PlainByDefault, (*record.Codec).Bool)
}

// The kinds of the parts that store options of an op, because the encoding of a Batch has no room for another field.
const (
	partUsedBy    = "used_by"
	partDraftOnly = "draft_only"
	partFromDraft = "from_draft"
)

func (o *Op) optionParts() (parts []Part) {
	if o.UsedBy != "" {
		parts = append(parts, Part{Kind: partUsedBy, Name: o.UsedBy})
	}
	if o.DraftOnly {
		parts = append(parts, Part{Kind: partDraftOnly})
	}
	if o.FromDraft {
		parts = append(parts, Part{Kind: partFromDraft})
	}
	return parts
}

// takeOptionParts is the reverse of optionParts.
func (o *Op) takeOptionParts() {
	for ; len(o.Parts) > 0; o.Parts = o.Parts[1:] {
		switch p := &o.Parts[0]; p.Kind {
		case partUsedBy:
			o.UsedBy = p.Name
		case partDraftOnly:
			o.DraftOnly = true
		case partFromDraft:
			o.FromDraft = true
		default:
			return
		}
	}
	o.Parts = nil
}

// Fields defines the stored encoding.
func (p *Part) Fields(c *record.Codec) {
	c.String(&p.Kind)
	record.Optional(c, &p.Content, contentFields)
	c.Bytes(&p.Bytes)
	record.Optional(c, &p.Release, releaseFields)
	c.String(&p.Name)
	record.Int(c, &p.Priority)
	record.Optional(c, &p.Rule, ruleFields)
	record.Optional(c, &p.At, (*record.Codec).Time)
	c.String(&p.Comment)
}

// Fields defines the stored encoding.
func (b *Batch) Fields(c *record.Codec) { record.List(c, (*[]Op)(b), record.Struct) }

// Fields defines the stored encoding.
func (w *WriteResult) Fields(c *record.Codec) {
	record.Optional(c, &w.Item, itemFields)
	record.List(c, &w.Changed, (*record.Codec).Bool)
	if w.Item != nil && c.More(w.Item.Deletion != nil) {
		record.Optional(c, &w.Item.Deletion, stampFields)
	}
}

// Fields defines the stored encoding.
func (l *Look) Fields(c *record.Codec) {
	c.String(&l.User)
	record.List(c, &l.Drafts, func(c *record.Codec, d *SeenDraft) {
		addressFields(c, &d.Address)
		c.Uint(&d.Revision)
	})
}

// Fields defines the stored encoding.
func (p *Prune) Fields(c *record.Codec) { record.List(c, &p.Items, record.Struct) }

// Fields defines the stored encoding.
func (p *PruneItem) Fields(c *record.Codec) {
	addressFields(c, &p.Address)
	c.Uint(&p.Through)
	c.Bool(&p.RemoveRow)
	c.Uint(&p.Revision)
}

// Fields defines the stored encoding.
func (r *Report) Fields(c *record.Codec) {
	c.String(&r.Node)
	record.List(c, &r.Listeners, listenerFields)
	record.Int(c, &r.Omitted)
	c.Time(&r.Time)
}

// Fields defines the stored encoding.
func (f *DeleteReports) Fields(c *record.Codec) { c.Time(&f.Before) }

func addressFields(c *record.Codec, a *api.Address) {
	c.String(&a.Area)
	c.String(&a.Group)
	c.String(&a.Key)
}

func contentFields(c *record.Codec, x *api.Content) {
	c.String(&x.Type)
	record.Int(c, &x.Size)
	c.String(&x.Hash)

	var flags uint8
	if x.Refs {
		flags |= hasRefs
	}
	if x.Secret {
		flags |= isSecret
	}
	if x.Filters {
		flags |= hasFilters
	}
	if x.Escapes {
		flags |= hasEscapes
	}
	record.Uint(c, &flags)
	if flags > hasRefs|isSecret|hasFilters|hasEscapes {
		c.Fail("unknown content flags")
	}
	x.Refs = flags&hasRefs != 0
	x.Secret = flags&isSecret != 0
	x.Filters = flags&hasFilters != 0
	x.Escapes = flags&hasEscapes != 0
}

// The bits of a content's stored flags.
const (
	hasRefs = 1 << iota
	isSecret
	hasFilters // from clusterversion.ConfigDependants
	hasEscapes // from clusterversion.EscapedReferences
)

func stampFields(c *record.Codec, s *api.Stamp) {
	c.Uint(&s.Revision)
	c.Time(&s.Time)
	c.String(&s.Actor)
	c.String(&s.Comment)
}

func ruleFields(c *record.Codec, r *api.Rule) {
	record.List(c, &r.IPs, (*record.Codec).String)
	record.Map(c, &r.Labels, func(c *record.Codec, values *[]string) { record.List(c, values, (*record.Codec).String) })
	c.Float(&r.Percent)
}

func releaseFields(c *record.Codec, r *api.Release) { (*Release)(r).Fields(c) }

func draftFields(c *record.Codec, d *api.Draft) {
	contentFields(c, &d.Content)
	stampFields(c, &d.Stamp)
	c.Uint(&d.Base)
}

func scheduledFields(c *record.Codec, s *api.Scheduled) {
	contentFields(c, &s.Content)
	stampFields(c, &s.Stamp)
	c.Time(&s.At)
}

func grayFields(c *record.Codec, g *api.Gray) {
	c.String(&g.Name)
	record.Int(c, &g.Priority)
	ruleFields(c, &g.Rule)
	contentFields(c, &g.Content)
	stampFields(c, &g.Stamp)
}

func itemFields(c *record.Codec, i *api.Item) {
	addressFields(c, &i.Address)
	c.String(&i.Description)
	c.Bool(&i.ReadOnly)
	record.Optional(c, &i.Schema, contentFields)
	c.Bool(&i.Deleted)
	c.Uint(&i.Revision)
	stampFields(c, &i.Created)
	record.Optional(c, &i.Release, releaseFields)
	record.Optional(c, &i.Draft, draftFields)
	record.Optional(c, &i.Scheduled, scheduledFields)
	record.List(c, &i.Gray, grayFields)
}

func listenerFields(c *record.Codec, l *api.Listener) {
	c.String(&l.Client)
	c.String(&l.Addr)
	c.StringMap(&l.Labels)
	c.String(&l.Door)
	c.String(&l.Node)
	c.String(&l.Area)
	c.String(&l.Group)
	c.String(&l.Key)
	c.String(&l.Hash)
	c.Time(&l.Since)
}
