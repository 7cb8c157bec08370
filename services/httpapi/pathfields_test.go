package httpapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEmptyBodyFieldKeepsThePathParameter(t *testing.T) {
	type note struct {
		Name string `json:"name"`
		Text string `json:"text"`
	}
	s := newServer(t, testConfig(), Deps{})
	serve(s, "test.note", "PUT /notes/{name}", func(_ context.Context, n *note) (*note, error) { return n, nil })

	rec := call(s, "PUT", "/notes/a", `{"name": "", "text": "x"}`)
	require.JSONEq(t, `{"name": "a", "text": "x"}`, rec.Body.String())
}
