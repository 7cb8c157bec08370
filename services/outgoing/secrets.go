package outgoing

import (
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// Hidden replaces a secret in responses. A definition that is written back with it keeps the stored
// secret, as long as its destination is the same.
const Hidden = "(hidden)"

var (
	secretName     = regexp.MustCompile(`(?i)authorization|cookie|token|secret|passw|passphrase|credential|api.?key|private.?key`)
	routingHeader  = regexp.MustCompile(`(?i)^(host|forwarded|x-forwarded-.*|x-original-.*|x-rewrite-.*)$`)
	secretQueryKey = regexp.MustCompile(`(?i)key|sig|auth|code|pass|pw|pin|session`)
	plainValue     = regexp.MustCompile(`^(?:[a-z]{0,8}|[0-9]{1,4})$`) // such as json or 100
	word           = regexp.MustCompile(`[A-Za-z0-9]{10,}`)
	action         = regexp.MustCompile(`(?s)\{\{.*?\}\}`)
	literalRun     = regexp.MustCompile(`[^\x00]+`)
	urlParts       = regexp.MustCompile(`(?s)^(?:[^/?#]*//)?(?:([^/?#]*)@)?[^/?#]*([^?#]*)(.*)$`) // user, path, query and fragment
	pathSegment    = regexp.MustCompile(`[^/]+`)
	queryPair      = regexp.MustCompile(`[?&#](?:([^&#=]*)=)?([^&#]*)`)

	// malformedURLParts is urlParts for a password with an unescaped /, ? or #, which looks like an invalid port.
	malformedURLParts = regexp.MustCompile(`(?s)^[^/?#]*//([^/?#@\[]*:[0-9]*[^/?#@0-9\x00][^/?#@]*[/?#].*)@[^/?#]*([^?#]*)(.*)$`)
)

// IsSecretName reports whether the value of a header or environment variable is secret, such as that
// of Authorization, X-Api-Key or DB_PASSWORD.
func IsSecretName(name string) bool { return secretName.MatchString(name) }

// isSecretHeader is IsSecretName, except for the fencing token that NekoQ adds to requests.
func isSecretHeader(name string) bool { return IsSecretName(name) && name != "Nekoq-Token" }

// ConfineSecrets removes the secrets from a redirected request, once any request of the chain has left
// the scheme, host and port of the first.
func ConfineSecrets(next *http.Request, before []*http.Request) {
	first := before[0].URL
	isElsewhere := func(r *http.Request) bool { return r.URL.Scheme != first.Scheme || r.URL.Host != first.Host }
	if !isElsewhere(next) && !slices.ContainsFunc(before, isElsewhere) {
		return
	}

	for name := range next.Header {
		if isSecretHeader(name) || name == "Referer" || name == "Webhook-Signature" {
			delete(next.Header, name)
		}
	}
}

// IsRoutingHeader reports whether proxies choose a backend by a header, which makes it a part of the
// destination of secrets.
func IsRoutingHeader(name string) bool { return routingHeader.MatchString(name) }

// RedactURL replaces with Hidden the parts of a URL that may be secret: user and password, path
// segments that look like tokens, and query values other than short words and numbers. The URL may be
// a path alone, or a Go template, whose actions stay.
func RedactURL(text string) string { return hideSpans(text, secretSpans(text)) }

// span is the start and the end of a part of a text.
type span [2]int

// hideSpans replaces parts of a text with Hidden. They are sorted by their starts, and may overlap.
func hideSpans(text string, spans []span) string {
	var out strings.Builder
	copied := 0
	for i, at := range spans {
		if i == 0 || at[0] > copied {
			out.WriteString(text[copied:at[0]])
			out.WriteString(Hidden)
		}
		copied = max(copied, at[1])
	}
	return out.String() + text[copied:]
}

// secretSpans returns the parts of a URL that may be secret.
func secretSpans(text string) (spans []span) {
	masked := action.ReplaceAllStringFunc(text, func(a string) string { return strings.Repeat("\x00", len(a)) })
	parts := malformedURLParts.FindStringSubmatchIndex(masked)
	if parts == nil {
		parts = urlParts.FindStringSubmatchIndex(masked)
	}

	hide := func(from, to int) {
		for _, run := range literalRun.FindAllStringIndex(masked[from:to], -1) {
			spans = append(spans, span{from + run[0], from + run[1]})
		}
	}

	if parts[2] >= 0 {
		hide(parts[2], parts[3])
	}

	path := masked[parts[4]:parts[5]]
	for _, at := range pathSegment.FindAllStringIndex(path, -1) {
		if looksLikeToken(path[at[0]:at[1]]) {
			hide(parts[4]+at[0], parts[4]+at[1])
		}
	}

	query := masked[parts[6]:]
	for _, at := range queryPair.FindAllStringSubmatchIndex(query, -1) {
		key, value := query[at[0]:at[4]], strings.ReplaceAll(query[at[4]:at[5]], "\x00", "")
		if IsSecretName(key) || secretQueryKey.MatchString(key) || !plainValue.MatchString(value) {
			hide(parts[6]+at[4], parts[6]+at[5])
		}
	}
	return spans
}

// looksLikeToken reports whether a path segment has a run of 20 letters or digits, or a run of 10 that
// mixes both.
func looksLikeToken(segment string) bool {
	const digits = "0123456789"
	for _, run := range word.FindAllString(segment, -1) {
		if len(run) >= 20 || strings.ContainsAny(run, digits) && strings.Trim(run, digits) != "" {
			return true
		}
	}
	return false
}

// RestoreURL returns the URL to store for one that a caller sent. A URL with hidden parts must be the
// stored one as RedactURL shows it.
func RestoreURL(field, sent, stored string) (string, error) {
	switch {
	case !strings.Contains(sent, Hidden):
		return sent, nil
	case sent == RedactURL(stored):
		return stored, nil
	}
	return "", ErrSecretNeeded(field, field)
}

// ErrSecretNeeded rejects a definition whose field says Hidden, although the field changed is not
// what the secret was stored with.
func ErrSecretNeeded(field, changed string) error {
	return errs.New(errs.InvalidArgument, "%s: %s keeps a stored secret only while its destination is unchanged, and %s is new or changed; send the secret again", field, Hidden, changed).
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

var quotedURL = regexp.MustCompile(`https?://[^\s"]+`)

// RedactText hides the secrets of the URLs in a text, such as a reason that an older release stored.
func RedactText(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return quotedURL.ReplaceAllStringFunc(text, RedactURL)
}
