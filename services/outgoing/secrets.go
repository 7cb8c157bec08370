package outgoing

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/services/errs"
)

// Hidden replaces a secret in responses. A definition that is written back with it keeps the stored
// secret, as long as its destination is the same.
const Hidden = "(hidden)"

// Unset is stored in place of a secret that was hidden in the manifest that created a definition. It looks
// like a token, so responses hide it in every place where they hid the secret.
const Unset = "NekoqSecretWithoutAValue0000"

// RequireSecrets fails if decrypted values contain Unset. Call it before they are used.
func RequireSecrets(values ...any) error {
	text, err := json.Marshal(values)
	if bytes.Contains(text, []byte(Unset)) {
		return errs.New(errs.FailedPrecond, "a secret has no value yet; apply the definition with the value in place of %s", Hidden)
	}
	return err
}

var (
	secretName     = lazyregexp.New(`(?i)authorization|cookie|token|secret|passw|passphrase|credential|api.?key|private.?key`)
	routingHeader  = lazyregexp.New(`(?i)^(host|forwarded|x-forwarded-.*|x-original-.*|x-rewrite-.*)$`)
	secretQueryKey = lazyregexp.New(`(?i)key|sig|auth|code|pass|pw|pin|session`)
	plainValue     = lazyregexp.New(`^(?:[a-z]{0,8}|[0-9]{1,4})$`) // such as json or 100
	longAlnumRun   = lazyregexp.New(`[A-Za-z0-9]{10,}`)
	templateAction = lazyregexp.New(`(?s)\{\{.*?\}\}`)
	literalRun     = lazyregexp.New(`[^\x00]+`)
	urlParts       = lazyregexp.New(`(?s)^(?:[^/?#]*//)?(?:([^/?#]*)@)?[^/?#]*([^?#]*)(.*)$`) // user, path, query and fragment
	pathSegment    = lazyregexp.New(`[^/]+`)
	queryPair      = lazyregexp.New(`[?&#](?:([^&#=]*)=)?([^&#]*)`)

	// malformedURLParts is urlParts for a password with an unescaped /, ? or #, which looks like an invalid port.
	malformedURLParts = lazyregexp.New(`(?s)^[^/?#]*//([^/?#@\[]*:[0-9]*[^/?#@0-9\x00][^/?#@]*[/?#].*)@[^/?#]*([^?#]*)(.*)$`)
)

// IsSecretName reports whether the value of a header or environment variable is secret, such as that
// of Authorization, X-Api-Key or DB_PASSWORD.
func IsSecretName(name string) bool { return secretName().MatchString(name) }

// isSecretHeader is IsSecretName, except for the fencing token that NekoQ adds to requests.
func isSecretHeader(name string) bool { return IsSecretName(name) && name != "Nekoq-Token" }

// ConfineSecrets removes secret headers from a redirected request if any request of the chain has left
// the scheme, host and port of the first. Call it from http.Client.CheckRedirect. declared names the
// headers that are secret although their names do not say so.
func ConfineSecrets(next *http.Request, via []*http.Request, declared ...string) {
	first := via[0].URL
	isCrossOrigin := func(r *http.Request) bool { return r.URL.Scheme != first.Scheme || r.URL.Host != first.Host }
	if !isCrossOrigin(next) && !slices.ContainsFunc(via, isCrossOrigin) {
		return
	}

	for name := range next.Header {
		isDeclared := slices.ContainsFunc(declared, func(d string) bool { return strings.EqualFold(d, name) })
		if isDeclared || isSecretHeader(name) || name == "Referer" || name == "Webhook-Signature" {
			delete(next.Header, name)
		}
	}
}

// IsRoutingHeader reports whether proxies may use the header to choose a backend. Changing such a header
// changes where secrets are sent.
func IsRoutingHeader(name string) bool { return routingHeader().MatchString(name) }

// RedactURL replaces the possibly secret parts of a URL with Hidden: user and password, path segments
// that look like tokens, and query values other than short words and numbers. The URL may be only a path,
// or a Go template, whose actions are preserved. If it ends in SecretFragment, the whole path and query are hidden.
func RedactURL(text string) string { return hideSpans(text, secretSpans(text)) }

// span is a half-open range of byte offsets.
type span [2]int

// hideSpans replaces the spans of text with Hidden. They must be sorted by start, and may overlap.
func hideSpans(text string, spans []span) string {
	var out strings.Builder
	copied := 0
	for i, loc := range spans {
		if i == 0 || loc[0] > copied {
			out.WriteString(text[copied:loc[0]])
			out.WriteString(Hidden)
		}
		copied = max(copied, loc[1])
	}
	return out.String() + text[copied:]
}

// splitURL returns a URL with NUL bytes in place of its template actions, and the offsets of its urlParts.
func splitURL(text string) (masked string, parts []int) {
	masked = templateAction().ReplaceAllStringFunc(text, func(a string) string { return strings.Repeat("\x00", len(a)) })
	parts = malformedURLParts().FindStringSubmatchIndex(masked)
	if parts == nil {
		parts = urlParts().FindStringSubmatchIndex(masked)
	}
	return masked, parts
}

// secretSpans returns the parts of a URL that may be secret.
func secretSpans(text string) (spans []span) {
	text, isDeclared := strings.CutSuffix(text, SecretFragment)
	masked, parts := splitURL(text)

	hide := func(from, to int) {
		for _, run := range literalRun().FindAllStringIndex(masked[from:to], -1) {
			spans = append(spans, span{from + run[0], from + run[1]})
		}
	}

	if parts[2] >= 0 {
		hide(parts[2], parts[3])
	}
	if isDeclared {
		hide(min(parts[4]+1, len(masked)), len(masked)) // the / or ? that ends the host stays
		return spans
	}

	path := masked[parts[4]:parts[5]]
	for _, loc := range pathSegment().FindAllStringIndex(path, -1) {
		if looksLikeToken(path[loc[0]:loc[1]]) {
			hide(parts[4]+loc[0], parts[4]+loc[1])
		}
	}

	query := masked[parts[6]:]
	for _, loc := range queryPair().FindAllStringSubmatchIndex(query, -1) {
		key, value := query[loc[0]:loc[4]], strings.ReplaceAll(query[loc[4]:loc[5]], "\x00", "")
		if IsSecretName(key) || secretQueryKey().MatchString(key) || !plainValue().MatchString(value) {
			hide(parts[6]+loc[4], parts[6]+loc[5])
		}
	}
	return spans
}

// looksLikeToken reports whether a path segment has a run of 20 letters or digits, or a run of 10 that
// mixes both.
func looksLikeToken(segment string) bool {
	const digits = "0123456789"
	return slices.ContainsFunc(longAlnumRun().FindAllString(segment, -1), func(run string) bool {
		return len(run) >= 20 || (strings.ContainsAny(run, digits) && strings.Trim(run, digits) != "")
	})
}

// RestoreURL returns the URL to store when a caller updates a definition. If sent contains Hidden, it
// must equal RedactURL(stored), and the stored URL is kept.
func RestoreURL(field, sent, stored string) (string, error) {
	switch {
	case !strings.Contains(sent, Hidden):
		return sent, nil
	case sent == RedactURL(stored):
		return stored, nil
	}
	return "", ErrSecretNeeded(field, field)
}

// ErrSecretNeeded returns the error for a definition that has Hidden in field although its destination
// has changed. changed names the field that differs from the stored definition.
func ErrSecretNeeded(field, changed string) error {
	return errs.New(errs.InvalidArgument,
		"%s: %s keeps a stored secret only while its destination is unchanged, and %s is new or changed; send the secret again",
		field, Hidden, changed).
		With(errs.Detail{Field: field, Value: Hidden, Help: "send the secret instead of " + Hidden})
}

// errMalformedURL replaces the errors of url.Parse, which quote a piece of the URL.
var errMalformedURL = errors.New("the URL is malformed; percent-encode special characters")

// RedactError hides the secrets in the URL that an error of net/http quotes.
func RedactError(err error) error {
	e, ok := errors.AsType[*url.Error](err)
	switch {
	case !ok:
		return err
	case e.Op == "parse":
		return &url.Error{Op: e.Op, URL: Hidden, Err: errMalformedURL}
	}
	return &url.Error{Op: e.Op, URL: RedactURL(e.URL), Err: e.Err}
}

var quotedURL = lazyregexp.New(`https?://[^\s"]+`)

// RedactText hides the secrets of the URLs in a text, such as a reason that an older release stored.
func RedactText(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return quotedURL().ReplaceAllStringFunc(text, RedactURL)
}
