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

// hashState holds the latest comparison of state hashes known to this node.
type hashState struct {
	mu      sync.Mutex
	report  *api.HashReport
	content *api.HashReport // the latest report that compared content
}

func (h *hashState) last() *api.HashReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report
}

// store merges r with the previous report, and stores and returns the result. A node stays marked as
// diverged until it is found equal again. An unknown verdict does not clear the mark, and a comparison
// without content does not clear the mark of one with content.
func (h *hashState) store(r api.HashReport) api.HashReport {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.report != nil {
		for i, n := range r.Nodes {
			j := slices.IndexFunc(h.report.Nodes, func(o api.NodeHash) bool { return o.ID == n.ID })
			if j < 0 || h.report.Nodes[j].Verdict != api.HashDiverged {
				continue
			}
			skippedContent := n.Content == "" && h.report.Nodes[j].Content != ""
			if n.Verdict == api.HashUnknown || (n.Verdict == api.HashEqual && skippedContent) {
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

// nextPart returns the range of content to compare next: the one after the previous range, or the same
// again if nodes differed. All nodes store the reports, so a new leader resumes at the same position.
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

// divergenceReason returns a message with the remedy if node id has diverged, and "" otherwise.
func (h *hashState) divergenceReason(id string) string {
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

// hashRequest asks a node for its running hash at Index; the node waits until it has applied that index.
// Content also asks for the content hash of the state.CheckContent command at Index.
type hashRequest struct {
	Index   uint64 `json:"index"`
	Content bool   `json:"content"`
}

type hashResponse struct {
	Index   uint64 `json:"index"`
	Chain   string `json:"chain"`
	Content string `json:"content,omitempty"`
	Next    []byte `json:"next,omitempty"` // where the content after the hashed part begins
}

// hashChecker detects nodes whose state has diverged. The leader compares the hashes of all members at one log
// index and sends each the result. A node that differs stops serving reads.
type hashChecker struct {
	env
	attached *Attached
	roster   *roster
	cluster  *clusterClient

	reports hashState
}

// hashOwnState answers a hashRequest.
func (c *hashChecker) hashOwnState(ctx context.Context, req hashRequest) (hashResponse, error) {
	resp := hashResponse{Index: req.Index}
	if c.attached.Store == nil {
		return resp, errs.New(errs.Unavailable, "the node is starting")
	}
	if err := c.attached.Store.WaitApplied(ctx, req.Index); err != nil {
		return resp, err
	}

	chain, ok := c.attached.Store.ChainAt(req.Index)
	if !ok {
		return resp, errs.New(errs.Compacted, "node %s no longer has its hash at index %d", c.nodeID, req.Index)
	}
	resp.Chain = hexHash(chain)

	if req.Content {
		h, err := c.attached.Store.CheckedContent(ctx, req.Index)
		if err != nil {
			return resp, err
		}
		resp.Content = hexHash(h.Hash)
		resp.Next = h.Next
	}
	return resp, nil
}

func hexHash(h uint64) string { return fmt.Sprintf("%016x", h) }

// CompareHashes compares the nodes' states immediately. It is cheap unless req.Content is set, which
// makes every node read its whole state while writes continue.
func (s *Service) CompareHashes(ctx context.Context, req api.HashRequest) (api.HashReport, error) {
	out, _, err := onLeader(ctx, s.cluster, methodCompare, req, s.hashes.handleCompare)
	return out, err
}

func (c *hashChecker) handleCompare(ctx context.Context, req api.HashRequest) (api.HashReport, error) {
	var part *api.ContentPart
	if req.Content {
		part = &api.ContentPart{}
	}
	return c.compareAsLeader(ctx, part)
}

// compareAsLeader compares the running hashes and, unless part is nil, that range of the content. It
// sends the report to every node.
func (c *hashChecker) compareAsLeader(ctx context.Context, part *api.ContentPart) (api.HashReport, error) {
	if err := c.cluster.checkLeader(); err != nil {
		return api.HashReport{}, err
	}
	r, err := c.compare(ctx, part)
	if err == nil {
		err = c.cluster.checkLeader()
	}
	if err != nil {
		return r, err
	}
	return c.broadcast(ctx, r), nil
}

// Each periodic comparison covers at least minPartBytes, which is all of a small state. For a large
// state, parts are sized so that all content is compared once per fullScanPeriod.
const (
	minPartBytes   = 16 << 20
	fullScanPeriod = 24 * time.Hour
)

// run runs the periodic comparison on the leader. A leader whose own state has diverged transfers leadership.
func (c *hashChecker) run(ctx context.Context) {
	for sleep.UntilTick(ctx, c.clock, c.cfg.HashInterval) {
		_, inUse := c.attached.Store.Sizes()
		share := float64(c.cfg.HashInterval) / float64(fullScanPeriod)
		part := c.reports.nextPart(max(minPartBytes, int64(float64(inUse)*share)))

		r, err := c.compareAsLeader(ctx, &part)
		if err != nil {
			if ctx.Err() == nil {
				c.log.Warn("cannot compare the state hashes", "error", err)
			}
			continue
		}
		if !r.Equal && c.reports.divergenceReason(c.nodeID) != "" {
			if err := c.attached.Raft.TransferLeadership(ctx, ""); err != nil {
				c.log.Error("this node is the leader although its state has diverged, and no other node can take over", "error", err)
			}
		}
	}
}

// compare fetches and compares the hashes of all members at one index: the leader's applied index or, if
// part is set, the index of the command that requests the content hash.
func (c *hashChecker) compare(ctx context.Context, part *api.ContentPart) (api.HashReport, error) {
	index, _ := c.attached.Store.Applied()
	if part != nil {
		cmd := state.CheckContent(part.From, uint64(part.Bytes))
		cmd.Actor = "peer:" + c.nodeID
		res, err := c.attached.Replica.Propose(ctx, cmd)
		if err != nil {
			return api.HashReport{}, err
		}
		index = res.Index
	}

	rep := api.HashReport{At: c.time.Now(), LeaderID: c.nodeID, Index: index, Content: part}
	ids := c.roster.refresh().Order
	responses := make([]hashResponse, len(ids))
	failures := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			responses[i], failures[i] = c.fetchHash(ctx, id, hashRequest{Index: index, Content: part != nil})
		})
	}
	wg.Wait()

	for i, id := range ids {
		n := api.NodeHash{ID: id, Verdict: api.HashUnknown}
		if failures[i] != nil {
			n.Reason = errs.From(failures[i]).Message
		} else {
			n.Index = responses[i].Index
			n.Chain = responses[i].Chain
			n.Content = responses[i].Content
		}
		rep.Nodes = append(rep.Nodes, n)
	}
	voters := c.roster.voters()
	markDiverged(&rep, voters, func(n api.NodeHash) string { return n.Chain })
	if part != nil {
		markDiverged(&rep, voters, func(n api.NodeHash) string { return n.Content })
		i := slices.IndexFunc(rep.Nodes, func(n api.NodeHash) bool { return n.Verdict == api.HashEqual })
		if i >= 0 {
			part.Next = responses[i].Next
		}
	}
	return rep, nil
}

// fetchHash returns a node's hashes. Hashing all content may outlast a call, so calls that time out are
// retried. A quarter of the time is left for reporting the result.
func (c *hashChecker) fetchHash(ctx context.Context, id string, req hashRequest) (resp hashResponse, err error) {
	remaining := 4 * c.cfg.CallTimeout
	if deadline, ok := ctx.Deadline(); ok {
		remaining = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, remaining*3/4)
	defer cancel()
	for {
		if id == c.nodeID {
			return c.hashOwnState(ctx, req)
		}
		resp, err = callJSON[hashRequest, hashResponse](ctx, c.cluster, id, methodHash, req)
		if !errs.Has(err, errs.DeadlineExceeded) || ctx.Err() != nil {
			return resp, err
		}
	}
}

// markDiverged marks the nodes whose hash differs from the voters' most common one. The leader's hash wins a tie.
// A node that is already marked stays marked.
func markDiverged(rep *api.HashReport, voters []string, hash func(api.NodeHash) string) {
	scores := map[string]int{}
	for _, n := range rep.Nodes {
		if h := hash(n); h != "" && slices.Contains(voters, n.ID) {
			scores[h] += 2
			if n.ID == rep.LeaderID {
				scores[h]++ // half a vote, which only breaks ties
			}
		}
	}

	var majority string
	for h, n := range scores {
		if n > scores[majority] || (n == scores[majority] && h < majority) {
			majority = h
		}
	}

	rep.Equal = true
	for i, n := range rep.Nodes {
		switch h := hash(n); {
		case h == "" || majority == "": // nothing to compare
		case h != majority:
			rep.Nodes[i].Verdict = api.HashDiverged
		case n.Verdict != api.HashDiverged:
			rep.Nodes[i].Verdict = api.HashEqual
		}
		if rep.Nodes[i].Verdict == api.HashDiverged {
			rep.Equal = false
		}
	}
}

// broadcast applies a report locally and sends it to all other nodes.
func (c *hashChecker) broadcast(ctx context.Context, rep api.HashReport) api.HashReport {
	rep = c.apply(rep)
	var wg sync.WaitGroup
	for _, n := range rep.Nodes {
		if n.ID != c.nodeID {
			wg.Go(func() {
				if _, err := callJSON[api.HashReport, api.Done](ctx, c.cluster, n.ID, methodHashReport, rep); err != nil && n.Verdict == api.HashDiverged {
					c.log.Error("cannot notify a node that its state has diverged", "node", n.ID, "error", err)
				}
			})
		}
	}
	wg.Wait()
	return rep
}

// apply stores a report and logs any divergence. While this node is marked as diverged, it serves no reads.
func (c *hashChecker) apply(rep api.HashReport) api.HashReport {
	rep = c.reports.store(rep)
	c.reportComparison(rep)
	var readErr error
	if r := c.reports.divergenceReason(c.nodeID); r != "" {
		readErr = errs.New(errs.Unavailable, "%s", r)
	}
	if c.attached.Store != nil {
		c.attached.Store.Distrust(readErr)
	}
	return rep
}

// handleReport applies a report from the leader. A node that has diverged stops being ready.
func (c *hashChecker) handleReport(_ context.Context, rep api.HashReport) (api.Done, error) {
	if len(rep.Nodes) == 0 {
		return api.Done{}, errs.New(errs.ProtocolViolation, "a hash comparison lists no nodes")
	}
	rep = c.apply(rep)
	return api.Done{LeaderID: rep.LeaderID}, nil
}

// reportComparison updates the metrics, and logs the nodes that have diverged.
func (c *hashChecker) reportComparison(rep api.HashReport) {
	var diverged []string
	for _, n := range rep.Nodes {
		if n.Verdict == api.HashDiverged {
			diverged = append(diverged, n.ID)
		}
	}
	c.metrics.observeComparison(len(diverged))
	if len(diverged) > 0 {
		c.log.Error("the replicated state has diverged: nodes hold different data at the same log index",
			"nodes", strings.Join(diverged, ", "), "index", rep.Index, "leader", rep.LeaderID)
	}
}
