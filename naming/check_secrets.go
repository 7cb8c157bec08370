package naming

import (
	"maps"
	"slices"
	"strings"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/outgoing"
)

// redactCheck returns a check as it appears in responses, with secret headers and the secrets in its URL redacted.
func redactCheck(c api.Check) api.Check {
	if c.Type != "http" {
		return c
	}
	c.Target = outgoing.RedactURL(c.Target)
	if len(c.Headers) == 0 {
		return c
	}

	headers := make(map[string][]string, len(c.Headers))
	for name, values := range c.Headers {
		headers[name] = values
		if outgoing.IsSecretName(name) {
			headers[name] = []string{outgoing.Hidden}
		}
	}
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

// restoreCheck lets a client send back a check that it has read. It replaces the redacted secrets with
// those of a stored check, which must have the same destination.
func restoreCheck(field string, c *api.Check, stored []api.Check) error {
	if !hasRedactedSecrets(*c) {
		return nil
	}

	verifies := func(c *api.Check) bool { return c.TLSVerify == nil || *c.TLSVerify }
	i := slices.IndexFunc(stored, func(old api.Check) bool {
		return old.Name == c.Name && old.Type == c.Type && redactCheck(old).Target == c.Target && old.Method == c.Method &&
			verifies(&old) == verifies(c) && maps.EqualFunc(routingHeaders(&old), routingHeaders(c), slices.Equal) &&
			old.Localhost == c.Localhost && old.TLSServerName == c.TLSServerName && old.FollowRedirects == c.FollowRedirects
	})
	if i < 0 {
		return outgoing.ErrSecretNeeded(field, "the check's name, address or method")
	}

	headers := make(map[string][]string, len(c.Headers))
	for name, values := range c.Headers {
		if isRedactedHeader(name, values) {
			if values = stored[i].Headers[name]; values == nil {
				return outgoing.ErrSecretNeeded(field, "header "+name)
			}
		}
		headers[name] = values
	}
	c.Target, c.Headers = stored[i].Target, headers
	return nil
}

func routingHeaders(c *api.Check) map[string][]string {
	routing := maps.Clone(redactCheck(*c).Headers)
	maps.DeleteFunc(routing, func(name string, _ []string) bool { return !outgoing.IsRoutingHeader(name) })
	return routing
}

// restoreChecks applies restoreCheck to a registration. Its secrets come from the instance that it
// replaces, or from the check of its service.
func (s *Service) restoreChecks(x *registry.Registration) error {
	if !slices.ContainsFunc(x.Spec.Checks, hasRedactedSecrets) {
		return nil
	}

	lower := strings.ToLower(x.Service)
	old, _ := s.findInstance(x.Area, lower, x.Spec.ID)
	stored := slices.DeleteFunc(slices.Clone(old.Checks), func(c api.Check) bool {
		targetsInstance := c.Target == "" || c.Target[0] == '/'
		return targetsInstance && hostPort(&old.InstanceSpec) != hostPort(x.Spec)
	})
	stored = append(stored, s.serviceChecks(x.Area, lower)...)

	for i := range x.Spec.Checks {
		if err := restoreCheck("checks", &x.Spec.Checks[i], stored); err != nil {
			return err
		}
	}
	return nil
}

// serviceChecks returns the check of a service's definition, if it has one.
func (s *Service) serviceChecks(area, lower string) []api.Check {
	if x := s.directory().Service(area, lower); x != nil && x.Check != nil {
		return []api.Check{apiCheck(x.Check)}
	}
	return nil
}
