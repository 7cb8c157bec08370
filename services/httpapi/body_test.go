package httpapi

import (
	"context"
	"net/http"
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

// The second request of each pair has the outline of the first, which the schema has accepted.
func TestBodyWithAKnownOutlineIsStillChecked(t *testing.T) {
	type note struct {
		Name  string `json:"name" maxBytes:"8"`
		Text  string `json:"text" maxBytes:"8"`
		State string `json:"state,omitempty" enum:"on,no"`
	}
	s := newServer(t, testConfig(), Deps{})
	serve(s, "test.note", "PUT /notes/{name}", func(_ context.Context, n *note) (*note, error) { return n, nil })

	for _, c := range []struct{ valid, invalid, want string }{
		{`{"name":"a","text":"x"}`, `{"name":"b","text":"x"}`, `the value in the path, "a"`},
		{`{"text":"x"}`, `{"text":"123456789"}`, "text: 9 bytes"},
		{`{"text":"x"}`, `{"text":"\x"}`, "not valid JSON"},
		{`{"text":"x"}`, "{\"text\":\"\xff\"}", "not valid UTF-8"},
		{`{"text":"x"}`, `{"text":"12345678",}`, "not valid JSON at byte 20"},
		{`{"text":"x","state":"on"}`, `{"text":"x","state":"of"}`, "state"},
	} {
		require.Equal(t, http.StatusOK, call(s, "PUT", "/notes/a", c.valid).Code, c.valid)
		require.Contains(t, problemOfRec(t, call(s, "PUT", "/notes/a", c.invalid)).Detail, c.want)
	}
}
