package credential

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"nekoq/services/outgoing"
)

// Resolved is the value of a credential, and where it comes from. A literal has only Field and Value.
type Resolved struct {
	Field, Value string
	Secret       bool     // the configuration item is a secret, or references one
	Composed     bool     // the item references other items
	Nested       []string // the secrets among those

	// PlainHash covers only the non-secret items in the value, so it survives the rotation of a secret.
	// It is used to bind secrets to destinations, so its computation must not change.
	PlainHash string
}

// Binding says that a secret goes to one destination.
type Binding struct {
	Field string
	// Digest covers the field, the secret's name and the destination, but not the secret's value.
	// It is stored, so a change of its inputs would stop every pipeline after an upgrade.
	Digest string
}

// Bindings returns where the secrets of a pipeline go. Their destination is the addresses in the
// credentials of their connector. Its other settings are left out, because only an apply changes them.
func Bindings(pipeline string, all []Resolved) (bindings []Binding) {
	addresses := make([]string, len(all))
	for i, c := range all {
		for _, c.Value = range PerHost(c.Value) {
			if address := c.address(); address != "" {
				addresses[i] += digest(c.Field, address)
			}
		}
	}

	for i, c := range all {
		// Whoever changes the address in a value without references also replaces the secrets in it.
		var destination string
		connector, _ := splitField(c.Field)
		for j := range all {
			if strings.HasPrefix(all[j].Field, connector+".") && (j != i || c.Composed) {
				destination += addresses[j]
			}
		}

		if c.needsBinding(destination) {
			bindings = append(bindings, Binding{c.Field, digest(pipeline, c.Field, "", destination)})
		}
		for _, secret := range c.Nested {
			bindings = append(bindings, Binding{c.Field, digest(pipeline, c.Field, secret, destination)})
		}
	}
	return bindings
}

func digest(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x", parts))
	return fmt.Sprintf("%x", sum[:16])
}

// needsBinding reports whether the credential's own text is confidential, and others can redirect it.
func (c *Resolved) needsBinding(destination string) bool {
	role := roleOf(c.Field)
	if role.isURL() {
		return destination != "" && (c.Secret || outgoing.RedactURL(c.Value) != c.Value)
	}
	return role != routing || c.Secret
}

var (
	passwordName = regexp.MustCompile(`(?i)pass|pw|key|token|secret|credential|authorization|cookie`)
	addressName  = regexp.MustCompile(`(?i)(host(name)?|addr(ess)?|server|endpoint|broker|proxy|port|ur[il]|(^|[._-])ca)s?$`)
	// addressOption finds the addresses in a connection string or a JSON object.
	addressOption = regexp.MustCompile(`(?i)\b(host\w*|addr\w*|servers?|endpoint|port)"? ?[=:] ?[^\s;&]+|@tcp\(.*?\)`)
	// neutralOption matches the options of a URL that affect neither the server nor TLS.
	neutralOption = regexp.MustCompile(`(?i)^(application_name|connect[_-]timeout)$`)
)

// address returns the part of a credential that decides who receives secrets, or "" if it has none.
func (c *Resolved) address() string {
	role := roleOf(c.Field)
	u, err := url.Parse(strings.TrimSpace(c.Value)) // as the connectors do

	switch {
	case role == password:
		return ""
	case role == routing:
		return c.Value
	case err == nil && u.Scheme != "" && u.Host != "":
		return c.locate(u)
	case role.isURL():
		return c.Value
	}

	_, name := splitField(c.Field)
	name = strings.TrimPrefix(name, "secrets.")
	if addressName.MatchString(name) || (!c.Secret && !passwordName.MatchString(name)) {
		return c.Value
	}
	address := strings.Join(addressOption.FindAllString(c.Value, -1), " ")
	if c.Composed {
		address += c.PlainHash
	}
	return address
}

// locate returns a URL without the parts that a rotation of its secrets changes.
func (c *Resolved) locate(u *url.URL) string {
	origin := u.Scheme + "://" + strings.ToLower(u.Host)
	if c.Secret && (u.Scheme == "http" || u.Scheme == "https") {
		return origin + " " + c.PlainHash // any part of the path or the query may be a token
	}

	options := slices.DeleteFunc(strings.Split(u.RawQuery, "&"), func(option string) bool {
		name, _, _ := strings.Cut(option, "=")
		isRenewed := roleOf(c.Field) == databaseURL && slices.Contains(clientOptions, name)
		return passwordName.MatchString(name) || neutralOption.MatchString(name) || isRenewed
	})
	return origin + u.EscapedPath() + "?" + strings.Join(options, "&")
}
