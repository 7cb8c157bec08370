package access

import (
	"context"

	"nekoq/internal/share"
	"nekoq/internal/storedtoken"
	"nekoq/services/console"
)

// Rules returns the warnings about the limits that users share, stored tokens and single sign-on. node is this
// node's ID.
func (s *Service) Rules(node string) []console.Rule {
	tokens := console.SharedLimit{
		Name:   "tokens",
		Items:  "API tokens",
		Remedy: "Revoke unused tokens, and give new ones an expiry.",
		Link:   tokensLink(),
		Usage: func(context.Context) share.Usage {
			d := s.store.directory()
			if d == nil {
				return share.Usage{}
			}
			return d.TokenUsage(s.clock.Now())
		},
	}

	proofs := console.SharedLimit{
		Name:   "key proofs",
		Items:  "recent logins with key proofs",
		Node:   node,
		Remedy: "Make the application reuse its access token, or delete its key.",
		Link:   console.Link("access", "") + "?show=accounts",
		Usage:  func(context.Context) share.Usage { return s.accessTokens.proofs.Usage(s.clock.Now()) },
	}

	stored := console.Rule{
		Code:  "stored_token_unusable",
		Judge: func(context.Context) []console.Notice { return s.judgeStoredTokens(storedtoken.Path) },
	}
	mappedRoles := console.Rule{Code: "oidc_role_missing", Judge: s.sso.judgeRoles}
	shortened := console.Rule{Code: "sso_token_ends", Judge: s.sso.judgeShortenedTokens}
	return []console.Rule{tokens.Rule(), proofs.Rule(), stored, mappedRoles, shortened}
}
