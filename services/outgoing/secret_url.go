package outgoing

import "strings"

// SecretFragment ends an HTTP URL that its author has declared secret, such as https://ping.example/abc#secret.
// Responses show only the scheme and the host of such a URL, because any other part may be what grants access.
//
// The declaration is a part of the URL, so it is stored, exported and replaced with it in every kind of definition.
// It changes no request, because HTTP does not send a fragment.
const SecretFragment = "#secret"

// IsDeclaredSecret reports whether a URL ends in SecretFragment. RedactURL keeps that ending.
func IsDeclaredSecret(url string) bool { return strings.HasSuffix(url, SecretFragment) }

// DeclareSecret appends SecretFragment to a URL or a path, unless there is nothing to hide.
// It leaves any other text alone, such as the host:port/SERVICE of a gRPC check.
func DeclareSecret(url string) string {
	isURL := strings.HasPrefix(url, "/") || strings.Contains(url, "://")
	declared := url + SecretFragment
	if !isURL || IsDeclaredSecret(url) || len(secretSpans(declared)) == 0 {
		return url
	}
	return declared
}

// addPathAndQuery adds all that follows the host of a URL. It also adds each segment and each value,
// because a response may quote just one of them, as in "no such check: abc".
func (r *Redactor) addPathAndQuery(url string) {
	masked, parts := splitURL(url)
	isDelimiter := func(c rune) bool { return strings.ContainsRune("/?&#", c) }

	for _, literal := range literalRun().FindAllString(masked[parts[4]:], -1) {
		for _, piece := range append(strings.FieldsFunc(literal, isDelimiter), literal) {
			_, value, _ := strings.Cut(piece, "=")
			r.locations = append(r.locations, piece, unescape(piece), value, unescape(value))
		}
	}
}
