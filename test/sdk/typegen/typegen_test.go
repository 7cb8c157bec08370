package typegen_test

import (
	"bytes"
	"flag"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/test/sdk/typegen"
)

var update = flag.Bool("update", false, "rewrite the generated files of the SDKs")

func TestGeneratedFilesAreCurrent(t *testing.T) {
	const root = "../../../"
	document, err := os.ReadFile(root + "docs/openapi.json")
	require.NoError(t, err)
	api, err := typegen.Parse(document)
	require.NoError(t, err)

	for path, want := range map[string][]byte{
		"client/python/src/nekoq/_generated.py":       api.PythonOperations(),
		"client/python/src/nekoq/_generated_types.py": api.PythonTypes(),
		"client/typescript/src/generated.ts":          api.TypeScript(),
	} {
		if *update {
			require.NoError(t, os.WriteFile(root+path, want, 0o644))
		}
		have, err := os.ReadFile(root + path)
		require.NoError(t, err)
		assert.True(t, bytes.Equal(have, want), "%s is stale: run make fix-golden", path)
	}
}

func TestAwkwardSchemas(t *testing.T) {
	api, err := typegen.Parse([]byte(`{"components": {"schemas": {"Record": {"required": ["id"], "properties": {
		"id": {"type": "string", "format": "uint64", "description": "Such as */5."},
		"from": {"type": ["array", "null"], "items": {"type": "string", "enum": ["a", "b"]}}}}}}}`))
	require.NoError(t, err)

	assert.Contains(t, string(api.PythonTypes()), `    "from": "NotRequired[list[Literal['a', 'b']]]",`)
	assert.Contains(t, string(api.TypeScript()), `export interface RecordSchema {
  from?: ("a" | "b")[];
  /** Such as *\/5. */
  id: string;
}`)
}

func TestNameCollisionIsAnError(t *testing.T) {
	_, err := typegen.Parse([]byte(`{"components": {"schemas": {"GetInput": {}}}, "paths": {"/": {"get": {"operationId": "get"}}}}`))
	require.ErrorContains(t, err, "two types are named GetInput")
}
