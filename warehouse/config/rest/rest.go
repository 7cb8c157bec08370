// Package rest has the HTTP handlers for the configuration operations that are not plain JSON. Import and
// export use zip files. The effective configuration supports long polls, server-sent events and
// conditional requests.
//
// Only package server and tests import it.
package rest

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse/config/api"
)

// Forms returns the custom HTTP handlers with their OpenAPI documentation.
func Forms() []httpapi.Form {
	return []httpapi.Form{
		httpapi.FormOf(&api.GetEffective, documentEffective, httpapi.OrFail(serveEffective)),
		httpapi.FormOfStream(&api.Listen, documentListen, httpapi.OrFail(serveListen)),
		httpapi.FormOf(&api.Import, documentImport, httpapi.OrFail(serveImport)),
		httpapi.FormOfStream(&api.Export, documentExport, httpapi.OrFail(serveExport)),
	}
}

func queryParam(name, kind, doc string) *huma.Param {
	return &huma.Param{Name: name, In: "query", Description: doc, Schema: &huma.Schema{Type: kind}}
}

func documentEffective(s *httpapi.Server, doc *huma.Operation) {
	inPath := func(name, text string) *huma.Param {
		return &huma.Param{Name: name, In: "path", Description: text, Schema: &huma.Schema{Type: "string"}}
	}
	doc.Parameters = []*huma.Param{
		inPath("group", "Group."),
		queryParam("area", "string",
			"Area to read from. Defaults to the area of the first scope that matches the client, or else to the root area."),
		queryParam("client", "string", "Client name. Percentage-based canary releases select clients by a hash of it."),
		queryParam("ip", "string", "IP address of the client, if it differs from the connection's."),
		queryParam("labels", "string", "Labels of the client, such as a=1,b=2."),
		queryParam("hash", "string",
			"Hash of the configuration that the client already has. Values are returned only if the current hash differs."),
		httpapi.StaleParam(),
		queryParam("explain", "boolean",
			"Include each key's candidate values from every area, and the keys that the client does not receive. Cannot be combined with hash, wait or an event stream."),
	}
	if strings.Contains(doc.Path, "{key}") {
		doc.Parameters = append(doc.Parameters, inPath("key", "Key."))
	}
	doc.Responses["200"] = httpapi.JSON[api.Effective](s, "The effective configuration")
	httpapi.ReadTags(doc)
}

func documentListen(s *httpapi.Server, doc *huma.Operation) {
	documentEffective(s, doc)
	doc.Parameters = append(doc.Parameters,
		queryParam("revision", "string",
			"Event ID to resume after, for clients that cannot send Last-Event-ID. If hash is given, the event's revision is sufficient."),
		queryParam("wait", "string",
			"Long poll: maximum time to wait for the configuration to differ from hash, such as 30s. Limited by http.max_wait."))
	doc.Responses["200"].Content[httpapi.StreamType] = doc.Responses["200"].Content["application/json"]
}

// parseEffectiveRequest parses the parameters that reads and watches share.
func parseEffectiveRequest(c *gin.Context) (*api.EffectiveRequest, error) {
	req := &api.EffectiveRequest{
		Area: c.Query("area"), Group: httpapi.Param(c, "group"), Key: httpapi.Param(c, "key"), Client: c.Query("client"),
		IP: c.Query("ip"), Hash: c.Query("hash"),
	}

	if v := c.Query("labels"); v != "" {
		req.Labels = map[string]string{}
		for pair := range strings.SplitSeq(v, ",") {
			name, value, ok := strings.Cut(pair, "=")
			if _, duplicate := req.Labels[name]; !ok || duplicate {
				return nil, errs.Invalid("labels", v, "pairs such as a=1,b=2, without duplicate names")
			}
			req.Labels[name] = value
		}
	}

	if v, given := c.GetQuery("explain"); given {
		on, err := strconv.ParseBool(v)
		if err != nil && v != "" {
			return nil, errs.Invalid("explain", v, "true or false")
		}
		req.Explain = on || v == ""
	}

	var err error
	req.Stale, err = httpapi.StaleOf(c)
	return req, err
}

// parseIfNoneMatch sets req.Hash from If-None-Match, and reports whether the header named a version. It
// rejects a header that contradicts the hash parameter.
func parseIfNoneMatch(c *gin.Context, req *api.EffectiveRequest, waits bool) (conditional bool, err error) {
	version, err := httpapi.KnownVersion(c.Request.Context(), waits)
	switch {
	case err != nil || version == "":
		return false, err
	case req.Hash != "" && version != req.Hash:
		return false, errs.Invalid("If-None-Match", version, "the same value as hash, or only one of the two")
	}
	req.Hash = version
	return true, nil
}

func serveEffective(c *gin.Context, do func(context.Context, *api.EffectiveRequest) (*api.Effective, error)) error {
	req, err := parseEffectiveRequest(c)
	if err != nil {
		return err
	}

	conditional := false
	if !req.Explain { // an explanation shows drafts, which the hash does not cover
		conditional, err = parseIfNoneMatch(c, req, false /* waits */)
	}
	if err != nil {
		return err
	}

	e, err := do(c.Request.Context(), req)
	if err == nil && req.Key != "" && req.Hash == "" && len(e.Values)+len(e.Unseen) == 0 {
		err = errs.New(errs.NotFound, "key: %s/%s has no key %q that is visible to clients", e.Area, req.Group, req.Key).
			With(errs.Detail{Field: "key", Value: req.Key})
	}
	if err != nil {
		return err
	}

	if req.Explain {
		httpapi.WriteJSON(c, http.StatusOK, e)
		return nil
	}
	return writeEffective(c, e, conditional)
}

// writeEffective writes e, or 304 Not Modified if its hash matches If-None-Match.
func writeEffective(c *gin.Context, e *api.Effective, conditional bool) error {
	if e.Changed || conditional {
		notModified, err := httpapi.NotModified(c.Request.Context(), e.Hash)
		if err != nil {
			return err
		}
		if notModified {
			c.Status(http.StatusNotModified)
			c.Writer.WriteHeaderNow()
			return nil
		}
	}
	httpapi.WriteJSON(c, http.StatusOK, e)
	return nil
}

type openListening = func(context.Context, *api.EffectiveRequest) (operation.Source[api.Effective], error)

func serveListen(c *gin.Context, open openListening) error {
	req, err := parseEffectiveRequest(c)
	if err != nil {
		return err
	}
	if err := parseResumePoint(c, req); err != nil {
		return err
	}

	if httpapi.WantsStream(c) {
		return serveEvents(c, req, open)
	}
	return serveLongPoll(c, req, open)
}

// watchSource is the service's watch. Unchanged returns the response for a long poll that timed out.
type watchSource interface {
	operation.Source[api.Effective]
	Unchanged() *api.Effective
}

func serveLongPoll(c *gin.Context, req *api.EffectiveRequest, open openListening) error {
	wait, err := httpapi.WaitOf(c)
	if err != nil {
		return err
	}
	conditional, err := parseIfNoneMatch(c, req, true /* waits */)
	if err != nil {
		return err
	}
	l, err := open(c.Request.Context(), req)
	if err != nil {
		return err
	}
	defer l.Close()
	own := operation.Own[watchSource](c.Request.Context(), l)
	defer own.Release()

	var e *api.Effective
	timedOut, err := httpapi.LongPoll(own.Context, wait.For, func(ctx context.Context) (err error) {
		e, err = own.Source.Next(ctx)
		return err
	})
	if err == nil {
		err = own.Check()
	}
	if err != nil {
		return err
	}
	if timedOut {
		e = own.Source.Unchanged()
	}
	return writeEffective(c, e, conditional)
}

// serveEvents sends each new configuration as a server-sent event.
func serveEvents(c *gin.Context, req *api.EffectiveRequest, open openListening) error {
	if v, ok := c.GetQuery("wait"); ok {
		return errs.Invalid("wait", v, "either wait or Accept: text/event-stream, not both")
	}
	l, err := open(c.Request.Context(), req)
	if err != nil {
		return err
	}
	defer l.Close()
	httpapi.Stream(c, func(ctx context.Context) ([]httpapi.Event, error) {
		e, err := l.Next(ctx)
		if err != nil {
			return nil, err
		}
		return []httpapi.Event{{Mark: eventID(e), Type: "config", Data: e}}, nil
	})
	return nil
}

// eventID returns the ID of an event, in the form REVISION.HASH.
func eventID(e *api.Effective) string {
	return strconv.FormatUint(e.Revision, 10) + "." + e.Hash
}

// parseResumePoint sets the request's revision and hash from the event ID in Last-Event-ID, or else in
// the revision parameter. That parameter may also be a bare revision, with the hash in the hash
// parameter.
func parseResumePoint(c *gin.Context, req *api.EffectiveRequest) error {
	field, v := "Last-Event-ID", c.GetHeader("Last-Event-ID")
	if v == "" {
		field, v = "revision", c.Query("revision")
	}
	if v == "" {
		return nil
	}

	revision, hash, ok := strings.Cut(v, ".")
	n, err := strconv.ParseUint(revision, 10, 64)
	if !ok && field == "revision" {
		hash = req.Hash
	}
	if err != nil || (hash == "" && (ok || field != "revision")) {
		return errs.Invalid(field, v, "an event ID from this stream, in the form REVISION.HASH")
	}
	req.Revision, req.Hash = n, hash
	return nil
}
