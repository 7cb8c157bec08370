package config

import (
	"cmp"
	"context"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
	"nekoq/warehouse/config/internal/table"
)

// Validate reports whether a content could be published. The content is either in the request or stored in the item.
func (s *Service) Validate(ctx context.Context, req api.ValidateRequest) (*api.Validity, error) {
	if req.Area == "" && req.Group == "" && req.Which == "" {
		return s.validateWithoutItem(ctx, &req)
	}
	addr := api.Address{Area: req.Area, Group: req.Group, Key: req.Key}
	if err := addr.Check(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if err := checkAreaExists(v, req.Area); err != nil {
		return nil, err
	}

	out, err := s.validateItem(ctx, v, addr, &req)
	if err != nil || req.Which != "" {
		return out, err
	}
	out.Secret, err = secretDefaults{res: s.newResolver(ctx, v, nil /* client */)}.isSecret(addr, false /* isDraft */)
	return out, err
}

func (s *Service) validateItem(ctx context.Context, v *state.View, addr api.Address, req *api.ValidateRequest) (*api.Validity, error) {
	stored, content, err := s.contentToValidate(v, addr, req)
	if err != nil {
		return nil, err
	}
	typ, secret := stored.Type, stored.Secret
	if secret && !s.callerSecretAccess(ctx)(addr) {
		if err := s.checkContent(ctx, v, addr, api.Content{Type: typ, Secret: true}, nil, nil); err != nil {
			return nil, err
		}
		return &api.Validity{Valid: true, Type: typ}, nil
	}

	if content, err = content.Plain(); err != nil {
		return invalidResponse(typ, err)
	}
	c := stored
	if req.Which == "" {
		c, err = s.describeAndCheck(ctx, v, addr, typ, content, nil)
	} else {
		err = s.checkContent(ctx, v, addr, stored, content, nil)
	}
	if err != nil && secret {
		err = withoutDetails(err)
	}
	if err != nil {
		return invalidResponse(c.Type, err)
	}
	if err := s.items.check(v, addr); err != nil {
		return invalidResponse(c.Type, err)
	}

	warnings, err := s.dependants.checkPublishing(ctx, v, addr, req, c, content)
	if err != nil {
		return invalidResponse(c.Type, err)
	}

	out := &api.Validity{Valid: true, Type: c.Type, Problems: warnings}
	res := s.newResolver(ctx, v, &api.Client{})
	for _, problem := range res.filterProblems(addr.Area, content, c.Filters) {
		if problem = addr.Path() + ": " + problem; !slices.Contains(warnings, problem) { // they cover only a new content
			out.Problems = append(out.Problems, problem)
		}
	}
	if !c.Refs || secret {
		return out, nil
	}

	res.mayReadSecret = s.callerSecretAccess(ctx)
	res.pending = &selection{address: addr, content: c, bytes: content}
	resolved, problems, err := res.resolve(addr.Area, res.pending)
	if err != nil {
		return nil, err
	}
	out.Resolved = resolved
	for _, p := range problems {
		out.Problems = append(out.Problems, p.text)
	}
	return out, nil
}

// checkPublishing checks the dependants for the publication of a validated content. It returns the warnings.
func (d *dependantsChecker) checkPublishing(
	ctx context.Context, v *state.View, a api.Address, req *api.ValidateRequest, c api.Content, plain []byte,
) ([]string, error) {
	op := table.Op{Verb: table.DoPublish, Address: a, Content: &c, Bytes: plain}
	if req.Which == "" {
		return d.checkOps(ctx, v, op)
	}

	// A stored content stays encrypted, so that an error treats it as the secret that it is.
	row, err := existingRow(v, a)
	if err != nil {
		return nil, err
	}
	c, op.Bytes, err = d.service.readableContentOf(v, &row, "which", req.Which)
	if err != nil {
		return nil, err
	}
	return d.checkOps(ctx, v, op)
}

// contentToValidate returns the request's content, or the decrypted stored content that req.Which selects.
// The request's content has no metadata but its type.
func (s *Service) contentToValidate(v *state.View, addr api.Address, req *api.ValidateRequest) (api.Content, api.Bytes, error) {
	if req.Which == "" {
		return api.Content{Type: req.Type}, req.Bytes, nil
	}
	if req.Bytes != nil || req.Type != "" {
		return api.Content{}, nil, errs.Invalid("which", req.Which, "either content or which, not both")
	}
	row, err := existingRow(v, addr)
	if err != nil {
		return api.Content{}, nil, err
	}
	c, b, err := s.readableContentOf(v, &row, "which", req.Which)
	if err == nil {
		b, err = decryptContent(s.keys, addr, &c, b)
	}
	return c, b, err
}

// validateWithoutItem checks only the size and syntax of a content.
func (s *Service) validateWithoutItem(ctx context.Context, req *api.ValidateRequest) (*api.Validity, error) {
	typ := cmp.Or(req.Type, format.TypeOf(req.Key))
	b, err := req.Bytes.Plain()
	if err == nil {
		_, err = s.describeContent(typ, b)
	}
	if err == nil {
		err = validateContent(ctx, typ, b, nil)
	}
	if err != nil {
		return invalidResponse(typ, err)
	}
	return &api.Validity{Valid: true, Type: typ}, nil
}

// invalidResponse converts a validation error to a response. An error that the content did not cause
// remains an error.
func invalidResponse(typ string, err error) (*api.Validity, error) {
	if !errs.Has(err, errs.InvalidArgument) && !errs.Has(err, errs.TooLarge) {
		return nil, err
	}
	return &api.Validity{Type: typ, Error: errs.From(err).Message, BreaksDependant: breaksDependant(err)}, nil
}
