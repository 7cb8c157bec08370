package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/warehouse/areas"

// The operations.
var (
	Create = operation.Call[CreateRequest, Area]{
		Name: "areas.create", Joins: true, Method: 0x0240, Effect: operation.Write, Status: 201,
		Route: "POST " + route, Also: []string{"PUT " + route + "/{name}"},
		Summary: "Create an area", Text: "An area of that name is already_exists.",
		Needs: func(r *CreateRequest) []auth.Demand {
			return append(on(auth.Admin, r.Name), NeedsOfParent(r.Parent)...)
		},
	}
	Get = operation.Call[GetRequest, Area]{
		Name: "areas.get", Method: 0x0241, Route: "GET " + route + "/{name}", Summary: "Get an area", Needs: readOne,
	}
	List = operation.Call[ListRequest, AreaList]{
		Name: "areas.list", Method: 0x0242, Route: "GET " + route, Summary: "List or watch areas",
		Text: "A page of all areas, or of those right below parent.", Partial: true,
		Needs: func(*ListRequest) []auth.Demand { return on(auth.Read, "") },
	}
	Update = operation.Call[UpdateRequest, Area]{
		Name: "areas.update", Joins: true, Method: 0x0243, Effect: operation.Write, Route: "PATCH " + route + "/{name}",
		Summary: "Move or describe an area",
		Text:    "Everything below moves with it. A move below itself, or one that makes the tree deeper than 16 levels, is refused.",
		Needs:   func(r *UpdateRequest) []auth.Demand { return on(auth.Admin, r.Name) }, // the service asks for a new parent
	}
	Delete = operation.Call[DeleteRequest, Deleted]{
		Name: "areas.delete", Joins: true, Method: 0x0244, Effect: operation.Write, Route: "DELETE " + route + "/{name}",
		Summary: "Delete an area",
		Text:    "Refused while it has areas below it or is used, such as by config items. The root cannot be deleted.",
		Needs:   func(r *DeleteRequest) []auth.Demand { return on(auth.Delete, r.Name) },
	}
	GetLevels = operation.Call[GetRequest, Levels]{
		Name: "areas.levels", Method: 0x0245, Route: "GET " + route + "/{name}/levels", Summary: "Levels of an area",
		Text: "The area first, then each parent, the root last.", Needs: readOne,
	}
	Watch = operation.Stream[WatchRequest, Change]{
		Name: "areas.watch", Method: 0x0246, Route: "GET " + route, Summary: "Watch areas",
		Text: "With Accept: text/event-stream it is a watch: an event of type tree with all areas, then one of type change for each change; " +
			"their ids are revisions to resume from. With wait it is a long poll: it answers once the tree is newer than revision, or with changed: false.",
		Needs: func(*WatchRequest) []auth.Demand { return on(auth.Watch, "") },
	}
)

// NeedsOfParent demands the new parent of an area, whose configuration and services it inherits. All
// areas inherit from the root anyway.
func NeedsOfParent(parent string) []auth.Demand {
	if parent == "" || parent == Root {
		return nil
	}
	return on(auth.Admin, parent)
}

func readOne(r *GetRequest) []auth.Demand { return on(auth.Read, r.Name) }

func on(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "warehouse", Kind: "area", Name: name}}}
}
