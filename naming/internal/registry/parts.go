package registry

import (
	"strings"
	"sync/atomic"
)

// parts are what instances have in common, such as tags, version and most metadata: each text
// once, with a number.
type parts struct {
	list []part // by number; 0 is the empty one, which stays
	of   map[string]uint32
	free []uint32
	// common remembers hashes of values that were seen: what comes a second time is worth
	// sharing. A collision costs some bytes.
	common []atomic.Uint64
}

type part struct {
	text  string
	users uint32
	times Times
	// checked instances are asked by a node.
	checked bool
}

const commonBits = 15

func (p *parts) init() {
	p.list, p.of, p.common = make([]part, 1), map[string]uint32{}, make([]atomic.Uint64, 1<<commonBits)
}

// number gives the number of a text, which must have been checked. It has no user yet.
func (p *parts) number(text string) uint32 {
	if text == "" {
		return 0
	}
	if n, ok := p.of[text]; ok {
		return n
	}
	text = strings.Clone(text)
	head, _ := readHead(text)
	next := part{text: text, times: head.times, checked: head.checked}

	var n uint32
	if last := len(p.free) - 1; last >= 0 {
		n = p.free[last]
		p.free = p.free[:last]
		p.list[n] = next
	} else {
		n = uint32(len(p.list))
		p.list = append(p.list, next)
	}
	p.of[text] = n
	return n
}

func (p *parts) keep(n uint32) { p.list[n].users++ }

func (p *parts) release(n uint32) {
	x := &p.list[n]
	x.users--
	if x.users == 0 && n != 0 {
		delete(p.of, x.text)
		*x = part{}
		p.free = append(p.free, n)
	}
}

// isCommon tells whether a value was seen before, and notes it. It needs no lock.
func (p *parts) isCommon(hash uint64) bool {
	seen := &p.common[hash>>(64-commonBits)]
	return seen.Load() == hash || seen.Swap(hash) == hash // most are, and reading is cheaper
}
