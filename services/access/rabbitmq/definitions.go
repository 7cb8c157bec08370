// Package rabbitmq keeps RabbitMQ's users, tags and permissions as NekoQ's users and roles. A tag is a built-in
// role, and a user has one more role for each virtual host, whose rules are translated from the patterns.
//
// Where a permission has no equivalent, the translation grants less and reports that.
package rabbitmq

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"nekoq/internal/vhost"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/rulewriter"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

const (
	maxTags     = 16
	maxTagBytes = 64
)

// Definitions is the part of RabbitMQ's definitions that concerns accounts.
type Definitions struct {
	Users            []User            `json:"users"`
	Permissions      []Permission      `json:"permissions"`
	TopicPermissions []TopicPermission `json:"topic_permissions"`
}

// User is a user of RabbitMQ's internal database. An existing one keeps what is omitted: its password or its tags.
type User struct {
	Name             string `json:"name"`
	Password         string `json:"password,omitempty"`
	PasswordHash     string `json:"password_hash,omitempty"`
	HashingAlgorithm string `json:"hashing_algorithm,omitempty"`
	ClearPassword    bool   `json:"-"`
	Tags             Tags   `json:"tags"`
	Limits           any    `json:"limits,omitempty"` // an object, or an empty list
}

// HiddenHash stands for each exported password. RabbitMQ erases the password of a user who has no hash, but rejects
// the file for this one, which is not base64.
const HiddenHash = "(hidden)"

// GivenUser is the JSON of a user in a PUT or in a definitions file. It tells an empty password from an omitted one.
type GivenUser struct {
	User
	Password     *string `json:"password"`
	PasswordHash *string `json:"password_hash"`
}

// Resolve returns the user to set. An empty password or hash removes the password, and HiddenHash keeps it.
func (g *GivenUser) Resolve() User {
	u := g.User
	if g.Password != nil {
		u.Password = *g.Password
	}
	if g.PasswordHash != nil {
		u.PasswordHash = *g.PasswordHash
	}

	isGiven := g.Password != nil || g.PasswordHash != nil
	u.ClearPassword = isGiven && u.Password == "" && u.PasswordHash == ""
	if u.PasswordHash == HiddenHash {
		u.PasswordHash = ""
	}
	return u
}

// Permission holds regular expressions for the names of exchanges and queues.
type Permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// TopicPermission holds regular expressions for the routing keys of one exchange.
type TopicPermission struct {
	User     string `json:"user"`
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// Hash returns the stored form of PasswordHash, or nil. Without an algorithm, the length of the hash decides.
func (u *User) Hash() []byte {
	if u.PasswordHash == "" {
		return nil
	}
	byLength := map[int]string{28: "md5", 92: "sha512"}[len(u.PasswordHash)]
	algorithm := strings.TrimPrefix(u.HashingAlgorithm, "rabbit_password_hashing_")
	return credentials.RabbitHash(cmp.Or(algorithm, byLength, "sha256"), u.PasswordHash)
}

func (u *User) setsPassword() bool {
	return u.Password != "" || u.PasswordHash != "" || u.ClearPassword
}

func (u *User) removesPassword() bool {
	return u.ClearPassword && u.Password == "" && u.PasswordHash == ""
}

// Check validates the user's password and tags, and reports what has no effect.
func (u *User) Check(report rulewriter.Report) error {
	switch {
	case u.Password != "" && u.PasswordHash != "", len(u.Password) > credentials.MaxPassword:
		return errs.New(errs.InvalidArgument, "give either a password of up to %d bytes or a password_hash", credentials.MaxPassword)
	case u.PasswordHash != "" && !credentials.CanImport(u.Hash()):
		return errs.New(errs.InvalidArgument, "its password_hash does not fit its hashing_algorithm, which must be RabbitMQ's sha256, sha512 or md5")
	case len(u.Tags) > maxTags || slices.ContainsFunc(u.Tags, func(tag string) bool { return len(tag) > maxTagBytes }):
		return errs.New(errs.InvalidArgument, "its %d tags exceed the limit of %d tags of %d bytes", len(u.Tags), maxTags, maxTagBytes)
	}

	if slices.Contains(u.Tags, "impersonator") {
		report.Change("its tag impersonator grants nothing in NekoQ")
	}
	if limits, _ := u.Limits.(map[string]any); len(limits) > 0 {
		report.Change("its limits on connections and channels do not apply in NekoQ")
	}
	return nil
}

// Networks returns from where a new user may connect. Definitions do not show loopback_users, so its default applies.
func (u *User) Networks(report rulewriter.Report) []string {
	if u.Name != "guest" {
		return nil
	}
	report.Change("while authentication is enabled, it can log in only over loopback, as in RabbitMQ by default")
	return []string{"127.0.0.0/8", "::1"}
}

// isOrdinaryName reports whether a user name is valid, and has no special meaning in NekoQ.
func isOrdinaryName(name string) bool {
	return accesstable.ValidName(name) && utf8.ValidString(name) && name != accesstable.Root && name != auth.Anonymous &&
		!accesstable.HasNoPassword(name) && !strings.HasPrefix(name, credentials.KeyPrefix)
}

// Grant holds all permissions of one user in one virtual host. Its JSON is stored with the role.
type Grant struct {
	User       string            `json:"-"`
	VHost      string            `json:"-"`
	Permission *Permission       `json:"permission,omitempty"` // without it, the host is closed
	Topics     []TopicPermission `json:"topics,omitempty"`
}

func decodeGrant(stored accesstable.HostGrant) *Grant {
	g := &Grant{User: stored.User, VHost: stored.VirtualHost}
	_ = json.Unmarshal([]byte(stored.Patterns), g) // a role without patterns lists none
	return g
}

// Grants groups the permissions by user and virtual host. Of two for the same thing, the later one wins.
func (d *Definitions) Grants() (grants []*Grant) {
	index := map[[2]string]*Grant{}
	grantOf := func(user, host string) *Grant {
		key := [2]string{user, host}
		if index[key] == nil {
			index[key] = &Grant{User: user, VHost: host}
			grants = append(grants, index[key])
		}
		return index[key]
	}

	for _, p := range d.Permissions {
		grantOf(p.User, p.VHost).Permission = &p
	}
	for _, t := range d.TopicPermissions {
		grantOf(t.User, t.VHost).setTopic(t)
	}
	return grants
}

// setTopic adds or replaces a topic permission, and keeps them sorted by exchange.
func (g *Grant) setTopic(t TopicPermission) (isNew bool) {
	at, found := slices.BinarySearchFunc(g.Topics, t, func(a, b TopicPermission) int { return cmp.Compare(a.Exchange, b.Exchange) })
	if !found {
		g.Topics = slices.Insert(g.Topics, at, t)
	}
	g.Topics[at] = t
	return !found
}

func roleName(user, host string) string {
	if host == vhost.Default {
		return "rabbitmq:" + user
	}
	return accesstable.HostRolePrefix(host) + user
}

// IsRoleName reports whether name is that of a user's role for a virtual host, with or without the prefixes that
// a migration adds to a taken name.
func IsRoleName(name, user, host string) bool {
	prefixes, found := strings.CutSuffix(name, roleName(user, host))
	return found && strings.ReplaceAll(prefixes, "rabbitmq:", "") == ""
}
