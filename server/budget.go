package server

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/configs"
	"nekoq/internal/share"
	"nekoq/mq/amqp"
	"nekoq/services/console"
	"nekoq/services/memory"
)

// requestMemory returns the size of the budget for all requests: a quarter of the process's limit, and
// no less than the largest request or response that the settings allow.
func requestMemory(cfg *configs.Config) int64 {
	largest := max(cfg.Doors.LargestRequest(), cfg.Warehouse.MaxAnswerBytes)
	return max(memory.Detect().Usable()/4, memory.Copies*largest)
}

// newRequestBudget creates the budget and registers its metrics.
func newRequestBudget(n *node) *memory.Budget {
	budget := memory.NewBudget(requestMemory(&n.cfg))

	gauge := func(name, help string, value func() int64) {
		opts := prometheus.GaugeOpts{Name: name, Help: help}
		n.metrics.MustRegister(prometheus.NewGaugeFunc(opts, func() float64 { return float64(value()) }))
	}
	gauge("nekoq_memory_limit_bytes", "Memory limit of the process, in bytes.", func() int64 { return memory.Detect().Bytes })
	gauge("nekoq_request_memory_bytes", "Memory reserved for decoded requests and responses, in bytes.", func() int64 {
		used, _ := budget.Usage()
		return used
	})
	return budget
}

// memoryRules returns the warnings of the limits of messaging that follow from the node's memory.
func memoryRules(n *node) []console.Rule {
	link := console.Link("cluster", n.cfg.Node.ID+"/clients")
	waiters := console.SharedLimit{
		Name: "waiting_receives", Items: "waiting receives", Node: n.cfg.Node.ID, Link: link,
		Remedy: "Stop the client that leaks them, or raise the memory limit of the process",
		Usage:  func(context.Context) share.Usage { return n.inbound.Requests.Waiters() },
	}
	channels := console.SharedLimit{
		Name: "doors.memory_bytes", Items: "AMQP channels and consumers", Node: n.cfg.Node.ID, Link: link,
		Remedy: "Stop the client that leaks them, or raise doors.memory_bytes",
		Usage: func(context.Context) share.Usage {
			if l := instance[*amqp.Listener](n); l != nil {
				return l.Objects()
			}
			return share.Usage{}
		},
	}
	return []console.Rule{waiters.Rule(), channels.Rule()}
}

// limitHeap sets the soft memory limit of the Go runtime, unless GOMEMLIMIT is set.
func limitHeap(n *node) {
	limit := memory.Detect()
	if soft := limit.SoftLimit(); soft > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(soft)
	}

	level := slog.LevelInfo
	if limit.Source == memory.SourceMachine { // no limit was set
		level = slog.LevelDebug
	}
	n.log.Log(context.Background(), level, "memory limit", "bytes", limit.Bytes, "source", limit.Source, "for_requests", requestMemory(&n.cfg))
}
