// Package rest serves OTLP over HTTP, and sampling rates in the format of Jaeger's remote sampling.
//
// It keeps no state. Package server mounts it on the HTTP listener.
package rest

import (
	"io"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/traces"
	"nekoq/traces/api"
	"nekoq/traces/otlp"
)

// Mount adds the routes.
func Mount(h *httpapi.Server, s *traces.Service) {
	options := []httpapi.Option{httpapi.MaxBody(api.MaxRequestBytes), httpapi.Encoded(), httpapi.AnyQuery(), httpapi.Errors(writeStatus)}
	httpapi.Raw(h, documentExport(otlp.Traces, "Send spans by OTLP", "ExportTraceService"),
		httpapi.Inside(), export(s, otlp.Traces), options...)
	httpapi.Raw(h, documentExport(otlp.Logs, "Send logs by OTLP", "ExportLogsService"), httpapi.Inside(), export(s, otlp.Logs), options...)

	metrics := huma.Operation{
		OperationID: "traces-otlp-metrics",
		Method:      http.MethodPost,
		Path:        "/v1/metrics",
		Hidden:      true,
		RequestBody: &huma.RequestBody{},
	}
	httpapi.Raw(h, metrics, httpapi.Public(), func(c *gin.Context) { httpapi.Fail(c, errs.New(errs.NotFound, otlp.NoMetrics)) }, options...)

	// The Jaeger remote samplers of the SDKs cannot send credentials.
	httpapi.Raw(h, documentSampling(h), httpapi.Public(), sampling(s))
}

func documentExport(signal otlp.Signal, summary, message string) huma.Operation {
	content := func() map[string]*huma.MediaType {
		return map[string]*huma.MediaType{
			string(otlp.Protobuf): {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary", MaxLength: new(api.MaxRequestBytes)}},
			string(otlp.JSON):     {Schema: &huma.Schema{Type: huma.TypeObject}},
		}
	}
	return huma.Operation{
		OperationID: string(signal) + "-otlp", Method: http.MethodPost,
		Path: "/v1/" + string(signal), Tags: []string{string(signal)}, Summary: summary,
		Description: "The OTLP/HTTP endpoint. It needs write permission on telemetry/SERVICE. The header " +
			api.RateHeader + " of the response has the sampling rate of the first service.",
		RequestBody: &huma.RequestBody{
			Description: "An " + message + "Request, optionally with Content-Encoding: gzip.", Content: content(),
			Extensions: map[string]any{"x-max-bytes": api.MaxRequestBytes},
		},
		Responses: map[string]*huma.Response{
			"200":     {Description: "An " + message + "Response. Its partial_success counts what was rejected.", Content: content()},
			"default": {Description: "Error: a google.rpc.Status in the content type of the request.", Content: content()},
		},
	}
}

func export(s *traces.Service, signal otlp.Signal) gin.HandlerFunc {
	return func(c *gin.Context) {
		ctx := c.Request.Context()
		if err := s.Admit(ctx); err != nil {
			httpapi.Fail(c, err)
			return
		}

		// The body is read first, so that a slow sender holds up nobody.
		r, err := read(c, signal)
		if err != nil {
			httpapi.Fail(c, err)
			return
		}
		exported, err := s.Receive(ctx, c.GetHeader(otlp.ViaHeader), func() ([]otlp.Request, error) { return []otlp.Request{r}, nil })
		if err != nil {
			httpapi.Fail(c, err)
			return
		}

		body, err := otlp.Response(signal, r.Format, exported)
		if err != nil {
			httpapi.Fail(c, err)
			return
		}
		c.Header(api.RateHeader, strconv.FormatFloat(exported.Rate, 'f', -1, 64))
		c.Data(http.StatusOK, string(r.Format), body)
	}
}

func read(c *gin.Context, signal otlp.Signal) (otlp.Request, error) {
	r, err := otlp.NewRequest(signal, c.Request.Header)
	if err == nil && c.Request.Body != nil {
		r.Body, err = io.ReadAll(c.Request.Body)
	}
	return r, err
}

func writeStatus(c *gin.Context, p *httpapi.Problem) {
	status, format, body := otlp.ErrorResponse(c.Request.Header, errs.Code(p.Code), p.Detail)
	c.Data(status, string(format), body)
}

func documentSampling(h *httpapi.Server) huma.Operation {
	return huma.Operation{
		OperationID: "traces-jaeger-sampling", Method: http.MethodGet, Path: "/sampling", Tags: []string{"traces"},
		Summary: "Get a sampling rate for a Jaeger remote sampler",
		Parameters: []*huma.Param{{
			Name: "service", In: "query", Description: "Name of the service. Omit it for the default rate.",
			Schema: &huma.Schema{Type: huma.TypeString, MaxLength: new(api.MaxServiceBytes)},
		}},
		Responses: map[string]*huma.Response{"200": httpapi.JSON[otlp.SamplingStrategy](h, "The sampling strategy.")},
	}
}

func sampling(s *traces.Service) gin.HandlerFunc {
	return func(c *gin.Context) {
		service := c.Query("service")
		if err := api.CheckService("service", service); err != nil && service != "" {
			httpapi.Fail(c, err)
			return
		}

		rate, err := s.Rate(c.Request.Context(), service)
		if err != nil {
			httpapi.Fail(c, err)
			return
		}
		httpapi.WriteJSON(c, http.StatusOK, otlp.StrategyOf(rate))
	}
}
