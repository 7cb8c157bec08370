package oidc

import (
	"iter"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"nekoq/services/errs"
)

// Config is the section [auth.oidc].
type Config struct {
	Issuer       string   `koanf:"issuer" doc:"Issuer URL of the OpenID Connect provider, such as https://login.example.com. Empty disables single sign-on."`
	Name         string   `koanf:"name" doc:"Name of the provider as shown in the portal."`
	ClientID     string   `koanf:"client_id" doc:"Client ID under which this cluster is registered with the provider."`
	ClientSecret string   `koanf:"client_secret" secret:"true" doc:"Client secret for client_id. Leave empty if the provider requires none."`
	Address      string   `koanf:"address" doc:"URL at which browsers reach this server, such as https://nekoq.example.com. Empty uses the URL of the browser's request. Register it with the provider, followed by /v1/auth/oidc/callback, as the redirect URI."`
	Scopes       []string `koanf:"scopes" doc:"Scopes to request from the provider."`
	UserClaim    string   `koanf:"user_claim" doc:"Claim that identifies the user: alice@example.com becomes the user oidc/alice@example.com. An email address is accepted only if the provider has verified it."`
	RolesClaim   string   `koanf:"roles_claim" doc:"Claim of the ID token or UserInfo from which roles are derived, such as groups or roles. A dot selects a nested field."`
	Roles        []string `koanf:"roles" doc:"Maps values of roles_claim to roles, as GROUP=ROLE; *=ROLE applies to everyone who logs in. A user without a role has no permissions."`
	Users        []string `koanf:"users" doc:"Maps provider identities to existing users, who keep their roles, as NAME=USER, such as alice@example.com=alice. Email addresses match in any letter case."`
	CAFile       string   `koanf:"ca_file" doc:"PEM file with the CA certificates that verify the provider. Empty uses the system's CAs."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Name:       "single sign-on",
		Scopes:     []string{"openid", "profile", "email"},
		UserClaim:  "email",
		RolesClaim: "groups",
		Roles:      []string{},
		Users:      []string{},
	}
}

// Validate returns an error for each invalid setting, with a field path relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	if c.Issuer == "" {
		bad.Want(c.ClientID == "" && c.ClientSecret == "", "issuer", "", "the URL of the provider that issued auth.oidc.client_id")
		return bad
	}

	bad.Want(isBaseURL(c.Issuer), "issuer", c.Issuer, "a URL such as https://login.example.com")
	bad.Want(c.ClientID != "", "client_id", "", "the client ID registered with the provider")
	bad.Want(c.Address == "" || (isBaseURL(c.Address) && !strings.HasSuffix(c.Address, "/")), "address", c.Address,
		"a URL such as https://nekoq.example.com, without a trailing /")
	bad.Want(c.UserClaim != "", "user_claim", "", "a claim, such as email or sub")

	for _, list := range []struct {
		name  string
		pairs []string
	}{{"roles", c.Roles}, {"users", c.Users}} {
		for _, pair := range list.pairs {
			from, to, ok := strings.Cut(pair, "=")
			bad.Want(ok && from != "" && to != "", list.name, pair, "a mapping such as GROUP=ROLE or NAME=USER")
		}
	}
	return bad
}

func isBaseURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	return isHTTP && u.Host != "" && u.RawQuery == "" && u.Fragment == ""
}

// mappings yields the two sides of each NAME=VALUE pair.
func mappings(pairs []string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, pair := range pairs {
			// Split at the last "=", because only the name may contain one.
			if i := strings.LastIndexByte(pair, '='); i >= 0 && !yield(pair[:i], pair[i+1:]) {
				return
			}
		}
	}
}

// everyone is the group in auth.oidc.roles to which all users belong.
const everyone = "*"

// mapsGroups reports whether any role depends on a user's groups.
func (c *Config) mapsGroups() bool {
	for group := range mappings(c.Roles) {
		if group != everyone {
			return true
		}
	}
	return false
}

func (c *Config) rolesOf(groups []string) (roles []string) {
	for group, role := range mappings(c.Roles) {
		if slices.Contains(groups, group) {
			roles = append(roles, role)
		}
	}
	return roles
}

// mappedUser returns the user that auth.oidc.users has for a name. An exact match comes first.
func (c *Config) mappedUser(name string) (user string, found bool) {
	// Subjects that differ in case are different users, even if they look like addresses.
	isAddress := c.UserClaim != "sub" && strings.Contains(name, "@")
	for from, to := range mappings(c.Users) {
		if from == name {
			return to, true
		}
		if !found && isAddress && foldAddress(from) == foldAddress(name) {
			user, found = to, true
		}
	}
	return user, found
}

// foldAddress returns an email address in lower case. It leaves the Kelvin sign and İ alone, which would turn into
// k and i, and so into somebody else's address.
func foldAddress(address string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); r <= unicode.MaxASCII || lower > unicode.MaxASCII {
			return lower
		}
		return r
	}, address)
}
