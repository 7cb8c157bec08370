package rabbitmq

import (
	"context"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxAttempts limits how often a change is planned while users or roles keep changing.
const maxAttempts = 50

// Accounts reads and changes the accounts, for a caller with the tag administrator or with the permission
// on all of NekoQ's users.
type Accounts struct {
	Replica   replica.Replica
	Auth      auth.Authorizer
	Passwords *credentials.Passwords
	Peers     Peers // nil for a single node
	// CheckHost returns an error unless a virtual host exists and is not being deleted. It may read local state.
	CheckHost func(host string) error
}

// Result describes a change.
type Result struct {
	Created, Changed int // users, permissions and topic permissions
	Warnings         []string
}

func onUser(action auth.Action, name string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "auth", Kind: "users", Name: name}}
}

func (a *Accounts) directory(ctx context.Context) (*accesstable.Directory, error) {
	return replica.Read(ctx, a.Replica, replica.Linearizable, func(v *state.View) *accesstable.Directory {
		return v.Frozen(accesstable.IndexName).(*accesstable.Directory)
	})
}

// authorizedDirectory checks the caller by rules that are no older than the result.
func (a *Accounts) authorizedDirectory(ctx context.Context, action auth.Action) (*accesstable.Directory, error) {
	d, err := a.directory(ctx)
	if err != nil {
		return nil, err
	}
	return d, auth.AskAny(ctx, a.Auth, []auth.Demand{OnTag(Administrator), onUser(action, "")})
}

// List returns RabbitMQ's users without their passwords, and NekoQ's own users that have tags or permissions.
func (a *Accounts) List(ctx context.Context) (*Definitions, error) {
	return a.Select(ctx, Selection{})
}

// Selection narrows a list of accounts. Its zero value selects all.
type Selection struct {
	User      string
	Host      string // selects the permissions in this virtual host, and without User only the users who have some
	OnlyUsers bool   // omits the permissions
}

// Select is like List, but reads only the selected accounts.
func (a *Accounts) Select(ctx context.Context, s Selection) (*Definitions, error) {
	d, err := a.authorizedDirectory(ctx, auth.Read)
	if err != nil {
		return nil, err
	}

	out := &Definitions{Users: []User{}, Permissions: []Permission{}, TopicPermissions: []TopicPermission{}}
	for _, name := range s.userNames(d) {
		u, exists := d.User(name)
		if !exists || !isListed(d, u) {
			continue
		}
		out.Users = append(out.Users, User{Name: name, Tags: u.CurrentTags()})
		if s.OnlyUsers {
			continue
		}

		for _, role := range hostRoles(d, u, s.Host) {
			g := decodeGrant(role.Grant)
			if g.Permission != nil {
				out.Permissions = append(out.Permissions, *g.Permission)
			}
			out.TopicPermissions = append(out.TopicPermissions, g.Topics...)
		}
	}
	return out, nil
}

func (s Selection) userNames(d *accesstable.Directory) []string {
	switch {
	case s.User != "":
		return []string{s.User}
	case s.Host != "" && s.Host != vhost.Default: // in that, a role may have no Grant
		return d.UsersOfHost(s.Host)
	}
	return d.UserNames()
}

// isListed reports whether a user comes from RabbitMQ, or has its tags or permissions.
func isListed(d *accesstable.Directory, u *accesstable.Rights) bool {
	if isFromRabbitMQ(u.Origin) || len(u.CurrentTags()) > 0 {
		return true
	}
	isPermission := func(name string) bool {
		role, _ := d.Role(name)
		return role.Grant.User == u.Name
	}
	return u.HasRoleFunc(isPermission) || len(hostRoles(d, u, vhost.Default)) > 0
}

// CallerTags returns the caller's own tags, or else the highest that its permissions amount to.
func (a *Accounts) CallerTags(ctx context.Context) Tags {
	d := a.Replica.Current(accesstable.IndexName).(*accesstable.Directory)
	if u, ok := d.User(auth.FromContext(ctx).Name); ok && len(u.CurrentTags()) > 0 {
		return u.CurrentTags()
	}
	for _, tag := range []string{Administrator, Monitoring, Policymaker, Management} {
		if auth.May(auth.Unconfirmed(ctx), a.Auth, []auth.Demand{OnTag(tag)}) {
			return Tags{tag}
		}
	}
	return Tags{}
}

func (d *Definitions) isEmpty() bool {
	return len(d.Users)+len(d.Permissions)+len(d.TopicPermissions) == 0
}

// Check returns the error that Set would, once newHosts exist. It changes nothing.
func (a *Accounts) Check(ctx context.Context, defs *Definitions, newHosts []string) error {
	if defs.isEmpty() {
		return nil
	}
	d, err := a.authorizedDirectory(ctx, auth.Admin)
	if err != nil {
		return err
	}

	p := &plan{Accounts: a, stored: d, newHosts: map[string]bool{}}
	for _, host := range newHosts {
		p.newHosts[host] = true
	}
	return p.set(ctx, defs)
}

// Set creates or updates accounts. It validates all of them first, and writes only those that differ, in batches.
func (a *Accounts) Set(ctx context.Context, defs *Definitions) (Result, error) {
	if defs.isEmpty() {
		return Result{}, nil
	}
	work := &passwordWork{hashes: map[passwordChange][]byte{}, isSame: map[newHash]bool{}}
	return a.change(ctx, func(p *plan) error {
		p.work = work
		return p.set(ctx, defs)
	})
}

// DeleteUser deletes a user with its permissions.
func (a *Accounts) DeleteUser(ctx context.Context, name string) error {
	_, err := a.change(ctx, func(p *plan) error {
		if _, exists := p.stored.User(name); !exists {
			return errs.New(errs.NotFound, "user %.200q not found", name)
		}
		p.batch(0).DeleteUser = name
		return p.authorize(ctx, name)
	})
	return err
}

// DeletePermission closes a virtual host to a user. As in RabbitMQ, the topic permissions stay.
func (a *Accounts) DeletePermission(ctx context.Context, user, host string) error {
	return a.withdraw(ctx, user, host, func(g *Grant) { g.Permission = nil })
}

// DeleteTopicPermissions deletes a user's topic permission on an exchange, or for "" all those in the virtual host.
func (a *Accounts) DeleteTopicPermissions(ctx context.Context, user, host, exchange string) error {
	return a.withdraw(ctx, user, host, func(g *Grant) {
		g.Topics = slices.DeleteFunc(g.Topics, func(t TopicPermission) bool { return exchange == "" || t.Exchange == exchange })
	})
}

func (a *Accounts) withdraw(ctx context.Context, user, host string, edit func(*Grant)) error {
	_, err := a.change(ctx, func(p *plan) error {
		roles, g := p.grantOf(user, host)
		before := *g
		if g.Permission == nil && slices.ContainsFunc(roles, lacksPatterns) {
			before.Permission = &Permission{}
			*g = before
		}

		edit(g)
		switch {
		case g.Permission == before.Permission && len(g.Topics) == len(before.Topics):
			return errs.New(errs.NotFound, "user %.200q has no such permission in the virtual host %q", user, host)
		case g.Permission == nil && len(g.Topics) == 0:
			deleteRoles(p.batch(0), roles)
		default:
			if _, err := p.putRole(roles, g); err != nil {
				return err
			}
		}
		return p.authorize(ctx, user)
	})
	return err
}

// change plans against the current accounts, and starts again if they change before the plan is applied.
func (a *Accounts) change(ctx context.Context, fill func(*plan) error) (Result, error) {
	for attempt := 1; ; attempt++ {
		d, err := a.authorizedDirectory(ctx, auth.Admin)
		if err != nil {
			return Result{}, err
		}

		p := &plan{Accounts: a, stored: d}
		if err = fill(p); err == nil {
			err = p.submit(ctx)
		}
		if !accesstable.Changed(err) || attempt == maxAttempts {
			return p.Result, err
		}
	}
}

// GrantToCreator is a step of the command that sets a virtual host. If the host is new, the caller gets all
// permissions there. The step always submits, so that a retry has the same steps as its first attempt.
func (a *Accounts) GrantToCreator(ctx context.Context, host string) error {
	return a.GrantAllToCreator(ctx, []string{host})
}

// GrantAllToCreator is GrantToCreator for a command that sets several virtual hosts.
func (a *Accounts) GrantAllToCreator(ctx context.Context, hosts []string) error {
	d, err := a.directory(ctx)
	if err != nil {
		return err
	}

	caller := auth.FromContext(ctx)
	u, exists := d.User(caller.Name)
	needsPermissions := exists && d.Enabled && !u.Root && caller.Door != "internal"

	p := &plan{Accounts: a, stored: d}
	for _, host := range hosts {
		if !needsPermissions || a.CheckHost(host) == nil {
			continue
		}
		roles, g := p.grantOf(u.Name, host)
		g.Permission = &Permission{User: u.Name, VHost: host, Configure: ".*", Write: ".*", Read: ".*"}
		if _, err := p.putRole(roles, g); err != nil {
			return err
		}
	}

	// A step has only one command.
	var change accesstable.RabbitChange
	for _, batch := range p.batches {
		change.Roles = append(change.Roles, batch.Roles...)
		change.DeleteRoles = append(change.DeleteRoles, batch.DeleteRoles...)
	}
	_, err = replica.Submit(ctx, a.Replica, accesstable.KindRabbitChange, record.Encode(&change))
	return err
}

// WithdrawHost is a step of the command that deletes a virtual host. It also outdates every plan that has seen the host.
func (a *Accounts) WithdrawHost(ctx context.Context, host string) error {
	return replica.Step(a.Replica, accesstable.KindRabbitChange, &accesstable.RabbitChange{DeleteHost: host})(ctx)
}
