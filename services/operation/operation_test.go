package operation_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

type listRequest struct {
	operation.Page
	Prefix string `json:"prefix,omitempty"`
}

type list struct {
	Numbers []int `json:"numbers"`
	operation.Next
}

var listNumbers = operation.Call[listRequest, list]{
	Name: "numbers.list", Method: 1, Route: "GET /v1/numbers", Summary: "List",
	Needs: func(r *listRequest) []auth.Demand {
		return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "numbers", Kind: "number", Name: r.Prefix}}}
	},
}

// upTo lists 0 to n-1.
func upTo(n int) func(context.Context, *listRequest) (*list, error) {
	return func(_ context.Context, r *listRequest) (*list, error) {
		out := &list{}
		from := 0
		if c := r.Cursor(); c != nil {
			from = int(c[0])
		}
		for i := from; i < n; i++ {
			if r.IsFull(len(out.Numbers)) {
				out.GoOnAt([]byte{byte(i)})
				break
			}
			out.Numbers = append(out.Numbers, i)
		}
		return out, nil
	}
}

func TestPaginationReturnsEachEntryOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, limit := rapid.IntRange(0, 200).Draw(t, "entries"), rapid.IntRange(1, 50).Draw(t, "limit")
		o := listNumbers.Do(upTo(n))
		g := operation.NewGate(nil, operation.Pages{Default: 10, Max: 50})

		var all []int
		for r := (listRequest{Page: operation.Page{Limit: limit}}); ; {
			a, err := g.Do(context.Background(), o, &r)
			if err != nil {
				t.Fatal(err)
			}
			page := a.(*list)
			all = append(all, page.Numbers...)
			if page.NextPageToken == "" {
				break
			}
			r = listRequest{Page: operation.Page{Limit: limit, PageToken: page.NextPageToken}}
		}
		if len(all) != n {
			t.Fatalf("%d entries, want %d", len(all), n)
		}
		for i, v := range all {
			if v != i {
				t.Fatalf("entry %d is %d", i, v)
			}
		}
	})
}

func TestPageTokensBelongToTheirQuery(t *testing.T) {
	g := operation.NewGate(nil, operation.Pages{Default: 2, Max: 3})
	o := listNumbers.Do(upTo(9))
	a, err := g.Do(t.Context(), o, &listRequest{Prefix: "a"})
	require.NoError(t, err)
	token := a.(*list).NextPageToken

	for name, r := range map[string]*listRequest{
		"another query": {Prefix: "b", Page: operation.Page{PageToken: token}},
		"cut off":       {Prefix: "a", Page: operation.Page{PageToken: token[:len(token)-1]}},
		"no base64":     {Prefix: "a", Page: operation.Page{PageToken: "%"}},
	} {
		_, err := g.Do(t.Context(), o, r)
		require.True(t, errs.Has(err, errs.BadPageToken), "%s: %v", name, err)
	}
	_, err = g.Do(t.Context(), o, &listRequest{Prefix: "a", Page: operation.Page{PageToken: token, Limit: 3}})
	require.NoError(t, err, "another limit is the same query")
	for _, limit := range []int{-1, 4} {
		_, err = g.Do(t.Context(), o, &listRequest{Page: operation.Page{Limit: limit}})
		require.True(t, errs.Has(err, errs.InvalidArgument), "limit %d: %v", limit, err)
	}
}

func TestDeniedRequestDoesNotReachHandler(t *testing.T) {
	deny := authtest.DenyAll()
	g := operation.NewGate(deny, operation.Pages{Default: 1, Max: 1})
	o := listNumbers.Do(func(context.Context, *listRequest) (*list, error) {
		t.Error("it was done")
		return nil, nil
	})
	_, err := g.Do(t.Context(), o, &listRequest{Prefix: "p"})
	require.True(t, errs.Has(err, errs.Forbidden))
	asks := deny.Take()
	require.Len(t, asks, 1)
	require.Equal(t, "p", asks[0].Resource.Name)
}

// A stream bound with Send ends when its handler returns, and stops the handler when the reader closes it.
func TestSendStream(t *testing.T) {
	count := operation.Stream[operation.Empty, int]{
		Name: "numbers.count", Method: 2, Route: "GET /v1/count", Needs: operation.Public[operation.Empty],
	}
	broken := errors.New("broken")
	left := false
	o := count.Send(func(_ context.Context, _ *operation.Empty, send func(*int) error) error {
		for i := range 3 {
			if err := send(&i); err != nil {
				left = true
				return err
			}
		}
		return broken
	})
	g := operation.NewGate(nil, operation.Pages{})

	s, err := g.Open(t.Context(), o, &operation.Empty{})
	require.NoError(t, err)
	for i := range 3 {
		m, err := s.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, i, *m.(*int))
	}
	_, err = s.Next(t.Context())
	require.ErrorIs(t, err, broken)
	_, err = s.Next(t.Context())
	require.ErrorIs(t, err, io.EOF)
	s.Close()

	s, err = g.Open(t.Context(), o, &operation.Empty{})
	require.NoError(t, err)
	_, err = s.Next(t.Context())
	require.NoError(t, err)
	s.Close()
	require.True(t, left, "the function went on after its reader had left")
}

func TestIncompleteDeclarationPanics(t *testing.T) {
	for name, c := range map[string]operation.Call[listRequest, list]{
		"no name":          {Method: 1, Route: "GET /x", Needs: operation.Public[listRequest]},
		"no method":        {Name: "a.b", Route: "GET /x", Needs: operation.Public[listRequest]},
		"no needs":         {Name: "a.b", Method: 1, Route: "GET /x"},
		"no route":         {Name: "a.b", Method: 1, Needs: operation.Public[listRequest]},
		"half a route":     {Name: "a.b", Method: 1, Route: "/x", Needs: operation.Public[listRequest]},
		"route and reason": {Name: "a.b", Method: 1, Route: "GET /x", NativeOnly: "why", Needs: operation.Public[listRequest]},
	} {
		require.Panics(t, func() { c.Do(upTo(1)) }, name)
	}
}
