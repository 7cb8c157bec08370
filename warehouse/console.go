package warehouse

import (
	"bytes"
	"context"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// Subjects returns the subjects of the console's change stream for keys, locks and elections.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{
		{
			Kind: "keys",
			Needs: func(prefix string) []auth.Demand {
				return []auth.Demand{api.OnKeys(auth.Watch, api.Prefix([]byte(prefix)))}
			},
			Events: func(prefix string) (console.Events, error) {
				if err := s.checkBound("of", []byte(prefix)); err != nil {
					return console.Events{}, err
				}
				return s.prefixEvents([]byte(prefix), userKeyName), nil
			},
		},
		s.claimSubject("locks", api.TokenLock),
		s.claimSubject("elections", api.TokenElection),
	}
}

func (s *Service) claimSubject(kind string, tokenKind api.TokenKind) console.Subject {
	return console.Subject{
		Kind: kind,
		Needs: func(string) []auth.Demand {
			d := api.OnToken(auth.Watch, tokenKind, "")
			d.Resource.End = "\xff"
			return []auth.Demand{d}
		},
		Events: func(name string) (console.Events, error) {
			if name != "" {
				return console.Events{}, errs.Invalid("of", kind+":"+name, kind+", without a name")
			}
			prefix := table.ClaimsPrefix(tokenKind)
			return s.prefixEvents(prefix, func(key []byte) (string, bool) { return claimName(prefix, key) }), nil
		},
	}
}

// userKeyName returns key as a name, and false if it is a system key.
func userKeyName(key []byte) (string, bool) { return string(key), !bytes.HasPrefix(key, systemPrefix) }

// claimName extracts the name of the lock or election from the key of a claim below prefix.
func claimName(prefix, key []byte) (string, bool) {
	name, _, ok := bytes.Cut(bytes.TrimPrefix(key, prefix), []byte{0})
	return string(name), ok
}

// maxReplayRows limits the log rows that are searched for changes that a subscriber missed. Beyond that,
// the subscriber must reload.
const maxReplayRows = 4096

// prefixEvents describes the changes of the keys below prefix. nameOf maps a key to the name that is
// reported, or returns false to omit the key.
func (s *Service) prefixEvents(prefix []byte, nameOf func(key []byte) (string, bool)) console.Events {
	filter := watch.Filter{Topic: watch.TopicKV, Start: prefix, End: api.PrefixEnd(prefix)}
	if filter.End == nil {
		filter.End = []byte{0}
	}

	// Report only plain keys as deleted. A lock still exists after one of its waiters has left.
	toChange := func(key []byte, deleted bool) (console.NamedChange, bool) {
		n, ok := nameOf(key)
		return console.NamedChange{Name: n, Deleted: deleted && len(n) == len(key)}, ok
	}
	return console.Events{
		Filter: filter,
		Change: func(e *watch.Event) (console.NamedChange, bool) {
			return toChange(e.Key, e.Data.(*table.Change).Kind == table.Delete)
		},
		Since: func(ctx context.Context, revision uint64, limit int) (changes []console.NamedChange, ok bool, err error) {
			v, _, err := s.replica.View(ctx, replica.Stale)
			if err != nil {
				return nil, false, err
			}
			defer v.Release()
			ok, err = table.ChangedSince(v, revision, maxReplayRows, func(key []byte, deleted bool) {
				if !bytes.HasPrefix(key, prefix) || len(changes) > limit {
					return
				}
				if c, include := toChange(key, deleted); include {
					changes = append(changes, c)
				}
			})
			return changes, ok && len(changes) <= limit, err
		},
	}
}

// Finders returns the console's searches over key names and values.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{
		{Kind: "keys", Find: func(ctx context.Context, q *console.Query) error {
			// Search for prefix matches first, because the full scan may time out.
			if err := s.findKeys(ctx, q, api.Prefix([]byte(q.Text)), matchKey); err != nil {
				return err
			}
			return s.findKeys(ctx, q, api.FromKey(nil), matchKey)
		}},
		{Kind: "values", Contents: true, Find: func(ctx context.Context, q *console.Query) error {
			return s.findKeys(ctx, q, api.FromKey(nil), matchValue)
		}},
	}
}

// findKeys reports to q the keys in span that match accepts.
func (s *Service) findKeys(
	ctx context.Context, q *console.Query, span api.Span, match func(q *console.Query, key []byte, rec *table.Record) (console.Rank, string),
) error {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer v.Release()
	v.Until(ctx)

	start, end := span.Bounds()
	return table.VisibleRange(v, start, nilIfEmpty(end), func(key []byte, rec *table.Record) bool {
		if !q.Go(key) {
			return false
		}
		if rank, snippet := match(q, key, rec); rank != console.None {
			q.Found(console.Found{
				Name: string(key), Snippet: snippet, Rank: rank,
				Link: console.Link("keys", string(key)), Needs: []auth.Demand{api.OnKey(auth.Read, key)},
			})
		}
		return true
	})
}

func matchKey(q *console.Query, key []byte, _ *table.Record) (console.Rank, string) {
	return q.MatchBytes(key), ""
}

func matchValue(q *console.Query, _ []byte, rec *table.Record) (console.Rank, string) {
	if snippet, ok := q.MatchContent(rec.Value); ok {
		return console.InContents, snippet
	}
	return console.None, ""
}

// reportProgressTotal reports the number of keys in span to a caller that follows the operation's progress.
func (s *Service) reportProgressTotal(ctx context.Context, span api.Span) {
	console.ReportSize(ctx, func() int64 {
		res, err := s.Range(ctx, &api.RangeRequest{Span: span, CountOnly: true, Stale: true})
		if err != nil {
			return 0 // unknown
		}
		return int64(res.Count)
	})
}
