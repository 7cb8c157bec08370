package audit

import (
	"context"
	"encoding/binary"
	"encoding/hex"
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

func (s *Service) list(ctx context.Context, r *api.ListRequest) (*api.Lines, error) {
	if err := checkFilter(&r.Filter); err != nil {
		return nil, err
	}
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	below := uint64(0)
	if c := r.Cursor(); len(c) == 8 {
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
	if out.Off = settings.Off; extent.First > 0 {
		out.Since = time.UnixMilli(extent.Since).UTC()
	}

	fits := newMatcher(&r.Filter)
	err = table.ScanNewestFirst(view, below, func(l *table.Line) bool {
		if fits.isBefore(l) {
			return false
		}
		if !fits.match(l) {
			return true
		}
		if operation.IsPageFull(&r.Page, out.Lines) {
			out.GoOnAt(binary.BigEndian.AppendUint64(nil, out.Lines[len(out.Lines)-1].Number))
			return false
		}
		line := shown(l)
		line.Text = line.Say()
		out.Lines = append(out.Lines, line)
		return true
	})
	if err == nil {
		err = view.Cut()
	}
	out.Actions = fits.otherActions()
	return out, err
}

func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := s.deps.Replica.View(ctx, replica.ConsistencyOf(stale))
	if err == nil {
		view.Until(ctx)
	}
	return view, err
}

// exportPart is how many lines are read from one view: one that stays open for a slow reader keeps
// pages of the state file from being used again.
const exportPart = 1000

func (s *Service) export(ctx context.Context, r *api.ExportRequest, send func(*api.Line) error) error {
	if err := checkFilter(&r.Filter); err != nil {
		return err
	}
	fits := newMatcher(&r.Filter)
	for after, more := r.After, true; more; {
		lines := make([]api.Line, 0, exportPart)
		view, err := s.view(ctx, false)
		if err != nil {
			return err
		}
		more = false
		err = table.ScanOldestFirst(view, after, func(l *table.Line) bool {
			if more = len(lines) == exportPart; more || fits.isAfter(l) {
				return false
			}
			after = l.Number
			if fits.match(l) {
				lines = append(lines, shown(l))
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

func (s *Service) verify(ctx context.Context, r *api.VerifyRequest) (*api.Verdict, error) {
	known, err := parseHead(r.Head)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	v, err := table.Verify(view, known)
	if err == nil {
		err = view.Cut()
	}
	if err != nil {
		return nil, err
	}
	out := &api.Verdict{OK: v.Broken == 0, First: v.First, Bytes: v.Bytes, Broken: v.Broken, Reason: v.Why, Node: s.deps.Replica.NodeID()}
	if v.First > 0 {
		out.Lines, out.Since = v.Last-v.First+1, time.UnixMilli(v.Since).UTC()
	}
	if out.OK && v.Last > 0 {
		out.Head = strconv.FormatUint(v.Head.Line, 10) + "-" + hex.EncodeToString(v.Head.Hash)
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
		return h, errHead(text)
	}
	return h, nil
}

// matcher is a filter as lines are asked.
type matcher struct {
	*api.Filter
	since, until int64           // Unix milliseconds; 0 for none
	actions      map[string]bool // those that lines had, and whether each is the one asked for
}

func checkFilter(f *api.Filter) error {
	if f.Result != "" && f.Result != "done" && f.Result != "refused" {
		return errs.Invalid("result", f.Result, "done or refused")
	}
	return nil
}

func newMatcher(f *api.Filter) matcher {
	m := matcher{Filter: f, actions: map[string]bool{}}
	if !f.Since.IsZero() {
		m.since = f.Since.UnixMilli()
	}
	if !f.Until.IsZero() {
		m.until = f.Until.UnixMilli()
	}
	return m
}

func (m *matcher) isBefore(l *table.Line) bool { return l.Time < m.since }
func (m *matcher) isAfter(l *table.Line) bool  { return m.until != 0 && l.Time >= m.until }

func (m *matcher) match(l *table.Line) bool {
	fits := func(want, have string) bool { return want == "" || want == have }
	if !m.matchAction(l.Action) || m.isBefore(l) || m.isAfter(l) || m.Revision != 0 && (m.Revision != l.Revision || l.Node != "") ||
		!fits(m.Kind, l.Kind) || !m.matchName(l) || !fits(m.From, l.From) || !fits(m.RequestID, l.Request) ||
		!strings.HasPrefix(l.Name, m.Prefix) || m.Result != "" && (m.Result == "refused") != (l.Refused != "") {
		return false
	}
	if m.Who == "" && m.Door == "" {
		return true
	}
	door, who := cutActor(l.Who)
	return fits(m.Who, who) && fits(m.Door, door)
}

// matchAction takes "delete" and "deleted".
func (m *matcher) matchAction(action string) bool {
	if m.Action == "" {
		return true
	}
	fits, seen := m.actions[action]
	if !seen {
		fits = m.Action == action || m.Action == api.PastOf(action)
		m.actions[strings.Clone(action)] = fits
	}
	return fits
}

// otherActions gives the actions that lines had, unless the one asked for was among them.
func (m *matcher) otherActions() (all []string) {
	for action, fits := range m.actions {
		if fits {
			return nil
		}
		all = append(all, action)
	}
	slices.Sort(all)
	return all
}

// matchName takes "shop/a", and "key/shop/a" where the filter has no kind.
func (m *matcher) matchName(l *table.Line) bool {
	kind, name, _ := strings.Cut(m.Name, "/")
	return m.Name == "" || m.Name == l.Name || m.Kind == "" && kind == l.Kind && name == l.Name
}

// cutActor parts "door:name". Keys that go with their lease are "lease-expired:ID", which is no door.
func cutActor(actor string) (door, who string) {
	door, who, ok := strings.Cut(actor, ":")
	if !ok || strings.HasPrefix(door, "lease-") {
		return "", actor
	}
	return door, who
}

// shown is a line as the API has it.
func shown(l *table.Line) api.Line {
	out := api.Line{
		Number: l.Number, Time: time.UnixMilli(l.Time).UTC(), From: l.From, Action: l.Action, Kind: l.Kind, Name: l.Name, Detail: l.Detail,
		Before: hex.EncodeToString(l.Before), After: hex.EncodeToString(l.After), Revision: l.Revision, RequestID: l.Request,
		Refused: l.Refused, Node: l.Node, Count: l.Count,
	}
	out.Door, out.Who = cutActor(l.Who)
	if !utf8.ValidString(l.Name) {
		out.Name = strconv.Quote(l.Name)
	}
	return out
}
