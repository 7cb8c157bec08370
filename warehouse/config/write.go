package config

import (
	"cmp"
	"context"
	"strconv"
	"time"
	"unicode/utf8"

	"nekoq/internal/clusterversion"
	"nekoq/internal/textfile"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
	"nekoq/warehouse/config/internal/table"
)

func checkText(field, text string) error {
	if len(text) > api.MaxText || !utf8.ValidString(text) {
		return errs.Invalid(field, text, "at most 256 bytes of UTF-8")
	}
	return nil
}

// schemaOf returns an item's schema, which belongs to the view, or nil if it has none.
func (s *Service) schemaOf(v *state.View, row *table.Row, known bool) (jsonSchema, error) {
	if !known || row.Schema == nil {
		return nil, nil
	}
	return contentAt(v, table.SlotKey(row.ID, table.SlotSchema), "the schema of a configuration item")
}

// writeContent validates a new content and proposes op with it. If the applier finds a different schema,
// writeContent validates against the latest one and retries.
func (s *Service) writeContent(ctx context.Context, op table.Op, typ string, b []byte, secret *bool) (*api.Item, error) {
	if err := op.Address.Check(); err != nil {
		return nil, err
	}
	b, err := api.Bytes(b).Plain()
	if err != nil {
		return nil, err
	}

	for attempt := 0; ; attempt++ {
		c, stored, schemaHash, err := s.prepareContent(ctx, &op, typ, b, secret)
		if err != nil {
			return nil, err
		}
		op.Content, op.Bytes, op.SchemaHash = &c, stored, &schemaHash
		warnings := staleReporter{ctx, s}.beforePublishingCopy(&op)

		item, err := s.writeOne(ctx, op)
		if attempt < 3 && errs.Has(err, errs.Conflict) && !table.NeedsForce(err) {
			ctx = withoutRequestID(ctx)
			continue
		}
		if err != nil {
			return nil, err
		}
		item.Warnings = append(warnings, item.Warnings...)
		return item, nil
	}
}

// withoutRequestID returns a context for proposing a rejected change again, which under its request ID
// would only return the first rejection. If the response is lost, the change may then be applied twice,
// which leaves the same content.
func withoutRequestID(ctx context.Context) context.Context {
	return command.NewContext(ctx, command.RequestID{})
}

// prepareContent validates a new content, and encrypts it if it is secret; a nil secret selects the
// default. It returns the metadata, the bytes to store, and the hash of the schema that it used.
func (s *Service) prepareContent(
	ctx context.Context, op *table.Op, typ string, b []byte, secret *bool,
) (c api.Content, stored []byte, schemaHash string, err error) {
	v, err := s.view(ctx, false /* stale */) // a node that lags would miss a secret that this content overrides
	if err != nil {
		return c, nil, "", err
	}
	defer v.Release()
	a := op.Address
	row, known := indexOf(v).Item(a)
	if !known {
		row = &table.Row{}
	}
	defaults := defaultsOf(row, op.Verb == table.DoDraft)
	typ = contentTypeFor(a, defaults, known, typ)
	isSecret, err := s.decideSecret(ctx, v, op, secret)
	if err != nil {
		return c, nil, "", err
	}

	c, err = s.describeAndCheck(ctx, v, a, typ, b, nil)
	if c.Refs && isCheckedAtCommit(ctx, op) && errs.Has(err, errs.InvalidArgument) {
		err = nil // another step may change what it refers to
	}
	if err != nil && isSecret {
		err = withoutDetails(err)
	}
	if err != nil || !isSecret {
		return c, b, row.SchemaHash(), err
	}
	if err := s.checkExpanded(v, row, a, &c, b); err != nil {
		return c, nil, "", err
	}
	c, stored, err = s.encrypt(ctx, v, row, a, c, b)
	return c, stored, row.SchemaHash(), err
}

// decideSecret reports whether the content of op is secret, and sets op.PlainByDefault.
func (s *Service) decideSecret(ctx context.Context, v *state.View, op *table.Op, requested *bool) (bool, error) {
	if requested != nil {
		return *requested, nil
	}
	defaults := secretDefaults{res: s.newResolver(ctx, v, nil /* client */)}
	isSecret, err := defaults.isSecret(op.Address, op.Verb == table.DoDraft)

	row, exists := indexOf(v).Item(op.Address)
	hasRelease := exists && row.Release != nil
	hasOtherSteps := replica.IsStep(ctx) || replica.DraftOf(ctx) != nil
	op.PlainByDefault = !isSecret && !hasRelease && hasOtherSteps && v.ClusterVersion() >= clusterversion.InheritedSecrets
	return isSecret, err
}

// isCheckedAtCommit reports whether op publishes its content in a transaction. If that content has references,
// the check of dependants validates it together with the other steps.
func isCheckedAtCommit(ctx context.Context, op *table.Op) bool {
	return op.Verb == table.DoPublish && replica.IsStep(ctx)
}

// describeAndCheck validates a new content for an item and returns its metadata.
func (s *Service) describeAndCheck(
	ctx context.Context, v *state.View, a api.Address, typ string, b []byte, pending candidates,
) (api.Content, error) {
	row, known := indexOf(v).Item(a)
	c, err := s.describeContent(contentTypeFor(a, row, known, typ), b)
	if err != nil {
		return c, err
	}
	c.Escapes = escapesOf(v, row, &c, b)
	return c, s.checkContent(ctx, v, a, c, b, pending)
}

// contentTypeFor returns typ if it is set, or else the type of the item's draft or release, or else the
// type that the key's extension implies.
func contentTypeFor(a api.Address, row *table.Row, known bool, typ string) string {
	switch {
	case typ != "":
		return typ
	case known && row.Draft != nil && row.Draft.Type != "":
		return row.Draft.Type
	case known && row.Release != nil:
		return row.Release.Type
	}
	return format.TypeOf(a.Key)
}

// Draft saves an item's draft, which clients do not receive until it is published. It creates the item if necessary.
func (s *Service) Draft(ctx context.Context, req api.WriteRequest) (*api.Item, error) {
	if err := checkText("comment", req.Comment); err != nil {
		return nil, err
	}

	ctx, err := withForce(ctx, req.Force)
	if err != nil {
		return nil, err
	}

	// A placeholder takes effect at once: it keeps other services from using an inherited value.
	draftOnly := !mayPublish(ctx, s.auth, req.Address)
	if draftOnly && req.Comment == api.PlaceholderComment {
		return nil, errs.New(errs.Forbidden, "comment: a placeholder for a secret needs the permission to write config/%s", req.Path())
	}

	return s.writeContent(ctx, table.Op{
		Verb:       table.DoDraft,
		DraftOnly:  draftOnly,
		Address:    req.Address,
		IfRevision: req.IfRevision,
		Comment:    req.Comment,
	}, req.Type, req.Bytes, req.Secret)
}

// Discard deletes an item's draft.
func (s *Service) Discard(ctx context.Context, req api.ChangeRequest) (*api.Item, error) {
	return s.changeItem(ctx, table.DoDiscard, req)
}

// Unschedule cancels a scheduled release. Its content becomes the draft. With force, another draft stays in its place.
func (s *Service) Unschedule(ctx context.Context, req api.ChangeRequest) (*api.Item, error) {
	return s.changeItem(ctx, table.DoUnschedule, req)
}

// Delete deletes an item. A rollback can restore it for as long as its history is retained.
func (s *Service) Delete(ctx context.Context, req api.ChangeRequest) (*api.Item, error) {
	return s.changeItem(ctx, table.DoDelete, req)
}

// changeItem proposes an op that needs no content.
func (s *Service) changeItem(ctx context.Context, verb table.Verb, req api.ChangeRequest) (*api.Item, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	if err := checkText("comment", req.Comment); err != nil {
		return nil, err
	}

	if req.Force && verb == table.DoDiscard {
		return nil, errs.Invalid("force", true, "no force here; this operation changes nothing that clients get")
	}
	ctx, err := withForce(ctx, req.Force)
	if err != nil {
		return nil, err
	}
	return s.writeOne(ctx, table.Op{Verb: verb, Address: req.Address, IfRevision: req.IfRevision, Comment: req.Comment})
}

// maxScheduleAhead limits how far in the future a release can be scheduled.
const maxScheduleAhead = 10 * 365 * 24 * time.Hour

func (s *Service) checkScheduleTime(at time.Time) error {
	if now := s.clock.Now(); !at.After(now) || at.After(now.Add(maxScheduleAhead)) {
		return errs.Invalid("at", at.Format(time.RFC3339), "a future time within ten years")
	}
	return nil
}

// Publish publishes the request's content or, if it has none, the draft. With req.At it schedules the
// release instead. Publishing the current content again creates no new release.
func (s *Service) Publish(ctx context.Context, req api.PublishRequest) (*api.Item, error) {
	op := table.Op{Verb: table.DoPublish, Address: req.Address, IfRevision: req.IfRevision, Comment: req.Comment}
	if err := checkText("comment", req.Comment); err != nil {
		return nil, err
	}

	if req.At != nil {
		if err := s.checkScheduleTime(*req.At); err != nil {
			return nil, err
		}
		op.Verb, op.At = table.DoSchedule, req.At
	}

	if req.Bytes == nil && req.Type != "" {
		return nil, errs.Invalid("content_type", req.Type, "no content_type without content; the draft keeps its type")
	}
	if req.Bytes == nil && req.Secret != nil {
		return nil, errs.Invalid("secret", *req.Secret, "no secret without content; the draft keeps its secret flag")
	}

	ctx, err := withForce(ctx, req.Force)
	if err != nil {
		return nil, err
	}
	if req.Bytes == nil {
		return s.publishStored(ctx, op, reviewedDraft(ctx, s, req.IfRevision))
	}
	return s.writeContent(ctx, op, req.Type, req.Bytes, req.Secret)
}

// publishStored proposes an op that publishes or schedules a content that the item already has, which
// find returns. The content is validated again, because the schema or referenced items may have changed.
// Unless the caller has set a condition, the op is conditional on the revision that was validated.
func (s *Service) publishStored(
	ctx context.Context, op table.Op, find func(v *state.View, row *table.Row) (api.Content, []byte, error),
) (*api.Item, error) {
	if err := op.Address.Check(); err != nil {
		return nil, err
	}

	ifRevision := op.IfRevision
	for attempt := 0; ; attempt++ {
		var warnings []api.StaleWarning
		rev, err := s.checkStored(ctx, op, func(v *state.View, row *table.Row) (api.Content, []byte, error) {
			warnings = staleReporter{ctx, s}.beforePublishing(v, row, &op)
			if err := s.encryptRollback(ctx, v, row, &op); err != nil {
				return api.Content{}, nil, err
			}
			return find(v, row)
		})
		if ifRevision == nil {
			op.IfRevision = &rev
		}
		if err != nil {
			return s.replayIfRetried(ctx, op, err)
		}

		item, err := s.writeOne(ctx, op)
		if ifRevision == nil && attempt < 3 && errs.Has(err, errs.RevisionMismatch) {
			ctx = withoutRequestID(ctx) // the item changed after validation
			continue
		}
		if err != nil {
			return nil, err
		}
		item.Warnings = append(warnings, item.Warnings...)
		return item, nil
	}
}

// replayIfRetried handles a failed check in publishStored. If the content is missing, an earlier attempt
// of the same request may have consumed it, so the op is proposed anyway and its request ID returns the
// first result. The op's revision condition keeps it from publishing unvalidated content.
func (s *Service) replayIfRetried(ctx context.Context, op table.Op, checkErr error) (*api.Item, error) {
	missing := errs.Has(checkErr, errs.NotFound) || errs.Has(checkErr, errs.FailedPrecond)
	if !missing || command.RequestIDFrom(ctx) == (command.RequestID{}) {
		return nil, checkErr
	}
	item, err := s.writeOne(ctx, op)
	if errs.Has(err, errs.NotFound) || errs.Has(err, errs.FailedPrecond) {
		return nil, checkErr // this error names the request field
	}
	return item, err
}

// checkStored validates the content that find returns. It returns the item's revision, which is 0 for a
// deleted item, even if validation fails.
func (s *Service) checkStored(
	ctx context.Context, op table.Op, find func(v *state.View, row *table.Row) (api.Content, []byte, error),
) (uint64, error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return 0, err
	}
	defer v.Release()

	a, future := op.Address, checkNotFuture(v, op)
	row, err := existingRow(v, a)
	if err != nil {
		return 0, cmp.Or(future, err)
	}

	rev := row.Revision
	if row.Deleted {
		rev = 0
	}

	c, b, err := find(v, &row)
	if err == nil {
		b, err = decryptContent(s.keys, a, &c, b)
	}
	if err != nil {
		return rev, cmp.Or(future, err)
	}
	return rev, cmp.Or(s.checkContent(ctx, v, a, c, b, nil), future)
}

// checkNotFuture rejects a condition that names a revision after v. A concurrent write could meet it,
// with a content that was not checked.
func checkNotFuture(v *state.View, ops ...table.Op) error {
	for i := range ops {
		if op := &ops[i]; op.IfRevision != nil && *op.IfRevision > v.Revision() {
			row, live := indexOf(v).Item(op.Address)
			return table.CheckCondition(op, cmp.Or(row, &table.Row{}), live)
		}
	}
	return nil
}

// draftOf reads the draft of an item.
func draftOf(v *state.View, row *table.Row) (c api.Content, b []byte, err error) {
	if row.Deleted {
		return c, nil, table.NotFound(row.Address)
	}
	if row.Deletion != nil {
		return c, nil, errs.New(errs.FailedPrecond, "item %s has no draft but a drafted deletion; delete the item to carry that out", row.Path())
	}
	if row.Draft == nil {
		return c, nil, errs.New(errs.FailedPrecond, "item %s has no draft", row.Path()).With(errs.Detail{Field: "draft", Value: row.Path()})
	}
	if row.Draft.IsPlaceholder() {
		return c, nil, errs.New(errs.InvalidArgument, "the secret %s has no value yet; publish it with its content", row.Path())
	}
	if err := checkStaysSecret(v, row, table.WhichDraft, &row.Draft.Content); err != nil {
		return c, nil, err
	}
	b, err = contentAt(v, table.SlotKey(row.ID, table.SlotDraft), "a configuration draft")
	return row.Draft.Content, b, err
}

// Rollback publishes the content of an older release as a new release. It also restores a deleted item.
func (s *Service) Rollback(ctx context.Context, req api.RollbackRequest) (*api.Item, error) {
	if req.Number == 0 {
		return nil, errs.Invalid("number", req.Number, "a release number (1 or greater)")
	}
	if err := checkText("comment", req.Comment); err != nil {
		return nil, err
	}
	ctx, err := withForce(ctx, req.Force)
	if err != nil {
		return nil, err
	}

	op := table.Op{Verb: table.DoRollback, Address: req.Address, IfRevision: req.IfRevision, Number: req.Number, Comment: req.Comment}
	return s.publishStored(ctx, op, func(v *state.View, row *table.Row) (api.Content, []byte, error) {
		return s.readableContentOf(v, row, "number", strconv.FormatUint(req.Number, 10))
	})
}

// encryptRollback gives the op of a rollback its content if that is concealed, so that the item stays secret.
func (s *Service) encryptRollback(ctx context.Context, v *state.View, row *table.Row, op *table.Op) error {
	if op.Verb != table.DoRollback || v.ClusterVersion() < clusterversion.InheritedSecrets {
		return nil
	}
	c, b, err := releaseOf(v, row, "number", op.Number)
	if err != nil {
		return err
	}
	conceal, err := predatesSecret(v, row, strconv.FormatUint(op.Number, 10), &c)
	if err != nil || !conceal {
		return err
	}

	c, op.Bytes, err = s.encrypt(ctx, v, row, row.Address, c, b)
	op.Content = &c
	return err
}

// releaseOf returns the content of a release. field is the request field to name in errors.
func releaseOf(v *state.View, row *table.Row, field string, number uint64) (c api.Content, b []byte, err error) {
	rel, ok, err := table.GetRelease(v, row.ID, number)
	if err != nil {
		return c, nil, err
	}
	if !ok || rel.By == api.ByDelete {
		return c, nil, errs.New(errs.NotFound, "%s: item %s has no release %d", field, row.Path(), number).
			With(errs.Detail{Field: field, Value: strconv.FormatUint(number, 10)})
	}
	b, err = contentAt(v, table.ReleaseKey(row.ID, number), "a configuration release")
	return rel.Content, b, err
}

// Settings changes an item's description, read-only flag or schema. An empty schema removes the schema.
func (s *Service) Settings(ctx context.Context, req api.SettingsRequest) (*api.Item, error) {
	if err := req.Address.Check(); err != nil {
		return nil, err
	}
	if req.Description == nil && req.ReadOnly == nil && req.Schema == nil {
		return nil, errs.New(errs.InvalidArgument, "description, read_only, schema: no change specified").
			With(errs.Detail{Field: "description", Help: "specify description, read_only or schema"})
	}

	op := table.Op{
		Verb:        table.DoSettings,
		Address:     req.Address,
		IfRevision:  req.IfRevision,
		Description: req.Description,
		ReadOnly:    req.ReadOnly,
	}
	if req.Description != nil {
		if err := checkText("description", *req.Description); err != nil {
			return nil, err
		}
	}
	if req.Schema == nil {
		return s.writeOne(ctx, op)
	}

	op.SchemaBytes = []byte(textfile.TrimMark(*req.Schema))
	op.Schema = &api.Content{Type: api.JSON, Size: len(op.SchemaBytes), Hash: hashOf(api.JSON, op.SchemaBytes)}
	if len(op.SchemaBytes) == 0 {
		return s.writeOne(ctx, op)
	}
	if len(op.SchemaBytes) > api.MaxSchema {
		return nil, errs.New(errs.TooLarge, "schema: %d bytes exceeds the limit of %d", len(op.SchemaBytes), api.MaxSchema).
			With(errs.Detail{Field: "schema", Limit: itoa(api.MaxSchema) + " bytes"})
	}

	// The item's contents must match the new schema at the revision at which it is stored.
	schema, err := newSchema(ctx, op.SchemaBytes)
	if err != nil {
		return nil, err
	}

	for attempt := 0; ; attempt++ {
		rev, err := s.checkSchema(ctx, req.Address, schema)
		if err != nil {
			return nil, err
		}
		if req.IfRevision == nil && replica.DraftOf(ctx) == nil { // a draft has revisions of its own
			op.IfRevision = &rev // the item must still be as it was validated
		}
		item, err := s.writeOne(ctx, op)
		if req.IfRevision == nil && attempt < 3 && errs.Has(err, errs.RevisionMismatch) {
			ctx = withoutRequestID(ctx)
			continue
		}
		return item, err
	}
}

// checkSchema rejects a schema that the item's current, scheduled or canary releases do not match. It
// returns the item revision that it checked.
func (s *Service) checkSchema(ctx context.Context, a api.Address, schema jsonSchema) (uint64, error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return 0, err
	}
	defer v.Release()

	row, ok := indexOf(v).Item(a)
	if !ok {
		return 0, table.NotFound(a)
	}
	res := s.newResolver(ctx, v, &api.Client{})
	defer res.scratch.Release()
	res.mayReadSecret = s.callerSecretAccess(ctx)

	validate := func(what string, c api.Content, key []byte) error {
		p := &selection{address: a, content: c, key: key}
		if !res.allow(p) {
			return errSchemaOnSecret(a)
		}
		b, _, err := res.resolve(a.Area, p)
		if err != nil {
			return err
		}
		if res.denied != nil {
			return errSchemaOnSecret(*res.denied)
		}

		if err := validateContent(ctx, c.Type, b, schema); err != nil {
			if !errs.Has(err, errs.InvalidArgument) {
				return err // validation could not run
			}
			e := errs.From(err)
			if c.Secret || res.sawSecret {
				e = errs.From(withoutDetails(err))
			}
			return errs.New(errs.Conflict, "schema: %s does not match it: %s", what, e.Message).With(errs.Detail{Field: "schema", Help: e.Message})
		}
		return nil
	}

	if row.Release != nil {
		err = validate("the release", row.Release.Content, table.ReleaseKey(row.ID, row.Release.Number))
	}
	if err == nil && row.Scheduled != nil {
		err = validate("the scheduled release", row.Scheduled.Content, table.SlotKey(row.ID, table.SlotScheduled))
	}
	for i := 0; err == nil && i < len(row.Gray); i++ {
		err = validate("the canary release "+row.Gray[i].Name, row.Gray[i].Content, table.GrayKey(row.ID, row.Gray[i].Name))
	}
	return row.Revision, err
}

// Gray creates a canary release, or changes its rule, priority or content.
func (s *Service) Gray(ctx context.Context, req api.GrayRequest) (*api.Item, error) {
	op, err := newCanaryOp(table.DoGray, req.Address, req.Name, req.Comment, req.IfRevision)
	if err != nil {
		return nil, err
	}
	if ctx, err = withForce(ctx, req.Force); err != nil {
		return nil, err
	}
	if req.Rule != nil {
		if err := req.Rule.Check("rule"); err != nil {
			return nil, err
		}
	}

	op.Priority, op.Rule = req.Priority, req.Rule
	if req.Draft {
		if req.Bytes != nil || req.Type != "" || req.Secret != nil {
			return nil, errs.Invalid("draft", true, "no content, content_type or secret with draft; the canary release gets those of the draft")
		}
		op.FromDraft = true
		return s.publishStored(ctx, op, reviewedDraft(ctx, s, req.IfRevision))
	}
	if req.Bytes != nil {
		return s.writeContent(ctx, op, req.Type, req.Bytes, req.Secret)
	}

	if req.Secret != nil {
		return nil, errs.Invalid("secret", *req.Secret, "no secret without content; the canary release keeps its secret flag")
	}
	if req.Type != "" {
		return nil, errs.Invalid("content_type", req.Type, "no content_type without content; the canary release keeps its type")
	}
	return s.writeOne(ctx, op)
}

// GrayDrop deletes a canary release.
func (s *Service) GrayDrop(ctx context.Context, req api.GrayEndRequest) (*api.Item, error) {
	op, err := newCanaryOp(table.DoGrayDrop, req.Address, req.Name, req.Comment, req.IfRevision)
	if err != nil {
		return nil, err
	}
	if ctx, err = withForce(ctx, req.Force); err != nil {
		return nil, err
	}
	return s.writeOne(ctx, op)
}

// GrayPromote publishes a canary release to all clients. References to the item then resolve to this
// content for everybody, so its own references are checked again.
func (s *Service) GrayPromote(ctx context.Context, req api.GrayEndRequest) (*api.Item, error) {
	op, err := newCanaryOp(table.DoGrayPromote, req.Address, req.Name, req.Comment, req.IfRevision)
	if err != nil {
		return nil, err
	}
	if ctx, err = withForce(ctx, req.Force); err != nil {
		return nil, err
	}
	return s.publishStored(ctx, op, func(v *state.View, row *table.Row) (api.Content, []byte, error) {
		if row.Deleted {
			return api.Content{}, nil, table.NotFound(row.Address)
		}
		which := table.WhichCanary(req.Name)
		c, b, err := contentOf(v, row, "gray", which)
		if err != nil {
			return c, nil, err
		}
		return c, b, checkStaysSecret(v, row, which, &c)
	})
}

func newCanaryOp(verb table.Verb, a api.Address, name, comment string, ifRevision *uint64) (op table.Op, err error) {
	if err := a.Check(); err != nil {
		return op, err
	}
	if err := api.CheckGroup("gray", name); err != nil {
		return op, err
	}
	if err := checkText("comment", comment); err != nil {
		return op, err
	}
	return table.Op{Verb: verb, Address: a, IfRevision: ifRevision, Gray: name, Comment: comment}, nil
}
