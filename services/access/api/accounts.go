package api

import (
	"time"

	"nekoq/services/access/accesstoken"
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const (
	accountsRoute = route + "/services"
	accountRoute  = accountsRoute + "/{service}"
)

func accountPermission(a auth.Action, service string) []auth.Demand {
	return permission(a, "users", "service/"+service)
}

// The operations on service accounts.
var (
	ListAccounts = operation.Call[operation.Empty, AccountList]{
		Name: "auth.account_list", Method: 0x0620, Route: "GET " + accountsRoute, Summary: "List service accounts with their keys", Partial: true,
		Needs: func(*operation.Empty) []auth.Demand { return permission(auth.Read, "users", "") }, InMaintenance: true,
	}
	SetAccount = operation.Call[SetAccountRequest, Account]{
		Name: "auth.account_set", Method: 0x0621, Effect: operation.Write, InMaintenance: true,
		Route: "PUT " + accountRoute, Summary: "Create or update a service account",
		Text:  "Omitted fields are unchanged. In rules, tokens and the user list, the account appears as service/NAME.",
		Needs: func(r *SetAccountRequest) []auth.Demand { return accountPermission(auth.Admin, r.Service) },
	}
	DeleteAccount = operation.Call[AccountRequest, operation.Empty]{
		Name: "auth.account_delete", Method: 0x0622, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + accountRoute, Summary: "Delete a service account",
		Text:  "Also deletes its keys and tokens.",
		Needs: func(r *AccountRequest) []auth.Demand { return accountPermission(auth.Admin, r.Service) },
	}
	RegisterAccount = operation.Call[AccountRequest, NewKey]{
		Name: "auth.account_register", Method: 0x0623, Effect: operation.Write, Status: 201, InMaintenance: true,
		Route: "POST " + accountRoute + "/register", Summary: "Self-register a service account",
		Text:  "For applications that have no credentials yet; requires auth.self_registration. The secret is returned only once.",
		Needs: operation.Public[AccountRequest],
	}
	CreateKey = operation.Call[CreateKeyRequest, NewKey]{
		Name: "auth.key_create", Method: 0x0624, Effect: operation.Write, Status: 201, InMaintenance: true,
		Route: "POST " + accountRoute + "/keys", Summary: "Create a service account key",
		Text:  "An account can have two keys, so that the old one stays valid until all applications use the new one. The secret is returned only once.",
		Needs: func(r *CreateKeyRequest) []auth.Demand { return accountPermission(auth.Admin, r.Service) },
	}
	DeleteKey = operation.Call[KeyRequest, operation.Empty]{
		Name: "auth.key_delete", Method: 0x0625, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + accountRoute + "/keys/{key}", Summary: "Delete a service account key",
		Text:  "Access tokens issued for the key become invalid on all listeners. Other applications, which verify access tokens themselves, accept them until they expire.",
		Needs: func(r *KeyRequest) []auth.Demand { return accountPermission(auth.Admin, r.Service) },
	}
)

// The operations on access tokens.
var (
	GetAccessToken = operation.Call[AccessTokenRequest, AccessToken]{
		Name: "auth.access_token", Method: 0x0626, Effect: operation.Repeat, InMaintenance: true,
		Status: 200, Route: "POST " + route + "/token", Summary: "Get an access token",
		Text: "Authenticate with a service account key and its secret or a proof of the secret, with a refresh token, or with the request's own credentials. The token is a JWT that other applications verify " +
			"with the keys from /.well-known/jwks.json, even when no server is reachable. OAuth clients may send the form of RFC 6749, section 4.4, with client_id and client_secret.",
		Needs:       operation.Public[AccessTokenRequest],
		Credentials: operation.CredentialsOptional,
	}
	GetPublicKeys = operation.Call[operation.Empty, PublicKeys]{
		Name: "auth.public_keys", Method: 0x0627, Route: "GET /.well-known/jwks.json", InMaintenance: true,
		Summary: "Get the public keys that verify access tokens", Needs: operation.Public[operation.Empty],
	}
	RotateSigningKey = operation.Call[RotateRequest, PublicKeys]{
		Name: "auth.rotate", Method: 0x0628, Effect: operation.Write, InMaintenance: true,
		Route: "POST " + route + "/rotate", Summary: "Rotate the signing key for access tokens",
		Text:  "The new key takes over after one day, so that verifiers can fetch it first. If a key was stolen, set now: the new key takes over immediately, and the old keys, all sessions and all refresh tokens become invalid.",
		Needs: func(*RotateRequest) []auth.Demand { return permission(auth.Admin, "signing_keys", "") },
	}
)

// Account is a service account: the identity of an application, which authenticates with a key.
type Account struct {
	Service     string   `json:"service" doc:"Service account name."`
	Roles       []string `json:"roles" doc:"The account's roles."`
	Disabled    bool     `json:"disabled,omitempty" doc:"Whether the account is disabled and so has no permissions."`
	Description string   `json:"description,omitempty" doc:"Description of the account."`
	Networks    []string `json:"networks,omitempty" doc:"Networks from which the account may connect; a leading ! denies a network."`
	Keys        []Key    `json:"keys" doc:"The account's keys, oldest first."`
}

// AccountList is the response of ListAccounts.
type AccountList struct {
	Accounts []Account `json:"accounts" doc:"Service accounts, sorted by name."`
	operation.Part
}

// SetAccountRequest creates or changes an account.
type SetAccountRequest struct {
	Service     string    `json:"service" maxBytes:"1024" doc:"Service account name."`
	Roles       *[]string `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Complete list of the account's roles."`
	Disabled    *bool     `json:"disabled,omitempty" doc:"Disable the account, which then has no permissions."`
	Description *string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the account, up to 256 bytes."`
	Networks    *[]string `json:"networks,omitempty" maxCount:"100" maxBytes:"128" doc:"Networks and addresses from which the account may connect; a leading ! denies one. An empty list allows all."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Fail if the account already exists."`
	IfRoles     *[]string `json:"if_roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Apply only if the account has exactly these roles, in the order of a response."`
}

// AccountRequest names an account.
type AccountRequest struct {
	Service string `json:"service" maxBytes:"1024" doc:"Service account name."`
}

// Key describes a service account key, without its secret.
type Key struct {
	ID      string    `json:"key" doc:"Key ID. It is not secret."`
	Created time.Time `json:"created" doc:"When the key was created."`
	Expires time.Time `json:"expires,omitzero" doc:"When the key expires."`
	Actor   string    `json:"actor,omitempty" doc:"Who created the key."`
}

// CreateKeyRequest creates a service account key.
type CreateKeyRequest struct {
	Service string             `json:"service" maxBytes:"1024" doc:"Service account name."`
	TTL     operation.Duration `json:"ttl,omitempty" doc:"Lifetime of the key. Default: no expiry."`
}

// KeyRequest names a key.
type KeyRequest struct {
	Service string `json:"service" maxBytes:"1024" doc:"Service account name."`
	Key     string `json:"key" maxBytes:"256" doc:"Key ID."`

	Cascade     bool `json:"cascade,omitempty" doc:"Also revoke the API tokens and service account keys that the key created, directly or through others."`
	KeepCreated bool `json:"keep_created,omitempty" doc:"Keep the API tokens and service account keys that the key created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."`
}

// NewKey is a newly created key. Its secret is returned only once.
type NewKey struct {
	Service string `json:"service" doc:"Service account name."`
	Secret  string `json:"secret" doc:"The key's secret. It cannot be retrieved again."`
	Key
}

// AccessTokenRequest requests an access token. Set Key and Secret; or Key, Time and Proof; or
// RefreshToken. With none of these, the token is issued for the authenticated caller.
type AccessTokenRequest struct {
	Key    string `json:"key,omitempty" maxBytes:"256" doc:"ID of a service account key."`
	Secret string `json:"secret,omitempty" maxBytes:"1024" doc:"The key's secret. Alternatively, send time and proof."`
	Time   int64  `json:"time,omitempty" doc:"Time of the proof in Unix seconds. It must be within auth.proof_window of the server's clock."`
	Nonce  string `json:"nonce,omitempty" maxBytes:"1024" doc:"Arbitrary string. A proof is accepted only once; a different nonce gives a different proof."`
	Proof  string `json:"proof,omitempty" maxBytes:"256" doc:"Hex-encoded HMAC-SHA256 of key, time and nonce, joined by newlines (no trailing newline), keyed with the secret."`

	RefreshToken string `json:"refresh_token,omitempty" maxBytes:"16384" doc:"Refresh token returned with an earlier access token."`
	Audience     string `json:"audience,omitempty" maxBytes:"256" doc:"Intended recipient of the token, such as the service you will call. Only that recipient accepts it. Default: nekoq, the servers."`
}

// AccessToken is a token response with the fields of RFC 6749.
type AccessToken struct {
	Text         string `json:"access_token" doc:"The access token. Send it as Authorization: Bearer TOKEN."`
	Type         string `json:"token_type" doc:"Token type; always Bearer."`
	ExpiresIn    int64  `json:"expires_in" doc:"Seconds until the access token expires."`
	RefreshToken string `json:"refresh_token,omitempty" doc:"Token that obtains new access tokens without the key; valid for auth.refresh_ttl."`
	Subject      string `json:"subject" doc:"Subject of the token, such as service/orders or user/alice."`
}

// PublicKeys is a JWKS (RFC 7517).
type PublicKeys struct {
	Keys []accesstoken.Key `json:"keys" doc:"The current and upcoming signing keys, and earlier keys whose tokens are still valid."`
}

// RotateRequest replaces the key that signs access tokens.
type RotateRequest struct {
	Now bool `json:"now,omitempty" doc:"Rotate immediately and invalidate all access tokens."`
}
