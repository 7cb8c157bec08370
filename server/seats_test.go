package server_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/seats"
	"nekoq/services/testkit/seats/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
)

// theatre is the example of services/testkit/seats. The tests of all operations know it too.
var theatre = server.Extra{
	Name: "seats", Register: seats.Register,
	Start: func(r replica.Replica, events watch.Source) []*operation.Operation {
		return seats.New(r, events).Operations()
	},
}

// lossyConn is a connection that, on demand, breaks instead of delivering a response.
type lossyConn struct {
	net.Conn
	lose *atomic.Bool
}

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.lose.CompareAndSwap(true, false) {
		_ = c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func newClient(t *testing.T, a *server.App, lose *atomic.Bool) *client.Client {
	t.Helper()
	return connect(t, client.Config{
		Endpoints: []string{"in-process"},
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := a.Dial(ctx)
			return lossyConn{conn, lose}, err
		},
	})
}

// One declaration serves REST and the Go client, a retried booking takes one seat, and every listener
// checks permissions.
func TestExampleService(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx := wait.Context(t)
		a := inProcess(t, &authtest.Recorder{Answer: func(ask authtest.Ask) error {
			if ask.Resource.Name == "ROYAL" {
				return errs.New(errs.Forbidden, "%s may not %s %s", ask.Principal.Name, ask.Action, ask.Resource)
			}
			return nil
		}}, theatre)
		var lose atomic.Bool
		c := newClient(t, a, &lose)

		rest := func(method, path, body string) (int, string) {
			rec := httptest.NewRecorder()
			a.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body)))
			return rec.Code, rec.Body.String()
		}
		book := func(row, name string) (*api.Seat, error) {
			return client.Call(ctx, c, &api.Book, &api.BookRequest{Row: row, Name: name})
		}

		// Book seats in the same row through both listeners.
		code, body := rest("POST", "/v1/seats/A/book", `{"name":"Ann"}`)
		require.Equal(t, http.StatusCreated, code, body)
		require.Contains(t, body, `"number":1`)
		second, err := book("A", "Bob")
		require.NoError(t, err)
		require.EqualValues(t, 2, second.Number)

		// The response is lost. The client retries, and gets the seat that it has already booked.
		lose.Store(true)
		third, err := book("A", "Cleo")
		require.NoError(t, err)
		require.False(t, lose.Load(), "no answer was lost")
		require.EqualValues(t, 3, third.Number)

		// A list comes in pages.
		page, err := client.Call(ctx, c, &api.List, &api.ListRequest{Row: "A", Page: operation.Page{Limit: 2}})
		require.NoError(t, err)
		require.Len(t, page.Seats, 2)
		code, body = rest("GET", "/v1/seats/A?limit=2&page_token="+page.NextPageToken, "")
		require.Equal(t, http.StatusOK, code, body)
		require.NotContains(t, body, "next_page_token")
		require.Equal(t, 1, strings.Count(body, `"number"`), "the retry took another seat: %s", body)

		// A watch goes on where its reader is, and then waits.
		last := second.Revision
		bookings, err := client.Watch(ctx, c, &api.Watch, func() *api.WatchRequest { return &api.WatchRequest{Row: "A", Revision: last} })
		require.NoError(t, err)
		defer bookings.Close()
		for _, name := range []string{"Cleo", "Dan"} {
			seat, err := bookings.Next(ctx)
			require.NoError(t, err)
			require.Equal(t, name, seat.Name)
			last = seat.Revision
			if name == "Cleo" {
				_, err = book("A", "Dan")
				require.NoError(t, err)
			}
		}

		// Every listener rejects a caller without permission.
		_, err = book("ROYAL", "Eve")
		require.True(t, errs.Has(err, errs.Forbidden), "%v", err)
		code, body = rest("POST", "/v1/seats/ROYAL/book", `{"name":"Eve"}`)
		require.Equal(t, http.StatusForbidden, code, body)
	})
}
