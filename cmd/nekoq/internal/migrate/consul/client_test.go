package consul

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/errs"
)

func TestTruncatedListIsUnavailable(t *testing.T) {
	read := func(body string) error {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
		defer server.Close()

		_, err := each(t.Context(), newClient(server.URL, "", nil), "kv/", func(*any) error { return nil })
		return err
	}

	const list = `[ {"Key": "a"} , {"Flags": 12} ]`
	for length := range len(list) {
		err := read(list[:length])
		assert.True(t, errs.Has(err, errs.Unavailable), "%q: %v", list[:length], err)
	}
	assert.NoError(t, read(list))

	for _, body := range []string{"<html>", "{}", "[{} x", "[{}}", "[{},]"} {
		assert.ErrorContains(t, read(body), "not a response of Consul", body)
	}
}
