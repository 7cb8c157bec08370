package apps

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
)

func onService(action auth.Action, area, service string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "naming", Kind: "service", Name: area + "/" + service}}
}

func writeTelemetry(app string) auth.Demand {
	return auth.Demand{Action: auth.Write, Resource: auth.Resource{Service: "traces", Kind: "telemetry", Name: app}}
}

// delegated returns all that a release does through the keys of its hosts. The same list decides what
// its author needs and what those keys allow.
func delegated(app api.AppRef, d *table.Definition) []auth.Demand {
	demands := []auth.Demand{writeTelemetry(app.Name)}
	if d.Service {
		demands = append(demands, onService(auth.Write, app.Area, app.Name))
	}
	for _, service := range d.Uses {
		demands = append(demands, onService(auth.Read, app.Area, service))
	}
	return demands
}

// requireDelegated checks that the caller may do what a release does. The error names every missing rule.
func (s *Service) requireDelegated(ctx context.Context, app api.AppRef, d *table.Definition) error {
	if auth.AllowsAll(s.Auth) {
		return nil
	}
	demands := delegated(app, d)
	err := auth.Ask(ctx, s.Auth, demands)
	if !errs.Has(err, errs.Forbidden) {
		return err
	}

	var rules []string
	for _, d := range demands {
		if !s.May(ctx, d.Resource, d.Action) {
			rules = append(rules, fmt.Sprintf("`allow %s %s/%s`", d.Action, d.Resource.Kind, d.Resource.Name))
		}
	}
	return errs.New(errs.Forbidden,
		"%s; app %s acts with the permissions of the user who deploys it, who needs %s, and no deny rule on the same names",
		errs.From(err).Message, app, strings.Join(rules, " and "))
}

// ownerOf returns the owner of a release. If an earlier version has stored none, that is the user who
// applied its definition.
func (a *appView) ownerOf(release *table.Release) owner.Owner {
	if !release.Owner.IsZero() || release.Actor != platform.NodeActor {
		return release.Owner.OrActor(release.Actor)
	}

	// The leader has made the release for a change of configuration.
	releases, _ := table.Releases(a.view, a.Key) // a damaged row fails every change of its app
	for _, r := range slices.Backward(releases) {
		if r.Number < release.Number && r.Actor != platform.NodeActor && bytes.Equal(r.Spec, release.Spec) {
			return r.Owner.OrActor(r.Actor)
		}
	}
	return owner.Owner{}
}

// checkBlocked returns why a release is blocked: it is incomplete, or its owner could not apply it now. Hosts keep
// running such a release, but get neither it nor newer configuration for it.
func (a *appView) checkBlocked(release *table.Release) error {
	if release != nil && strings.HasPrefix(release.Reason, reasonIncomplete) {
		return errs.New(errs.FailedPrecond, "%s, and apply the app again", release.Reason)
	}
	if release == nil || auth.AllowsAll(a.service.Auth) {
		return nil
	}

	o, app := a.ownerOf(release), refOf(a.App)
	if err := a.service.Owners.Check(o, slices.Concat(api.ApplyApp.Needs(&api.ApplyAppRequest{AppRef: app}), release.Needs)...); err != nil {
		return err
	}
	return a.service.checkDelegated(o, delegated(app, &release.Definition)...)
}

// checkDelegated checks an owner for what its release does through host keys. Earlier versions did not
// ask authors for that, so only a deny rule takes it from their releases.
func (s *Service) checkDelegated(o owner.Owner, demands ...auth.Demand) error {
	if o.Inferred {
		return s.Owners.CheckDenyRules(o, demands...)
	}
	return s.Owners.Check(o, demands...)
}

// lends returns a test for the releases that need a permission, and whose owner has it now. Deleting or
// disabling a user must not take a running app out of service, so its releases keep what they had then.
func (a *appView) lends(demand auth.Demand) func(*table.Release) bool {
	return func(r *table.Release) bool {
		if !slices.Contains(delegated(refOf(a.App), &r.Definition), demand) {
			return false
		}
		if auth.AllowsAll(a.service.Auth) {
			return true
		}

		// Check the account last, so that a concurrent deletion is not mistaken for a lost permission.
		o := a.ownerOf(r)
		permitted := a.service.checkDelegated(o, demand) == nil
		if a.service.Owners.Check(o) != nil {
			return !slices.Contains(r.Revoked, demand) && a.service.Owners.CheckDenyRules(o, demand) == nil
		}
		return permitted
	}
}

// recordRevoked returns a command that brings Revoked up to date in one release, or nil if all are.
func (a *appView) recordRevoked() *proposal {
	if auth.AllowsAll(a.service.Auth) {
		return nil
	}

	releases, _ := table.Releases(a.view, a.Key) // a damaged row fails every change of its app
	for _, r := range slices.Backward(releases) {
		revoked := slices.DeleteFunc(delegated(refOf(a.App), &r.Definition), func(d auth.Demand) bool { return a.lends(d)(&r) })
		if !slices.Equal(revoked, r.Revoked) {
			payload := &table.RevokeFromRelease{Key: a.Key, Revision: a.Revision, Release: r.Number, Revoked: revoked}
			return &proposal{app: a.Key, kind: table.KindAppRevoke, payload: payload}
		}
	}
	return nil
}

// isPaused reports whether the app's rollout waits for a permitted owner. A rollback never does, since
// that would leave hosts on a failed release.
func (a *appView) isPaused() bool {
	if a.Rollout != nil && a.Rollout.Kind == table.RolloutRollback {
		return false
	}
	release, err := a.defining()
	return err == nil && a.checkBlocked(release) != nil
}
