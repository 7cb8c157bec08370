// Package api declares the operations on identities and what travels with them. Server and Go
// client share it. It holds no state.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/auth"

// The operations of who asks.
var (
	GetSelf = operation.Call[operation.Empty, Self]{
		Name: "auth.self", Method: 0x0600, Route: "GET " + route, Summary: "See who you are here, and whether identities count",
		Needs: operation.Public[operation.Empty],
	}
	LogIn = operation.Call[LogInRequest, Session]{
		Name: "auth.login", Method: 0x0601, Effect: operation.Repeat, Status: 200, Route: "POST " + route + "/login", Summary: "Log in with a password",
		Text: "The session is a token for all doors: Authorization: Bearer TOKEN. Browsers get it as a cookie too. " +
			"After ten wrong passwords for a user or from an address there is a pause, which grows.",
		Needs: operation.Public[LogInRequest],
	}
	LogOut = operation.Call[operation.Empty, operation.Empty]{
		Name: "auth.logout", Method: 0x0602, Effect: operation.Repeat, Route: "POST " + route + "/logout", Summary: "End the session that is shown",
		Text:  "A browser forgets it too.",
		Needs: operation.Public[operation.Empty],
	}
	ChangePassword = operation.Call[PasswordRequest, operation.Empty]{
		Name: "auth.password", Method: 0x0603, Effect: operation.Write, Route: "POST " + route + "/password", Summary: "Change your own password",
		Text: "All sessions of the user end.", Needs: operation.Public[PasswordRequest],
	}
	Can = operation.Call[CanRequest, Verdict]{
		Name: "auth.can", Method: 0x0604, Route: "GET " + route + "/can", Summary: "See whether somebody may do something, and which rule decides",
		Text: "Everybody may ask about himself.",
		Needs: func(r *CanRequest) []auth.Demand {
			if r.User == "" {
				return nil
			}
			return on(auth.Read, "users", r.User)
		},
	}
)

// The operations of who looks after identities.
var (
	Enable = operation.Call[EnableRequest, Self]{
		Name: "auth.enable", Method: 0x0610, Effect: operation.Write, Route: "POST " + route + "/enable", Summary: "Have identities count on every door",
		Text:  "From then on who shows nothing may do nothing but ask for health and log in. The user root may do everything; the password is needed if it is not there yet.",
		Needs: func(*EnableRequest) []auth.Demand { return on(auth.Admin, "enabled", "") },
	}
	Disable = operation.Call[operation.Empty, Self]{
		Name: "auth.disable", Method: 0x0611, Effect: operation.Write, Route: "POST " + route + "/disable", Summary: "Let everybody do everything",
		Text: "Users and roles stay, sessions end.", Needs: func(*operation.Empty) []auth.Demand { return on(auth.Admin, "enabled", "") },
	}
	ListUsers = operation.Call[operation.Empty, UserList]{
		Name: "auth.user_list", Method: 0x0612, Noted: "read", Partial: true, Route: "GET " + route + "/users", Summary: "List users",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "users", "") },
	}
	SetUser = operation.Call[SetUserRequest, User]{
		Name: "auth.user_set", Method: 0x0613, Effect: operation.Write, Route: "PUT " + route + "/users/{user}", Summary: "Create or change a user",
		Text: "What is left out stays. These are the users of etcd clients too.", Needs: func(r *SetUserRequest) []auth.Demand { return on(auth.Admin, "users", r.User) },
	}
	DeleteUser = operation.Call[UserRequest, operation.Empty]{
		Name: "auth.user_delete", Method: 0x0614, Effect: operation.Write, Route: "DELETE " + route + "/users/{user}", Summary: "Delete a user",
		Text: "With its tokens; its sessions end.", Needs: func(r *UserRequest) []auth.Demand { return on(auth.Admin, "users", r.User) },
	}
	ListRoles = operation.Call[operation.Empty, RoleList]{
		Name: "auth.role_list", Method: 0x0615, Noted: "read", Partial: true, Route: "GET " + route + "/roles", Summary: "List roles with their rules",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "roles", "") },
	}
	SetRole = operation.Call[SetRoleRequest, Role]{
		Name: "auth.role_set", Method: 0x0616, Effect: operation.Write, Route: "PUT " + route + "/roles/{role}", Summary: "Create or change a role",
		Text:  "A rule is one line: allow read,write key/app/*. Deny wins over allow, and what no rule allows is denied. Permissions that etcd clients gave stay beside the rules.",
		Needs: func(r *SetRoleRequest) []auth.Demand { return on(auth.Admin, "roles", r.Role) },
	}
	DeleteRole = operation.Call[RoleRequest, operation.Empty]{
		Name: "auth.role_delete", Method: 0x0617, Effect: operation.Write, Route: "DELETE " + route + "/roles/{role}", Summary: "Delete a role",
		Text: "Who has it loses it.", Needs: func(r *RoleRequest) []auth.Demand { return on(auth.Admin, "roles", r.Role) },
	}
	ListTokens = operation.Call[operation.Empty, TokenList]{
		Name: "auth.token_list", Method: 0x0618, Route: "GET " + route + "/tokens", Summary: "List tokens",
		Text: "Who may not read those of all users gets its own.", Needs: operation.Public[operation.Empty],
	}
	CreateToken = operation.Call[CreateTokenRequest, NewToken]{
		Name: "auth.token_create", Method: 0x0619, Effect: operation.Write, Status: 201, Route: "POST " + route + "/tokens", Summary: "Create a token for a program",
		Text: "It is shown this once. Everybody may make tokens for himself; with rules they may do less than their user.",
		Needs: func(r *CreateTokenRequest) []auth.Demand {
			if r.User == "" {
				return nil
			}
			return on(auth.Admin, "users", r.User)
		},
	}
	DeleteToken = operation.Call[TokenRequest, operation.Empty]{
		Name: "auth.token_delete", Method: 0x061a, Effect: operation.Write, Route: "DELETE " + route + "/tokens/{id}", Summary: "Revoke a token",
		Text: "It counts no more on any door. Everybody may revoke his own.", Needs: operation.Public[TokenRequest],
	}
)

func on(a auth.Action, kind, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "auth", Kind: kind, Name: name}}}
}

// Self says who asks.
type Self struct {
	Enabled bool     `json:"enabled" doc:"Whether identities count. If not, everybody may do everything."`
	User    string   `json:"user,omitempty" doc:"Who you are; nothing for who has shown nothing."`
	Roles   []string `json:"roles,omitempty" doc:"Your roles, with those of your groups."`
	Groups  []string `json:"groups,omitempty" doc:"Your groups."`
	Token   string   `json:"token,omitempty" doc:"Id of the token that you show."`
	Changes []string `json:"changes" doc:"Kinds of things, as rules have them, of which you may change at least one."`
	Reads   []string `json:"reads" doc:"Kinds of things of which you may read at least one."`
	OIDC    string   `json:"oidc,omitempty" doc:"Name of the provider elsewhere at which people can log in, for GET /v1/auth/oidc."`
}

// LogInRequest has a user's name and password.
type LogInRequest struct {
	User     string `json:"user,omitempty" doc:"Name."`
	Password string `json:"password,omitempty" doc:"Password."`
	Token    string `json:"token,omitempty" doc:"A token in place of both. It is the session itself, with its rules and its end."`
}

// Session is a log-in.
type Session struct {
	Token string    `json:"token" doc:"Show it as Authorization: Bearer TOKEN."`
	Until time.Time `json:"until" doc:"End of the session."`
	User  string    `json:"user" doc:"Name."`
	Roles []string  `json:"roles,omitempty" doc:"Roles."`
	// Return is where a browser goes on that has logged in elsewhere.
	Return string `json:"return,omitempty" doc:"Path on this server where the browser goes on."`
}

// PasswordRequest changes the caller's own password.
type PasswordRequest struct {
	Old string `json:"old" doc:"Present password."`
	New string `json:"new" doc:"New password, up to 1,024 bytes."`
}

// CanRequest asks what somebody may do.
type CanRequest struct {
	User     string `json:"user,omitempty" doc:"User. Default: who asks."`
	Action   string `json:"action" enum:"read,watch,write,delete,admin" doc:"Action."`
	Resource string `json:"resource" doc:"Resource as rules have it, such as key/app/db."`
	Door     string `json:"door,omitempty" doc:"Door that the request would come through. Default http."`
	From     string `json:"from,omitempty" doc:"Address that it would come from."`
}

// Verdict is the answer.
type Verdict struct {
	Allowed bool   `json:"allowed" doc:"Whether it is allowed."`
	Rule    string `json:"rule,omitempty" doc:"Rule that decides. None: no rule speaks of it, which is a no."`
	Role    string `json:"role,omitempty" doc:"Role that has the rule."`
	Group   string `json:"group,omitempty" doc:"Group from which the user has that role. None: it has the role itself."`
	Reason  string `json:"reason" doc:"The same in a sentence."`
}

// EnableRequest has identities count.
type EnableRequest struct {
	Password string `json:"password,omitempty" doc:"Password for the user root, if that is not there yet."`
}

// User is a person or a program.
type User struct {
	Name        string   `json:"name" doc:"Name."`
	Roles       []string `json:"roles" doc:"Roles."`
	Password    bool     `json:"password" doc:"Whether it can log in with a password."`
	Disabled    bool     `json:"disabled,omitempty" doc:"It may do nothing."`
	Description string   `json:"description,omitempty" doc:"Free text."`
	Given       []string `json:"given,omitempty" doc:"Roles that its last log-in elsewhere brought."`
	Networks    []string `json:"networks,omitempty" doc:"Where it may come from; with ! in front where not."`
}

// UserList has all users.
type UserList struct {
	Users []User `json:"users" doc:"In the order of their names."`
	operation.Part
}

// SetUserRequest creates or changes a user.
type SetUserRequest struct {
	User        string    `json:"user" doc:"Name."`
	Password    *string   `json:"password,omitempty" doc:"New password; \"\" for none, so that only tokens count."`
	Roles       *[]string `json:"roles,omitempty" doc:"All its roles. root, system:operator and system:reader are always there."`
	Disabled    *bool     `json:"disabled,omitempty" doc:"It may do nothing any more."`
	Description *string   `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
	Networks    *[]string `json:"networks,omitempty" doc:"Networks and addresses that it may come from; one with ! in front is refused. None is everywhere."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Refuse a user that is there already."`
}

// UserRequest names a user.
type UserRequest struct {
	User string `json:"user" doc:"Name."`
}

// Role has rules.
type Role struct {
	Name        string   `json:"name" doc:"Name."`
	Rules       []string `json:"rules" doc:"Its rules, with the permissions that etcd clients gave it."`
	BuiltIn     bool     `json:"built_in,omitempty" doc:"It is always there and can't be changed."`
	Description string   `json:"description,omitempty" doc:"Free text."`
}

// RoleList has all roles.
type RoleList struct {
	Roles []Role `json:"roles" doc:"In the order of their names."`
	operation.Part
}

// SetRoleRequest creates or changes a role.
type SetRoleRequest struct {
	Role        string   `json:"role" doc:"Name."`
	Rules       []string `json:"rules" doc:"Such as allow read,write key/app/*"`
	Description string   `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
}

// RoleRequest names a role.
type RoleRequest struct {
	Role string `json:"role" doc:"Name."`
}

// Token is what a program shows, without its secret.
type Token struct {
	ID      string    `json:"id" doc:"Id, the part behind nqt_."`
	User    string    `json:"user" doc:"Whose rights it has."`
	Name    string    `json:"name,omitempty" doc:"What it is for."`
	Rules   []string  `json:"rules,omitempty" doc:"It may do no more than these allow."`
	Created time.Time `json:"created" doc:"When it was made."`
	Expires time.Time `json:"expires,omitzero" doc:"Its end."`
	Actor   string    `json:"actor,omitempty" doc:"Who made it."`
}

// TokenList has tokens.
type TokenList struct {
	Tokens []Token `json:"tokens" doc:"In the order of their ids."`
}

// CreateTokenRequest makes a token.
type CreateTokenRequest struct {
	User  string             `json:"user,omitempty" doc:"Whose rights it has. Default: who asks."`
	Name  string             `json:"name,omitempty" doc:"What it is for."`
	TTL   operation.Duration `json:"ttl,omitempty" doc:"Time after which it ends. Default never."`
	Rules []string           `json:"rules,omitempty" doc:"It may do no more than these allow. Default all that its user may."`
}

// NewToken is a token with its secret.
type NewToken struct {
	Text string `json:"token" doc:"Show it as Authorization: Bearer TOKEN. It can't be read again."`
	Token
}

// TokenRequest names a token.
type TokenRequest struct {
	ID string `json:"id" doc:"Id, the part behind nqt_."`
}
