package link

import "context"

// KeyOf discovers another package's unexported context key. It calls lookup, which must read that
// package's value from the context, and returns the key that lookup used.
func KeyOf(lookup func(context.Context)) any {
	p := &keyProbe{Context: context.Background()}
	lookup(p)
	return p.key
}

// keyProbe records the key passed to Value.
type keyProbe struct {
	context.Context
	key any
}

func (p *keyProbe) Value(key any) any {
	p.key = key
	return nil
}
