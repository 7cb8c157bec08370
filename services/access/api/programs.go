package api

import (
	"time"

	"nekoq/services/access/accesstoken"
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const (
	services = route + "/services"
	account  = services + "/{service}"
)

func onAccount(a auth.Action, service string) []auth.Demand {
	return on(a, "users", "service/"+service)
}

// The operations on service accounts, which programs log in with.
var (
	ListAccounts = operation.Call[operation.Empty, AccountList]{
		Name: "auth.account_list", Method: 0x0620, Route: "GET " + services, Summary: "List service accounts with their keys", Partial: true,
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "users", "") },
	}
	SetAccount = operation.Call[SetAccountRequest, Account]{
		Name: "auth.account_set", Method: 0x0621, Effect: operation.Write, Route: "PUT " + account, Summary: "Create or change a service account",
		Text: "What is left out stays. In rules, tokens and the list of users it is service/NAME.", Needs: func(r *SetAccountRequest) []auth.Demand { return onAccount(auth.Admin, r.Service) },
	}
	DeleteAccount = operation.Call[AccountRequest, operation.Empty]{
		Name: "auth.account_delete", Method: 0x0622, Effect: operation.Write, Route: "DELETE " + account, Summary: "Delete a service account",
		Text: "With its keys and tokens.", Needs: func(r *AccountRequest) []auth.Demand { return onAccount(auth.Admin, r.Service) },
	}
	RegisterAccount = operation.Call[AccountRequest, NewKey]{
		Name: "auth.account_register", Method: 0x0623, Effect: operation.Write, Status: 201, Route: "POST " + account + "/register", Summary: "Make a service account for yourself",
		Text: "For programs without an identity, where auth.self_registration is set. The secret is shown this once.", Needs: operation.Public[AccountRequest],
	}
	CreateKey = operation.Call[CreateKeyRequest, NewKey]{
		Name: "auth.key_create", Method: 0x0624, Effect: operation.Write, Status: 201, Route: "POST " + account + "/keys", Summary: "Create a key of a service account",
		Text: "An account has two at most: the old one counts until all programs have the new one. The secret is shown this once.", Needs: func(r *CreateKeyRequest) []auth.Demand { return onAccount(auth.Admin, r.Service) },
	}
	DeleteKey = operation.Call[KeyRequest, operation.Empty]{
		Name: "auth.key_delete", Method: 0x0625, Effect: operation.Write, Route: "DELETE " + account + "/keys/{key}", Summary: "Delete a key of a service account",
		Text: "What programs got for it counts no more on any door. Other programs take access tokens until they end.", Needs: func(r *KeyRequest) []auth.Demand { return onAccount(auth.Admin, r.Service) },
	}
)

// The operations on access tokens.
var (
	GetAccessToken = operation.Call[AccessTokenRequest, AccessToken]{
		Name: "auth.access_token", Method: 0x0626, Effect: operation.Repeat, Status: 200, Route: "POST " + route + "/token", Summary: "Get an access token",
		Text: "For the key of a service account with its secret or a proof of it, for a refresh token, or for what the request shows of its caller. The token is a JWT that other programs check " +
			"with the keys of /.well-known/jwks.json, also while no server answers. OAuth clients may send the form of RFC 6749, 4.4 with client_id and client_secret.",
		Needs: operation.Public[AccessTokenRequest],
	}
	GetPublicKeys = operation.Call[operation.Empty, PublicKeys]{
		Name: "auth.public_keys", Method: 0x0627, Route: "GET /.well-known/jwks.json", Summary: "Get the keys that check access tokens", Needs: operation.Public[operation.Empty],
	}
	RotateSigningKey = operation.Call[RotateRequest, PublicKeys]{
		Name: "auth.rotate", Method: 0x0628, Effect: operation.Write, Route: "POST " + route + "/rotate", Summary: "Have another key sign access tokens",
		Text: "It begins in a day, when all who check tokens know it. With now it begins at once and the old ones count no more, nor do log-ins and refresh tokens: for a key that was stolen.", Needs: func(*RotateRequest) []auth.Demand { return on(auth.Admin, "signing_keys", "") },
	}
)

// Account is what a program logs in with.
type Account struct {
	Service     string   `json:"service" doc:"Name."`
	Roles       []string `json:"roles" doc:"Roles."`
	Disabled    bool     `json:"disabled,omitempty" doc:"It may do nothing."`
	Description string   `json:"description,omitempty" doc:"Free text."`
	Networks    []string `json:"networks,omitempty" doc:"Where it may come from; with ! in front where not."`
	Keys        []Key    `json:"keys" doc:"Its keys, the oldest first."`
}

// AccountList has all of them.
type AccountList struct {
	Accounts []Account `json:"accounts" doc:"In the order of their names."`
	operation.Part
}

// SetAccountRequest creates or changes an account.
type SetAccountRequest struct {
	Service     string    `json:"service" doc:"Name."`
	Roles       *[]string `json:"roles,omitempty" doc:"All its roles."`
	Disabled    *bool     `json:"disabled,omitempty" doc:"It may do nothing any more."`
	Description *string   `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
	Networks    *[]string `json:"networks,omitempty" doc:"Networks and addresses that it may come from; one with ! in front is refused. None is everywhere."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Refuse an account that is there already."`
}

// AccountRequest names an account.
type AccountRequest struct {
	Service string `json:"service" doc:"Name."`
}

// Key is a key of an account, without its secret.
type Key struct {
	ID      string    `json:"key" doc:"The key. It is no secret."`
	Created time.Time `json:"created" doc:"When it was made."`
	Expires time.Time `json:"expires,omitzero" doc:"Its end."`
	Actor   string    `json:"actor,omitempty" doc:"Who made it."`
}

// CreateKeyRequest makes a key.
type CreateKeyRequest struct {
	Service string             `json:"service" doc:"Account."`
	TTL     operation.Duration `json:"ttl,omitempty" doc:"Time after which it ends. Default never."`
}

// KeyRequest names a key.
type KeyRequest struct {
	Service string `json:"service" doc:"Account."`
	Key     string `json:"key" doc:"Key."`
}

// NewKey is a key with its secret.
type NewKey struct {
	Service string `json:"service" doc:"Account."`
	Secret  string `json:"secret" doc:"Its secret, which can't be read again."`
	Key
}

// AccessTokenRequest says who wants a token: by a key with its secret, by a key with a proof, by a
// refresh token, or by nothing, for who the caller is already.
type AccessTokenRequest struct {
	Key    string `json:"key,omitempty" doc:"Key of a service account."`
	Secret string `json:"secret,omitempty" doc:"Its secret; or prove that you have it by time and proof."`
	Time   int64  `json:"time,omitempty" doc:"Unix seconds of the proof. They may be auth.proof_window away from the server's clock."`
	Nonce  string `json:"nonce,omitempty" doc:"Anything: a proof is taken once, and another nonce makes another one."`
	Proof  string `json:"proof,omitempty" doc:"HMAC-SHA256 in hexadecimal digits of key, time and nonce, each on a line (without a last newline), with the secret as the key."`

	RefreshToken string `json:"refresh_token,omitempty" doc:"What came with an earlier access token."`
	Audience     string `json:"audience,omitempty" doc:"For whom the token is, such as the service that you are going to call. Only that one takes it. Default nekoq: the servers."`
}

// AccessToken is the answer, with the members of RFC 6749.
type AccessToken struct {
	Text         string `json:"access_token" doc:"Show it as Authorization: Bearer TOKEN."`
	Type         string `json:"token_type" doc:"Bearer."`
	ExpiresIn    int64  `json:"expires_in" doc:"Seconds until it ends."`
	RefreshToken string `json:"refresh_token,omitempty" doc:"Gets new access tokens without the key, for auth.refresh_ttl."`
	Subject      string `json:"subject" doc:"Whom it names, such as service/orders or user/alice."`
}

// PublicKeys is a JWKS (RFC 7517).
type PublicKeys struct {
	Keys []accesstoken.Key `json:"keys" doc:"Those that sign now, will soon, or have signed tokens that still count."`
}

// RotateRequest has another key sign.
type RotateRequest struct {
	Now bool `json:"now,omitempty" doc:"At once. All access tokens count no more."`
}
