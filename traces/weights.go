package traces

import (
	"context"
	"encoding/binary"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/traces/internal/stats"
)

const (
	// encodedWeightBytes is the size of a trace ID and a float64.
	encodedWeightBytes = 16 + 8

	maxWeightsPerCall = 20_000 // as many as weightsRequest allows
	maxUnsentWeights  = 250_000

	weightsInterval = time.Second
	weightsTimeout  = 3 * time.Second
)

// nodeWeights tells a node the weights of sampled traces, of which it may have counted other spans.
var nodeWeights = operation.Call[weightsRequest, operation.Empty]{
	Name: "traces.node_weights", Method: 0x0a46, Effect: operation.Repeat,
	NativeOnly: "only nodes call it", Summary: "Tell one node the weights of sampled traces",
	Needs: func(*weightsRequest) []auth.Demand { return writeDemand("") },
}

type weightsRequest struct {
	operation.OnNode
	Weights []byte `json:"weights" maxBytes:"480000" doc:"For each trace, its ID and its weight as a little-endian float64."`
}

func (s *Service) receiveWeights(_ context.Context, r *weightsRequest) (*operation.Empty, error) {
	if len(r.Weights)%encodedWeightBytes != 0 {
		return nil, errs.New(errs.InvalidArgument, "weights: %d bytes are not a whole number of entries of %d bytes", len(r.Weights), encodedWeightBytes)
	}

	var weights []stats.TraceWeight
	for entry := range slices.Chunk(r.Weights, encodedWeightBytes) {
		weight := math.Float64frombits(binary.LittleEndian.Uint64(entry[16:]))
		weights = append(weights, stats.TraceWeight{Trace: pcommon.TraceID(entry[:16]), Weight: weight})
	}
	s.stats.AddWeights(weights)
	return &operation.Empty{}, nil
}

// weightSender sends the weights that this node finds in spans to all other nodes, in the background. It does not
// retry: a node that misses some only counts too few spans.
type weightSender struct {
	nodes  Nodes
	clock  clock.Clock
	logger *slog.Logger

	mu     sync.Mutex
	unsent []byte // as in weightsRequest
	added  chan struct{}

	stop    context.CancelFunc
	running sync.WaitGroup
}

func startWeightSender(d Deps) *weightSender {
	ctx, stop := context.WithCancel(replica.AsNode(context.Background(), "traces"))
	w := &weightSender{nodes: d.Nodes, clock: d.Clock, logger: d.Logger, added: make(chan struct{}, 1), stop: stop}
	w.running.Go(func() {
		for wake.Wait(ctx, w.added) {
			w.sendUnsent(ctx)
			sleep.On(ctx, w.clock, weightsInterval)
		}
	})
	return w
}

func (w *weightSender) close() {
	w.stop()
	w.running.Wait()
}

func (w *weightSender) add(weights []stats.TraceWeight) {
	if len(weights) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()

	room := maxUnsentWeights - len(w.unsent)/encodedWeightBytes
	for _, weight := range weights[:min(len(weights), room)] {
		w.unsent = append(w.unsent, weight.Trace[:]...)
		w.unsent = binary.LittleEndian.AppendUint64(w.unsent, math.Float64bits(weight.Weight))
	}
	wake.Notify(w.added)
}

func (w *weightSender) sendUnsent(ctx context.Context) {
	w.mu.Lock()
	unsent := w.unsent
	w.unsent = nil
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, weightsTimeout)
	defer cancel()

	var sending sync.WaitGroup
	for _, node := range w.nodes.Others() {
		sending.Go(func() {
			for part := range slices.Chunk(unsent, maxWeightsPerCall*encodedWeightBytes) {
				request := &weightsRequest{OnNode: operation.OnNode{Node: node}, Weights: part}
				if _, err := operation.CallNode(ctx, w.nodes, node, &nodeWeights, request); err != nil {
					w.logger.Debug("cannot send the weights of sampled traces", "node", node, "error", err)
					return
				}
			}
		})
	}
	sending.Wait()
}
