package audit

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/services/audit/api"
	"nekoq/services/audit/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func (s *Service) list(ctx context.Context, req *api.ListRequest) (*api.Lines, error) {
	if err := checkFilter(&req.Filter); err != nil {
		return nil, err
	}
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	below := uint64(0)
	if c := req.Cursor(); len(c) == 8 {
		below = binary.BigEndian.Uint64(c)
	}
	out := &api.Lines{Lines: []api.Line{}}
	settings, _, err := table.ReadSettings(view)
	if err != nil {
		return nil, err
	}
	extent, err := table.Measure(view)
	if err != nil {
		return nil, err
	}
	if req.Revision > view.Revision() && !req.Stale {
		return nil, errs.New(errs.FutureRevision, "revision: %d is ahead of the store, which is at store revision %d", req.Revision, view.Revision())
	}
	out.Off = settings.Disabled
	if extent.First > 0 {
		out.Since = time.UnixMilli(extent.Since).UTC()
	}

	filter := newMatcher(&req.Filter)
	step, _ := state.LastClockStep(view) // times are in order only above its peak
	err = table.ScanNewestFirst(view, below, func(l *table.Line) bool {
		if filter.isBefore(l) && filter.since > step.Peak/1e6 {
			return false
		}
		if !filter.match(l) {
			return true
		}
		if operation.IsPageFull(&req.Page, out.Lines) {
			out.GoOnAt(binary.BigEndian.AppendUint64(nil, out.Lines[len(out.Lines)-1].Number))
			return false
		}
		line := s.toAPILine(view, l)
		line.Text = line.Say()
		out.Lines = append(out.Lines, line)
		return true
	})
	if err != nil {
		return nil, err
	}
	out.Actions = filter.otherActions()
	return out, view.Cut()
}

// view returns a view whose scans stop when ctx ends. After a scan, the caller must check View.Cut.
func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := s.deps.Replica.View(ctx, replica.ConsistencyOf(stale))
	if err == nil {
		view.Until(ctx)
	}
	return view, err
}

// exportBatchSize limits the entries exported from one view. A view that stayed open for a slow client
// would prevent the reuse of pages in the state file.
const exportBatchSize = 1000

func (s *Service) export(ctx context.Context, req *api.ExportRequest, send func(*api.Line) error) error {
	if err := checkFilter(&req.Filter); err != nil {
		return err
	}
	filter := newMatcher(&req.Filter)
	for after, more := req.After, true; more; {
		lines := make([]api.Line, 0, exportBatchSize)
		view, err := s.view(ctx, false /* stale */)
		if err != nil {
			return err
		}
		if extent, err := table.Measure(view); err == nil && view.Cut() == nil && after > extent.Last {
			view.Release()
			return errs.Invalid("after", after, fmt.Sprintf("the number of an entry, not a revision; the last is %d", extent.Last))
		}

		more = false
		step, _ := state.LastClockStep(view)
		err = table.ScanOldestFirst(view, after, func(l *table.Line) bool {
			if more = len(lines) == exportBatchSize; more || (filter.isAfter(l) && l.Time > step.Peak/1e6) {
				return false
			}
			after = l.Number
			if filter.match(l) {
				lines = append(lines, s.toAPILine(view, l))
			}
			return true
		})
		if err == nil {
			err = view.Cut()
		}
		view.Release()
		if err != nil {
			return err
		}

		for i := range lines {
			if err := send(&lines[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Service) verify(ctx context.Context, req *api.VerifyRequest) (*api.Verdict, error) {
	known, err := parseHead(req.Head)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	v, err := table.Verify(view, known)
	if err != nil {
		return nil, err
	}
	if err := view.Cut(); err != nil {
		return nil, err
	}
	out := &api.Verdict{OK: v.Broken == 0, First: v.First, Bytes: v.Bytes, Broken: v.Broken, Reason: v.Reason, Node: s.deps.Replica.NodeID()}
	if v.First > 0 {
		out.Lines, out.Since = v.Lines, time.UnixMilli(v.Since).UTC()
	}
	if out.OK && v.Last > 0 {
		out.Head = strconv.FormatUint(v.Head.Line, 10) + "-" + hex.EncodeToString(v.Head.Hash)
	}

	// A rewritten chain that starts after the given head cannot be told from a trimmed one.
	if out.OK && known.Line > 0 && known.Line < v.First {
		out.OK = false
		out.Reason = fmt.Sprintf("the given head hash could not be checked: it is for entry %d, and the entries before %d have been removed",
			known.Line, v.First)
	}
	return out, nil
}

func parseHead(text string) (h table.Head, err error) {
	if text == "" {
		return h, nil
	}
	line, hash, _ := strings.Cut(text, "-")
	h.Line, err = strconv.ParseUint(line, 10, 64)
	if err == nil {
		h.Hash, err = hex.DecodeString(hash)
	}
	if err != nil || h.Line == 0 || len(h.Hash) != 32 {
		return h, errs.Invalid("head", text, "the head hash of an earlier verification, such as 4711-9f86d0…")
	}
	return h, nil
}

// matcher applies a filter to entries.
type matcher struct {
	*api.Filter
	since, until int64           // Unix milliseconds
	actions      map[string]bool // for each action seen so far, whether it matches
}

func checkFilter(f *api.Filter) error {
	if f.Result != "" && f.Result != "done" && f.Result != "refused" {
		return errs.Invalid("result", f.Result, "done or refused")
	}
	return nil
}

func newMatcher(f *api.Filter) matcher {
	m := matcher{Filter: f, until: math.MaxInt64, actions: map[string]bool{}}
	if !f.Since.IsZero() {
		m.since = f.Since.UnixMilli()
	}
	if !f.Until.IsZero() {
		m.until = f.Until.UnixMilli()
	}
	return m
}

func (m *matcher) isBefore(l *table.Line) bool { return l.Time < m.since }
func (m *matcher) isAfter(l *table.Line) bool  { return l.Time >= m.until }

func (m *matcher) match(l *table.Line) bool {
	return m.matchAction(l.Action) &&
		!m.isBefore(l) &&
		!m.isAfter(l) &&
		m.matchRevision(l) &&
		matchField(m.Kind, l.Kind) &&
		m.matchName(l) &&
		matchField(m.From, l.From) &&
		matchField(m.RequestID, l.Request) &&
		strings.HasPrefix(l.Name, m.Prefix) &&
		m.matchResult(l) &&
		m.matchActor(l)
}

// matchField compares one field, for which an empty filter accepts any value.
func matchField(want, have string) bool { return want == "" || want == have }

func (m *matcher) matchRevision(l *table.Line) bool {
	if m.Revision == 0 {
		return true
	}
	return m.Revision == l.Revision && l.Node == ""
}

func (m *matcher) matchResult(l *table.Line) bool {
	switch m.Result {
	case "":
		return true
	case "refused":
		return l.ErrorCode != ""
	}
	return l.ErrorCode == ""
}

func (m *matcher) matchActor(l *table.Line) bool {
	if m.Who == "" && m.Door == "" {
		return true
	}
	listener, principal := splitActor(l.Actor)
	return matchField(m.Who, principal) && matchField(m.Door, listener)
}

// matchAction reports whether the filter names action, in either tense: "delete" or "deleted".
func (m *matcher) matchAction(action string) bool {
	if m.Action == "" {
		return true
	}
	matches, seen := m.actions[action]
	if !seen {
		matches = m.Action == action || m.Action == api.PastOf(action)
		m.actions[strings.Clone(action)] = matches
	}
	return matches
}

// otherActions returns the actions of the scanned entries as suggestions, or nil if one of them matched the filter.
func (m *matcher) otherActions() (all []string) {
	for action, matches := range m.actions {
		if matches {
			return nil
		}
		all = append(all, action)
	}
	slices.Sort(all)
	return all
}

// matchName reports whether the filter names the entry's resource: as "shop/a" or, if the filter has no
// kind, also as "key/shop/a".
func (m *matcher) matchName(l *table.Line) bool {
	if matchField(m.Name, l.Name) {
		return true
	}
	kind, name, _ := strings.Cut(m.Name, "/")
	return m.Kind == "" && kind == l.Kind && name == l.Name
}

// splitActor splits "listener:name". It leaves an actor such as "lease-expired:ID" whole, because that
// names no listener.
func splitActor(actor string) (listener, principal string) {
	listener, principal, ok := strings.Cut(actor, ":")
	if !ok || strings.HasPrefix(listener, "lease-") {
		return "", actor
	}
	return listener, principal
}

func (s *Service) toAPILine(v *state.View, l *table.Line) api.Line {
	out := api.Line{
		Number: l.Number, Time: time.UnixMilli(l.Time).UTC(), From: l.From, Action: l.Action, Kind: l.Kind, Name: l.Name, Detail: l.Detail,
		Before: hex.EncodeToString(l.Before), After: hex.EncodeToString(l.After), Revision: l.Revision, RequestID: l.Request,
		Refused: l.ErrorCode, Node: l.Node, Count: l.Count,
	}
	out.Door, out.Who = splitActor(l.Actor)
	if !utf8.ValidString(l.Name) {
		out.Name = strconv.Quote(l.Name)
	}
	if l.Kind == "key" && l.Node == "" && s.deps.KeyRevisionAt != nil {
		if rev, err := s.deps.KeyRevisionAt(v, l.Revision); err == nil {
			out.KeyRevision = rev
		}
	}
	return out
}
