package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// resultsPerPage is the size of a page of a search for all results.
const resultsPerPage = 1000

// findPage returns a page of all results, and has no time limit. Finders cannot resume where they have stopped, so
// each page runs them to their end, and keeps the first results after those of the previous page.
func (s *Search) findPage(ctx context.Context, req *SearchRequest, words []string, finders []Finder) (*SearchResults, error) {
	if req.Limit != 0 {
		return nil, errs.Invalid("limit", req.Limit, "either limit or all")
	}

	page := &pageCollector{}
	scope := operation.Scope(req.Words, req.Kinds, strconv.FormatBool(req.Names))
	if req.PageToken != "" {
		cursor, err := operation.OpenToken(req.PageToken, scope)
		if err != nil {
			return nil, err
		}
		page.after = string(cursor)
	}

	for _, f := range finders {
		q := &Query{Text: strings.TrimSpace(req.Words), words: words, search: s, ctx: ctx, finder: &f, results: page}
		if err := q.run(); err != nil {
			return nil, err
		}
	}
	return page.results(scope), nil
}

// pageCollector keeps the results of one page, in the order of their positions.
type pageCollector struct {
	after   string // the position of the last result of the previous page
	found   []positioned
	hasMore bool
}

type positioned struct {
	Found
	position string
}

// isFull is always false, because a later result may have an earlier position.
func (*pageCollector) isFull(string) bool { return false }

// noteStop ignores the stop. Without a time limit, only the end of the context causes one, and that fails the search.
func (*pageCollector) noteStop(string) {}

func (c *pageCollector) add(f *Found) {
	position := f.Kind + "\x00" + f.Where + "\x00" + f.Name
	if position <= c.after {
		return
	}

	c.found = append(c.found, positioned{*f, position})
	if len(c.found) >= 2*resultsPerPage {
		c.trim()
	}
}

// trim sorts the results, merges those that were found both by name and by contents, and drops those of later pages.
func (c *pageCollector) trim() {
	slices.SortFunc(c.found, func(a, b positioned) int {
		return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(b.Snippet, a.Snippet)) // the one with a snippet stays
	})
	c.found = slices.CompactFunc(c.found, func(a, b positioned) bool { return a.position == b.position })

	if len(c.found) > resultsPerPage {
		c.found, c.hasMore = c.found[:resultsPerPage], true
	}
}

func (c *pageCollector) results(scope uint64) *SearchResults {
	c.trim()

	page := &SearchResults{Results: []Found{}}
	for i := range c.found {
		page.Results = append(page.Results, c.found[i].Found)
	}
	if c.hasMore {
		page.NextPageToken = operation.SealToken([]byte(c.found[len(c.found)-1].position), scope)
	}
	return page
}
