package naming

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// redactCheck returns a check as it appears in responses, with secret headers and the secrets in its URL redacted.
func redactCheck(c api.Check) api.Check {
	if c.Type != "http" {
		return c
	}
	c.Target = outgoing.RedactURL(c.Target)

	headers := make(map[string][]string, len(c.Headers))
	for name, values := range c.Headers {
		headers[name] = values
		if outgoing.IsSecretName(name) {
			headers[name] = []string{outgoing.Hidden}
		}
	}
	delete(headers, secretsHeader)
	c.Headers = headers
	return c
}

// redactResults returns a copy of results with redactCheck applied to each check.
func redactResults(results []api.CheckResult) []api.CheckResult {
	results = slices.Clone(results)
	for i := range results {
		results[i].Check = redactCheck(results[i].Check)
	}
	return results
}

func isRedactedHeader(name string, values []string) bool {
	return slices.Contains(values, outgoing.Hidden) && outgoing.IsSecretName(name)
}

func hasRedactedSecrets(c api.Check) bool {
	for name, values := range c.Headers {
		if isRedactedHeader(name, values) {
			return true
		}
	}
	return strings.Contains(c.Target, outgoing.Hidden)
}

func hasSecrets(c api.Check) bool {
	return c.Type == "http" && (hasRedactedSecrets(c) || hasPlainSecrets(c))
}

func hasPlainSecrets(c api.Check) bool { return !sameSecrets(c, redactCheck(c)) }

func sameSecrets(a, b api.Check) bool {
	return a.Target == b.Target && maps.EqualFunc(a.Headers, b.Headers, slices.Equal)
}

// sameDestination reports whether c sends its secrets where the stored check old does.
func sameDestination(old, c *api.Check) bool {
	verifies := func(c *api.Check) bool { return c.TLSVerify == nil || *c.TLSVerify }
	return old.Name == c.Name && old.Type == c.Type && redactCheck(*old).Target == c.Target && old.Method == c.Method &&
		verifies(old) == verifies(c) && maps.EqualFunc(routingHeaders(old), routingHeaders(c), slices.Equal) &&
		old.Localhost == c.Localhost && old.TLSServerName == c.TLSServerName && old.FollowRedirects == c.FollowRedirects
}

// restoreCheck lets a client send back a check that it has read. It replaces the redacted secrets with
// those of old, a decrypted check that must have the same destination.
func restoreCheck(field string, c, old *api.Check) error {
	if !hasRedactedSecrets(*c) {
		return nil
	}
	if !sameDestination(old, c) {
		return outgoing.ErrSecretNeeded(field, "the check's name, address or method")
	}

	headers := make(map[string][]string, len(c.Headers))
	for name, values := range c.Headers {
		if isRedactedHeader(name, values) {
			values = old.Headers[name]
			if values == nil {
				return outgoing.ErrSecretNeeded(field, "header "+name)
			}
		}
		headers[name] = values
	}
	c.Target, c.Headers = old.Target, headers
	return nil
}

func routingHeaders(c *api.Check) map[string][]string {
	routing := maps.Clone(redactCheck(*c).Headers)
	maps.DeleteFunc(routing, func(name string, _ []string) bool { return !outgoing.IsRoutingHeader(name) })
	return routing
}

// checkSealer encrypts and decrypts the secrets of health checks.
type checkSealer struct {
	keys       *seal.Keyring
	auth       auth.Authorizer // nil allows everything
	isUpgraded func() bool     // reports whether every node can read encrypted checks
}

// seal converts a check of a request to its stored form. stored are the checks that it may replace.
// With authentication, sending a secret always counts as a change, so that the result confirms no guess.
func (x *checkSealer) seal(field string, c *api.Check, stored []api.Check) error {
	if !hasSecrets(*c) {
		return nil
	}
	var old api.Check
	if i := slices.IndexFunc(stored, func(other api.Check) bool { return sameDestination(&other, new(redactCheck(*c))) }); i >= 0 {
		old = stored[i]
	}

	opened, err := x.open(old)
	if err != nil && hasRedactedSecrets(*c) { // new secrets can replace those whose key is lost
		return err
	}
	mayCompare := !hasPlainSecrets(*c) || auth.AllowsAll(x.auth)
	if err := restoreCheck(field, c, &opened); err != nil {
		return err
	}
	if !x.isUpgraded() {
		return nil // the secrets stay in plain text, since older nodes could not decrypt them
	}

	if mayCompare && old.Headers[secretsHeader] != nil && sameSecrets(*c, opened) {
		c.Target = old.Target
		c.Headers = old.Headers
		return nil
	}
	*c, err = x.encrypt(*c)
	return err
}

// sealChecks seals the checks of a registration. Its redacted secrets come from the instance that it
// replaces, or from the check of its service.
func (s *Service) sealChecks(x *registry.Registration) error {
	if !slices.ContainsFunc(x.Spec.Checks, hasSecrets) {
		return nil
	}

	lower := strings.ToLower(x.Service)
	old, _ := s.catalog.findInstance(x.Area, lower, x.Spec.ID)
	stored := slices.DeleteFunc(slices.Clone(old.Checks), func(c api.Check) bool {
		targetsInstance := c.Target == "" || c.Target[0] == '/'
		return targetsInstance && hostPort(&old.InstanceSpec) != hostPort(x.Spec)
	})
	stored = append(stored, s.catalog.serviceChecks(x.Area, lower)...)

	for i := range x.Spec.Checks {
		if err := s.sealer.seal("checks", &x.Spec.Checks[i], stored); err != nil {
			return err
		}
	}
	return nil
}

// A check is stored redacted, with its checkSecrets under secretsHeader, which is no valid header name and
// fits every format that holds a check. They are encrypted if the cluster has a key, and otherwise JSON.
const secretsHeader, secretsPurpose = ":secrets", "naming/check"

type checkSecrets struct {
	Target  string
	Headers map[string][]string
	Salt    string // makes equal secrets differ even without a key
}

func (x *checkSealer) encrypt(c api.Check) (api.Check, error) {
	plain, _ := json.Marshal(checkSecrets{c.Target, c.Headers, rand.Text()}) // cannot fail for strings
	text, err := x.keys.SealText(secretsPurpose, string(plain), "")
	if errors.Is(err, seal.ErrNoKey) {
		text = string(plain)
		err = nil
	}

	c = redactCheck(c)
	c.Headers[secretsHeader] = []string{text}
	return c, err
}

// secretsOf returns the value of secretsHeader, or "".
func secretsOf(c *api.Check) (text string, encrypted bool) {
	text = strings.Join(c.Headers[secretsHeader], "")
	return text, text != "" && text[0] != '{'
}

// open returns a stored check with its secrets.
func (x *checkSealer) open(c api.Check) (_ api.Check, err error) {
	text, encrypted := secretsOf(&c)
	if encrypted {
		text, err = x.keys.OpenText(secretsPurpose, text)
	}
	if err != nil || text == "" {
		return c, err
	}

	var secrets checkSecrets
	err = json.Unmarshal([]byte(text), &secrets)
	c.Target = secrets.Target
	c.Headers = secrets.Headers
	return c, err
}

// reseal encrypts a stored check's secrets with the newest key, if they are plain or use an older one.
func (x *checkSealer) reseal(c *api.Check) (changed bool, err error) {
	if text, encrypted := secretsOf(c); encrypted {
		if renewed, err := x.keys.RenewText(secretsPurpose, text); err != nil || renewed == text {
			return false, err
		}
	} else if !hasPlainSecrets(*c) || len(x.keys.Keys()) == 0 || !x.isUpgraded() {
		return false, nil
	}

	*c, err = x.open(*c)
	if err == nil {
		*c, err = x.encrypt(*c)
	}
	return err == nil, err
}

// Reseal yields the definitions and persistent instances with secrets that the newest cluster key has not encrypted.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	more := true
	var failed error // the first error of renew
	renew := func(stored *table.Check) bool {
		c := apiCheck(stored)
		changed, err := s.sealer.reseal(&c)
		*stored = storedCheck(&c)
		failed = cmp.Or(failed, err)
		return changed
	}

	err := statetable.Scan(v, table.Services, nil, nil, func(key []byte, x table.Service) bool {
		more = x.Check == nil || !renew(x.Check) || yield(table.Services, key, record.Encode(&x))
		return more
	})
	if err != nil || !more {
		return err
	}
	err = statetable.Scan(v, table.Instances, nil, nil, func(key []byte, x table.Instance) bool {
		changed := false
		for i := range x.Checks {
			changed = renew(&x.Checks[i]) || changed
		}
		return !changed || yield(table.Instances, key, record.Encode(&x))
	})
	return cmp.Or(err, failed)
}
