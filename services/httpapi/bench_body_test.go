package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/operation"
)

type benchMessage struct {
	Key      string `json:"key,omitempty" maxBytes:"1024"`
	Priority int    `json:"priority,omitempty" minimum:"0" maximum:"255"`
	Text     string `json:"text,omitempty" maxBytes:"1048576"`
	Data     []byte `json:"data,omitempty" maxBytes:"1048576"`
}

type benchBatch struct {
	Messages []benchMessage `json:"messages" maxCount:"1000"`
}

// BenchmarkJSONBody measures the way from a request body to its struct.
func BenchmarkJSONBody(b *testing.B) {
	document := func(size int) string { return strings.Repeat(`{"a":"bcdef","n":1},`, size/20) }
	small := benchMessage{Key: "order.created", Text: document(200)}
	bodies := []struct {
		name     string
		messages []benchMessage
	}{
		{"small", []benchMessage{small}},
		{"100 small", slices.Repeat([]benchMessage{small}, 100)},
		{"large text", []benchMessage{{Text: document(64 << 10)}}},
		{"large base64", []benchMessage{{Data: []byte(document(64 << 10))}}},
	}

	s := newServer(b, testConfig(), Deps{})
	serve(s, "test.publish", "POST /messages", func(context.Context, *benchBatch) (*operation.Empty, error) { return &operation.Empty{}, nil })
	require.Equal(b, http.StatusNoContent, call(s, "POST", "/messages", `{"messages":[]}`).Code)

	for _, c := range bodies {
		body, err := json.Marshal(benchBatch{c.messages})
		require.NoError(b, err)

		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			req := httptest.NewRequest("POST", "/messages", bytes.NewReader(body))
			w := &nullWriter{http.Header{}}
			for b.Loop() {
				clear(w.h)
				req.Body = io.NopCloser(bytes.NewReader(body))
				s.Handler().ServeHTTP(w, req)
			}
		})
	}
}
