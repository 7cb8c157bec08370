package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on groups.
var (
	ListGroups = operation.Call[operation.Empty, UserGroupList]{
		Name: "auth.group_list", Method: 0x061b, Noted: "read", Partial: true, InMaintenance: true,
		Route: "GET " + route + "/groups", Summary: "List groups with their members and roles",
		Needs: func(*operation.Empty) []auth.Demand { return permission(auth.Read, "groups", "") },
	}
	SetGroup = operation.Call[SetUserGroupRequest, UserGroup]{
		Name: "auth.group_set", Method: 0x061c, Effect: operation.Write, InMaintenance: true,
		Route: "PUT " + route + "/groups/{group}", Summary: "Create or update a user group",
		Text:  "Members have the group's roles in addition to their own, on all listeners. Omitted fields are unchanged.",
		Needs: func(r *SetUserGroupRequest) []auth.Demand { return permission(auth.Admin, "groups", r.Group) },
	}
	DeleteGroup = operation.Call[UserGroupRequest, operation.Empty]{
		Name: "auth.group_delete", Method: 0x061d, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + route + "/groups/{group}", Summary: "Delete a user group",
		Text:  "The members are kept, but lose the roles inherited from the group.",
		Needs: func(r *UserGroupRequest) []auth.Demand { return permission(auth.Admin, "groups", r.Group) },
	}
)

// UserGroup grants roles to its members.
type UserGroup struct {
	Name        string   `json:"name" doc:"Group name."`
	Members     []string `json:"members" doc:"Members of the group: users, and service accounts as service/NAME."`
	Roles       []string `json:"roles" doc:"Roles that every member inherits."`
	Description string   `json:"description,omitempty" doc:"Description of the group."`
}

// UserGroupList is the response of ListGroups.
type UserGroupList struct {
	Groups []UserGroup `json:"groups" doc:"Groups, sorted by name."`
	operation.Part
}

// SetUserGroupRequest creates or changes a group.
type SetUserGroupRequest struct {
	Group       string    `json:"group" maxBytes:"1024" doc:"Group name."`
	Members     *[]string `json:"members,omitempty" maxCount:"10000" maxBytes:"1024" doc:"Complete list of members, up to 10,000: users, and service accounts as service/NAME."`
	Add         []string  `json:"add,omitempty" maxCount:"10000" maxBytes:"1024" doc:"Members to add; other members are unchanged."`
	Remove      []string  `json:"remove,omitempty" maxCount:"10000" maxBytes:"1024" doc:"Members to remove; other members are unchanged."`
	Roles       *[]string `json:"roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Complete list of the group's roles."`
	Description *string   `json:"description,omitempty" maxBytes:"256" doc:"Description of the group, up to 256 bytes."`
	New         bool      `json:"new,omitempty" in:"query" doc:"Fail if the group already exists."`
	IfRoles     *[]string `json:"if_roles,omitempty" maxCount:"1000" maxBytes:"1024" doc:"Apply only if the group has exactly these roles, in the order of a response."`
}

// UserGroupRequest names a group.
type UserGroupRequest struct {
	Group string `json:"group" maxBytes:"1024" doc:"Group name."`
}
