// Package rest serves the discovery operations whose HTTP format is defined by another product:
// Prometheus HTTP service discovery.
package rest

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/naming/api"
	"nekoq/services/httpapi"
)

// Forms returns the custom HTTP handlers of discovery.
func Forms() []httpapi.Form {
	return []httpapi.Form{httpapi.FormOf(&api.GetTargets, documentTargets, httpapi.OrFail(getTargets))}
}

func documentTargets(s *httpapi.Server, doc *huma.Operation) {
	param := func(name, text string, repeated bool) *huma.Param {
		p := &huma.Param{Name: name, In: "query", Description: text, Schema: &huma.Schema{Type: "string"}}
		if repeated {
			p.Schema, p.Explode = &huma.Schema{Type: "array", Items: p.Schema}, new(true)
		}
		return p
	}
	doc.Parameters = []*huma.Param{
		param("service", "Service name; may be repeated. Default: all services.", true /* repeated */),
		param("area", "Area to search. Default: the area named default, or all areas if service is not set.", false /* repeated */),
		param("tag", "Return only instances with all of these tags.", true /* repeated */),
		param("port", "Name of the port to scrape. Default: the port named metrics if the instance has one, otherwise its main port.",
			false /* repeated */),
	}
	doc.Responses["200"] = httpapi.JSON[[]api.TargetGroup](s, "Prometheus target groups")
}

// getTargets responds with a bare JSON array. Prometheus accepts only status 200 with the JSON content
// type, and drops all targets if the array is empty.
func getTargets(c *gin.Context, do func(context.Context, *api.TargetsRequest) (*api.Targets, error)) error {
	resp, err := do(c.Request.Context(), &api.TargetsRequest{
		Services: c.QueryArray("service"), Area: c.Query("area"), Tags: c.QueryArray("tag"), Port: c.Query("port"),
	})
	if err != nil {
		return err
	}
	httpapi.WriteJSON(c, http.StatusOK, resp.Groups)
	return nil
}
