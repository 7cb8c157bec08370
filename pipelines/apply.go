package pipelines

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/table"
	"nekoq/pipelines/steps"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/sandbox"
	"nekoq/services/state"
	"nekoq/services/wire"
)

const (
	// maxCredentialBytes fits an operating system's CA bundle, also percent-encoded in a URL.
	maxCredentialBytes = 384 << 10
	// maxSpecBytes applies to the JSON with secrets resolved. It fits a bundle in both source and sink, and a pipeline file.
	maxSpecBytes = 896 << 10
)

// randomID returns 2n hexadecimal digits.
func randomID(n int) string {
	id := make([]byte, n)
	_, _ = rand.Read(id) // it never fails
	return hex.EncodeToString(id)
}

// sizeOf returns the bytes that a part of an assignment takes.
func sizeOf(v any) int {
	text, _ := json.Marshal(v) // it was decoded from JSON
	return len(text)
}

func checkSize(spec *api.Spec) error {
	if size := sizeOf(spec); size > maxSpecBytes {
		return errs.New(errs.TooLarge, "the definition has %d bytes with its secrets, and the limit is %d; split the pipeline",
			size, maxSpecBytes)
	}
	return nil
}

// checkDepth keeps a definition within what a file can hold.
func checkDepth(spec *api.Spec) error {
	decoder := json.NewDecoder(strings.NewReader(fielddiff.Text(spec)))
	decoder.UseNumber()
	for depth := 0; depth <= api.MaxDepth; {
		switch token, err := decoder.Token(); {
		case err != nil: // the end
			return nil
		case token == json.Delim('{'), token == json.Delim('['):
			depth++
		case token == json.Delim('}'), token == json.Delim(']'):
			depth--
		}
	}
	return errs.New(errs.TooLarge, "the definition is nested more than %d levels deep; flatten it", api.MaxDepth)
}

// change is an Apply request after it has been compared with the stored pipeline.
type change struct {
	table.Apply
	spec    *api.Spec // with its literal credentials
	old     *api.Spec // likewise; nil for a new pipeline
	outcome string

	shownKeepAMQP *bool // after the change
	impliesAccept bool  // spec has dropped_partitions, which is not stored
	ifRevision    *uint64
}

// checkRevision enforces if_revision. The applier rejects the command if Base changes afterwards.
func (c *change) checkRevision() error {
	switch {
	case c.ifRevision == nil || *c.ifRevision == c.Base:
		return nil
	case *c.ifRevision == 0:
		return errs.New(errs.AlreadyExists, "pipeline %q already exists; choose another name, or edit that pipeline", c.Name)
	case c.Base == 0:
		return errs.New(errs.NotFound, "pipeline %q not found; create it again", c.Name)
	}
	return errs.New(errs.RevisionMismatch, "pipeline %q is at revision %d, not %d; review what has changed, and try again",
		c.Name, c.Base, *c.ifRevision)
}

// Apply creates or updates a pipeline.
func (s *Service) Apply(ctx context.Context, r *api.ApplyRequest) (*api.Applied, error) {
	if r.DryRun {
		return s.dryRun(ctx, r)
	}
	c, err := s.validate(ctx, r)
	if err != nil {
		return nil, err
	}

	warnings, err := s.warningsOf(ctx, c.spec)
	if err != nil {
		return nil, err
	}

	result, err := s.commit(ctx, table.KindApply, &c.Apply, s.checkerOf(c), func() ([]write, error) { return s.planTopology(ctx, c) })
	if err != nil {
		return nil, err
	}
	applied, err := decodeResult[table.Applied](result)
	if err != nil {
		return nil, err
	}

	pipeline, err := s.describe(ctx, replica.Stale, r.Name)
	if err != nil {
		return nil, err
	}
	return &api.Applied{Outcome: applied.Outcome, Pipeline: *pipeline, Warnings: warnings}, nil
}

// validate returns the change that a request makes.
func (s *Service) validate(ctx context.Context, r *api.ApplyRequest) (*change, error) {
	if err := api.CheckName(r.Name); err != nil {
		return nil, err
	}
	spec, err := r.Clone()
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "the definition is not valid JSON: %v", err)
	}

	c := &change{Apply: table.Apply{Name: r.Name, ID: randomID(6), Reset: r.Reset}, spec: spec, ifRevision: r.IfRevision}
	if err := replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error { return s.prepare(ctx, view, c) }); err != nil {
		return nil, err
	}
	if err := checkLiteralTLS(c.spec); err != nil {
		return nil, err
	}
	if err := steps.ValidateContext(withCallersTurn(ctx), c.spec.Steps); err != nil { // may wait, so it holds no view
		return nil, err
	}
	return c, nil
}

// withCallersTurn makes users take turns at compiling and trying steps.
func withCallersTurn(ctx context.Context) context.Context {
	return sandbox.WithOwner(ctx, "user "+auth.FromContext(ctx).Name)
}

// checkRoom rejects a new pipeline of the caller as the applier would.
func checkRoom(ctx context.Context, view *state.View, owners owner.Checker) error {
	caller, err := owners.Caller(ctx)
	if err != nil {
		return err
	}
	return table.CheckRoom(view, caller.User)
}

// prepare validates a change and completes its command.
func (s *Service) prepare(ctx context.Context, view *state.View, c *change) error {
	var sealed *api.Spec
	old, err := table.Get(view, c.Name)
	switch {
	case errs.Has(err, errs.NotFound):
		err = checkRoom(ctx, view, s.deps.Owners)
	case err == nil:
		c.Base = old.Revision
		if sealed, err = storedSpec(&old.Pipeline); err == nil {
			c.old, err = sealed.Clone()
		}
	}
	if err != nil {
		return err
	}
	if err := c.checkRevision(); err != nil {
		return err
	}
	if c.old != nil {
		if err := wire.RequireSupportedClient(ctx, "update a pipeline"); err != nil {
			return err
		}
		_ = s.unseal(c.Name, c.old) // credentials whose key is lost must be sent again
	}

	restored, err := restoreHidden(c.spec, c.old)
	if err != nil {
		return err
	}
	if err := checkExpanded(c.spec, c.old); err != nil {
		return err
	}
	if err := validateSubmitted(c.spec); err != nil {
		return err
	}
	c.prepareKeepAMQP(old)
	if err := c.prepareAccept(view, old); err != nil {
		return err
	}
	resolved, err := s.grantSecrets(ctx, view, c)
	if err != nil {
		return err
	}

	if _, err := selectionOf(&resolved.spec.Source); err != nil {
		return err
	}

	caller, err := s.deps.Owners.Caller(ctx)
	if err != nil {
		return err
	}
	c.Approval = resolved.approvedBy(caller)

	c.Parallel = uint8(max(c.spec.Parallel, 1))
	c.HoldsLog = holdsLog(c.spec)
	if old != nil {
		c.ReplacedTables = c.replacedTables()
		c.Restart = c.Parallel != old.Parallel || !sameJSON(c.spec.Source, c.old.Source) || !sameJSON(c.spec.Sink, c.old.Sink) ||
			!slices.Equal(c.spec.Accept, c.old.Accept) || c.KeepAMQP != nil
		if err := checkRestored(restored, resolved, old); err != nil {
			return err
		}
		if err := s.checkSourceChange(ctx, view, c, resolved.spec, old); err != nil {
			return err
		}
	}

	c.Spec, err = s.encodeSpec(c.Name, c.specToStore(), sealed)
	c.outcome = c.Outcome(old)
	return err
}

// validateSubmitted checks a definition before its secrets are resolved.
func validateSubmitted(spec *api.Spec) error {
	if err := checkSize(spec); err != nil {
		return err
	}
	if err := checkDepth(spec); err != nil {
		return err
	}
	return spec.Validate()
}

// grantSecrets checks that the caller may read the secrets, and returns the definition with their values.
func (s *Service) grantSecrets(ctx context.Context, view *state.View, c *change) (*resolved, error) {
	spec, err := c.spec.Clone()
	if err != nil {
		return nil, err
	}
	r, err := s.resolve(ctx, view, c.Name, spec, func(d auth.Demand) error {
		c.Grants = append(c.Grants, d.Resource.String())
		return s.require(ctx, d)
	})
	if replica.Awaits(ctx, err) {
		r = &resolved{spec: spec} // approves no destination
	} else if err != nil {
		return nil, err
	}

	slices.Sort(c.Grants)
	c.Grants = slices.Compact(c.Grants)
	return r, validateResolved(spec)
}

// validateResolved checks a definition that contains the values of its secrets.
func validateResolved(spec *api.Spec) error {
	if err := checkSize(spec); err != nil {
		return err
	}
	return spec.Validate()
}

// checkRestored rejects a credential that was sent back hidden, if a configuration item has redirected it.
func checkRestored(restored []string, r *resolved, old *table.Entry) error {
	for _, field := range r.redirected(&old.Approval) {
		if slices.Contains(restored, field) {
			return outgoing.ErrSecretNeeded(field, "an address in a configuration item")
		}
	}
	return nil
}

// checkSourceChange rejects a change that would void the position without a reset, or abandon a
// replication slot, which fills the database's disk.
func (s *Service) checkSourceChange(ctx context.Context, view *state.View, c *change, resolved *api.Spec, old *table.Entry) error {
	moved := false
	if before, err := s.resolveStored(ctx, view, &old.Pipeline); err == nil {
		was, now := locationsOf(&before.spec.Source), locationsOf(&resolved.Source)
		moved = len(was) > 0 && len(now) > 0 && !slices.ContainsFunc(was, func(l string) bool { return slices.Contains(now, l) })
	}

	if old.HoldsLog && old.Tasks[0].Token != 0 && (moved || !c.HoldsLog) {
		return errs.New(errs.FailedPrecond, "source: this change would leave the replication slot of pipeline %q behind in PostgreSQL; "+
			"delete the pipeline, which drops the slot, and apply it again; a reset is not enough", c.Name).With(errs.Detail{Field: "source"})
	}

	var field string
	switch {
	case c.Reset:
		return nil
	case moved || !sameJSON(identityOf(c.spec.Source), identityOf(c.old.Source)):
		field = "source"
	case c.spec.Copies() != c.old.Copies() || c.spec.Follows() != c.old.Follows():
		field = "mode"
	default:
		return nil
	}
	return errs.New(errs.FailedPrecond,
		"%s: the position of pipeline %q belongs to its current %s; apply with reset to start over, or use another name", field, c.Name, field).
		With(errs.Detail{Field: field, Help: "set reset (nekoq pipeline apply --reset)"})
}

// locationsOf returns each host of a resolved source with the database, as far as they are known.
func locationsOf(source *api.Source) (locations []string) {
	if d := source.Database(); d != nil {
		for _, text := range credential.PerHost(d.URL.Value) {
			if u, ok := parseDatabaseURL(text); ok {
				locations = append(locations, u.location)
			}
		}
	}
	return locations
}

// identityOf returns the parts of a source that its position depends on.
func identityOf(source api.Source) api.Source {
	if source.Postgres != nil {
		source.Postgres = &api.DatabaseSource{}
	}
	if source.MySQL != nil {
		source.MySQL = &api.DatabaseSource{}
	}
	if f := source.File; f != nil {
		source.File = &api.FileSource{Path: f.Path, Format: f.Format, Delimiter: f.Delimiter}
	}
	if k := source.Kafka; k != nil {
		source.Kafka = &api.Kafka{Topic: k.Topic}
	}
	if p := source.Plugin; p != nil {
		source.Plugin = &api.Plugin{Name: p.Name, Config: p.Config}
	}
	return source
}

// dryRun returns what Apply would do.
func (s *Service) dryRun(ctx context.Context, r *api.ApplyRequest) (*api.Applied, error) {
	c, err := s.validate(ctx, r)
	if err != nil {
		return nil, err
	}
	if _, err := s.planTopology(ctx, c); err != nil {
		return nil, err
	}
	if err := s.checkAlone(ctx, c); err != nil {
		return nil, err
	}

	warnings, err := s.warningsOf(ctx, c.spec)
	if err != nil {
		return nil, err
	}

	pipeline := &api.Pipeline{Name: c.Name, Desired: api.Running, Status: api.Status{State: api.Pending}, Tasks: []api.TaskStatus{}}
	if c.old != nil {
		if pipeline, err = s.describe(ctx, replica.Stale, c.Name); err != nil {
			return nil, err
		}
	}

	hideAll(c.spec)
	c.spec.KeepAMQP = c.shownKeepAMQP
	applied := &api.Applied{Outcome: c.outcome, Pipeline: *pipeline, Warnings: warnings}
	applied.Pipeline.Spec = *c.spec
	if c.old != nil && auth.May(ctx, s.deps.Auth, api.Get.Needs(&r.Ref)) {
		applied.Fields = fielddiff.Shorten(fielddiff.Compare(&pipeline.Spec, c.spec))
	}
	return applied, nil
}

// holdsLog reports whether the source has a replication slot.
func holdsLog(spec *api.Spec) bool { return spec.Source.Postgres != nil && spec.Follows() }
