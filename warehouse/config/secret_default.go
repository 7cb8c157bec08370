package config

import (
	"context"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A request need not say whether its content is secret. The content is then secret if the value that it replaces is:
// the item's own, the one that it had before its deletion, or the one that it overrides.

// secrecy is what one item says about the values that replace or override its own.
type secrecy int

const (
	undecided secrecy = iota // it has no release, and has had no secret
	plainText
	secretText
)

// secrecyOf judges an item, which may be deleted. row is nil for an unknown one.
func secrecyOf(r state.Reader, row *table.Row) (secrecy, error) {
	switch {
	case row == nil:
		return undecided, nil
	case row.IsSecret(), row.WasSecret:
		return secretText, nil
	case row.Release != nil:
		return plainText, nil
	}

	last := undecided
	err := table.Releases(r, row.ID, 0, func(rel api.Release) bool {
		if rel.Secret {
			last = secretText
		}
		return rel.By == api.ByDelete
	})
	return last, err
}

// secretDefaults decides for the contents of one request.
type secretDefaults struct {
	res        *resolver
	newSecrets map[api.Address]bool // those that the same request writes
}

// isSecret decides for a new content of an item.
func (d secretDefaults) isSecret(a api.Address, isDraft bool) (bool, error) {
	row, _ := d.res.item(a)
	own, err := secrecyOf(d.res.view, defaultsOf(row, isDraft))
	if err != nil || own != undecided {
		return own == secretText, err
	}
	return d.overridesSecret(a)
}

// overridesSecret reports whether the value that clients would get without an item is secret. That value comes from an
// ancestor of its area, from an included group or from the global group.
func (d secretDefaults) overridesSecret(a api.Address) (bool, error) {
	for _, src := range d.res.sources(a.Group) {
		for _, level := range d.res.levelsOf(a.Area) {
			overridden := api.Address{Area: level, Group: src.group, Key: a.Key}
			if overridden == a {
				continue
			}
			if d.newSecrets[overridden] {
				return true, nil
			}

			row, _ := d.res.item(overridden)
			found, err := secrecyOf(d.res.view, defaultsOf(row, false /* isDraft */))
			if err != nil || found != undecided {
				return found == secretText, err
			}
		}
	}
	return false, nil
}

// OverridesSecret reports whether an item would be secret if it were created without saying so. It checks no permission.
func OverridesSecret(ctx context.Context, v *state.View, a api.Address) (bool, error) {
	return secretDefaults{res: newResolver(ctx, v, nil /* keys */, nil /* client */)}.overridesSecret(a)
}

// checkPlainDefaults rejects a content that was left plain because its step could not see another step's secret.
func (c *comparison) checkPlainDefaults(ops []table.Op) error {
	defaults := secretDefaults{res: c.resolverOf(c.after, c.after.levels, reader{})}
	for i := range ops {
		if !ops[i].PlainByDefault {
			continue
		}

		overrides, err := defaults.overridesSecret(ops[i].Address)
		if err != nil {
			return err
		}
		if overrides {
			return errs.New(errs.InvalidArgument,
				"secret: %s overrides a secret that it would get from another step of this change; set secret to true or false", ops[i].Path()).
				With(errs.Detail{Field: "secret", Value: ops[i].Path()})
		}
	}
	return nil
}
