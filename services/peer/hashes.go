package peer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/state"
)

// hashState is the last comparison of state hashes that this node knows.
type hashState struct {
	mu      sync.Mutex
	report  *api.HashReport
	content *api.HashReport // the last one that compared content
}

func (h *hashState) last() *api.HashReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report
}

// keepReport keeps a new report. A node that had diverged stays so until it is found
// equal again: not knowing clears nothing, nor does comparing less.
func (h *hashState) keepReport(r api.HashReport) api.HashReport {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.report != nil {
		for i, n := range r.Nodes {
			j := slices.IndexFunc(h.report.Nodes, func(o api.NodeHash) bool { return o.ID == n.ID })
			if j < 0 || h.report.Nodes[j].Verdict != api.HashDiverged {
				continue
			}
			less := n.Content == "" && h.report.Nodes[j].Content != ""
			if n.Verdict == api.HashUnknown || n.Verdict == api.HashEqual && less {
				r.Nodes[i] = h.report.Nodes[j]
				r.Equal = false
			}
		}
	}

	h.report = &r
	if r.Content != nil {
		h.content = &r
	}
	return r
}

// nextPart is the part of the content that comes after the last one, or the same once
// more when nodes differed in it. All nodes know it, so a new leader goes on there.
func (h *hashState) nextPart(bytes int64) api.ContentPart {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch last := h.content; {
	case last == nil:
		return api.ContentPart{Bytes: bytes}
	case !last.Equal:
		return api.ContentPart{From: last.Content.From, Bytes: last.Content.Bytes}
	default:
		return api.ContentPart{From: last.Content.Next, Bytes: bytes}
	}
}

func (h *hashState) ownReason(id string) string {
	r := h.last()
	if r == nil {
		return ""
	}
	for _, n := range r.Nodes {
		if n.ID == id && n.Verdict == api.HashDiverged {
			return fmt.Sprintf("the state of node %[1]s differs from the other nodes' at log index %[2]d (found %[3]s); stop it, run `nekoq cluster remove %[1]s` on another node, and rejoin with an empty data directory",
				id, r.Index, r.At.UTC().Format(time.RFC3339))
		}
	}
	return ""
}

// hashQuestion asks a node for its hash. It waits until it has applied Index. With
// Content the state.CheckContent at Index has asked for a hash of content, too.
type hashQuestion struct {
	Index   uint64 `json:"index"`
	Content bool   `json:"content"`
}

type hashAnswer struct {
	Index   uint64 `json:"index"`
	Chain   string `json:"chain"`
	Content string `json:"content,omitempty"`
	Next    []byte `json:"next,omitempty"` // where the content after the hashed part begins
}

func (s *Service) hashOwnState(ctx context.Context, q hashQuestion) (hashAnswer, error) {
	a := hashAnswer{Index: q.Index}
	if s.at.Store == nil {
		return a, errs.New(errs.Unavailable, "the node is starting")
	}
	if err := s.at.Store.WaitApplied(ctx, q.Index); err != nil {
		return a, err
	}

	chain, ok := s.at.Store.ChainAt(q.Index)
	if !ok {
		return a, errs.New(errs.Compacted, "node %s no longer has its hash at index %d", s.nodeID, q.Index)
	}
	a.Chain = hexHash(chain)

	if q.Content {
		h, err := s.at.Store.CheckedContent(ctx, q.Index)
		if err != nil {
			return a, err
		}
		a.Content, a.Next = hexHash(h.Hash), h.Next
	}
	return a, nil
}

func hexHash(h uint64) string { return fmt.Sprintf("%016x", h) }

// CompareHashes compares the nodes' states now. Without content it costs next to
// nothing; with it every node reads its whole state, while writes go on.
func (s *Service) CompareHashes(ctx context.Context, req api.HashRequest) (api.HashReport, error) {
	out, _, err := onLeader(ctx, s, methodCompare, req, s.compareAsked)
	return out, err
}

func (s *Service) compareAsked(ctx context.Context, req api.HashRequest) (api.HashReport, error) {
	var part *api.ContentPart
	if req.Content {
		part = &api.ContentPart{}
	}
	return s.compareAsLeader(ctx, part)
}

// compareAsLeader compares the hashes of all changes, and a part of the content unless
// it is nil, and tells every node.
func (s *Service) compareAsLeader(ctx context.Context, part *api.ContentPart) (api.HashReport, error) {
	if err := s.leads(); err != nil {
		return api.HashReport{}, err
	}
	r, err := s.compare(ctx, part)
	if err == nil {
		err = s.leads()
	}
	if err != nil {
		return r, err
	}
	return s.publish(ctx, r), nil
}

// leastPart is how many bytes of content are compared each time at least: a small state
// as a whole. Of a large one it is so much that all was compared after allContentIn.
const (
	leastPart    = 16 << 20
	allContentIn = 24 * time.Hour
)

func (s *Service) hashLoop(ctx context.Context) {
	for sleep.On(ctx, s.clock, s.cfg.HashInterval) {
		_, inUse := s.at.Store.Sizes()
		share := float64(s.cfg.HashInterval) / float64(allContentIn)
		part := s.hashes.nextPart(max(leastPart, int64(float64(inUse)*share)))

		r, err := s.compareAsLeader(ctx, &part)
		if err != nil {
			if ctx.Err() == nil {
				s.log.Warn("cannot compare the state hashes", "error", err)
			}
			continue
		}
		if !r.Equal && s.hashes.ownReason(s.nodeID) != "" {
			if err := s.at.Raft.TransferLeadership(ctx, ""); err != nil {
				s.log.Error("this node is the leader although its state has diverged, and no other node can take over", "error", err)
			}
		}
	}
}

// compare asks every member for its hash at one index: the leader's applied one, or
// where the log says which content to compare.
func (s *Service) compare(ctx context.Context, part *api.ContentPart) (api.HashReport, error) {
	index, _ := s.at.Store.Applied()
	if part != nil {
		cmd := state.CheckContent(part.From, uint64(part.Bytes))
		cmd.Actor = "peer:" + s.nodeID
		res, err := s.at.Replica.Propose(ctx, cmd)
		if err != nil {
			return api.HashReport{}, err
		}
		index = res.Index
	}

	rep := api.HashReport{At: s.clock.Now(), LeaderID: s.nodeID, Index: index, Content: part}
	ids := s.refresh().Order
	answers := make([]hashAnswer, len(ids))
	failed := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { answers[i], failed[i] = s.askHash(ctx, id, hashQuestion{Index: index, Content: part != nil}) })
	}
	wg.Wait()

	for i, id := range ids {
		n := api.NodeHash{ID: id, Verdict: api.HashUnknown}
		if failed[i] != nil {
			n.Reason = errs.From(failed[i]).Message
		} else {
			n.Index, n.Chain, n.Content = answers[i].Index, answers[i].Chain, answers[i].Content
		}
		rep.Nodes = append(rep.Nodes, n)
	}
	judgeHashes(&rep, func(n api.NodeHash) string { return n.Chain })
	if part != nil {
		judgeHashes(&rep, func(n api.NodeHash) string { return n.Content })
		i := slices.IndexFunc(rep.Nodes, func(n api.NodeHash) bool { return n.Verdict == api.HashEqual })
		if i >= 0 {
			part.Next = answers[i].Next
		}
	}
	return rep, nil
}

// askHash asks a node for its hash. To read the whole content may take longer than a
// call, so a node that is at it is asked again as long as there is time to tell of it.
func (s *Service) askHash(ctx context.Context, id string, q hashQuestion) (a hashAnswer, err error) {
	left := 4 * s.cfg.CallTimeout
	if end, ok := ctx.Deadline(); ok {
		left = time.Until(end)
	}
	ctx, cancel := context.WithTimeout(ctx, left*3/4)
	defer cancel()
	for {
		if id == s.nodeID {
			return s.hashOwnState(ctx, q)
		}
		a, err = ask[hashQuestion, hashAnswer](ctx, s, id, methodHash, q)
		if !errs.Has(err, errs.DeadlineExceeded) || ctx.Err() != nil {
			return a, err
		}
	}
}

// judgeHashes finds who differs: the largest group of equal hashes is right, and
// of equally large ones the leader's.
func judgeHashes(rep *api.HashReport, hash func(api.NodeHash) string) {
	groups := map[string]int{}
	for _, n := range rep.Nodes {
		if h := hash(n); h != "" {
			groups[h] += 2
			if n.ID == rep.LeaderID {
				groups[h]++ // breaks a tie, and nothing more
			}
		}
	}

	var right string
	for h, n := range groups {
		if n > groups[right] || n == groups[right] && h < right {
			right = h
		}
	}

	rep.Equal = true
	for i, n := range rep.Nodes {
		switch h := hash(n); {
		case h == "":
			if n.Verdict != api.HashDiverged {
				continue
			}
		case h != right:
			rep.Nodes[i].Verdict = api.HashDiverged
		case n.Verdict != api.HashDiverged:
			rep.Nodes[i].Verdict = api.HashEqual
		}
		if rep.Nodes[i].Verdict == api.HashDiverged {
			rep.Equal = false
		}
	}
}

// publish makes a comparison known on every node, and a divergence loud.
func (s *Service) publish(ctx context.Context, rep api.HashReport) api.HashReport {
	rep = s.noteReport(rep)
	var wg sync.WaitGroup
	for _, n := range rep.Nodes {
		if n.ID != s.nodeID {
			wg.Go(func() {
				if _, err := ask[api.HashReport, api.Done](ctx, s, n.ID, methodVerdict, rep); err != nil && n.Verdict == api.HashDiverged {
					s.log.Error("cannot notify a node that its state has diverged", "node", n.ID, "error", err)
				}
			})
		}
	}
	wg.Wait()
	return rep
}

// noteReport keeps a comparison. A node whose state is wrong serves no reads from then on.
func (s *Service) noteReport(rep api.HashReport) api.HashReport {
	rep = s.hashes.keepReport(rep)
	s.metrics.compared(rep)
	s.logDiverged(rep)
	var why error
	if r := s.hashes.ownReason(s.nodeID); r != "" {
		why = errs.New(errs.Unavailable, "%s", r)
	}
	if s.at.Store != nil {
		s.at.Store.Distrust(why)
	}
	return rep
}

// takeVerdict keeps the leader's comparison; a node that has diverged is not
// ready from then on.
func (s *Service) takeVerdict(_ context.Context, rep api.HashReport) (api.Done, error) {
	if len(rep.Nodes) == 0 {
		return api.Done{}, errs.New(errs.ProtocolViolation, "a hash comparison lists no nodes")
	}
	rep = s.noteReport(rep)
	return api.Done{LeaderID: rep.LeaderID}, nil
}

func (s *Service) logDiverged(rep api.HashReport) {
	var bad []string
	for _, n := range rep.Nodes {
		if n.Verdict == api.HashDiverged {
			bad = append(bad, n.ID)
		}
	}
	if len(bad) > 0 {
		s.log.Error("the replicated state has diverged: nodes hold different data at the same log index",
			"nodes", strings.Join(bad, ", "), "index", rep.Index, "leader", rep.LeaderID)
	}
}
