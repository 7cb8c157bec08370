package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
)

// The operations with which nekoq migrate copies the accounts of another system.
var (
	Import = operation.Call[ImportAccountsRequest, operation.Empty]{
		Name: "auth.import", Method: 0x0650, Effect: operation.Write,
		Route: "POST " + route + "/import", Summary: "Import a batch of users and roles",
		Text:  "For nekoq migrate. It changes, deletes and grants only users and roles of the same origin.",
		Needs: migration.Needs[ImportAccountsRequest],
	}
	ListDigests = operation.Call[AccountDigestsRequest, AccountDigests]{
		Name: "auth.import_digests", Method: 0x0651,
		Route: "GET " + route + "/import", Summary: "List the digests of imported users and roles",
		Text:  "For nekoq migrate, which compares accounts without reading their password hashes.",
		Needs: migration.Needs[AccountDigestsRequest],
	}
)

// Limits of an ImportAccountsRequest.
const (
	MaxImportBatch     = 32   // elements of each list
	MaxImportRoles     = 1000 // of one user
	MaxImportKeyBytes  = 4097 // of a bound of a key range
	MaxImportHashBytes = 256  // of a password hash
)

// ImportAccountsRequest is one batch of a migration. A name may occur in it only once.
type ImportAccountsRequest struct {
	Fence       migration.Fence `json:"fence" doc:"The migration and the number of this batch."`
	Origin      string          `json:"origin" maxBytes:"128" doc:"Label that marks the users and roles of this migration."`
	Roles       []ImportedRole  `json:"roles,omitempty" maxCount:"32" doc:"Roles to create or replace."`
	Users       []ImportedUser  `json:"users,omitempty" maxCount:"32" doc:"Users and service accounts to create or replace."`
	DeleteRoles []string        `json:"delete_roles,omitempty" maxCount:"32" maxBytes:"1024" doc:"Roles to delete."`
	DeleteUsers []string        `json:"delete_users,omitempty" maxCount:"32" maxBytes:"1024" doc:"Users to delete."`
}

// ImportedRole is a role that was translated from another system.
type ImportedRole struct {
	Name   string          `json:"name" maxBytes:"1024" doc:"Role name."`
	Rules  []string        `json:"rules,omitempty" maxCount:"1000" maxBytes:"4096" doc:"The role's rules."`
	Ranges []ImportedRange `json:"ranges,omitempty" maxCount:"1000" doc:"The role's etcd permissions, sorted by key and end."`
	Grant  *ImportedGrant  `json:"grant,omitempty" doc:"Set if the role holds a RabbitMQ user's permissions in one virtual host."`
}

// ImportedGrant is the source of a role that was translated from RabbitMQ.
type ImportedGrant struct {
	User        string `json:"user" maxBytes:"1024" doc:"User name."`
	VirtualHost string `json:"vhost" maxBytes:"255" doc:"Name of the virtual host."`
	Patterns    string `json:"patterns" maxBytes:"524288" doc:"The permissions and topic permissions, as JSON."`
}

// ImportedRange is an etcd permission.
type ImportedRange struct {
	Type uint8  `json:"type" doc:"etcd's permission type: 0 to read, 1 to write, 2 for both."`
	Key  []byte `json:"key,omitempty" maxBytes:"4097" doc:"First key."`
	End  []byte `json:"end,omitempty" maxBytes:"4097" doc:"End of the range, as in etcd."`
}

// ImportedUser is a user or service account with the credentials that it has in another system.
type ImportedUser struct {
	Name        string         `json:"name" maxBytes:"1024" doc:"User name, or service/NAME."`
	Hash        []byte         `json:"hash,omitempty" maxBytes:"256" doc:"Password hash of etcd or RabbitMQ. Default: no password."`
	Roles       []string       `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"The user's roles, sorted."`
	Networks    []string       `json:"networks,omitempty" maxCount:"100" maxBytes:"128" doc:"Networks from which the user may connect. Default: all."`
	Description string         `json:"description,omitempty" maxBytes:"256" doc:"Description of the user."`
	Token       *ImportedToken `json:"token,omitempty" doc:"An API token that clients send as its bare secret."`
	Confined    bool           `json:"confined,omitempty" doc:"Whether the user needs a rule to open the virtual host /."`
	Tags        []string       `json:"tags,omitempty" maxCount:"16" maxBytes:"64" doc:"RabbitMQ's tags, which add their built-in roles."`
}

// ImportedToken is a token whose secret another system has chosen.
type ImportedToken struct {
	ID      string    `json:"id" maxBytes:"64" doc:"ID under which the token is listed and revoked."`
	Hash    []byte    `json:"hash" maxBytes:"32" doc:"SHA-256 of the secret."`
	Expires time.Time `json:"expires,omitzero" doc:"When the token expires."`
}

// AccountDigestsRequest names the accounts of one migration.
type AccountDigestsRequest struct {
	Origin string `json:"origin,omitempty" maxBytes:"128" doc:"Label that marks the users and roles of a migration."`
}

// AccountDigests lists all users and roles, with a digest for each one of the requested origin.
type AccountDigests struct {
	Enabled   bool              `json:"enabled" doc:"Whether authentication is enabled."`
	Users     map[string]string `json:"users" doc:"Digest by user name; empty for a user of another origin."`
	Roles     map[string]string `json:"roles" doc:"Digest by role name; empty for a role of another origin."`
	MaxTokens int               `json:"max_tokens" doc:"How many tokens this origin can have beside the other tokens."`
}

// Digest identifies the content of the role.
func (r ImportedRole) Digest() string { return digest(r) }

// Digest identifies the content of the user. It uses fingerprint in place of u.Hash, which the server
// replaces at the first login; see HashFingerprint.
func (u ImportedUser) Digest(fingerprint []byte) string {
	u.Hash = fingerprint
	if t := u.Token; t != nil {
		u.Token = &ImportedToken{ID: t.ID, Hash: t.Hash, Expires: t.Expires.UTC()}
	}
	return digest(u)
}

// HashFingerprint identifies a password hash without revealing it or its salt. It is nil without a hash.
func HashFingerprint(hash []byte) []byte {
	if len(hash) == 0 {
		return nil
	}
	sum := sha256.Sum256(hash)
	return sum[:8]
}

func digest(v any) string {
	h := sha256.New()
	_ = json.NewEncoder(h).Encode(v) // v is a part of a request, which is JSON itself
	return hex.EncodeToString(h.Sum(nil)[:16])
}
