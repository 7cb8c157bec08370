package rabbitmq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Limits of one change.
const (
	maxEntries   = 10_000 // of each list
	maxPasswords = 100    // in plain text, because each takes 75 ms to hash
	maxPlanBytes = 64 << 20
	maxWarnings  = 1000
	batchBytes   = 64 << 10
)

// maxGrantBytes limits the permissions of all users together. Each node holds them in memory, and a small file can
// give many users a permission in each of 10,000 virtual hosts.
const maxGrantBytes = 128 << 20

// plan collects the commands that make the stored accounts equal the wanted ones.
type plan struct {
	*Accounts
	Result
	stored   *accesstable.Directory
	newHosts map[string]bool
	work     *passwordWork // nil if the plan is only checked

	batches      []*accesstable.RabbitChange
	bytes        int      // the size of all batches
	growth       int      // of Directory.GrantBytes
	passwords    int      // how many were given in plain text
	passwordless []string // the users that will have no password
}

// batch returns the command for a row of the given size. A new command starts at each multiple of batchBytes.
func (p *plan) batch(size int) *accesstable.RabbitChange {
	crossesBoundary := (p.bytes+size)/batchBytes > p.bytes/batchBytes
	if len(p.batches) == 0 || crossesBoundary {
		p.batches = append(p.batches, &accesstable.RabbitChange{})
	}
	p.bytes += size
	return p.batches[len(p.batches)-1]
}

// submit applies each batch on the condition that nothing but the earlier ones has changed the accounts.
func (p *plan) submit(ctx context.Context) error {
	unguarded := auth.FromContext(ctx)
	unguarded.Guard = nil
	unguarded.Permit = nil
	ctx = auth.NewContext(ctx, unguarded)

	revision := p.stored.Revision
	for _, batch := range p.batches {
		batch.Revision = revision
		batch.Enabled = p.stored.Enabled
		if _, err := replica.Submit(replica.Continued(ctx), p.Replica, accesstable.KindRabbitChange, record.Encode(batch)); err != nil {
			return err
		}
		revision++
	}
	return nil
}

// set plans the users of defs, and then their permissions.
func (p *plan) set(ctx context.Context, defs *Definitions) error {
	if n := max(len(defs.Users), len(defs.Permissions), len(defs.TopicPermissions)); n > maxEntries {
		return errs.New(errs.TooLarge, "there are %d users or permissions, and the limit is %d; import them in parts", n, maxEntries)
	}
	if !p.stored.Enabled {
		p.Warnings = append(p.Warnings, "authentication is disabled, so passwords and permissions confine nobody; run `nekoq auth enable`")
	}

	if err := p.setUsers(ctx, defs.Users); err != nil {
		return err
	}
	p.warnOfPasswordless()

	users := map[string]bool{}
	for _, u := range defs.Users {
		users[u.Name] = true
	}
	for _, g := range defs.Grants() {
		if _, exists := p.stored.User(g.User); !exists && !users[g.User] {
			return p.aboutGrant(g).wrap(errs.New(errs.InvalidArgument, "the user does not exist; create it first"))
		}
		if err := ctx.Err(); err != nil {
			return p.aboutGrant(g).wrap(err)
		}
		if err := p.setGrant(ctx, g); err != nil {
			return p.aboutGrant(g).wrap(err)
		}
	}
	return nil
}

// setGrant adds permissions to those that the user has in the host.
func (p *plan) setGrant(ctx context.Context, add *Grant) error {
	if !p.hasHost(add.VHost) {
		return errs.New(errs.InvalidArgument, "the virtual host does not exist; create it first")
	}
	if err := add.checkPatterns(); err != nil {
		return err
	}

	roles, g := p.grantOf(add.User, add.VHost)
	if add.Permission == nil && slices.ContainsFunc(roles, lacksPatterns) {
		return errs.New(errs.FailedPrecond, "an earlier release migrated its permission without the patterns; set that again first")
	}
	if add.Permission != nil {
		isNew := g.Permission == nil
		mergesRoles := len(roles) > 1
		if isNew || mergesRoles || *g.Permission != *add.Permission {
			p.count(isNew)
			g.Permission = add.Permission
		}
	}
	for _, t := range add.Topics {
		if !slices.Contains(g.Topics, t) {
			isNew := g.setTopic(t)
			p.count(isNew)
		}
	}

	changed, err := p.putRole(roles, g)
	if err != nil {
		return err
	}
	if !changed {
		return nil
	}
	return p.authorize(ctx, g.User)
}

// hasHost reports whether a virtual host exists, or is created by the same change.
func (p *plan) hasHost(host string) bool {
	if host == "" {
		return false
	}
	return p.newHosts[host] || p.CheckHost(host) == nil
}

// count adds a user or a permission to the result.
func (p *plan) count(isNew bool) {
	if isNew {
		p.Created++
	} else {
		p.Changed++
	}
}

// putRole replaces all roles that the user has for the host with one.
func (p *plan) putRole(old []accesstable.Role, g *Grant) (changed bool, err error) {
	role, err := g.Role(p.aboutGrant(g))
	if err != nil {
		return false, err
	}
	if hasSamePatterns := len(old) == 1 && role.Grant == old[0].Grant; hasSamePatterns {
		if slices.Equal(role.Rules, old[0].Rules) {
			return false, nil
		}
		p.count(false /* isNew */)
		p.aboutGrant(g).Change("the role %q had other rules than these patterns yield, and they are replaced; "+
			"keep your own rules in another role", old[0].Name)
	}

	// The first old role is overwritten, and the others are deleted.
	var surplus []accesstable.Role
	if len(old) > 0 {
		role.Name = old[0].Name
		surplus = old[1:]
	} else if !p.mayUseRoleName(role.Name, g.User) {
		return false, errs.New(errs.Conflict, "NekoQ has another role named %q; delete or rename it", role.Name)
	}
	if len(surplus) > 0 {
		p.aboutGrant(g).Change("it had several permissions there, and keeps only one")
	}

	if err := p.reserveRoom(&role, old); err != nil {
		return false, err
	}

	batch := p.batch(len(record.Encode(&role)))
	batch.Roles = append(batch.Roles, role)
	deleteRoles(batch, surplus)
	if p.bytes > maxPlanBytes {
		return false, errs.New(errs.TooLarge, "the rules of all permissions exceed %d bytes; import them in parts", maxPlanBytes)
	}
	return true, nil
}

// reserveRoom counts a role that replaces old towards maxGrantBytes. One that takes no more room always fits.
func (p *plan) reserveRoom(role *accesstable.RabbitRole, old []accesstable.Role) error {
	growth := role.Size()
	for i := range old {
		growth -= old[i].GrantSize()
	}

	p.growth += growth
	if total := p.stored.GrantBytes() + p.growth; growth > 0 && total > maxGrantBytes {
		return errs.New(errs.QuotaExceeded, "the permissions of all users would take %d bytes, and the limit is %d; "+
			"delete unused ones, or give users who need every virtual host one role with a rule on vhost/*", total, maxGrantBytes)
	}
	return nil
}

// mayUseRoleName reports whether a name is free, or names a translated role that belongs to no other user.
func (p *plan) mayUseRoleName(name, user string) bool {
	role, taken := p.stored.Role(name)
	if !taken {
		return true
	}
	belongsToOther := role.Grant.User != "" && role.Grant.User != user
	return isTranslated(&role) && !belongsToOther
}

func deleteRoles(batch *accesstable.RabbitChange, roles []accesstable.Role) {
	for _, role := range roles {
		batch.DeleteRoles = append(batch.DeleteRoles, role.Name)
	}
}

// grantOf returns a user's roles for a virtual host, with their first permission and all their topic permissions.
func (p *plan) grantOf(user, host string) (roles []accesstable.Role, g *Grant) {
	if u, exists := p.stored.User(user); exists && host != "" {
		roles = hostRoles(p.stored, u, host)
	}

	g = &Grant{User: user, VHost: host}
	for _, role := range roles {
		stored := decodeGrant(role.Grant)
		g.Permission = cmp.Or(g.Permission, stored.Permission)
		for _, t := range stored.Topics {
			g.setTopic(t)
		}
	}
	return roles, g
}

// lacksPatterns reports whether one of hostRoles comes from an earlier release's migration.
func lacksPatterns(role accesstable.Role) bool { return role.Grant.Patterns == "" }

// hostRoles returns the roles that hold a user's permissions in a virtual host, or in all for "".
// Migrations of earlier releases stored no Grant.
func hostRoles(d *accesstable.Directory, u *accesstable.Rights, host string) (roles []accesstable.Role) {
	var names []string
	if host == "" {
		names = u.Roles()
	} else {
		names = d.RolesForHost(u, host)
	}

	for _, name := range names {
		role, _ := d.Role(name)
		isFromEarlierRelease := role.Grant.User == "" && isFromRabbitMQ(role.Origin) && IsRoleName(name, u.Name, vhost.Default)
		if isFromEarlierRelease {
			role.Grant = accesstable.HostGrant{User: u.Name, VirtualHost: vhost.Default}
		}
		isInHost := host == "" || role.Grant.VirtualHost == host
		if role.Grant.User == u.Name && isInHost {
			roles = append(roles, role)
		}
	}
	return roles
}

// authorize keeps the tag administrator from leading to more. It suffices only for an account that can do
// nothing but what RabbitMQ's permissions and tags allow.
func (p *plan) authorize(ctx context.Context, user string) error {
	u, exists := p.stored.User(user)
	if !exists || p.isRabbitMQOnly(u) {
		return nil
	}

	err := auth.Require(ctx, p.Auth, []auth.Demand{onUser(auth.Admin, user)})
	if errs.Has(err, errs.Forbidden) {
		return errs.New(errs.Forbidden,
			"the tag administrator changes only accounts that have nothing but RabbitMQ's tags and permissions, and %s", errs.From(err).Message)
	}
	return err
}

// isRabbitMQOnly reports whether an account has nothing but RabbitMQ's tags and permissions.
func (p *plan) isRabbitMQOnly(u *accesstable.Rights) bool {
	if !isOrdinaryName(u.Name) {
		return false
	}
	hasRoles := u.HasRoleFunc(func(string) bool { return true })
	if !isFromRabbitMQ(u.Origin) && !hasRoles {
		return false // nothing ties it to RabbitMQ
	}
	if len(u.GroupNames()) > 0 {
		return false
	}

	for _, name := range p.stored.GeneralRoles(u) {
		role, isStored := p.stored.Role(name)
		isBuiltInTag := !isStored && accesstable.IsTagRole(name)
		if !isTranslated(&role) && !isBuiltInTag {
			return false
		}
	}
	return true
}

func isFromRabbitMQ(origin string) bool { return strings.HasPrefix(origin, accesstable.RabbitOrigin) }

// isTranslated reports whether a role comes from RabbitMQ's permissions, and has not been widened beyond them.
func isTranslated(role *accesstable.Role) bool {
	if !isFromRabbitMQ(role.Origin) || len(role.Permissions) > 0 {
		return false
	}
	rules, err := policy.ParseAll("rules", role.Rules)
	if err != nil {
		return false
	}

	for _, r := range rules {
		isAMQPOnly := slices.Equal(r.Doors, []string{"amqp"})
		isMessaging := r.Kind == "queue" || r.Kind == "topic" || r.Kind == "vhost"
		if !isAMQPOnly || !isMessaging {
			return false
		}
	}
	return true
}

// subject names a user or a permission in warnings and errors.
type subject struct {
	name     string
	warnings *[]string
}

func (p *plan) aboutUser(name string) subject {
	return subject{name: fmt.Sprintf("user %.200q", name), warnings: &p.Warnings}
}

func (p *plan) aboutGrant(g *Grant) subject {
	return subject{name: fmt.Sprintf("user %.200q in the virtual host %.255q", g.User, g.VHost), warnings: &p.Warnings}
}

func (s subject) Change(reason string, args ...any) {
	if len(*s.warnings) < maxWarnings {
		*s.warnings = append(*s.warnings, s.name+": "+fmt.Sprintf(reason, args...))
	}
}

func (s subject) Leave(reason string, args ...any) { s.Change("not granted in full: "+reason, args...) }

func (s subject) wrap(err error) error {
	e := *errs.From(err)
	e.Message = s.name + ": " + e.Message
	return &e
}
