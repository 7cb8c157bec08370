package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// Recopy reads tables of a database source again.
var Recopy = operation.Call[RecopyRequest, Pipeline]{
	Name: "pipelines.recopy", Method: 0x090d, Effect: operation.Write,
	Route: "POST " + route + "/{name}/recopy", Summary: "Copy tables of a pipeline again",
	Text:  "The changes of all tables keep flowing meanwhile. Rows that only the sink has are not deleted.",
	Needs: func(r *RecopyRequest) []auth.Demand { return need(auth.Write, PipelineResource(r.Name)) },
}

// RecopyRequest names the tables to copy again.
type RecopyRequest struct {
	Ref
	Tables []string `json:"tables" maxCount:"256" maxBytes:"512" doc:"Tables or patterns, written as in the source's definition."`
}

// TableRecopy is the last request to copy a table again. A source's position says which requests it has taken.
type TableRecopy struct {
	Table    string `json:"table" doc:"Table or pattern."`
	Revision uint64 `json:"revision" doc:"Store revision of the request."`
}
