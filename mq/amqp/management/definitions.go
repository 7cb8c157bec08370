package management

import (
	"nekoq/mq/api"
)

var definitionRoutes = []route{
	{pattern: "GET definitions", tag: administrator, handle: exportDefinitions, timeout: longTimeout},
	{pattern: "GET definitions/{vhost}", tag: administrator, handle: exportDefinitions, timeout: longTimeout},
	{pattern: "POST definitions", tag: administrator, handle: importDefinitions, timeout: longTimeout, maxBody: api.MaxDefinitionsFile},
	{pattern: "POST definitions/{vhost}", tag: administrator, handle: importDefinitions, timeout: longTimeout, maxBody: api.MaxDefinitionsFile},
}

func exportDefinitions(r *request) (any, error) {
	file, err := call(r, &api.ExportDefinitionsFile, &api.ExportDefinitionsFileRequest{VirtualHost: r.host})
	if err != nil {
		return nil, err
	}
	return file.Definitions, nil
}

// importDefinitions responds with a body only if there are warnings. RabbitMQ's clients ignore it, so they are also logged.
func importDefinitions(r *request) (any, error) {
	file, err := r.readBody()
	if err != nil {
		return nil, err
	}
	result, err := call(r, &api.ImportDefinitionsFile, &api.ImportDefinitionsFileRequest{VirtualHost: r.host, File: file})
	if err != nil || len(result.Warnings) == 0 {
		return noContent, err
	}
	r.Logger.Warn("amqp: a part of the imported definitions does not apply", "reasons", result.Warnings)
	return result, nil
}
