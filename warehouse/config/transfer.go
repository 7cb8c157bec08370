package config

import (
	"bytes"
	"context"
	"reflect"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/state"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
	"nekoq/warehouse/config/internal/table"
)

// intake is a set of contents that are taken in as a whole.
type intake struct {
	list     []api.Archived
	ifExists string
	draft    bool
	dryRun   bool
	comment  string
	by       string
	with     candidates // what is published together
}

// takeIn writes all of it in one command, or nothing.
func (s *Service) takeIn(ctx context.Context, in intake) (*api.Outcome, error) {
	switch in.ifExists {
	case "":
		in.ifExists = api.IfExistsFail
	case api.IfExistsFail, api.IfExistsSkip, api.IfExistsOverwrite:
	default:
		return nil, errs.Invalid("if_exists", in.ifExists, "fail, skip or overwrite")
	}
	if err := checkText("comment", in.comment); err != nil {
		return nil, err
	}
	if len(in.list) > api.MaxIntake {
		return nil, errs.New(errs.TooLarge, "%d items exceeds the limit of %d per request; import them in batches, as nekoq config import does", len(in.list), api.MaxIntake).
			With(errs.Detail{Field: "items", Value: itoa(len(in.list)), Limit: itoa(api.MaxIntake)})
	}
	if err := memory.FromContext(ctx).Cover(memory.SizeOf(in.list)); err != nil { // it came compressed
		return nil, err
	}
	for i := range in.list {
		if err := plainText(&in.list[i]); err != nil {
			return nil, err
		}
		if err := s.mayRefer(ctx, &in.list[i]); err != nil {
			return nil, inItem(&in.list[i], err)
		}
	}

	v, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	out := &api.Outcome{Steps: []api.Step{}}
	ops, err := s.plan(ctx, v, &in, out)
	v.Release()
	if err != nil || in.dryRun || len(ops) == 0 {
		return out, err
	}
	_, rev, err := s.write(ctx, ops...)
	out.Revision = rev
	return out, err
}

// mayRefer asks whether the caller may read what the contents of an item refer to.
func (s *Service) mayRefer(ctx context.Context, x *api.Archived) error {
	demands := api.NeedsOfReferences(x.Address, x.Bytes)
	for i := range x.Parts {
		demands = append(demands, api.NeedsOfReferences(x.Address, x.Parts[i].Bytes)...)
	}
	return auth.Ask(ctx, s.auth, demands)
}

// plainText brings everything that an archive holds of an item into the form in which it
// is stored.
func plainText(x *api.Archived) (err error) {
	if x.Bytes, err = api.Bytes(x.Bytes).Plain(); err != nil {
		return inItem(x, err)
	}
	for i := range x.Parts {
		if x.Parts[i].Bytes, err = api.Bytes(x.Parts[i].Bytes).Plain(); err != nil {
			return inItem(x, err)
		}
	}
	return nil
}

// inItem tells which item of an archive an error is about.
func inItem(x *api.Archived, err error) error {
	e := errs.From(err)
	return errs.New(e.Code, "%s: %s", x.Path(), e.Message).With(errs.Detail{Field: x.Path(), Help: e.Message})
}

func (s *Service) plan(ctx context.Context, v *state.View, in *intake, out *api.Outcome) (ops []table.Op, err error) {
	total, created := int64(0), 0
	seen := map[api.Address]bool{}
	in.with = s.together(v, in)
	for i := range in.list {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}
		console.Report(ctx, int64(i), int64(len(in.list)))

		x := &in.list[i]
		if seen[x.Address] {
			return nil, errs.Invalid("key", x.Path(), "each item only once")
		}
		seen[x.Address] = true
		op, did, err := s.planOne(ctx, v, in, x)
		if err != nil {
			return nil, inItem(x, err)
		}
		out.Steps = append(out.Steps, api.Step{Address: x.Address, Did: did})
		if op == nil {
			continue
		}
		if did == "create" {
			created++
		}
		if total += int64(op.Size()); total > s.cfg.Load().MaxImportBytes {
			return nil, errs.New(errs.TooLarge, "the contents exceed config.max_import_bytes = %d; import one group at a time, or omit the history", s.cfg.Load().MaxImportBytes).
				With(errs.Detail{Field: "config.max_import_bytes", Limit: itoa(s.cfg.Load().MaxImportBytes) + " bytes"})
		}
		ops = append(ops, *op)
	}
	return ops, s.roomFor(indexOf(v), created)
}

// together gives the contents that the intake publishes. They come at once, so each
// is checked as it will stand beside the others.
func (s *Service) together(v *state.View, in *intake) candidates {
	out := candidates{}
	if in.draft {
		return out
	}
	for i := range in.list {
		x := &in.list[i]
		row, exists := indexOf(v).Item(x.Address)
		if x.Unpublished || exists && in.ifExists == api.IfExistsSkip {
			continue
		}
		c, err := s.describe(typeAt(x.Address, row, exists && x.Schema == "", x.Type), x.Bytes)
		if err == nil { // else it is refused when its turn comes
			out[x.Address] = &candidate{address: x.Address, content: c, bytes: x.Bytes}
		}
	}
	return out
}

// planOne gives the op that takes one item in, nil when nothing is to be done.
func (s *Service) planOne(ctx context.Context, v *state.View, in *intake, x *api.Archived) (*table.Op, string, error) {
	if err := x.Check(); err != nil {
		return nil, "", err
	}

	op := table.Op{Do: table.DoPublish, Address: x.Address, By: in.by, Comment: in.comment, Bytes: x.Bytes, If: new(uint64)}
	if in.draft {
		op.Do = table.DoDraft
	}

	row, exists := indexOf(v).Item(x.Address)
	did := "create"
	if exists && in.ifExists == api.IfExistsSkip {
		return nil, "skip", nil
	}
	if exists {
		op.If, did = &row.Revision, "change"
	} else if _, ok := s.newReading(ctx, v, &api.Client{}).tree.Get(x.Area); !ok {
		return nil, "", errs.New(errs.NotFound, "area %q not found; create it first", x.Area)
	}

	secret := x.Secret || exists && row.IsSecret()
	check, err := s.intakeContent(ctx, v, in, x, &op, secret)
	if err != nil {
		return nil, "", err
	}
	if err := s.intakeParts(in, x, &op, check); err != nil {
		return nil, "", err
	}
	if secret {
		if err := s.sealAll(ctx, v, row, exists, &op); err != nil {
			return nil, "", err
		}
	}

	switch {
	case !exists:
		return &op, did, table.CheckImport(&op, &table.Row{})
	case !in.draft && holdsAll(row, x, &op):
		return nil, "same", nil
	case in.ifExists == api.IfExistsFail:
		return nil, "", errs.New(errs.AlreadyExists, "already exists with different content; set if_exists to skip or overwrite")
	}
	return &op, did, table.CheckImport(&op, row)
}

// holdsAll tells whether an item has all that would be taken in. Its history is its
// own.
func holdsAll(row *table.Row, x *api.Archived, op *table.Op) bool {
	switch {
	case op.Content != nil && (row.Release == nil || row.Release.Content != *op.Content):
		return false
	case x.Description != "" && x.Description != row.Description, op.ReadOnly != nil && !row.ReadOnly:
		return false
	case op.Schema != nil && (row.Schema == nil || *row.Schema != *op.Schema):
		return false
	}

	for i := range op.Parts {
		p := &op.Parts[i]
		switch p.Kind {
		case api.PartDraft:
			if row.Draft == nil || row.Draft.Content != *p.Content {
				return false
			}
		case api.PartScheduled:
			if row.Scheduled == nil || row.Scheduled.Content != *p.Content || !row.Scheduled.At.Equal(*p.At) {
				return false
			}
		case api.PartGray:
			at := slices.IndexFunc(row.Gray, func(g api.Gray) bool { return g.Name == p.Name })
			if at < 0 || row.Gray[at].Content != *p.Content || row.Gray[at].Priority != p.Priority || !reflect.DeepEqual(row.Gray[at].Rule, *p.Rule) {
				return false
			}
		}
	}
	return true
}

// checker checks one more content of the item that is being taken in.
type checker func(typ string, b []byte) (api.Content, error)

// withholdingDetails returns a checker whose errors quote nothing of the content.
func withholdingDetails(check checker) checker {
	return func(typ string, b []byte) (api.Content, error) {
		c, err := check(typ, b)
		return c, withoutDetails(err)
	}
}

// intakeContent checks what is to be published against the schema that comes with
// it, else against that of the item, and gives how to check the rest.
func (s *Service) intakeContent(ctx context.Context, v *state.View, in *intake, x *api.Archived, op *table.Op, secret bool) (checker, error) {
	if x.Description != "" {
		if err := checkText("description", x.Description); err != nil {
			return nil, err
		}
		op.Description = &x.Description
	}

	check := func(typ string, b []byte) (api.Content, error) {
		return s.prepareAt(ctx, v, x.Address, typ, b, in.with)
	}

	// A schema that comes along is the one that the contents must fit.
	if x.Schema != "" {
		op.SchemaBytes = []byte(x.Schema)
		op.Schema = &api.Content{Type: api.JSON, Size: len(op.SchemaBytes), Hash: hashOf(api.JSON, op.SchemaBytes)}
		if len(op.SchemaBytes) > api.MaxSchema {
			return nil, errs.Invalid("schema", len(op.SchemaBytes), "at most "+itoa(api.MaxSchema)+" bytes")
		}
		schema, err := newSchema(ctx, op.SchemaBytes)
		if err != nil {
			return nil, err
		}
		check = func(typ string, b []byte) (api.Content, error) {
			if typ == "" {
				typ = format.TypeOf(x.Key)
			}
			c, err := s.describe(typ, b)
			if err != nil {
				return c, err
			}
			return c, s.checkUnder(ctx, v, x.Address, c, b, schema, in.with)
		}
	}

	if secret {
		check = withholdingDetails(check)
	}
	if x.Unpublished {
		return check, nil
	}
	c, err := check(x.Type, x.Bytes)
	op.Content = &c
	return check, err
}

// Clone copies what is released in one group to another group or area.
func (s *Service) Clone(ctx context.Context, r api.CloneRequest) (*api.Outcome, error) {
	if r.ToGroup == "" {
		r.ToGroup = r.FromGroup
	}

	for _, c := range []struct {
		field, name string
		check       func(field, name string) error
	}{
		{"from_area", r.FromArea, areasapi.CheckName},
		{"from_group", r.FromGroup, api.CheckGroup},
		{"to_area", r.ToArea, areasapi.CheckName},
		{"to_group", r.ToGroup, api.CheckGroup},
	} {
		if err := c.check(c.field, c.name); err != nil {
			return nil, err
		}
	}

	if r.FromArea == r.ToArea && r.FromGroup == r.ToGroup {
		return nil, errs.Invalid("to_group", r.ToGroup, "a group or area that differs from the source")
	}

	v, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	list, err := s.released(ctx, v, r.FromArea, r.FromGroup, s.callerMayRead(ctx))
	v.Release()
	if err != nil {
		return nil, err
	}

	if len(r.Keys) > 0 {
		list = slices.DeleteFunc(list, func(x api.Archived) bool { return !slices.Contains(r.Keys, x.Key) })
		for _, k := range r.Keys {
			if !slices.ContainsFunc(list, func(x api.Archived) bool { return x.Key == k }) {
				return nil, table.NotFound(api.Address{Area: r.FromArea, Group: r.FromGroup, Key: k})
			}
		}
	}

	if len(list) == 0 {
		return nil, errs.New(errs.NotFound, "from_group: %s/%s has no published items", r.FromArea, r.FromGroup).
			With(errs.Detail{Field: "from_group", Value: r.FromGroup})
	}
	for i := range list {
		if list[i].Secret && list[i].Bytes == nil {
			return nil, errs.New(errs.Forbidden, "from_group: %s is secret; copying it requires read permission on secret/%s; list the other keys to copy only those", list[i].Path(), list[i].Path()).
				With(errs.Detail{Field: "keys", Value: list[i].Key})
		}
		list[i].Area, list[i].Group = r.ToArea, r.ToGroup
	}
	return s.takeIn(ctx, intake{list: list, ifExists: r.IfExists, draft: r.Draft, dryRun: r.DryRun, comment: r.Comment, by: api.ByClone})
}

// released gives what is published in exactly this area and group, with copies of
// the bytes; of secrets those that the caller may have. Together they are no more than an import
// takes.
func (s *Service) released(ctx context.Context, v *state.View, area, group string, may func(api.Address) bool) (list []api.Archived, err error) {
	prefix := string(table.ItemKey(api.Address{Area: area, Group: group}))
	total := int64(0)
	indexOf(v).Ascend(prefix, func(k string, row *table.Row) bool {
		if !strings.HasPrefix(k, prefix) {
			return false
		}
		if row.Release == nil {
			return true
		}
		if total += int64(row.Release.Size); total > s.cfg.Load().MaxImportBytes {
			err = errs.New(errs.TooLarge, "%s/%s is larger than config.max_import_bytes = %d bytes", area, group, s.cfg.Load().MaxImportBytes).
				With(errs.Detail{Field: "config.max_import_bytes", Limit: itoa(s.cfg.Load().MaxImportBytes) + " bytes"})
			return false
		}

		var x api.Archived
		if x, err = archived(v, row); err != nil {
			return false
		}
		if err = memory.Reserve(ctx, len(x.Bytes)+len(x.Schema)); err != nil {
			return false
		}
		if x.Secret && may(x.Address) {
			x.Bytes, err = s.open(x.Address, &row.Release.Content, x.Bytes)
		} else if x.Secret {
			x.Bytes = nil
		}
		if err != nil {
			return false
		}

		list = append(list, x)
		return true
	})
	return list, err
}

// archived gives an item as an archive holds it, without its parts.
func archived(v *state.View, row *table.Row) (x api.Archived, err error) {
	x = api.Archived{Address: row.Address, Description: row.Description, Unpublished: row.Release == nil}
	if row.Release != nil {
		b, err := contentAt(v, table.ReleaseKey(row.ID, row.Release.Number))
		if err != nil {
			return x, err
		}
		x.Type, x.Bytes, x.Secret = row.Release.Type, bytes.Clone(b), row.Release.Secret
	}
	if row.Schema != nil {
		b, err := contentAt(v, table.SlotKey(row.ID, table.SlotSchema))
		if err != nil {
			return x, err
		}
		x.Schema = string(b)
	}
	return x, nil
}
