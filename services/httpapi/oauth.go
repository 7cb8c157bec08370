package httpapi

import (
	"net/http"
	"strings"
)

// tokenPath is where libraries of OAuth get tokens. They take an answer without the member error for
// one. The server knows the path because it refuses a wrong Authorization before the route runs.
const tokenPath = "/v1/auth/token"

// addOAuthMembers says the problem in the words of RFC 6749, 5.2 too.
func (p *Problem) addOAuthMembers() {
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
