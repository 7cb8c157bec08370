package api

import (
	"encoding/json"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// MaxDefinitionsFile limits a definitions.json, in bytes.
const MaxDefinitionsFile = 10 << 20

// The operations on RabbitMQ's definitions.json.
var (
	ImportDefinitionsFile = operation.Call[ImportDefinitionsFileRequest, DefinitionsImported]{
		Name: "mq.definitions_import", Method: 0x0594, Effect: operation.Repeat, Long: true,
		Route: "POST " + route + "/definitions", Summary: "Import a definitions.json of RabbitMQ",
		Text:  "An invalid file changes nothing, and no import deletes anything. Repeat an interrupted import to complete it.",
		Needs: asAdministrator[ImportDefinitionsFileRequest],
	}
	ExportDefinitionsFile = operation.Call[ExportDefinitionsFileRequest, DefinitionsFile]{
		Name: "mq.definitions_export", Method: 0x0595, Long: true, Noted: "export",
		Route: "GET " + route + "/definitions", Summary: "Export a definitions.json of RabbitMQ",
		Text:  "It has no messages, no passwords, and no objects of other protocols.",
		Needs: asAdministrator[ExportDefinitionsFileRequest],
	}
)

// asAdministrator returns the permission of RabbitMQ's tag administrator.
func asAdministrator[Q any](*Q) []auth.Demand {
	return []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "management", Name: "administrator"}}}
}

// ImportDefinitionsFileRequest imports a file.
type ImportDefinitionsFileRequest struct {
	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Import only into this virtual host, whichever one the file names."`
	File        []byte `json:"file" maxBytes:"10485760" doc:"Content of the file, in base64."`
}

// DefinitionsImported describes an import.
type DefinitionsImported struct {
	Changed  int      `json:"changed" doc:"Number of objects that were created or updated."`
	Warnings []string `json:"warnings,omitempty" doc:"What was left out or has another effect than in RabbitMQ."`
}

// ExportDefinitionsFileRequest selects what to export.
type ExportDefinitionsFileRequest struct {
	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Export only the objects and policies of this virtual host."`
}

// DefinitionsFile is an export.
type DefinitionsFile struct {
	Definitions json.RawMessage `json:"definitions" doc:"Content of the file."`
	Omitted     int             `json:"omitted,omitempty" doc:"Number of topics, queues, bindings and queue settings that were not declared as in AMQP, and that the file cannot express."`
}
