package access

import (
	"context"
	"fmt"
	"strconv"
	"sync"

	"nekoq/internal/wake"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/replica"
)

// maxOwnerRuleBytes bounds the rules of a token, because every definition that it applies stores a copy.
const maxOwnerRuleBytes = 32 << 10

// OwnerOf implements owner.Authority.
func (s *Service) OwnerOf(ctx context.Context) (owner.Owner, error) {
	if !s.store.directory().Enabled {
		return owner.Owner{}, nil
	}

	p := auth.FromContext(ctx)
	if isInternal(p.Door) {
		return owner.FromContext(ctx), nil
	}
	perms, err := s.authorizer.permissionsOf(s.store.directory(), &p)
	if err != nil {
		return owner.Owner{}, err
	}
	o := owner.Owner{User: perms.Name, Created: perms.Created, Listener: p.Door, Address: p.Host()}
	if perms.Token != nil {
		o.Rules = perms.Token.Rules
	}
	o.Credential = credentialOf(ctx)

	size := 0
	for _, rule := range o.Rules {
		size += len(rule)
	}
	if size > maxOwnerRuleBytes {
		return owner.Owner{}, errs.New(errs.TooLarge,
			"the token has %d bytes of rules, and the limit for applying a definition is %d; move the rules to a role", size, maxOwnerRuleBytes).
			With(errs.Detail{Value: strconv.Itoa(size), Limit: strconv.Itoa(maxOwnerRuleBytes)})
	}
	return o, nil
}

// denyCredential returns why work that was applied with a credential is blocked, or "".
func (s *Service) denyCredential(d *accesstable.Directory, source string) string {
	kind, id := credentials.SplitBy(source)
	_, isToken := d.Token(id)
	if _, isKey := d.AccountKey(id, beforeAnyExpiry); source == "" || isToken || isKey {
		return ""
	}

	view, _, err := s.store.replica().View(context.Background(), replica.Stale)
	if err != nil {
		return "used a " + kind + " that this node cannot check now"
	}
	defer view.Release()
	if accesstable.IsRevoked(view, source) {
		return "used a " + kind + " that was revoked"
	}
	return ""
}

// DenyOwner implements owner.Authority.
func (s *Service) DenyOwner(o owner.Owner, demands []auth.Demand) string {
	d := s.store.directory()
	if !d.Enabled {
		return ""
	}

	perms, exists := d.User(o.User)
	switch {
	case !exists || !isOwner(d, perms, o):
		return "was deleted"
	case perms.Disabled:
		return "is disabled"
	case o.Inferred:
		perms = perms.FromUnknownAddress()
	case !perms.MayComeFrom(o.Address):
		return "may not connect from " + o.Address
	case len(o.Rules) > 0:
		perms = perms.NarrowedBy(o.Rules)
	}

	if reason := s.denyCredential(d, o.Credential); reason != "" {
		return reason
	}

	p := auth.Principal{Name: o.User, Door: o.Listener, Addr: o.Address}
	for _, demand := range demands {
		if demand.Resource.IsMQTT() {
			if s.authorizer.authorizeMQTT(perms, &p, demand.Action, demand.Resource) != nil {
				return fmt.Sprintf("may not %s mqtt/%s", demand.Action, demand.Resource.Name)
			}
			continue
		}

		q := s.authorizer.buildQuestion(perms, &p, demand.Action, demand.Resource)
		switch {
		case perms.TokenRefuses(&q):
			return fmt.Sprintf("used a token that may not %s %s/%s", q.Action, q.Kind, q.Names)
		case !perms.Allows(&q):
			return fmt.Sprintf("may not %s %s/%s", q.Action, q.Kind, q.Names)
		}
	}
	return ""
}

// DenyOwnerByRule implements owner.Authority.
func (s *Service) DenyOwnerByRule(o owner.Owner, demands []auth.Demand) string {
	d := s.store.directory()
	perms, exists := d.User(o.User)
	if !exists || !isOwner(d, perms, o) {
		return ""
	}

	perms = perms.FromUnknownAddress()
	for i, demand := range demands {
		q := s.authorizer.buildQuestion(perms, &auth.Principal{Name: o.User, Door: o.Listener}, demand.Action, demand.Resource)
		if rule := perms.Deciding(&q); rule != nil && rule.Deny {
			return s.DenyOwner(o, demands[i:i+1])
		}
	}
	return ""
}

// isOwner reports whether a user is the owner, and not a later user of the same name.
func isOwner(d *accesstable.Directory, user *accesstable.Rights, o owner.Owner) bool {
	if o.Inferred {
		return d.OwnersSince == 0 || user.Created < max(d.OwnersSince, o.Created)
	}
	return user.Created == o.Created
}

// ownerInputs holds all state that DenyOwner depends on.
type ownerInputs struct {
	directory *accesstable.Directory
	areas     Areas
}

// ownerChanges wakes the work that waits for a change of permissions.
type ownerChanges struct {
	mu      sync.Mutex
	seen    ownerInputs
	changed wake.Broadcast
}

// OwnersChanged implements owner.Authority.
func (s *Service) OwnersChanged() <-chan struct{} { return s.ownerChanges.changed.Next() }

// announceOwnerChanges closes the channel of OwnersChanged if an input has changed since the last call.
func (s *Service) announceOwnerChanges(d *accesstable.Directory) {
	current := ownerInputs{directory: d}
	if d != nil && d.Enabled {
		current.areas = s.authorizer.currentAreas()
	}

	c := &s.ownerChanges
	c.mu.Lock()
	defer c.mu.Unlock()
	if current != c.seen {
		c.changed.Notify()
	}
	c.seen = current
}
