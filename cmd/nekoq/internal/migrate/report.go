package migrate

import (
	"fmt"
	"slices"
	"sync"
)

// Report says what a migration moves, changes and leaves behind. It never holds a secret or a value.
// Its methods are safe for concurrent use.
type Report struct {
	Moves       []Count   `json:"moves"`
	Changed     []Finding `json:"changed"`
	Left        []Finding `json:"left"`
	Risks       []Finding `json:"risks,omitempty"`
	Differences []Finding `json:"differences"`

	mu   sync.Mutex
	seen map[Finding]bool // of Changed, Left and Risks, which every pass over the source finds again
}

// Count is the number of things of one kind.
type Count struct {
	Kind  string `json:"kind"` // in the plural, such as "keys"
	Count int64  `json:"count"`
}

// Finding names one thing, and says what happens to it.
type Finding struct {
	Kind   string `json:"kind"`           // in the singular, such as "key"
	Name   string `json:"name,omitempty"` // empty for all things of the kind
	Reason string `json:"reason"`
}

// NewReport returns an empty report.
func NewReport() *Report {
	return &Report{Moves: []Count{}, Changed: []Finding{}, Left: []Finding{}, Differences: []Finding{}, seen: map[Finding]bool{}}
}

// Move sets how many things of a kind move.
func (r *Report) Move(kind string, count int64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if i := slices.IndexFunc(r.Moves, func(c Count) bool { return c.Kind == kind }); i >= 0 {
		r.Moves[i].Count = count
	} else {
		r.Moves = append(r.Moves, Count{kind, count})
	}
}

// Change names something that is different in NekoQ.
func (r *Report) Change(kind, name, reason string, args ...any) {
	r.addOnce(&r.Changed, Finding{kind, name, fmt.Sprintf(reason, args...)})
}

// Leave names something that does not move.
func (r *Report) Leave(kind, name, reason string, args ...any) {
	r.addOnce(&r.Left, Finding{kind, name, fmt.Sprintf(reason, args...)})
}

// Risk names something that can lose data, which the command cannot prevent.
func (r *Report) Risk(kind, name, reason string, args ...any) {
	r.addOnce(&r.Risks, Finding{kind, name, fmt.Sprintf(reason, args...)})
}

// Differ names something that should be equal on both sides, and is not.
func (r *Report) Differ(kind, name, reason string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Differences = append(r.Differences, Finding{kind, name, fmt.Sprintf(reason, args...)})
}

func (r *Report) addOnce(list *[]Finding, f Finding) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.seen[f] {
		r.seen[f] = true
		*list = append(*list, f)
	}
}
