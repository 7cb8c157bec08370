package httpapi

import (
	"slices"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
)

// A client requests a stale read with either stale=true or consistency=stale.
const (
	consistencyQuery = "consistency"
	staleQuery       = "stale"
)

// StaleParam documents the stale parameter. The server adds the consistency parameter automatically.
func StaleParam() *huma.Param {
	return &huma.Param{
		Name: staleQuery, In: "query", Schema: &huma.Schema{Type: "boolean"},
		Description: "Allow a stale read: respond immediately from this node's local state, and report its lag. By default, the response reflects every write acknowledged before the request.",
	}
}

// documentConsistency adds the consistency parameter to a route that has the stale parameter.
func documentConsistency(op *huma.Operation) {
	if slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.In == "query" && p.Name == staleQuery }) {
		op.Parameters = append(op.Parameters, &huma.Param{
			Name: consistencyQuery, In: "query", Description: "Read consistency. consistency=stale is equivalent to stale=true.",
			Schema: &huma.Schema{Type: "string", Enum: []any{"linearizable", "stale"}},
		})
	}
}

// StaleOf reports whether a request allows a stale read, through either parameter.
func StaleOf(c *gin.Context) (bool, error) {
	if c.Request.URL.RawQuery == "" {
		return false, nil
	}
	staleValue, hasStale := c.GetQuery(staleQuery)
	level, hasLevel := c.GetQuery(consistencyQuery)
	switch {
	case hasStale && hasLevel:
		return false, errs.Invalid(consistencyQuery, level, "either consistency or stale, not both")
	case hasLevel && level != "stale" && level != "linearizable":
		return false, errs.Invalid(consistencyQuery, level, "linearizable or stale")
	case !hasStale || staleValue == "": // ?stale means ?stale=true
		return hasStale || level == "stale", nil
	}

	allowStale, err := strconv.ParseBool(staleValue)
	if err != nil {
		return false, errs.Invalid(staleQuery, staleValue, "true or false")
	}
	return allowStale, nil
}
