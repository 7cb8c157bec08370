package console

import (
	"cmp"
	"context"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

const (
	// searchTimeout limits a whole search, and nameSearchTimeout its first phase, which searches names.
	searchTimeout     = time.Second
	nameSearchTimeout = 500 * time.Millisecond
	// timeSlice is how long a search runs before it yields to other searches.
	timeSlice = 5 * time.Millisecond

	maxQueryBytes  = 256
	maxWords       = 8
	defaultResults = 20
)

// MaxRankedResults is the highest limit of a search for the best matches.
const MaxRankedResults = 100

// Finder searches one kind of resource for GET /v1/search.
type Finder struct {
	// Kind is the kind of resource, such as "keys". A kind may have one finder for names and one for contents.
	Kind string
	// Contents marks a finder that searches contents. It runs after the finders for names.
	Contents bool
	// Find passes each matching resource to q.Found. It must call q.Go before each resource, and return
	// when that reports false.
	Find func(ctx context.Context, q *Query) error
}

// SearchRequest is the request of a search.
type SearchRequest struct {
	Words string `json:"q" required:"true" maxBytes:"256" doc:"Search terms: up to 8 words, 256 bytes in total. A result contains all of them, in any order and any case."`
	Kinds string `json:"kinds,omitempty" maxBytes:"1024" doc:"Kinds of resources to search, separated by commas, such as keys,values."`
	Names bool   `json:"names,omitempty" doc:"Search only names, not contents, which is much faster."`
	Limit int    `json:"limit,omitempty" minimum:"0" maximum:"100" doc:"Maximum number of results. Defaults to 20."`

	All       bool   `json:"all,omitempty" doc:"Return all results in pages of 1,000, sorted by kind, location and name, and search without a time limit."`
	PageToken string `json:"page_token,omitempty" maxBytes:"16384" doc:"With all: the next_page_token from the previous page of the same search."`
}

// SearchResults is the response of a search.
type SearchResults struct {
	Results  []Found `json:"results" doc:"Results, best match first unless all is set."`
	Partial  bool    `json:"partial,omitempty" doc:"True if there may be more results, because the time or result limit was reached."`
	LookedAt string  `json:"looked_at,omitempty" doc:"How far a partial search got, such as values up to app/x."`

	NextPageToken string `json:"next_page_token,omitempty" doc:"With all: the token for the next page. Absent on the last page."`
}

// Found is a result of a search.
type Found struct {
	Kind    string `json:"kind" doc:"Kind of the resource, such as keys."`
	Name    string `json:"name" doc:"Name of the resource."`
	Where   string `json:"where,omitempty" doc:"Location of the resource, if its name does not include it."`
	Snippet string `json:"snippet,omitempty" doc:"Excerpt of the content that contains the search terms."`
	Link    string `json:"link" doc:"Link to the resource's page."`

	Rank Rank `json:"-"`
	// Needs lists the permissions that a caller requires to see the result.
	Needs []auth.Demand `json:"-"`
}

// Rank is the quality of a match. Higher is better.
type Rank int

// The ranks: no match, a match in the contents, anywhere in the name, at the start of a word in the name,
// at the start of the name, and of the whole name.
const (
	None Rank = iota
	InContents
	Inside
	Word
	Prefix
	Exact
)

// Search searches the resources of all services. It is safe for concurrent use.
//
// Searches share one slot per four processors (at least one) in time slices, which bounds their total CPU
// use. A search ends when its context ends or it times out.
type Search struct {
	finders func() []Finder
	auth    auth.Authorizer
	slots   chan struct{}
}

// NewSearch returns a Search that calls finders for each request.
func NewSearch(finders func() []Finder, authz auth.Authorizer) *Search {
	return &Search{finders: finders, auth: authz, slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4))}
}

// Find returns the resources that contain all words of the request.
func (s *Search) Find(ctx context.Context, req *SearchRequest) (*SearchResults, error) {
	words := strings.Fields(strings.ToLower(req.Words))
	if len(words) == 0 || len(words) > maxWords || len(req.Words) > maxQueryBytes {
		return nil, errs.Invalid("q", req.Words[:min(len(req.Words), maxQueryBytes)],
			"1 to "+strconv.Itoa(maxWords)+" words of up to "+strconv.Itoa(maxQueryBytes)+" bytes in total")
	}
	if req.Limit < 0 || req.Limit > MaxRankedResults {
		return nil, errs.Invalid("limit", req.Limit, "0 to "+strconv.Itoa(MaxRankedResults)+", or all for all results")
	}
	finders, err := s.selectFinders(req)
	if err != nil {
		return nil, err
	}

	if req.All {
		return s.findPage(ctx, req, words, finders)
	}
	if req.PageToken != "" {
		return nil, errs.Invalid("page_token", req.PageToken, "a token only together with all")
	}

	start := time.Now()
	found := collector{limit: cmp.Or(req.Limit, defaultResults)}
	for _, f := range finders {
		q := &Query{
			Text:     strings.TrimSpace(req.Words),
			words:    words,
			search:   s,
			ctx:      ctx,
			finder:   &f,
			results:  &found,
			deadline: start.Add(nameSearchTimeout),
		}
		if f.Contents {
			q.deadline = start.Add(searchTimeout)
		}
		if err := q.run(); err != nil {
			return nil, err
		}
	}
	return found.results(), nil
}

// selectFinders returns the requested finders, with the finders for names first.
func (s *Search) selectFinders(req *SearchRequest) ([]Finder, error) {
	all := s.finders()
	slices.SortStableFunc(all, func(a, b Finder) int {
		if a.Contents == b.Contents {
			return 0
		} else if b.Contents {
			return -1
		}
		return 1
	})
	kinds := strings.FieldsFunc(req.Kinds, func(c rune) bool { return c == ',' })
	for _, kind := range kinds {
		if !slices.ContainsFunc(all, func(f Finder) bool { return f.Kind == kind }) {
			return nil, errs.Invalid("kinds", kind, "one or more of "+strings.Join(kindsOf(all), ", ")+", separated by commas")
		}
	}
	return slices.DeleteFunc(all, func(f Finder) bool {
		return (f.Contents && req.Names) || (len(kinds) > 0 && !slices.Contains(kinds, f.Kind))
	}), nil
}

func kindsOf(finders []Finder) (kinds []string) {
	for _, f := range finders {
		kinds = append(kinds, f.Kind)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// collector keeps the best results.
type collector struct {
	limit     int
	best      []Found  // at most limit per kind
	stoppedAt []string // how far each unfinished finder got
}

// isFull reports whether a kind has reached the result limit.
func (c *collector) isFull(kind string) bool {
	n := 0
	for i := range c.best {
		if c.best[i].Kind == kind {
			n++
		}
	}
	return n >= c.limit
}

func (c *collector) noteStop(position string) { c.stoppedAt = append(c.stoppedAt, position) }

// add keeps a result, unless its kind already has limit better results.
func (c *collector) add(f *Found) {
	worst, same, n := -1, -1, 0
	for i := range c.best {
		existing := &c.best[i]
		if existing.Kind != f.Kind {
			continue
		}
		n++
		if existing.Name == f.Name && existing.Where == f.Where {
			same = i
		}
		if worst < 0 || compareFound(existing, &c.best[worst]) > 0 {
			worst = i
		}
	}

	switch {
	case same >= 0: // found both by name and by contents
		existing := &c.best[same]
		existing.Rank, existing.Snippet = max(existing.Rank, f.Rank), cmp.Or(existing.Snippet, f.Snippet)
	case n < c.limit:
		c.best = append(c.best, *f)
	case compareFound(f, &c.best[worst]) < 0:
		c.best[worst] = *f
	}
}

// compareFound orders the better result first: by rank, then the shorter name.
func compareFound(a, b *Found) int {
	return cmp.Or(cmp.Compare(b.Rank, a.Rank), cmp.Compare(len(a.Name), len(b.Name)),
		cmp.Compare(a.Name, b.Name), cmp.Compare(a.Where, b.Where))
}

// results returns the best results. Half of the limit is reserved in equal shares for the kinds, so that
// many matching names cannot hide a single matching value.
func (c *collector) results() *SearchResults {
	slices.SortStableFunc(c.best, func(a, b Found) int { return compareFound(&a, &b) })
	kinds := map[string]int{}
	for i := range c.best {
		kinds[c.best[i].Kind] = 0
	}
	reserved := c.limit / (2 * max(1, len(kinds)))

	first, rest := []Found{}, []Found{} // no results must encode as an empty list
	for _, f := range c.best {
		if kinds[f.Kind]++; kinds[f.Kind] <= reserved {
			first = append(first, f)
		} else {
			rest = append(rest, f)
		}
	}
	picked := append(first, rest[:min(len(rest), max(0, c.limit-len(first)))]...)
	slices.SortStableFunc(picked, func(a, b Found) int { return compareFound(&a, &b) })

	return &SearchResults{
		Results:  picked,
		Partial:  len(c.stoppedAt) > 0 || len(picked) < len(c.best),
		LookedAt: strings.Join(c.stoppedAt, ", "),
	}
}

// Link returns the path of a portal page, optionally for a named resource such as a key. It escapes the
// name, except for slashes.
func Link(page, name string) string {
	if name == "" {
		return "/portal/" + page
	}
	parts := strings.Split(name, "/")
	for i := range parts {
		parts[i] = url.PathEscape(parts[i])
	}
	return "/portal/" + page + "/" + strings.Join(parts, "/")
}
