package oidc

import (
	"net/url"
	"strings"

	"nekoq/services/errs"
)

// Config is the section [auth.oidc].
type Config struct {
	Issuer       string   `koanf:"issuer" doc:"Address of an OpenID provider at which people log in, such as https://login.example.com. Empty is off."`
	Name         string   `koanf:"name" doc:"What the portal calls the provider."`
	ClientID     string   `koanf:"client_id" doc:"What the provider calls this cluster."`
	ClientSecret string   `koanf:"client_secret" secret:"true" doc:"Secret of client_id. Empty where the provider wants none."`
	Address      string   `koanf:"address" doc:"Where browsers reach this server, such as https://nekoq.example.com. Empty takes the address that the browser asked. The provider must know it with /v1/auth/oidc/callback behind it."`
	Scopes       []string `koanf:"scopes" doc:"What the provider is asked for."`
	UserClaim    string   `koanf:"user_claim" doc:"What the provider says that names somebody. alice@example.com becomes the user oidc/alice@example.com. An email counts only if the provider has checked it."`
	RolesClaim   string   `koanf:"roles_claim" doc:"What the provider says that gives roles, such as groups or realm_access.roles."`
	Roles        []string `koanf:"roles" doc:"Roles for what stands in roles_claim, as GROUP=ROLE; *=ROLE is for all who log in. Who gets none may do nothing."`
	Users        []string `koanf:"users" doc:"People who are a user of this cluster and keep its roles, as NAME=USER, such as alice@example.com=alice."`
	CAFile       string   `koanf:"ca_file" doc:"PEM file with the authorities of the provider's certificate. Empty takes those of the system."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{Name: "single sign-on", Scopes: []string{"openid", "profile", "email"}, UserClaim: "email", RolesClaim: "groups", Roles: []string{}, Users: []string{}}
}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	if c.Issuer == "" {
		bad.Want(c.ClientID == "" && c.ClientSecret == "", "issuer", "", "the address of the provider that auth.oidc.client_id is for")
		return bad
	}

	bad.Want(isAddress(c.Issuer), "issuer", c.Issuer, "an address such as https://login.example.com")
	bad.Want(c.ClientID != "", "client_id", "", "what the provider calls this cluster")
	bad.Want(c.Address == "" || isAddress(c.Address) && !strings.HasSuffix(c.Address, "/"), "address", c.Address, "an address such as https://nekoq.example.com, without / at its end")
	bad.Want(c.UserClaim != "", "user_claim", "", "a claim, such as email or sub")

	for _, list := range []struct {
		name  string
		pairs []string
	}{{"roles", c.Roles}, {"users", c.Users}} {
		for _, pair := range list.pairs {
			from, to, ok := strings.Cut(pair, "=")
			bad.Want(ok && from != "" && to != "", list.name, pair, "what the provider says, =, and what it is here")
		}
	}
	return bad
}

func isAddress(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" && u.RawQuery == "" && u.Fragment == ""
}

// mapped gives what a name stands for in a list of pairs, and whether there is something.
func mapped(pairs []string, name string) (to []string) {
	for _, pair := range pairs {
		// A name may have = in it; what it stands for here has none.
		if i := strings.LastIndexByte(pair, '='); i >= 0 && pair[:i] == name {
			to = append(to, pair[i+1:])
		}
	}
	return to
}
