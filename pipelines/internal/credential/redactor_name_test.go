package credential

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
)

func TestNameOfThePipelineIsNotHidden(t *testing.T) {
	task := &api.Task{Pipeline: "shop", Confidential: []string{"source.postgres.url"}}
	task.Spec.Source.Postgres = &api.DatabaseSource{URL: api.Credential{Value: "postgres://ann:hunter2@db.example/shop"}}

	require.Equal(t, "(hidden) on (hidden): nekoq pipeline schema shop", Redactor(task).Text("hunter2 on db.example: nekoq pipeline schema shop"))
}
