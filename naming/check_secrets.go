package naming

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/internal/unexpanded"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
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

	secrets := secretNamesOf(&c)
	c.SecretHeaders = secrets.Field()

	headers := make(map[string][]string, len(c.Headers))
	for name, values := range c.Headers {
		headers[name] = values
		if secrets.Covers(name) {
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

// secretNamesOf returns the headers that a check declares secret. An encrypted check needs no list of them,
// because they are the ones that it stores redacted.
func secretNamesOf(c *api.Check) (names outgoing.SecretNames) {
	if c.Headers[secretsHeader] == nil {
		return outgoing.NamesIn(c.SecretHeaders)
	}

	for name, values := range c.Headers {
		if isHidden(values) && !outgoing.IsSecretName(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func isHidden(values []string) bool { return slices.Contains(values, outgoing.Hidden) }

func isRedactedHeader(c *api.Check, name string) bool {
	return isHidden(c.Headers[name]) && secretNamesOf(c).Covers(name)
}

func hasRedactedSecrets(c api.Check) bool {
	for name := range c.Headers {
		if isRedactedHeader(&c, name) {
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
		// sameDestination cannot see a change of a secret header, and a comparison would confirm a guess.
		if outgoing.IsRoutingHeader(name) && secretNamesOf(c).Covers(name) && !isHidden(values) {
			return outgoing.ErrSecretNeeded(field, "header "+name)
		}
		if isRedactedHeader(c, name) {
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
	keys    *seal.Keyring
	auth    auth.Authorizer // nil allows everything
	version func() uint32   // of the cluster
}

// resolveSecretNames gives a check of a request the secret headers that must be stored. old is the stored check of
// the same name, and zero if there is none.
func (x *checkSealer) resolveSecretNames(field string, c, old *api.Check) error {
	listField := field + ".secret_headers"
	names, err := outgoing.UpdateSecretNames(listField, c.SecretHeaders, secretNamesOf(old), c.Headers, isHidden)
	if err != nil {
		return err
	}
	if err := outgoing.CheckHidden(field+".headers", names, c.Headers, old.Headers, isHidden); err != nil {
		return err
	}

	c.SecretHeaders = names.Field()
	switch {
	case len(names) == 0:
		return nil
	case c.Type != "http":
		return errs.Invalid(listField, names[0], "none, because only an http check sends headers")
	case x.version() >= clusterversion.DeclaredSecrets:
		return nil
	}

	// An older node would store the value in plain text again. A file that has stored it before must still apply.
	for _, name := range names {
		if !slices.Equal(c.Headers[name], old.Headers[name]) {
			return state.ErrVersionTooOld("keeping the header "+name+" secret", clusterversion.DeclaredSecrets, x.version())
		}
	}
	c.SecretHeaders = nil
	return nil
}

// checkExpanded rejects a new secret such as ${API_TOKEN}. old is as for resolveSecretNames.
func (x *checkSealer) checkExpanded(field string, c, old *api.Check) error {
	opened, _ := x.open(*old) // secrets whose key is lost count as new
	if err := unexpanded.Check(field+".target", c.Target, opened.Target); err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
		values := c.Headers[name]
		isNewSecret := secretNamesOf(c).Covers(name) && !slices.Equal(values, opened.Headers[name])
		if isNewSecret && slices.ContainsFunc(values, unexpanded.Is) {
			return unexpanded.Error(field + ".headers." + name)
		}
	}
	return nil
}

// sealDefinition is seal for the check of a service or of a persistent instance. Only these are judged by
// checkExpanded: a program registers its ephemeral instance again at each start, and must not fail after an upgrade.
func (x *checkSealer) sealDefinition(field string, c *api.Check, stored []api.Check) error {
	old := checkNamed(c.Name, stored)
	if err := x.resolveSecretNames(field, c, &old); err != nil {
		return err
	}
	if err := x.checkExpanded(field, c, &old); err != nil {
		return err
	}
	return x.seal(field, c, stored)
}

// sealEphemeral is seal for the check of an ephemeral instance.
func (x *checkSealer) sealEphemeral(field string, c *api.Check, stored []api.Check) error {
	if err := x.resolveSecretNames(field, c, new(checkNamed(c.Name, stored))); err != nil {
		return err
	}
	return x.seal(field, c, stored)
}

// checkNamed returns the first check with a name, or the zero value.
func checkNamed(name string, checks []api.Check) api.Check {
	if i := slices.IndexFunc(checks, func(c api.Check) bool { return c.Name == name }); i >= 0 {
		return checks[i]
	}
	return api.Check{}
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

	isUnchanged := sameSecrets(*c, opened) && slices.Equal(secretNamesOf(c), secretNamesOf(&opened))
	if mayCompare && old.Headers[secretsHeader] != nil && isUnchanged {
		c.Target = old.Target
		c.Headers = old.Headers
		c.SecretHeaders = nil
		return nil
	}
	*c, err = x.encrypt(*c)
	return err
}

// sealChecks seals the checks of a registration. Its redacted secrets come from the instance that it
// replaces, or from the check of its service.
func (s *Service) sealChecks(x *registry.Registration) error {
	mayHaveSecrets := func(c api.Check) bool { return len(c.Headers) > 0 || c.SecretHeaders != nil || hasSecrets(c) }
	if !slices.ContainsFunc(x.Spec.Checks, mayHaveSecrets) {
		return nil
	}

	lower := strings.ToLower(x.Service)
	old, _ := s.catalog.findInstance(x.Area, lower, x.Spec.ID)
	stored := slices.DeleteFunc(slices.Clone(old.Checks), func(c api.Check) bool {
		targetsInstance := c.Target == "" || c.Target[0] == '/'
		return targetsInstance && hostPort(&old.InstanceSpec) != hostPort(x.Spec)
	})
	stored = append(stored, s.catalog.serviceChecks(x.Area, lower)...)

	sealCheck := s.sealer.sealEphemeral
	if x.Spec.Persistent {
		sealCheck = s.sealer.sealDefinition
	}
	for i := range x.Spec.Checks {
		if err := sealCheck("checks", &x.Spec.Checks[i], stored); err != nil {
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
	c.SecretHeaders = nil // see secretNamesOf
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
	c.SecretHeaders = secretNamesOf(&c).Field()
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
	} else if !hasPlainSecrets(*c) || len(x.keys.Keys()) == 0 {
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
