package management

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

const (
	// maxFormOverhead is the room in a form for all but its file.
	maxFormOverhead = 64 << 10
	// maxDispositionBytes limits the header that names a field, whose parsed form takes many times its size.
	maxDispositionBytes = 4 << 10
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
	file, err := r.readDefinitions()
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

// readDefinitions returns the body, or the file in it if it is a form. A page of another site can make a browser post
// a form with the user's credentials, but doors.ProtectPages has rejected such a request.
func (r *request) readDefinitions() ([]byte, error) {
	mediaType, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // any other body is taken for JSON
	if mediaType != "multipart/form-data" || parameters["boundary"] == "" {
		return r.readBody()
	}

	r.route.maxBody = api.MaxDefinitionsFile + maxFormOverhead
	body, err := r.readBody()
	if err != nil {
		return nil, err
	}
	if err := memory.Reserve(r.ctx, len(body)); err != nil { // for the copy of the file
		return nil, err
	}

	file, err := readFormFile(multipart.NewReader(bytes.NewReader(body), parameters["boundary"]))
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "the form is invalid: %.200v; send the definitions as with curl -F file=@definitions.json", err)
	}
	if len(file) > api.MaxDefinitionsFile {
		return nil, errs.New(errs.TooLarge, "file: %d bytes exceed the limit of %d; split it", len(file), api.MaxDefinitionsFile)
	}
	return file, nil
}

// readFormFile returns the field file. It skips the others, which serve RabbitMQ's web console.
func readFormFile(form *multipart.Reader) (file []byte, err error) {
	found := false
	for {
		part, err := form.NextPart()
		switch {
		case err == io.EOF && found: // a truncated form wraps io.EOF
			return file, nil
		case err == io.EOF:
			return nil, errors.New("it has no field file")
		case err != nil:
			return nil, err
		case len(part.Header.Get("Content-Disposition")) > maxDispositionBytes:
			return nil, fmt.Errorf("a Content-Disposition exceeds the limit of %d bytes", maxDispositionBytes)
		case part.FormName() != "file":
			continue
		case found:
			return nil, errors.New("it has the field file twice")
		}

		found = true
		if file, err = io.ReadAll(part); err != nil {
			return nil, err
		}
	}
}
