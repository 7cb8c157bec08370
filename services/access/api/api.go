// Package api declares the operations for authentication, users, roles and tokens, with their request and
// response types. The server and the Go SDK share it.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/auth"

// Operations on the caller's own identity.
var (
	GetSelf = operation.Call[operation.Empty, Self]{
		Name: "auth.self", Method: 0x0600, Route: "GET " + route, Summary: "Get the caller's identity and the authentication status",
		Needs: operation.Public[operation.Empty], InMaintenance: true,
		Credentials: operation.CredentialsOptional,
	}
	LogIn = operation.Call[LogInRequest, Session]{
		Name: "auth.login", Method: 0x0601, Effect: operation.Repeat, Status: 200, InMaintenance: true,
		Route: "POST " + route + "/login", Summary: "Log in with a password",
		Text: "Returns a session token that is valid on all listeners: Authorization: Bearer TOKEN. Browsers also receive it as a cookie. " +
			"After ten guesses from one address, the users and passwords that were guessed are blocked there for an increasing time.",
		Needs: operation.Public[LogInRequest],
	}
	LogOut = operation.Call[operation.Empty, operation.Empty]{
		Name: "auth.logout", Method: 0x0602, Effect: operation.Repeat, Route: "POST " + route + "/logout", Summary: "Log out", InMaintenance: true,
		Text:        "Ends the session that the request was sent with and clears the browser's cookie.",
		Needs:       operation.Public[operation.Empty],
		Credentials: operation.CredentialsOptional,
	}
	ChangePassword = operation.Call[PasswordRequest, operation.Empty]{
		Name: "auth.password", Method: 0x0603, Effect: operation.Write, Route: "POST " + route + "/password", Summary: "Change your own password",
		InMaintenance: true,
		Text:          "Ends all sessions of the user.", Needs: operation.Public[PasswordRequest],
		Credentials: operation.CredentialsRequired,
	}
	Can = operation.Call[CanRequest, Verdict]{
		Name: "auth.can", Method: 0x0604, Route: "GET " + route + "/can", Summary: "Check a permission and show the deciding rule",
		InMaintenance: true,
		Text:          "Any caller may check their own permissions.",
		Needs: func(r *CanRequest) []auth.Demand {
			if r.User == "" {
				return nil
			}
			return permission(auth.Read, "users", r.User)
		},
		Credentials: operation.CredentialsOptional,
	}
)

// Operations that manage authentication, users, roles and API tokens.
var (
	Enable = operation.Call[EnableRequest, Self]{
		Name: "auth.enable", Method: 0x0610, Effect: operation.Write, Route: "POST " + route + "/enable", Summary: "Enable authentication",
		Text:  "Applies to all listeners. Without credentials, only health checks and login work. User root has all permissions; a password is required if root does not exist yet.",
		Needs: func(*EnableRequest) []auth.Demand { return permission(auth.Admin, "enabled", "") }, InMaintenance: true,
	}
	Disable = operation.Call[operation.Empty, Self]{
		Name: "auth.disable", Method: 0x0611, Effect: operation.Write, Route: "POST " + route + "/disable", Summary: "Disable authentication",
		Text:  "All requests are then allowed. Users and roles are kept; sessions end.",
		Needs: func(*operation.Empty) []auth.Demand { return permission(auth.Admin, "enabled", "") }, InMaintenance: true,
	}
	ListUsers = operation.Call[operation.Empty, UserList]{
		Name: "auth.user_list", Method: 0x0612, Noted: "read", Partial: true, Route: "GET " + route + "/users", Summary: "List users",
		Needs: func(*operation.Empty) []auth.Demand { return permission(auth.Read, "users", "") }, InMaintenance: true,
	}
	SetUser = operation.Call[SetUserRequest, User]{
		Name: "auth.user_set", Method: 0x0613, Effect: operation.Write, InMaintenance: true,
		Route: "PUT " + route + "/users/{user}", Summary: "Create or update a user",
		Text:  "Omitted fields are unchanged. The etcd API uses the same users.",
		Needs: func(r *SetUserRequest) []auth.Demand { return permission(auth.Admin, "users", r.User) },
	}
	DeleteUser = operation.Call[UserRequest, operation.Empty]{
		Name: "auth.user_delete", Method: 0x0614, Effect: operation.Write, Route: "DELETE " + route + "/users/{user}", Summary: "Delete a user",
		Text:  "Also revokes the user's tokens and ends their sessions.",
		Needs: func(r *UserRequest) []auth.Demand { return permission(auth.Admin, "users", r.User) }, InMaintenance: true,
	}
	ListRoles = operation.Call[operation.Empty, RoleList]{
		Name: "auth.role_list", Method: 0x0615, Noted: "read", Partial: true, InMaintenance: true,
		Route: "GET " + route + "/roles", Summary: "List roles with their rules",
		Needs: func(*operation.Empty) []auth.Demand { return permission(auth.Read, "roles", "") },
	}
	SetRole = operation.Call[SetRoleRequest, Role]{
		Name: "auth.role_set", Method: 0x0616, Effect: operation.Write, InMaintenance: true,
		Route: "PUT " + route + "/roles/{role}", Summary: "Create or update a role",
		Text:  "A rule is one line, such as allow read,write key/app/*. Deny overrides allow, and anything that no rule allows is denied. Permissions granted through the etcd API are kept in addition to the rules.",
		Needs: func(r *SetRoleRequest) []auth.Demand { return permission(auth.Admin, "roles", r.Role) },
	}
	DeleteRole = operation.Call[RoleRequest, operation.Empty]{
		Name: "auth.role_delete", Method: 0x0617, Effect: operation.Write, Route: "DELETE " + route + "/roles/{role}", Summary: "Delete a role",
		Text:  "The role is removed from everyone who has it.",
		Needs: func(r *RoleRequest) []auth.Demand { return permission(auth.Admin, "roles", r.Role) }, InMaintenance: true,
	}
	ListTokens = operation.Call[operation.Empty, TokenList]{
		Name: "auth.token_list", Method: 0x0618, Route: "GET " + route + "/tokens", Summary: "List API tokens", InMaintenance: true,
		Text: "A caller without permission to read all users' tokens sees only their own.", Needs: operation.Public[operation.Empty],
		Credentials: operation.CredentialsRequired,
	}
	CreateToken = operation.Call[CreateTokenRequest, NewToken]{
		Name: "auth.token_create", Method: 0x0619, Effect: operation.Write, Status: 201, InMaintenance: true,
		Route: "POST " + route + "/tokens", Summary: "Create an API token",
		Text: "The token is returned only once. Any user may create tokens for themselves. Rules restrict a token to a subset of its user's permissions.",
		Needs: func(r *CreateTokenRequest) []auth.Demand {
			if r.User == "" {
				return nil
			}
			return permission(auth.Admin, "users", r.User)
		},
		Credentials: operation.CredentialsRequired,
	}
	DeleteToken = operation.Call[TokenRequest, operation.Empty]{
		Name: "auth.token_delete", Method: 0x061a, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + route + "/tokens/{id}", Summary: "Revoke an API token",
		Text: "The token becomes invalid on all listeners, and the jobs, webhooks, alert rules, pipelines and apps that were applied with it are blocked. Any user may revoke their own tokens.", Needs: operation.LoggedIn[TokenRequest],
	}
	RevokeToken = operation.Call[TokenRequest, Revocation]{
		Name: "auth.token_revoke", Method: 0x061e, Effect: operation.Write, Status: 200, InMaintenance: true,
		Route: "POST " + route + "/tokens/{id}/revoke", Summary: "Revoke an API token, and list the credentials that it created",
		Needs: operation.LoggedIn[TokenRequest],
	}
)

func permission(a auth.Action, kind, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "auth", Kind: kind, Name: name}}}
}

// Self describes the caller and whether authentication is enabled.
type Self struct {
	Enabled bool     `json:"enabled" doc:"Whether authentication is enabled. If it is not, all requests are allowed."`
	User    string   `json:"user,omitempty" doc:"Name of the caller; empty for an unauthenticated client."`
	Roles   []string `json:"roles,omitempty" doc:"The caller's roles, including those inherited from groups."`
	Groups  []string `json:"groups,omitempty" doc:"The caller's groups."`
	Token   string   `json:"token,omitempty" doc:"ID of the API token that the request was sent with."`
	Changes []string `json:"changes" doc:"Resource kinds, as named in rules, in which the caller may change at least one resource. All kinds while authentication is disabled."`
	Reads   []string `json:"reads" doc:"Resource kinds in which the caller may read at least one resource. All kinds while authentication is disabled."`
	OIDC    string   `json:"oidc,omitempty" doc:"Display name of the OpenID Connect provider, if one is configured; log in with GET /v1/auth/oidc."`
}

// LogInRequest holds a user name and password, or a token.
type LogInRequest struct {
	User     string `json:"user,omitempty" maxBytes:"1024" doc:"User name."`
	Password string `json:"password,omitempty" maxBytes:"1024" doc:"The user's password."`
	Token    string `json:"token,omitempty" maxBytes:"16384" doc:"A token to use instead of user and password. The token itself becomes the session, with its rules and expiry."`
}

// Session is the result of a login.
type Session struct {
	Token string    `json:"token" doc:"Session token. Send it as Authorization: Bearer TOKEN."`
	Until time.Time `json:"until" doc:"When the session expires."`
	User  string    `json:"user" doc:"User name."`
	Roles []string  `json:"roles,omitempty" doc:"The user's roles."`
	// Return is set after an OpenID Connect login in a browser.
	Return string `json:"return,omitempty" doc:"Path on this server to which the browser is redirected."`
}

// PasswordRequest changes the caller's own password.
type PasswordRequest struct {
	Old string `json:"old" maxBytes:"1024" doc:"Current password."`
	New string `json:"new" maxBytes:"1024" doc:"New password, up to 1,024 bytes."`
}

// CanRequest asks whether a user may perform an action on a resource.
type CanRequest struct {
	User     string `json:"user,omitempty" maxBytes:"1024" doc:"User to check. Default: the caller."`
	Action   string `json:"action" enum:"read,watch,write,delete,draft,publish,consume,admin" doc:"Action to check."`
	Resource string `json:"resource" maxBytes:"16384" doc:"Resource as written in rules, such as key/app/db."`
	Door     string `json:"door,omitempty" maxBytes:"64" doc:"Listener on which the request would arrive. Default: http, or nats for the kind mqtt."`
	From     string `json:"from,omitempty" maxBytes:"256" doc:"Client address from which the request would come. Without user, the default is the caller's address."`
	ClientID string `json:"client_id,omitempty" maxBytes:"4096" doc:"MQTT client ID, for which %c stands in rules of the kind mqtt."`
}

// Verdict is the response to a CanRequest.
type Verdict struct {
	Allowed bool   `json:"allowed" doc:"Whether the action is allowed."`
	Rule    string `json:"rule,omitempty" doc:"The deciding rule. Empty if no rule matches, in which case the action is denied."`
	Role    string `json:"role,omitempty" doc:"Role that contains the deciding rule."`
	Group   string `json:"group,omitempty" doc:"Group from which the user inherits that role. Empty if the user has the role directly."`
	Reason  string `json:"reason" doc:"The decision as a sentence."`
}

// EnableRequest enables authentication.
type EnableRequest struct {
	Password string `json:"password,omitempty" maxBytes:"1024" doc:"Password for user root, if that user does not exist yet."`
}

// User is the account of a person or an application.
type User struct {
	Name        string   `json:"name" doc:"User name."`
	Roles       []string `json:"roles" doc:"The user's roles."`
	Password    bool     `json:"password" doc:"Whether the user can log in with a password."`
	Disabled    bool     `json:"disabled,omitempty" doc:"Whether the user is disabled and so has no permissions."`
	Description string   `json:"description,omitempty" doc:"Description of the user."`
	Given       []string `json:"given,omitempty" doc:"Roles granted by the user's last single sign-on login."`
	Networks    []string `json:"networks,omitempty" doc:"Networks from which the user may connect; a leading ! denies a network."`
}

// UserList is the response of ListUsers.
type UserList struct {
	Users []User `json:"users" doc:"Users, sorted by name."`
	operation.Part
}

// SetUserRequest creates or changes a user.
type SetUserRequest struct {
	User        string    `json:"user" maxBytes:"1024" doc:"User name."`
	Password    *string   `json:"password,omitempty" maxBytes:"1024" doc:"New password; \"\" removes it, so that the user can authenticate only with tokens."`
	Roles       *[]string `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Complete list of the user's roles. root, system:operator, system:reader and system:runtime are built in."`
	Disabled    *bool     `json:"disabled,omitempty" doc:"Disable the user, who then has no permissions."`
	Description *string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the user, up to 256 bytes."`
	Networks    *[]string `json:"networks,omitempty" maxCount:"100" maxBytes:"128" doc:"Networks and addresses from which the user may connect; a leading ! denies one. An empty list allows all."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Fail if the user already exists."`
	IfRoles     *[]string `json:"if_roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Apply only if the user has exactly these roles, in the order of a response."`
}

// UserRequest names a user.
type UserRequest struct {
	User string `json:"user" maxBytes:"1024" doc:"User name."`
}

// Role is a named list of permission rules.
type Role struct {
	Name        string   `json:"name" doc:"Role name."`
	Rules       []string `json:"rules" doc:"The role's rules, including permissions granted through the etcd API."`
	BuiltIn     bool     `json:"built_in,omitempty" doc:"Whether the role is built in and so cannot be changed."`
	Description string   `json:"description,omitempty" doc:"Description of the role."`
	Warnings    []string `json:"warnings,omitempty" doc:"The rules that probably match nothing, with the likely corrections."`

	EtcdRules int `json:"etcd_rules,omitempty" doc:"Number of entries at the end of rules that were granted through the etcd API."`
}

// RoleList is the response of ListRoles.
type RoleList struct {
	Roles []Role `json:"roles" doc:"Roles, sorted by name."`
	operation.Part
}

// SetRoleRequest creates or changes a role.
type SetRoleRequest struct {
	Role        string    `json:"role" maxBytes:"1024" doc:"Role name."`
	Rules       []string  `json:"rules" maxCount:"1000" maxBytes:"4096" doc:"The role's rules, such as allow read,write key/app/*"`
	Description string    `json:"description,omitempty" maxBytes:"256" doc:"Description of the role, up to 256 bytes."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Fail if the role already exists."`
	IfRules     *[]string `json:"if_rules,omitempty" maxCount:"100000" maxBytes:"65536" doc:"Apply only if the role has exactly these rules, in the order of a response."`
}

// RoleRequest names a role.
type RoleRequest struct {
	Role string `json:"role" maxBytes:"1024" doc:"Role name."`
}

// Token describes an API token, without its secret.
type Token struct {
	ID      string    `json:"id" doc:"Token ID: the part after nqt_."`
	User    string    `json:"user" doc:"User whose permissions the token has."`
	Name    string    `json:"name,omitempty" doc:"Label that describes the token's purpose."`
	Rules   []string  `json:"rules,omitempty" doc:"Rules that restrict the token to a subset of its user's permissions."`
	Created time.Time `json:"created" doc:"When the token was created."`
	Expires time.Time `json:"expires,omitzero" doc:"When the token expires."`
	Actor   string    `json:"actor,omitempty" doc:"Who created the token."`
}

// TokenList is the response of ListTokens.
type TokenList struct {
	Tokens []Token `json:"tokens" doc:"API tokens, sorted by ID."`
	// Filtered is not an operation.Part, which would make the SDK reject the list of a user's own tokens.
	Filtered bool `json:"filtered,omitempty" doc:"True if the caller may list only its own tokens."`
}

// CreateTokenRequest creates an API token.
type CreateTokenRequest struct {
	User  string             `json:"user,omitempty" maxBytes:"1024" doc:"User whose permissions the token has. Default: the caller."`
	Name  string             `json:"name,omitempty" maxBytes:"256" doc:"Label that describes the token's purpose."`
	TTL   operation.Duration `json:"ttl,omitempty" doc:"Lifetime of the token. Default: no expiry. For a user who logs in through single sign-on, the default and the maximum are 30 days. It ends with the token or key that creates it, unless the caller is an administrator of the user and at most one of them uses single sign-on."`
	Rules []string           `json:"rules,omitzero" maxCount:"1000" maxBytes:"4096" doc:"Rules that restrict the token, at least one. Default: all permissions of its user."`
}

// NewToken is a newly created API token. Its secret is returned only once.
type NewToken struct {
	Text string `json:"token" doc:"The API token. Send it as Authorization: Bearer TOKEN. It cannot be retrieved again."`
	Token
	Warnings []string `json:"warnings,omitempty" doc:"The rules that probably match nothing, with the likely corrections."`
}

// TokenRequest names a token.
type TokenRequest struct {
	ID      string `json:"id" maxBytes:"256" doc:"Token ID: the part after nqt_."`
	Cascade bool   `json:"cascade,omitempty" doc:"Also revoke the API tokens and service account keys that the token created, directly or through others. The token may be revoked already."`

	KeepCreated bool `json:"keep_created,omitempty" doc:"Keep the API tokens and service account keys that the token created. If it has created some, the request fails without this or cascade, unless it is sent with one of them."`
}

// Revocation is the response of RevokeToken.
type Revocation struct {
	Created []Credential `json:"created" doc:"The credentials that the token created, directly or through others. Only an administrator of all users sees those of other users."`
	Cascade bool         `json:"cascade" doc:"Whether they were revoked too."`
}

// Credential is an API token or a service account key.
type Credential struct {
	Kind string `json:"kind" enum:"token,key" doc:"Kind of the credential."`
	ID   string `json:"id" doc:"ID of the token or key."`
	User string `json:"user" doc:"User whose permissions it has."`
	Name string `json:"name,omitempty" doc:"Label of the token."`
}
