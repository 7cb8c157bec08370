package accounts

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/errs"
)

// RabbitMQ is the part of a broker's definitions that concerns users.
type RabbitMQ struct {
	// Hosts maps each virtual host that moves to its name in NekoQ.
	Hosts map[string]string `json:"-"`
	// Earlier is the result of EarlierUsers.
	Earlier map[string]bool `json:"-"`
	rabbitmq.Definitions
}

// RabbitPermission holds regular expressions for the names of exchanges and queues.
type RabbitPermission = rabbitmq.Permission

const guest = "guest"

// FromRabbitMQ translates each user into one with a role for each of its virtual hosts. A broker whose only user
// is guest, with the default password, counts as one without authentication.
func FromRabbitMQ(broker RabbitMQ) *Set {
	isDefault := len(broker.Users) == 1 && broker.Users[0].Name == guest && credentials.MatchesRabbitHash(broker.Users[0].Hash(), guest)
	s := &Set{authenticated: !isDefault, ownRoles: true, earlier: broker.Earlier}

	grants, stays := map[string][]*rabbitmq.Grant{}, map[string]bool{}
	for _, g := range broker.Grants() {
		if _, moves := broker.Hosts[g.VHost]; !moves {
			stays[g.User] = true
		} else if g.Permission != nil {
			grants[g.User] = append(grants[g.User], g)
		}
	}

	for _, u := range broker.Users {
		about := subject{s, "user", u.Name}
		if len(grants[u.Name]) == 0 && (len(u.Tags) == 0 || stays[u.Name]) {
			about.Change("it has no access to a virtual host that moves, and gets no account")
		} else if err := broker.addUser(about, &u, grants[u.Name]); err != nil {
			about.Leave("%v", err)
		}
	}
	return s
}

func (b *RabbitMQ) addUser(about subject, u *rabbitmq.User, grants []*rabbitmq.Grant) error {
	if err := u.Check(about); err != nil {
		return errors.New(errs.From(err).Message)
	}
	roles := b.rolesOf(about, grants)
	user := api.ImportedUser{
		Name: u.Name, Hash: u.Hash(), Roles: slices.Sorted(maps.Keys(roles)), Networks: u.Networks(about), Confined: true, Tags: u.Tags,
	}
	if err := checkUser(&user); err != nil {
		return err
	}
	if slices.Contains(u.Tags, rabbitmq.Administrator) {
		about.Change("its tag administrator covers all of NekoQ's virtual hosts, if the management API is on")
	}
	if user.Hash == nil {
		about.Change("it has no password, so it needs a certificate that NekoQ trusts")
	}

	about.set.users = append(about.set.users, user)
	for _, name := range user.Roles {
		about.set.roles = append(about.set.roles, roles[name])
	}
	return nil
}

// rolesOf translates one user's permissions. Where virtual hosts merge, those of the first by name apply.
func (b *RabbitMQ) rolesOf(user subject, grants []*rabbitmq.Grant) map[string]api.ImportedRole {
	slices.SortFunc(grants, func(x, y *rabbitmq.Grant) int { return cmp.Compare(x.VHost, y.VHost) })
	roles := map[string]api.ImportedRole{}
	for _, g := range grants {
		about := user
		if len(grants) > 1 {
			about.name += " in " + g.VHost
		}
		host := cmp.Or(b.Hosts[g.VHost], vhost.Default)
		g.VHost, g.Permission.VHost = host, host
		for i := range g.Topics {
			g.Topics[i].VHost = host
		}

		role, err := g.Role(about)
		switch first, merges := roles[role.Name]; {
		case err != nil:
			about.Leave("%s", errs.From(err).Message)
		case !merges:
			roles[role.Name] = api.ImportedRole{Name: role.Name, Rules: role.Rules, Grant: new(api.ImportedGrant(role.Grant))}
		case !slices.Equal(first.Rules, role.Rules):
			about.Leave("its permissions differ between the virtual hosts that merge into %q; make them equal", host)
		}
	}
	return roles
}
