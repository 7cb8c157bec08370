package registry

import (
	"strings"
	"sync/atomic"
)

// headPool stores each distinct head once, with a number and a reference count. A head holds the fields
// that instances share, such as tags, version and most metadata (see spec.go).
type headPool struct {
	list   []pooledHead // by number; 0 is the empty head, which is never freed
	byText map[string]uint32
	free   []uint32
	// common caches the hashes of recently seen values. A value that appears twice is worth moving into
	// the head. A collision only wastes a few bytes.
	common []atomic.Uint64
}

// pooledHead is an encoded head, with the fields that the registry needs without decoding it.
type pooledHead struct {
	text      string
	refs      uint32
	timeouts  Timeouts
	hasChecks bool
}

const commonBits = 15

func (p *headPool) init() {
	p.list, p.byText, p.common = make([]pooledHead, 1), map[string]uint32{}, make([]atomic.Uint64, 1<<commonBits)
}

// intern returns the number of a head, and adds the head if it is new. text must be valid. The caller
// takes a reference with retain.
func (p *headPool) intern(text string) uint32 {
	if text == "" {
		return 0
	}
	if n, ok := p.byText[text]; ok {
		return n
	}
	text = strings.Clone(text)
	head, _ := readHead(text)
	next := pooledHead{text: text, timeouts: head.timeouts, hasChecks: head.checked}

	var n uint32
	if last := len(p.free) - 1; last >= 0 {
		n = p.free[last]
		p.free = p.free[:last]
		p.list[n] = next
	} else {
		n = uint32(len(p.list))
		p.list = append(p.list, next)
	}
	p.byText[text] = n
	return n
}

func (p *headPool) retain(n uint32) { p.list[n].refs++ }

func (p *headPool) release(n uint32) {
	x := &p.list[n]
	x.refs--
	if x.refs == 0 && n != 0 {
		delete(p.byText, x.text)
		*x = pooledHead{}
		p.free = append(p.free, n)
	}
}

// isCommon records a value's hash and reports whether it was seen before. It needs no lock.
func (p *headPool) isCommon(hash uint64) bool {
	seen := &p.common[hash>>(64-commonBits)]
	return seen.Load() == hash || seen.Swap(hash) == hash // most values repeat, and Load is cheaper than Swap
}
