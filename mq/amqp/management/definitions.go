package management

import (
	"bytes"
	"io"
	"mime"
	"mime/multipart"

	"nekoq/mq/api"
	"nekoq/services/errs"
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
	file, err := r.readUpload()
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

// readUpload returns the body, or the field "file" of a form.
func (r *request) readUpload() ([]byte, error) {
	body, err := r.readBody()
	mediaType, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || mediaType != "multipart/form-data" {
		return body, err
	}

	for form := multipart.NewReader(bytes.NewReader(body), parameters["boundary"]); err == nil; {
		var part *multipart.Part
		if part, err = form.NextPart(); err == nil && part.FormName() == "file" {
			if body, err = io.ReadAll(part); err == nil {
				return body, nil
			}
		}
	}
	return nil, errs.New(errs.InvalidArgument, "the form has no complete field named file")
}
