package invocation

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// RunCall returns a cobra RunE function that sends req, as the flags have left it, and prints the response.
func RunCall[Q, A any](s *State, op *operation.Call[Q, A], req *Q, printTable func(*output.Table, *A)) func(*cobra.Command, []string) error {
	return s.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		resp, err := client.Call(ctx, c, op, req)
		return s.PrintResponse(err, resp, func(t *output.Table) { printTable(t, resp) })
	})
}

// RunDelete returns a cobra RunE function that deletes what the first argument names, and confirms the deletion.
func RunDelete[Q, A any](s *State, op *operation.Call[Q, A], request func(name string) Q) func(*cobra.Command, []string) error {
	return s.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		_, err := client.Call(ctx, c, op, new(request(args[0])))
		return s.PrintDeleted(args[0], err)
	})
}

// RunUpdate is RunWithClient for a command that reads something, and writes it back with a condition. If another
// client has changed it in between, the command begins again, a limited number of times.
func (s *State) RunUpdate(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return s.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		const maxAttempts, pause = 50, 100 * time.Millisecond
		for attempt := 1; ; attempt++ {
			err := fn(ctx, c, args)
			if !errs.Has(err, errs.RevisionMismatch) || attempt == maxAttempts || !sleep.For(ctx, backoff.Jitter(pause)) {
				return err
			}
		}
	})
}

// ListAll returns the items on all pages of a list, and never nil, which JSON would print as null. page is
// the Page that req embeds. split returns the items of a response and its next page token.
func ListAll[Q, A, T any](
	ctx context.Context, c *client.Client, op *operation.Call[Q, A], req *Q, page *operation.Page, split func(*A) ([]T, string),
) ([]T, error) {
	return operation.AppendPages([]T{}, page, func() (*A, error) { return client.Call(ctx, c, op, req) }, split)
}

// ListUpTo is ListAll for a command with --limit, where 0 is unlimited. It reads on after a short page, which a search
// returns when it has examined its share. If items may remain, it says so, and returns the token of their page.
func ListUpTo[Q, A, T any](
	ctx context.Context, s *State, c *client.Client, op *operation.Call[Q, A], req *Q, page *operation.Page, split func(*A) ([]T, string),
) (items []T, next string, err error) {
	limit := page.Limit
	if limit < 0 {
		return nil, "", errs.Invalid("--limit", limit, "0 (all) or more")
	}

	items = []T{}
	for {
		page.Limit = NextPageSize(limit, len(items))
		resp, err := client.Call(ctx, c, op, req)
		if err != nil {
			return nil, "", err
		}

		found, next := split(resp)
		items = append(items, found...)
		if next == "" {
			return items, "", nil
		}
		if limit > 0 && len(items) >= limit {
			s.NoteLimit(limit)
			return items, next, nil
		}
		page.PageToken = next
	}
}

// NextPageSize returns the number of items to request next, given --limit and the number already fetched.
func NextPageSize(limit, fetched int) int {
	if limit > 0 {
		return min(PageSize, limit-fetched)
	}
	return PageSize
}

// ReadStream calls visit for each message of a stream, until the server ends it. request is as for client.Watch.
func ReadStream[Q, M any](ctx context.Context, c *client.Client, op *operation.Stream[Q, M], request func() *Q, visit func(*M) error) error {
	messages, err := client.Watch(ctx, c, op, request)
	if err != nil {
		return err
	}
	defer messages.Close()

	for {
		m, err := messages.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := visit(m); err != nil {
			return err
		}
	}
}

// PrintEvents prints the events of a watch until ctx ends or it has printed count events. A count of 0 is unlimited.
func PrintEvents[E any](ctx context.Context, next func(context.Context) ([]E, error), count int, printEvent func(E) error) error {
	for printed := 0; ; {
		events, err := next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range events {
			if err := printEvent(e); err != nil {
				return err
			}
			if printed++; printed == count {
				return nil
			}
		}
	}
}
