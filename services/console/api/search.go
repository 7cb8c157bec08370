package api

import (
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/operation"
)

// Search finds resources of all services by name and contents.
var Search = operation.Call[console.SearchRequest, console.SearchResults]{
	Name: "system.search", Method: 0x0041, Effect: operation.ReadMuch, InMaintenance: true,
	Route: "GET /v1/search", Summary: "Search keys, values, configuration and other resources",
	Text:  "Searches names first, then contents, for at most one second unless all is set. The fields partial and looked_at report how far the search got. Only resources that the caller may read are returned.",
	Needs: operation.OnSystem[console.SearchRequest](auth.Read, "search"),
}
