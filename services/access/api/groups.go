package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on groups.
var (
	ListGroups = operation.Call[operation.Empty, UserGroupList]{
		Name: "auth.group_list", Method: 0x061b, Noted: "read", Partial: true, Route: "GET " + route + "/groups", Summary: "List groups with their members and roles",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "groups", "") },
	}
	SetGroup = operation.Call[SetUserGroupRequest, UserGroup]{
		Name: "auth.group_set", Method: 0x061c, Effect: operation.Write, Route: "PUT " + route + "/groups/{group}", Summary: "Create or change a group of users",
		Text:  "Its members have its roles beside their own, on every door. What is left out stays.",
		Needs: func(r *SetUserGroupRequest) []auth.Demand { return on(auth.Admin, "groups", r.Group) },
	}
	DeleteGroup = operation.Call[UserGroupRequest, operation.Empty]{
		Name: "auth.group_delete", Method: 0x061d, Effect: operation.Write, Route: "DELETE " + route + "/groups/{group}", Summary: "Delete a group of users",
		Text:  "Its members stay, and lose the roles that they had from it.",
		Needs: func(r *UserGroupRequest) []auth.Demand { return on(auth.Admin, "groups", r.Group) },
	}
)

// UserGroup gives roles to its members.
type UserGroup struct {
	Name        string   `json:"name" doc:"Name."`
	Members     []string `json:"members" doc:"Users, and service accounts as service/NAME."`
	Roles       []string `json:"roles" doc:"Roles that each member has."`
	Description string   `json:"description,omitempty" doc:"Free text."`
}

// UserGroupList has all groups.
type UserGroupList struct {
	Groups []UserGroup `json:"groups" doc:"In the order of their names."`
	operation.Part
}

// SetUserGroupRequest creates or changes a group.
type SetUserGroupRequest struct {
	Group       string    `json:"group" doc:"Name."`
	Members     *[]string `json:"members,omitempty" doc:"All its members, up to 10,000: users, and service accounts as service/NAME."`
	Add         []string  `json:"add,omitempty" doc:"Members to add; the others stay."`
	Remove      []string  `json:"remove,omitempty" doc:"Members to remove; the others stay."`
	Roles       *[]string `json:"roles,omitempty" doc:"All its roles."`
	Description *string   `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Refuse a group that is there already."`
}

// UserGroupRequest names a group.
type UserGroupRequest struct {
	Group string `json:"group" doc:"Name."`
}
