package connect

import (
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"nekoq/pipelines/connector"
)

// stage is how far a result of the steps has come.
type stage uint8

const (
	unsent  stage = iota
	settled       // written, or rejected if the record has an error
	counted       // part of an installment
)

// progress tracks which records of a batch are done. Lanes call settle, and one other goroutine the rest.
type progress struct {
	*batch
	receipts []string // by input, if the source is a queue
	// uniqueIDs says that only versions of one record share an ID. A plug-in may repeat IDs.
	uniqueIDs bool

	done         []bool        // by input: it is counted with all its results
	fingerprints []fingerprint // by input, computed on demand

	mu     sync.Mutex
	stages []stage // by good record
}

func (p *progress) fingerprint(input int) fingerprint {
	for i := len(p.fingerprints); i <= input; i++ {
		r := &p.inputs[i]
		id := r.Attribute("id")
		if p.locate != nil {
			id = p.locate(i)
		}

		f := fingerprint{id: xxh3.HashString(id), content: xxh3.Hash(r.Data)}
		if !p.uniqueIDs { // otherwise attributes may change, such as the name of a rotated file
			f = f.with(r)
		}
		p.fingerprints = append(p.fingerprints, f)
	}
	return p.fingerprints[input]
}

// skip marks what earlier attempts have committed, and removes it from their ledger.
func (p *progress) skip(l *ledger) {
	if len(l.Entries) == 0 || len(p.inputs) == 0 {
		return
	}

	l.Misses++
	for i, y := range p.yields {
		f := p.fingerprint(i)
		p.done[i] = l.take(f)
		for j := y.from; j < y.to; j++ {
			if p.done[i] || l.take(f.with(&p.good[j])) {
				p.stages[j] = counted
			}
		}
		if p.uniqueIDs {
			l.forget(f)
		}
	}
	if l.Misses >= maxLedgerMisses || len(l.Entries) == 0 {
		l.Entries, l.Misses = nil, 0
	}
}

// settle notes that the sink has written records, or rejected them for a reason.
func (p *progress) settle(reason error, indexes ...int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range indexes {
		p.stages[i], p.good[i].Err = settled, reason
	}
}

// collect returns what is settled and not counted yet, as far as it fits into so many more entries of the ledger.
// It stops at the first record that does not fit, because repeating that one alone would reorder its key.
func (p *progress) collect(room int) (next installment) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, y := range p.yields {
		if p.done[i] {
			continue
		}

		whole := !slices.Contains(p.stages[y.from:y.to], unsent)
		if whole && p.receipts == nil {
			if room--; room < 0 {
				return next
			}
		}
		for j := y.from; j < y.to; j++ {
			if p.stages[j] != settled {
				continue
			}
			if !whole {
				if room--; room < 0 {
					return next
				}
			}
			p.stages[j] = counted
			next.addResult(&p.good[j])
		}
		if whole {
			p.finish(i, &next)
		}
	}
	return next
}

// finish counts an input whose good results are all counted.
func (p *progress) finish(input int, next *installment) {
	p.done[input] = true
	next.Counts.Read++
	if y := p.yields[input]; y.bad != nil {
		next.addResult(y.bad)
	} else if y.from == y.to {
		next.Counts.Filtered++
	}
	if p.receipts != nil {
		next.receipts = append(next.receipts, p.receipts[input])
	}
}

func (n *installment) addResult(r *connector.Record) {
	if r.Err == nil {
		n.Counts.Written++
		return
	}
	n.Counts.Errors++
	n.bad = append(n.bad, *r)
}

// entries returns the fingerprints of all that is counted. An acknowledged message needs none.
func (p *progress) entries() (all []fingerprint) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, y := range p.yields {
		if p.done[i] && p.receipts == nil {
			all = append(all, p.fingerprint(i))
		}
		for j := y.from; j < y.to && !p.done[i]; j++ {
			if p.stages[j] == counted {
				all = append(all, p.fingerprint(i).with(&p.good[j]))
			}
		}
	}
	return all
}
