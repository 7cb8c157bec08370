package config

import (
	"bytes"
	"cmp"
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

// importBatch holds the items and options of one import or clone.
type importBatch struct {
	items    []api.Archived
	ifExists string
	draft    bool
	byAdmin  bool // the caller may also change the items' settings
	force    bool
	dryRun   bool
	comment  string
	by       string
	pending  candidates // the contents that the batch publishes
	secrets  secretDefaults
	warnings map[api.Address][]string
	sources  map[api.Address]api.Content // of a clone, by the address of the copy
}

// warn adds a warning to the step of an item, unless it is empty.
func (b *importBatch) warn(a api.Address, warning string) {
	if warning != "" {
		b.warnings[a] = append(b.warnings[a], warning)
	}
}

// setFlags decides how the references of a content resolve. A copy resolves as its original does. row may be nil.
func (b *importBatch) setFlags(v *state.View, a api.Address, row *table.Row, c *api.Content, text []byte, escapes *bool) {
	if source, isClone := b.sources[a]; isClone {
		c.Refs, c.Filters, c.Escapes = source.Refs, source.Filters, source.Escapes
		return
	}

	c.Escapes = importedEscapes(v, row, c, text, escapes)
	if row == nil {
		return
	}
	for existing := range row.CurrentContents {
		if existing.Hash == c.Hash {
			c.Refs, c.Filters = existing.Refs, existing.Filters
			return
		}
	}
}

// importItems validates a batch and writes it atomically, in one command.
func (s *Service) importItems(ctx context.Context, batch importBatch) (*api.Outcome, error) {
	switch batch.ifExists {
	case "":
		batch.ifExists = api.IfExistsFail
	case api.IfExistsFail, api.IfExistsSkip, api.IfExistsOverwrite:
	default:
		return nil, errs.Invalid("if_exists", batch.ifExists, "fail, skip or overwrite")
	}
	if err := checkText("comment", batch.comment); err != nil {
		return nil, err
	}
	ctx, err := withForce(ctx, batch.force)
	if err != nil {
		return nil, err
	}
	if len(batch.items) > api.MaxIntake {
		return nil, errs.New(errs.TooLarge, "%d items exceeds the limit of %d per request; import them in batches, as nekoq config import does",
			len(batch.items), api.MaxIntake).
			With(errs.Detail{Field: "items", Value: itoa(len(batch.items)), Limit: itoa(api.MaxIntake)})
	}
	if err := memory.FromContext(ctx).Cover(memory.SizeOf(batch.items)); err != nil { // the request was compressed
		return nil, err
	}
	for i := range batch.items {
		if err := normalizeText(&batch.items[i]); err != nil {
			return nil, err
		}
		if err := s.authorizeItem(ctx, &batch, &batch.items[i]); err != nil {
			return nil, itemError(&batch.items[i], err)
		}
	}

	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	out := &api.Outcome{Steps: []api.Step{}}
	ops, err := s.planImport(ctx, v, &batch, out)
	if err == nil {
		err = staleReporter{ctx, s}.warnOfImport(v, &batch, ops, out.Steps)
	}
	if err == nil && batch.dryRun {
		markForced(ctx, v, ops)
		err = newReviewSet(s, v).checkDryRun(ctx, ops)
	}
	if err == nil && batch.dryRun {
		out.Problems, err = s.dependants.checkOps(ctx, v, ops...)
	}
	if err == nil {
		warnOfStaleAfter(v, ops, out.Steps)
	}
	v.Release()
	if err != nil || batch.dryRun || len(ops) == 0 {
		return out, err
	}

	w, err := s.write(ctx, ops...)
	out.Revision = w.revision
	out.Problems = w.problems
	return out, err
}

// authorizeItem checks that the caller may read everything that an item's contents reference, and that one who is
// no administrator may draft the item.
func (s *Service) authorizeItem(ctx context.Context, batch *importBatch, item *api.Archived) error {
	var demands []auth.Demand
	if !batch.byAdmin {
		demands = api.WriteDraft.Needs(&api.WriteRequest{Address: item.Address})
	}
	demands = append(demands, api.NeedsOfReferences(item.Address, item.Bytes)...)
	for i := range item.Parts {
		demands = append(demands, api.NeedsOfReferences(item.Address, item.Parts[i].Bytes)...)
	}
	return auth.Ask(ctx, s.auth, demands)
}

// normalizeText converts all contents of an item to plain UTF-8, the form in which they are stored.
func normalizeText(item *api.Archived) (err error) {
	if item.Bytes, err = api.Bytes(item.Bytes).Plain(); err != nil {
		return itemError(item, err)
	}
	for i := range item.Parts {
		if item.Parts[i].Bytes, err = api.Bytes(item.Parts[i].Bytes).Plain(); err != nil {
			return itemError(item, err)
		}
	}
	return nil
}

// itemError prefixes an error with the item's path.
func itemError(item *api.Archived, err error) error {
	e := errs.From(err)
	return errs.New(e.Code, "%s: %s", item.Path(), e.Message).With(errs.Detail{Field: item.Path(), Help: e.Message})
}

// planImport returns the ops for a batch, and appends the action for each item to out.Steps.
func (s *Service) planImport(ctx context.Context, v *state.View, batch *importBatch, out *api.Outcome) (ops []table.Op, err error) {
	total := int64(0)
	seen := map[api.Address]bool{}
	batch.warnings = map[api.Address][]string{}
	if err := prepareEscapes(v, batch.items); err != nil {
		return nil, err
	}
	batch.pending = s.pendingContents(v, batch)
	batch.secrets = secretDefaults{res: s.newResolver(ctx, v, nil /* client */), newSecrets: secretsAmong(batch.items)}
	for i := range batch.items {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}
		console.Report(ctx, int64(i), int64(len(batch.items)))

		item := &batch.items[i]
		if seen[item.Address] {
			return nil, errs.Invalid("key", item.Path(), "each item only once")
		}
		seen[item.Address] = true
		op, action, err := s.planItem(ctx, v, batch, item)
		if err != nil {
			return nil, itemError(item, err)
		}
		out.Steps = append(out.Steps, api.Step{Address: item.Address, Did: action, Warning: strings.Join(batch.warnings[item.Address], "; ")})
		if op == nil {
			continue
		}
		if total += int64(op.Size()); total > s.cfg.Load().MaxImportBytes {
			return nil, errs.New(errs.TooLarge, "the contents exceed config.max_import_bytes = %d; import one group at a time, or omit the history",
				s.cfg.Load().MaxImportBytes).
				With(errs.Detail{Field: "config.max_import_bytes", Limit: itoa(s.cfg.Load().MaxImportBytes) + " bytes"})
		}
		ops = append(ops, *op)
	}
	return ops, s.items.check(v, itemsWithContent(ops)...)
}

func secretsAmong(items []api.Archived) map[api.Address]bool {
	secrets := map[api.Address]bool{}
	for i := range items {
		if items[i].Secret {
			secrets[items[i].Address] = true
		}
	}
	return secrets
}

// pendingContents returns the contents that the batch publishes, so that references between its items
// resolve during validation.
func (s *Service) pendingContents(v *state.View, batch *importBatch) candidates {
	out := candidates{}
	if batch.draft {
		return out
	}
	for i := range batch.items {
		item := &batch.items[i]
		row, exists := indexOf(v).Item(item.Address)
		if item.Unpublished || (exists && batch.ifExists == api.IfExistsSkip) {
			continue
		}
		c, err := s.describeContent(contentTypeFor(item.Address, defaultsOf(row, batch.draft), exists && item.Schema == "", item.Type), item.Bytes)
		if err == nil { // otherwise planItem reports the error
			batch.setFlags(v, item.Address, row, &c, item.Bytes, item.Escapes)
			out[item.Address] = &selection{address: item.Address, content: c, bytes: item.Bytes}
		}
	}
	return out
}

// planItem returns the op that imports an item, and the action: "create", "change", "skip" or "same". The
// op is nil for the last two.
func (s *Service) planItem(ctx context.Context, v *state.View, batch *importBatch, item *api.Archived) (*table.Op, string, error) {
	if err := item.Check(); err != nil {
		return nil, "", err
	}

	op := table.Op{
		Verb:       table.DoPublish,
		Address:    item.Address,
		Origin:     batch.by,
		Comment:    batch.comment,
		Bytes:      item.Bytes,
		IfRevision: new(uint64),
	}
	if batch.draft {
		op.Verb = table.DoDraft
	}

	row, exists := indexOf(v).Item(item.Address)
	action := "create"
	if exists && batch.ifExists == api.IfExistsSkip {
		return nil, "skip", nil
	}
	if exists {
		op.IfRevision, action = &row.Revision, "change"
	} else if _, ok := s.newResolver(ctx, v, &api.Client{}).tree.Get(item.Area); !ok {
		return nil, "", errs.New(errs.NotFound, "area %q not found; create it first", item.Area)
	}

	if !batch.byAdmin {
		op.DraftOnly = !mayPublish(ctx, s.auth, item.Address)
		batch.omitSettings(item, row)
	}

	secret, err := batch.secrets.isSecret(item.Address, batch.draft)
	if err != nil {
		return nil, "", err
	}
	secret = secret || item.Secret

	check, err := s.prepareImportContent(ctx, v, batch, item, &op, secret)
	if err != nil {
		return nil, "", err
	}
	if err := s.prepareParts(v, batch, item, &op, check); err != nil {
		return nil, "", err
	}
	if secret {
		if err := s.encryptOp(ctx, v, row, exists, &op); err != nil {
			return nil, "", err
		}
	}

	batch.warn(item.Address, staleReporter{ctx, s}.draftWarning(v, &op))

	switch {
	case !exists:
		return &op, action, table.CheckImport(&op, &table.Row{})
	case !batch.draft && isUpToDate(row, item, &op):
		return nil, "same", nil
	case batch.ifExists == api.IfExistsFail:
		return nil, "", errs.New(errs.AlreadyExists, "already exists with different content; set if_exists to skip or overwrite")
	}
	return &op, action, table.CheckImport(&op, row)
}

// omitSettings takes the description and the schema out of an item, because they would take effect at once. row may be nil.
func (b *importBatch) omitSettings(item *api.Archived, row *table.Row) {
	row = cmp.Or(row, &table.Row{})
	changesDescription := item.Description != "" && item.Description != row.Description
	changesSchema := item.Schema != "" && hashOf(api.JSON, []byte(item.Schema)) != row.SchemaHash()
	if changesDescription || changesSchema {
		b.warn(item.Address, "its description and schema are not imported, because changing them needs the permission admin")
	}
	item.Description = ""
	item.Schema = ""
}

// isUpToDate reports whether row already has everything that op would import. It ignores the history,
// because an existing item keeps its own.
func isUpToDate(row *table.Row, item *api.Archived, op *table.Op) bool {
	switch {
	case op.Content != nil && (row.Release == nil || row.Release.Content != *op.Content):
		return false
	case item.Description != "" && item.Description != row.Description, op.ReadOnly != nil && !row.ReadOnly:
		return false
	case op.Schema != nil && (row.Schema == nil || *row.Schema != *op.Schema):
		return false
	}

	return !slices.ContainsFunc(op.Parts, func(p table.Part) bool { return !hasPart(row, &p) })
}

// hasPart reports whether importing a part would leave row as it is.
func hasPart(row *table.Row, p *table.Part) bool {
	switch p.Kind {
	case api.PartDraft:
		return row.Draft != nil && row.Draft.Content == *p.Content
	case api.PartScheduled:
		return row.Scheduled != nil && row.Scheduled.Content == *p.Content && row.Scheduled.At.Equal(*p.At)
	case api.PartGray:
		return slices.ContainsFunc(row.Gray, func(g api.Gray) bool {
			return g.Name == p.Name && g.Content == *p.Content && g.Priority == p.Priority && reflect.DeepEqual(g.Rule, *p.Rule)
		})
	}
	return true
}

// contentChecker validates a content of the item being imported, and returns its metadata. escapes is the flag
// from the archive.
type contentChecker func(typ string, b []byte, escapes *bool) (api.Content, error)

// withholdingDetails returns a contentChecker whose errors do not quote the content.
func withholdingDetails(check contentChecker) contentChecker {
	return func(typ string, b []byte, escapes *bool) (api.Content, error) {
		c, err := check(typ, b, escapes)
		return c, withoutDetails(err)
	}
}

// prepareImportContent validates an item's description, schema and published content, and sets them in
// op. It returns the checker for the item's other contents.
func (s *Service) prepareImportContent(
	ctx context.Context, v *state.View, batch *importBatch, item *api.Archived, op *table.Op, secret bool,
) (contentChecker, error) {
	if item.Description != "" {
		if err := checkText("description", item.Description); err != nil {
			return nil, err
		}
		op.Description = &item.Description
	}

	row, exists := indexOf(v).Item(item.Address)
	describe := func(typ string, b []byte, escapes *bool) (api.Content, error) {
		c, err := s.describeContent(typ, b)
		batch.setFlags(v, item.Address, row, &c, b, escapes)
		return c, err
	}
	check := func(typ string, b []byte, escapes *bool) (api.Content, error) {
		c, err := describe(contentTypeFor(item.Address, defaultsOf(row, batch.draft), exists, typ), b, escapes)
		if err != nil {
			return c, err
		}
		return c, s.checkContent(ctx, v, item.Address, c, b, batch.pending)
	}

	// An imported schema takes precedence over the stored one.
	if item.Schema != "" {
		op.SchemaBytes = []byte(item.Schema)
		op.Schema = &api.Content{Type: api.JSON, Size: len(op.SchemaBytes), Hash: hashOf(api.JSON, op.SchemaBytes)}
		if len(op.SchemaBytes) > api.MaxSchema {
			return nil, errs.Invalid("schema", len(op.SchemaBytes), "at most "+itoa(api.MaxSchema)+" bytes")
		}
		schema, err := newSchema(ctx, op.SchemaBytes)
		if err != nil {
			return nil, err
		}
		check = func(typ string, b []byte, escapes *bool) (api.Content, error) {
			c, err := describe(cmp.Or(typ, format.TypeOf(item.Key)), b, escapes)
			if err != nil {
				return c, err
			}
			return c, s.checkWithSchema(ctx, v, item.Address, c, b, schema, batch.pending)
		}
	}

	if secret {
		check = withholdingDetails(check)
	}
	if item.Unpublished {
		return check, nil
	}
	c, err := check(item.Type, item.Bytes, item.Escapes)
	op.Content = &c
	return check, err
}

// Clone copies the published items of a group to another group or area.
func (s *Service) Clone(ctx context.Context, req api.CloneRequest) (*api.Outcome, error) {
	req.ToGroup = cmp.Or(req.ToGroup, req.FromGroup)

	if err := areasapi.CheckName("from_area", req.FromArea); err != nil {
		return nil, err
	}
	if err := api.CheckGroup("from_group", req.FromGroup); err != nil {
		return nil, err
	}
	if err := areasapi.CheckName("to_area", req.ToArea); err != nil {
		return nil, err
	}
	if err := api.CheckGroup("to_group", req.ToGroup); err != nil {
		return nil, err
	}

	if err := req.CheckKeys(); err != nil {
		return nil, err
	}
	if req.FromArea == req.ToArea && req.FromGroup == req.ToGroup {
		return nil, errs.Invalid("to_group", req.ToGroup, "a group or area that differs from the source")
	}

	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	list, err := s.publishedItems(ctx, v, req.FromArea, req.FromGroup, s.callerSecretAccess(ctx))
	sources := sourcesOf(v, list, &req)
	v.Release()
	if err != nil {
		return nil, err
	}

	if len(req.Keys) > 0 {
		list = slices.DeleteFunc(list, func(item api.Archived) bool { return !slices.Contains(req.Keys, item.Key) })
		for _, k := range req.Keys {
			if !slices.ContainsFunc(list, func(item api.Archived) bool { return item.Key == k }) {
				return nil, table.NotFound(api.Address{Area: req.FromArea, Group: req.FromGroup, Key: k})
			}
		}
	}

	if len(list) == 0 {
		return nil, errs.New(errs.NotFound, "from_group: %s/%s has no published items", req.FromArea, req.FromGroup).
			With(errs.Detail{Field: "from_group", Value: req.FromGroup})
	}
	for i := range list {
		if list[i].Secret && list[i].Bytes == nil {
			return nil, errs.New(errs.Forbidden,
				"from_group: %s is secret; copying it requires read permission on secret/%s; list the other keys to copy only those",
				list[i].Path(), list[i].Path()).
				With(errs.Detail{Field: "keys", Value: list[i].Key})
		}
		list[i].Area, list[i].Group = req.ToArea, req.ToGroup
	}
	return s.importItems(ctx, importBatch{
		items:    list,
		ifExists: req.IfExists,
		draft:    req.Draft,
		force:    req.Force,
		dryRun:   req.DryRun,
		comment:  req.Comment,
		by:       api.ByClone,
		byAdmin:  true,
		sources:  sources,
	})
}

// sourcesOf returns the published contents of the items that a clone copies, by the addresses of the copies.
func sourcesOf(v *state.View, list []api.Archived, req *api.CloneRequest) map[api.Address]api.Content {
	sources := map[api.Address]api.Content{}
	for i := range list {
		row, _ := indexOf(v).Item(list[i].Address)
		sources[api.Address{Area: req.ToArea, Group: req.ToGroup, Key: row.Key}] = row.Release.Content
	}
	return sources
}

// publishedItems returns copies of the published items of one area and group, without inherited items.
// Secrets are decrypted if mayReadSecret allows it, and have nil bytes otherwise. The total size is
// limited by config.max_import_bytes.
func (s *Service) publishedItems(
	ctx context.Context, v *state.View, area, group string, mayReadSecret func(api.Address) bool,
) (list []api.Archived, err error) {
	total := int64(0)
	indexOf(v).AscendIn(area, group, "", func(_ string, row *table.Row) bool {
		if row.Release == nil {
			return true
		}
		if total += int64(row.Release.Size); total > s.cfg.Load().MaxImportBytes {
			err = errs.New(errs.TooLarge, "%s/%s is larger than config.max_import_bytes = %d bytes", area, group, s.cfg.Load().MaxImportBytes).
				With(errs.Detail{Field: "config.max_import_bytes", Limit: itoa(s.cfg.Load().MaxImportBytes) + " bytes"})
			return false
		}

		var item api.Archived
		if item, err = toArchived(v, row); err != nil {
			return false
		}
		if err = memory.Reserve(ctx, len(item.Bytes)+len(item.Schema)); err != nil {
			return false
		}
		if item.Secret && mayReadSecret(item.Address) {
			item.Bytes, err = decryptContent(s.keys, item.Address, &row.Release.Content, item.Bytes)
		} else if item.Secret {
			item.Bytes = nil
		}
		if err != nil {
			return false
		}

		list = append(list, item)
		return true
	})
	return list, err
}

// toArchived converts an item to its archive form, without parts.
func toArchived(v *state.View, row *table.Row) (item api.Archived, err error) {
	item = api.Archived{Address: row.Address, Description: row.Description, Unpublished: row.Release == nil}
	if row.Release != nil {
		b, err := contentAt(v, table.ReleaseKey(row.ID, row.Release.Number), itemContent)
		if err != nil {
			return item, err
		}
		item.Type, item.Bytes, item.Secret = row.Release.Type, bytes.Clone(b), row.Release.Secret
		item.Escapes = archivedEscapes(&row.Release.Content)
	}
	if row.Schema != nil {
		b, err := contentAt(v, table.SlotKey(row.ID, table.SlotSchema), itemContent)
		if err != nil {
			return item, err
		}
		item.Schema = string(b)
	}
	return item, nil
}
