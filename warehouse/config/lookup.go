package config

import (
	"context"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// Lookup returns the published value of one key for another service, with its references resolved. Canary
// releases do not apply. allow must authorize the item and each secret that the value contains.
func (s *Service) Lookup(ctx context.Context, v *state.View, a api.Address, allow func(auth.Demand) error) (*api.Value, error) {
	value, _, err := s.LookupParts(ctx, v, a, allow)
	return value, err
}

// Parts describes the items that a value is made of.
type Parts struct {
	Count int // the item itself, and one for each reference that was followed

	// PlainHash covers only the items that are not secret, so it survives the rotation of a secret.
	// Pipelines use it to bind secrets to destinations, so its computation must not change.
	PlainHash string
}

// LookupParts is like Lookup, and also describes the items that the value is made of.
func (s *Service) LookupParts(ctx context.Context, v *state.View, a api.Address, allow func(auth.Demand) error) (*api.Value, Parts, error) {
	if err := allow(auth.Demand{Action: auth.Read, Resource: api.Resource(a.Area, a.Group, a.Key)}); err != nil {
		return nil, Parts{}, err
	}

	var denied error
	isSecret := map[string]bool{} // by the hash of a content
	res := s.newResolver(ctx, v, nil /* client */)
	res.mayReadSecret = func(secret api.Address) bool {
		if p, ok := res.selectNearest(secret.Area, secret.Group, secret.Key); ok {
			isSecret[p.content.Hash] = true
		}
		if denied == nil {
			denied = allow(auth.Demand{Action: auth.Read, Resource: api.SecretResource(secret)})
		}
		return denied == nil
	}
	item, ok := res.find(a.Area, a.Group, a.Key)
	if res.placeholder != nil { // an inherited value must not take its place
		return nil, Parts{}, errUnpublished(res.placeholder.Path())
	}
	if !ok || api.Hidden(a.Key) {
		return nil, Parts{}, errs.New(errs.NotFound, "configuration item %s/%s is not published in area %s or its ancestors",
			a.Group, a.Key, a.Area)
	}

	e, err := res.evaluate(a.Area, []match{item}, true /* withValues */)
	switch {
	case err != nil:
		return nil, Parts{}, err
	case denied != nil:
		return nil, Parts{}, denied
	case res.placeholder != nil:
		return nil, Parts{}, errUnpublished(res.placeholder.Path())
	case len(e.values[0].Problems) > 0 && e.values[0].Secret: // a problem would quote part of the secret
		return nil, Parts{}, errs.New(errs.FailedPrecond,
			"configuration item %s has unresolved references; read it with its secrets to see them", item.address.Path())
	case len(e.values[0].Problems) > 0:
		return nil, Parts{}, errs.New(errs.FailedPrecond, "configuration item %s has unresolved references: %s",
			item.address.Path(), strings.Join(e.values[0].Problems, "; "))
	}

	plain := slices.DeleteFunc(slices.Clone(res.loadedHashes), func(hash string) bool { return isSecret[hash] })
	return &e.values[0], Parts{Count: len(res.loadedHashes), PlainHash: hashOf("", []byte(strings.Join(plain, "\n")))}, nil
}

func errUnpublished(path string) error {
	return errs.New(errs.FailedPrecond, "the secret %s is not published; publish its value", path).Wrap(replica.ErrAwaited)
}
