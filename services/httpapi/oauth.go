package httpapi

import (
	"net/http"
	"strings"
)

// tokenPath is the OAuth token endpoint. OAuth libraries treat any response without an "error" field as a
// token. This package must add the field, because it rejects an invalid Authorization header before the
// route's handler runs.
const tokenPath = "/v1/auth/token"

// addOAuthFields adds the error fields of RFC 6749, section 5.2.
func (p *Problem) addOAuthFields() {
	switch {
	case len(p.Errors) > 0 && p.Errors[0].Field == "refresh_token":
		p.OAuthError = "invalid_grant"
	case p.Status == http.StatusUnauthorized:
		p.OAuthError = "invalid_client"
	case p.Status == http.StatusForbidden:
		p.OAuthError = "unauthorized_client"
	case p.Retryable:
		p.OAuthError = "temporarily_unavailable"
	case p.Status >= http.StatusInternalServerError:
		p.OAuthError = "server_error"
	default:
		p.OAuthError = "invalid_request"
	}

	// The description is printable ASCII without double quotes and backslashes.
	p.OAuthDescription = strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return -1
		}
		return c
	}, p.Detail)
}
