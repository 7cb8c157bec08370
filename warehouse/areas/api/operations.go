package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/warehouse/areas"

// The operations on areas.
var (
	Create = operation.Call[CreateRequest, Area]{
		Name: "areas.create", Joins: true, Method: 0x0240, Effect: operation.Write, Status: 201,
		Route: "POST " + route, Also: []string{"PUT " + route + "/{name}"},
		Summary: "Create an area", Text: "Returns already_exists if the name is in use.",
		Needs: func(r *CreateRequest) []auth.Demand {
			return append(onArea(auth.Admin, r.Name), NeedsOfParent(r.Parent)...)
		},
	}
	Get = operation.Call[GetRequest, Area]{
		Name: "areas.get", Method: 0x0241, Route: "GET " + route + "/{name}", Summary: "Get an area", Needs: needsOfGet,
	}
	List = operation.Call[ListRequest, AreaList]{
		Name: "areas.list", Method: 0x0242, Route: "GET " + route, Summary: "List or watch areas",
		Text: "Returns a page of all areas, or of the direct children of parent.", Partial: true,
		Needs: func(*ListRequest) []auth.Demand { return onArea(auth.Read, "") },
	}
	Update = operation.Call[UpdateRequest, Area]{
		Name: "areas.update", Joins: true, Method: 0x0243, Effect: operation.Write, Route: "PATCH " + route + "/{name}",
		Summary: "Move an area or change its description",
		Text:    "Descendants move with the area. A move is rejected if it would create a cycle or make the tree deeper than 16 levels.",
		Needs:   func(r *UpdateRequest) []auth.Demand { return onArea(auth.Admin, r.Name) }, // the handler checks the permission for a new parent
	}
	Delete = operation.Call[DeleteRequest, Deleted]{
		Name: "areas.delete", Joins: true, Method: 0x0244, Effect: operation.Write, Route: "DELETE " + route + "/{name}",
		Summary: "Delete an area",
		Text:    "Rejected if the area has children or is in use, for example by configuration items. The root cannot be deleted.",
		Needs:   func(r *DeleteRequest) []auth.Demand { return onArea(auth.Delete, r.Name) },
	}
	GetLevels = operation.Call[GetRequest, Levels]{
		Name: "areas.levels", Method: 0x0245, Route: "GET " + route + "/{name}/levels", Summary: "List the ancestors of an area",
		Text: "Returns the area followed by its ancestors, ending with the root.", Needs: needsOfGet,
	}
	Watch = operation.Stream[WatchRequest, Change]{
		Name: "areas.watch", Method: 0x0246, Route: "GET " + route, Summary: "Watch areas", IsWatch: true,
		Text: "With Accept: text/event-stream, it streams a tree event with all areas, followed by a change event for each change; " +
			"event IDs are revisions to resume from. With wait, it is a long poll that returns when the tree is newer than revision, or with changed: false when the wait expires.",
		Needs: func(*WatchRequest) []auth.Demand { return onArea(auth.Watch, "") },
	}
)

// NeedsOfParent returns the permissions required to place an area below parent, whose configuration and
// services it then inherits. The root requires none, because every area already inherits from it.
func NeedsOfParent(parent string) []auth.Demand {
	if parent == "" || parent == Root {
		return nil
	}
	return onArea(auth.Admin, parent)
}

func needsOfGet(r *GetRequest) []auth.Demand { return onArea(auth.Read, r.Name) }

// onArea returns the permission required for an action on an area.
func onArea(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "area", Name: name}}}
}
