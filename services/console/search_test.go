package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		text  string
		words []string
		want  Rank
	}{
		{"app/db/port", []string{"app/db/port"}, Exact},
		{"App/DB/port", []string{"app"}, Prefix},
		{"app/db/port", []string{"port"}, Word},
		{"report/port", []string{"port"}, Word}, // the second one counts
		{"app/reports", []string{"port"}, Inside},
		{"app/db/port", []string{"app", "ort"}, Inside}, // the worst counts
		{"app/db/port", []string{"app", "mail"}, None},
		{"İstanbul/ẞ/port", []string{"port"}, Word}, // lower case has another length
		{"", []string{"port"}, None},
	} {
		q := Query{words: c.words}
		require.Equal(t, c.want, q.Match(c.text), "%q of %q", c.words, c.text)
	}
}

func TestMatchContent(t *testing.T) {
	q := Query{words: []string{"port", "8080"}}
	long := strings.Repeat("x", chunkBytes-2)
	for content, want := range map[string]string{
		"Port: 8080":                         "Port: 8080",
		"8080 is the\n\t PORT":               "8080 is the PORT",
		"port":                               "",
		"":                                   "",
		long + "port" + long + " 8080":       "… " + strings.Repeat("x", snippetBefore) + "port" + strings.Repeat("x", snippetAfter-4) + " …", // on the border of two parts
		"größer: Port 8080\x00\xff\x01 rest": "größer: Port 8080 \uFFFD rest",
	} {
		got, ok := q.MatchContent([]byte(content))
		require.Equal(t, want, got, "%.30q", content)
		require.Equal(t, want != "", ok, "%.30q", content)
	}
}

// namesOf is a finder of names that takes some time for each.
func namesOf(kind string, pace time.Duration, names ...string) Finder {
	return Finder{Kind: kind, Find: func(_ context.Context, q *Query) error {
		for _, n := range names {
			if !q.Go([]byte(n)) {
				return nil
			}
			time.Sleep(pace)
			if r := q.Match(n); r != None {
				q.Found(Found{Name: n, Rank: r, Needs: []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: kind, Name: n}}}})
			}
		}
		return nil
	}}
}

// valuesOf is one of contents, in which each name has its own for content.
func valuesOf(pace time.Duration, names ...string) Finder {
	return Finder{Kind: "values", Contents: true, Find: func(_ context.Context, q *Query) error {
		for _, n := range names {
			if !q.Go([]byte(n)) {
				return nil
			}
			time.Sleep(pace)
			if s, ok := q.MatchContent([]byte("is " + n)); ok {
				q.Found(Found{Name: n, Snippet: s, Rank: InContents})
			}
		}
		return nil
	}}
}

func search(who auth.Authorizer, finders ...Finder) *Search {
	return NewSearch(func() []Finder { return append([]Finder(nil), finders...) }, who)
}

func formatResults(r *SearchResults) (out []string) {
	for _, f := range r.Results {
		out = append(out, f.Kind+" "+f.Name)
	}
	return out
}

func TestBestResultsComeFirst(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := search(auth.AllowAll{}, valuesOf(0, "port"), namesOf("keys", 0, "reports", "a/port", "port/a", "port", "mail"), namesOf("areas", 0, "port"))
		got, err := s.Find(t.Context(), &SearchRequest{Words: " Port "})
		require.NoError(t, err)
		require.Equal(t, []string{"keys port", "areas port", "keys port/a", "keys a/port", "keys reports", "values port"}, formatResults(got))
		require.False(t, got.Partial)

		got, err = s.Find(t.Context(), &SearchRequest{Words: "port", Kinds: "values,areas", Names: true})
		require.NoError(t, err)
		require.Equal(t, []string{"areas port"}, formatResults(got))
	})
}

// A resource that matches by name and by contents is returned once.
func TestDuplicateResultsAreMerged(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		both := valuesOf(0, "port")
		both.Kind = "keys"
		got, err := search(auth.AllowAll{}, namesOf("keys", 0, "port"), both).Find(t.Context(), &SearchRequest{Words: "port"})
		require.NoError(t, err)
		require.Equal(t, []Found{{Kind: "keys", Name: "port", Snippet: "is port", Rank: Exact}}, []Found{{
			Kind: got.Results[0].Kind, Name: got.Results[0].Name, Snippet: got.Results[0].Snippet, Rank: got.Results[0].Rank,
		}})
		require.Len(t, got.Results, 1)
	})
}

// Many matching names do not hide a single matching value.
func TestEachKindHasReservedResults(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var many []string
		for i := range 200 {
			many = append(many, fmt.Sprintf("port%03d", i))
		}
		got, err := search(auth.AllowAll{}, namesOf("keys", 0, many...), valuesOf(0, "port")).Find(t.Context(), &SearchRequest{Words: "port", Limit: 10})
		require.NoError(t, err)
		require.Len(t, got.Results, 10)
		require.True(t, got.Partial)
		require.Equal(t, "values port", formatResults(got)[9])
		require.Equal(t, "keys port000", formatResults(got)[0])
	})
}

func TestResultsAreFilteredByPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		who := &authtest.Recorder{Answer: func(a authtest.Ask) error {
			if a.Resource.Name == "port/secret" {
				return errs.New(errs.Forbidden, "no")
			}
			return nil
		}}
		got, err := search(who, namesOf("keys", 0, "port/secret", "port/a")).Find(t.Context(), &SearchRequest{Words: "port"})
		require.NoError(t, err)
		require.Equal(t, []string{"keys port/a"}, formatResults(got))
	})
}

func TestInvalidSearchIsRejected(t *testing.T) {
	s := search(auth.AllowAll{}, namesOf("keys", 0, "a"))
	for _, r := range []SearchRequest{
		{},
		{Words: "  "},
		{Words: strings.Repeat("a ", 9)},
		{Words: strings.Repeat("a", 257)},
		{Words: "a", Kinds: "keys,stars"},
		{Words: "a", Limit: -1},
		{Words: "a", Limit: 101},
		{Words: "a", Limit: 1, All: true},
		{Words: "a", PageToken: "x"},
	} {
		_, err := s.Find(t.Context(), &r)
		require.True(t, errs.Has(err, errs.InvalidArgument), "%v", err)
	}
}

func TestSearchForAllReturnsEachResultOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names, want []string
		for i := range 2*resultsPerPage + 1 {
			names = append(names, fmt.Sprintf("port%04d", i))
			want = append(want, "keys "+names[i])
		}
		slices.Reverse(names)
		// Each finder takes longer than a search for the best matches may.
		s := search(auth.AllowAll{}, namesOf("keys", time.Millisecond, names...), namesOf("keys", time.Millisecond, names...))

		var got []string
		req := SearchRequest{Words: "port", All: true}
		for range 3 {
			page, err := s.Find(t.Context(), &req)
			require.NoError(t, err)
			require.False(t, page.Partial)
			got = append(got, formatResults(page)...)
			req.PageToken = page.NextPageToken
		}
		require.Equal(t, want, got)
		require.Empty(t, req.PageToken)
	})
}

// A search that times out reports how far it got. A search also ends with its context.
func TestSearchEndsOnTimeoutOrCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var many []string
		for i := range 1000 {
			many = append(many, fmt.Sprintf("port%04d", i))
		}
		s := search(auth.AllowAll{}, namesOf("keys", 10*time.Millisecond, many...), valuesOf(30*time.Millisecond, append(many[:0:0], "mail", "post", "port", "x")...),
			valuesOf(time.Second, many...))

		start := time.Now()
		got, err := s.Find(t.Context(), &SearchRequest{Words: "port", Limit: 100})
		require.NoError(t, err)
		require.Less(t, time.Since(start), searchTimeout+time.Second+time.Millisecond, "one step of the slowest finder more than its time")
		require.True(t, got.Partial)
		require.Regexp(t, `^keys up to port00[456]\d, values up to port0001$`, got.LookedAt)

		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start = time.Now()
		_, err = s.Find(ctx, &SearchRequest{Words: "port"})
		require.True(t, errs.Has(err, errs.DeadlineExceeded), "%v", err)
		require.Less(t, time.Since(start), 300*time.Millisecond)
	})
}

func TestSearchWithoutASlotIsPartial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := search(auth.AllowAll{}, namesOf("keys", 0, "port"))
		for range cap(s.slots) {
			s.slots <- struct{}{}
		}

		got, err := s.Find(t.Context(), &SearchRequest{Words: "port"})
		require.NoError(t, err)
		require.True(t, got.Partial)
		require.Equal(t, "no keys", got.LookedAt)
	})
}

// Fifty concurrent searches all respond in time, and no more of them run at once than there are slots.
func TestSearchesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		working, most := 0, 0
		busy := Finder{Kind: "values", Contents: true, Find: func(_ context.Context, q *Query) error {
			for q.Go([]byte("x")) {
				mu.Lock()
				working++
				most = max(most, working)
				mu.Unlock()
				time.Sleep(time.Millisecond)
				mu.Lock()
				working--
				mu.Unlock()
			}
			return nil
		}}
		s := search(auth.AllowAll{}, busy)

		var all sync.WaitGroup
		start := time.Now()
		for range 50 {
			all.Go(func() {
				got, err := s.Find(t.Context(), &SearchRequest{Words: "port"})
				if err != nil || got.LookedAt != "values up to x" {
					t.Errorf("%v, %v", got, err)
				}
			})
		}
		all.Wait()
		require.Less(t, time.Since(start), searchTimeout+100*time.Millisecond)
		require.Equal(t, cap(s.slots), most)
		require.Empty(t, s.slots)
	})
}
