// Package unexpanded recognises a secret that is the variable of another tool, such as ${ADMIN_PASSWORD}.
// Its author expected it to be replaced. Stored as it is, it would be a password that every reader of the file knows.
//
// The package holds no state. Each service that stores secrets calls it for those that a request changes.
package unexpanded

import (
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/services/errs"
)

const variable = `(?:\$\{\s*[A-Za-z_](?:[^{}]|\$\{[^{}]*\})*\}` + // shells and Compose, also with another as the default
	`|\$[A-Z]+(?:_[A-Z0-9]+)+` + // without braces only a name such as $DB_PASSWORD, which no real password is
	`|\$\([A-Za-z_][^()]*\)` + // Kubernetes, make and Azure Pipelines
	`|\$?\{\{[^{}]*[A-Za-z][^{}]*\}\})` // Helm, Ansible and GitHub Actions

// The places in which a variable is the whole secret.
var (
	alone       = lazyregexp.New(`^(?i:(?:bearer|basic|token) +)?` + variable + `$`)
	urlPassword = lazyregexp.New(`^[A-Za-z][\w+.-]*://(?:[^/?#@:]*:)?` + variable + `@`)
	urlOption   = lazyregexp.New(`^(?:[A-Za-z][\w+.-]*:/)?/.*[?&](?i:[\w.-]*(?:password|token|secret|api.?key))=` + variable + `(?:$|[&#])`)
)

var templateAction = lazyregexp.New(`(?s)\{\{.*?\}\}`)

// Is reports whether a secret is wholly a variable. That includes the token after a scheme such as Bearer, and
// the password or token in a URL. A secret that merely contains such characters may well be real.
func Is(secret string) bool {
	if !strings.ContainsAny(secret, "${") {
		return false
	}
	secret = strings.TrimSpace(secret)
	return alone().MatchString(secret) || urlPassword().MatchString(secret) || urlOption().MatchString(secret)
}

// IsInTemplate is Is for a Go template, whose actions NekoQ does expand.
func IsInTemplate(secret string) bool { return Is(templateAction().ReplaceAllString(secret, "0")) }

// Check rejects a secret that is a variable, unless it is stored already, so that an unchanged definition still applies.
func Check(field, secret, stored string) error {
	if secret != stored && Is(secret) {
		return Error(field)
	}
	return nil
}

const help = "give the secret itself, or write {env: NAME} or {file: PATH} for the whole value in a file that you apply"

// Error returns the rejection of a field. It does not quote the value, which may be a real password after all.
func Error(field string) error {
	return errs.New(errs.InvalidArgument, "%s: %s; %s", field, Problem, help).With(errs.Detail{Field: field, Help: help})
}

// IsRejection reports whether an error comes from Error, here or on a server.
func IsRejection(err error) bool {
	return err != nil && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Help == help })
}

// Problem says what is wrong with a secret that is a variable.
const Problem = "the secret is a variable such as ${NAME}, $(NAME) or {{NAME}}, which NekoQ does not expand"
