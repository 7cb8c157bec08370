package workloads_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

const (
	tableSource = `"source":{"postgres":{"url":{"value":"postgres://u:orders@source.invalid/shop"},"tables":["orders"]}}`
	tableSink   = `"sink":{"mysql":{"url":{"value":"mysql://u@target.invalid/shop"}}}`
)

func TestSchemaNeedsRowsOfTables(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		for _, c := range []struct{ name, definition, want string }{
			{"a", tableSource + `,"sink":{"topic":"out"}`, "sink: only a postgres or mysql sink"},
			{"b", `"source":{"file":{"path":"in"}},"sink":{"mysql":{"url":{"value":"mysql://u@target.invalid/shop"},"table":"t"}}`, "neither"},
			{"c", tableSource + `,"steps":[{"constant":1},{"filter":{"data":[1]}}],` + tableSink, "steps[0]: the step may reshape"},
		} {
			s.apply(c.name, c.definition)
			failWith(t, errs.FailedPrecond, c.want, s.root, &api.GetSchema, &api.Ref{Name: c.name})
		}
	})
}

func TestSchemaIsNotRedacted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", tableSource+`,"steps":[{"constant":1},{"original":true},{"filter":{"type":["a"]}}],`+tableSink)
		r := s.runtime("r")
		ask := func(result api.ProbeResult) (*api.TargetSchema, error) {
			response := begin(t, s.root, &api.GetSchema, &api.Ref{Name: "p"})
			result.Runtime, result.ID = "r", r.probe(api.ProbeSchema).ID
			succeed(t, s.root, &api.ReportProbe, &result)
			return response()
		}

		schema, err := ask(api.ProbeResult{Schema: &api.TargetSchema{SQL: "CREATE TABLE `orders`"}})
		require.NoError(t, err)
		require.Equal(t, "CREATE TABLE `orders`", schema.SQL)

		_, err = ask(api.ProbeResult{Error: "wrong password orders"})
		require.ErrorContains(t, err, "wrong password (hidden)")
		_, err = ask(api.ProbeResult{})
		require.ErrorContains(t, err, "upgrade")
	})
}
