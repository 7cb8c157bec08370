package config

import (
	"cmp"
	"context"

	"nekoq/services/errs"
	"nekoq/services/state"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
)

// Compare compares two groups key by key.
func (s *Service) Compare(ctx context.Context, req api.CompareRequest) (*api.Comparison, error) {
	req.RightGroup = cmp.Or(req.RightGroup, req.LeftGroup)
	if err := areasapi.CheckName("left_area", req.LeftArea); err != nil {
		return nil, err
	}
	if err := api.CheckGroup("left_group", req.LeftGroup); err != nil {
		return nil, err
	}
	if err := areasapi.CheckName("right_area", req.RightArea); err != nil {
		return nil, err
	}
	if err := api.CheckGroup("right_group", req.RightGroup); err != nil {
		return nil, err
	}

	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	mayReadSecret := s.callerSecretAccess(ctx)
	left, err := s.valuesToCompare(ctx, v, req.LeftArea, req.LeftGroup, req.Effective, mayReadSecret)
	if err != nil {
		return nil, err
	}
	right, err := s.valuesToCompare(ctx, v, req.RightArea, req.RightGroup, req.Effective, mayReadSecret)
	if err != nil {
		return nil, err
	}

	// Merge the two sides, which are sorted by key.
	out := &api.Comparison{Same: true, Keys: []api.Compared{}}
	for len(left) > 0 || len(right) > 0 {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}

		switch {
		case len(right) == 0 || (len(left) > 0 && left[0].Key < right[0].Key):
			out.Keys = append(out.Keys, api.Compared{Key: left[0].Key, Status: "left", LeftHash: visibleHash(&left[0])})
			left = left[1:]
		case len(left) == 0 || right[0].Key < left[0].Key:
			out.Keys = append(out.Keys, api.Compared{Key: right[0].Key, Status: "right", RightHash: visibleHash(&right[0])})
			right = right[1:]
		default:
			c, err := compareValues(ctx, &req, &left[0], &right[0])
			if err != nil {
				return nil, err
			}
			out.Keys = append(out.Keys, c)
			left, right = left[1:], right[1:]
		}
		out.Same = out.Same && out.Keys[len(out.Keys)-1].Status == "same"
	}
	return out, nil
}

func compareValues(ctx context.Context, req *api.CompareRequest, a, b *api.Value) (c api.Compared, err error) {
	c = api.Compared{Key: a.Key, Status: "same", LeftHash: visibleHash(a), RightHash: visibleHash(b)}
	if a.Hash != b.Hash {
		c.Status = "differs"
		if req.Diff && !api.Hidden(a.Key) && !a.Secret && !b.Secret {
			c.Unified, err = unifiedDiff(ctx, req.LeftArea+"/"+req.LeftGroup+"/"+a.Key,
				req.RightArea+"/"+req.RightGroup+"/"+b.Key, a.Type, b.Type, a.Bytes, b.Bytes)
		}
	}
	return c, err
}

// visibleHash returns a value's hash, or "" for a secret, because a short secret could be guessed from its hash.
func visibleHash(v *api.Value) string {
	if v.Secret {
		return ""
	}
	return v.Hash
}

// withheldHash returns the placeholder for a secret that the caller may not read. Two sides that inherit one release
// get the same, unless it has references, which each area resolves for itself.
func withheldHash(v *state.View, area, group string, value *api.Value) string {
	row, ok := indexOf(v).Item(value.Origin.Address)
	if ok && value.Origin.Gray == "" && row.Release != nil && !row.Release.Refs {
		return "release of " + row.Path()
	}
	return "secret of " + area + "/" + group
}

// valuesToCompare returns one side of a comparison, sorted by key. Secrets are hashed by their plaintext.
// A secret that the caller may not read gets a placeholder instead, so that comparisons cannot be used to
// guess it.
func (s *Service) valuesToCompare(
	ctx context.Context, v *state.View, area, group string, effective bool, mayReadSecret func(api.Address) bool,
) (out []api.Value, err error) {
	defer func() {
		for i := range out {
			if value := &out[i]; value.Secret && value.Bytes != nil {
				value.Hash = hashOf(value.Type, value.Bytes)
			} else if value.Secret {
				value.Hash = withheldHash(v, area, group, value)
			}
		}
	}()

	res := s.newResolver(ctx, v, &api.Client{})
	res.mayReadSecret, res.listWithheld = mayReadSecret, true
	if err := checkAreaExists(v, area); err != nil {
		return nil, err
	}
	if effective {
		e, err := res.evaluate(area, res.findAll(area, group), true /* withValues */)
		return e.values, err
	}
	list, err := s.publishedItems(ctx, v, area, group, mayReadSecret)
	if err != nil {
		return nil, err
	}
	out = make([]api.Value, len(list))
	for i := range list {
		out[i] = api.Value{
			Key:    list[i].Key,
			Type:   list[i].Type,
			Bytes:  list[i].Bytes,
			Secret: list[i].Secret,
			Hash:   hashOf(list[i].Type, list[i].Bytes),
		}
	}
	return out, nil
}
