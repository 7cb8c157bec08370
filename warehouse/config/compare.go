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
func (s *Service) Compare(ctx context.Context, r api.CompareRequest) (*api.Comparison, error) {
	r.RightGroup = cmp.Or(r.RightGroup, r.LeftGroup)
	for _, c := range []struct{ field, area, groupField, group string }{
		{"left_area", r.LeftArea, "left_group", r.LeftGroup}, {"right_area", r.RightArea, "right_group", r.RightGroup},
	} {
		if err := areasapi.CheckName(c.field, c.area); err != nil {
			return nil, err
		}
		if err := api.CheckGroup(c.groupField, c.group); err != nil {
			return nil, err
		}
	}
	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	may := s.callerMayRead(ctx)
	left, err := s.side(ctx, v, r.LeftArea, r.LeftGroup, r.Effective, may)
	if err != nil {
		return nil, err
	}
	right, err := s.side(ctx, v, r.RightArea, r.RightGroup, r.Effective, may)
	if err != nil {
		return nil, err
	}

	// Both sides are in the order of their keys.
	out := &api.Comparison{Same: true, Keys: []api.Compared{}}
	for len(left) > 0 || len(right) > 0 {
		if err := ctx.Err(); err != nil {
			return nil, errs.From(err)
		}

		switch {
		case len(right) == 0 || len(left) > 0 && left[0].Key < right[0].Key:
			out.Keys = append(out.Keys, api.Compared{Key: left[0].Key, Status: "left", LeftHash: shownHash(&left[0])})
			left = left[1:]
		case len(left) == 0 || right[0].Key < left[0].Key:
			out.Keys = append(out.Keys, api.Compared{Key: right[0].Key, Status: "right", RightHash: shownHash(&right[0])})
			right = right[1:]
		default:
			c, err := compared(ctx, &r, &left[0], &right[0])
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

func compared(ctx context.Context, r *api.CompareRequest, a, b *api.Value) (c api.Compared, err error) {
	c = api.Compared{Key: a.Key, Status: "same", LeftHash: shownHash(a), RightHash: shownHash(b)}
	if a.Hash != b.Hash {
		c.Status = "differs"
		if r.Diff && !api.Hidden(a.Key) && !a.Secret && !b.Secret {
			c.Unified, err = unified(ctx, r.LeftArea+"/"+r.LeftGroup+"/"+a.Key, r.RightArea+"/"+r.RightGroup+"/"+b.Key, a.Type, b.Type, a.Bytes, b.Bytes)
		}
	}
	return c, err
}

// shownHash keeps those of secrets back, from which a short one could be guessed.
func shownHash(v *api.Value) string {
	if v.Secret {
		return ""
	}
	return v.Hash
}

// side gives one side of a comparison in the order of keys. A secret that the caller may not
// have differs from all others, so that nobody can guess it.
func (s *Service) side(ctx context.Context, v *state.View, area, group string, effective bool, may func(api.Address) bool) (out []api.Value, err error) {
	defer func() {
		for i := range out {
			if x := &out[i]; x.Secret && x.Bytes != nil {
				x.Hash = hashOf(x.Type, x.Bytes)
			} else if x.Secret {
				x.Hash = "secret of " + area + "/" + group
			}
		}
	}()

	d := s.newReading(ctx, v, &api.Client{})
	d.may, d.masked = may, true
	if _, ok := d.tree.Get(area); !ok {
		return nil, errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
	}
	if effective {
		e, err := d.evaluate(area, d.all(area, group), true)
		return e.values, err
	}
	list, err := s.released(ctx, v, area, group, may)
	if err != nil {
		return nil, err
	}
	out = make([]api.Value, len(list))
	for i := range list {
		out[i] = api.Value{Key: list[i].Key, Type: list[i].Type, Bytes: list[i].Bytes, Secret: list[i].Secret, Hash: hashOf(list[i].Type, list[i].Bytes)}
	}
	return out, nil
}
