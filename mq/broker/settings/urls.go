package settings

import (
	"net/url"
	"regexp"
	"strings"
)

// urlUserInfo matches from the start of a URL to its last "@". The group is the scheme, if any.
var urlUserInfo = regexp.MustCompile(`(?s)^(\s*\w+://)?.*@`)

// nextURL matches the start of a URL that follows another in a list.
var nextURL = regexp.MustCompile(`,\s*\w+://`)

// WithoutPasswords hides the user information in a list of URLs, which may be malformed. It hides names
// too, because a name without a password is a token.
func WithoutPasswords(urls string) string {
	if next := nextURL.FindStringIndex(urls); next != nil {
		return WithoutPasswords(urls[:next[0]]) + "," + WithoutPasswords(urls[next[0]+1:])
	}
	return urlUserInfo.ReplaceAllString(urls, "${1}xxxxx@")
}

func isURLList(urls string) bool {
	for raw := range strings.SplitSeq(urls, ",") {
		parsed, err := url.Parse(strings.TrimSpace(raw))
		if err != nil || parsed.Host == "" || !strings.Contains(" nats tls ws wss ", " "+parsed.Scheme+" ") {
			return false
		}
	}
	return true
}
